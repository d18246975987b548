//! A shard's cache of the wildcard filters under its most frequent topic prefixes.

use core::cell::{Cell, RefCell};
use core::ops::RangeInclusive;

use wire_message::{FilterRef, Map, Seed, ShardId, ShardSet};

use crate::filters::Filters;
use crate::query::PrefixQuery;
use crate::{
    Bucket, DEPTH_MAX, DepthSet, FilterId, Interest, PendingRoute, Route, RouteQuery,
    RouteVersions, TopicKey,
};

/// The prefixes that a shard counts and caches.
///
/// Full: a new prefix lowers every score instead, and those at zero are evicted (Misra-Gries).
const PREFIXES_MAX: usize = 64;

/// The highest score, so that a prefix is soon evicted once it is out of use.
///
/// Full: further uses are not counted.
const SCORE_MAX: u16 = 256;

/// Filters are requested when the queries since their last change reach a power of two in this range.
const REQUEST_AT: RangeInclusive<usize> = 8..=1024;

/// The bytes of filters that may be requested per such query, so 128 KiB at most. However often the filters change,
/// copying them thus costs a constant per query.
const BYTES_PER_QUERY: usize = 128;

/// Copies of the filters that other shards own, by literal prefix.
///
/// Without them, the owner of `fleet` would be asked about every uncached topic below it. Like a cached route, a copy
/// is used only while the versions that were read before its request are unchanged.
#[derive(Debug)]
pub struct PrefixCache {
    seed: Seed,
    /// By the hash of the prefix.
    entries: Map<u64, Prefix>,
    /// Scratch buffer for lookups.
    matches: RefCell<Vec<FilterId>>,
}

#[derive(Debug, Default)]
struct Prefix {
    score: Cell<u16>,
    /// The version that the other fields belong to.
    version: u64,
    queries: usize,
    /// The prefix and its filters.
    copy: Option<Box<(Box<str>, Filters<Route>)>>,
}

impl PrefixCache {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            seed,
            entries: Map::with_hasher(seed),
            matches: RefCell::default(),
        }
    }

    /// Answers in place of each owner for which valid copies hold all filters that can match the topic.
    pub fn answer(&self, key: TopicKey<'_>, pending: &mut PendingRoute, interest: &Interest) {
        let versions = interest.versions();
        let (mut cached, mut asked) = (DepthSet::default(), ShardSet::EMPTY);
        if let Some(owner) = owner_in_use(key.hash(), versions) {
            asked.insert(owner);
        }
        for (depth, text, hash) in prefixes(key, interest.all_depths().1, self.seed) {
            let entry = self.entries.get(&hash);
            let entry = entry.filter(|it| it.version == version(hash, versions));
            if entry.is_some_and(|it| it.copy.as_ref().is_some_and(|copy| *copy.0 == *text)) {
                cached.insert(depth);
            } else if let Some(owner) = owner_in_use(hash, versions) {
                asked.insert(owner);
            }
        }
        let (awaited, mut matches) = (*pending.owners(), self.matches.borrow_mut());
        for (_, _, hash) in prefixes(key, cached, self.seed) {
            let (entry, owner) = (
                &self.entries[&hash],
                Bucket::of(hash).owner(versions.shards()),
            );
            // An owner replies with all its matches, so a copy would add its groups a second time.
            if let Some((_, filters)) = entry.copy.as_deref()
                && awaited.contains(owner)
                && !asked.contains(owner)
            {
                entry.count_use();
                filters.lookup(key, &mut matches);
                pending.merge_cached(owner, matches.drain(..).map(|id| filters.get(id)));
            }
        }
        // These have only other keys in the topic's buckets.
        for owner in awaited.iter().filter(|owner| !asked.contains(*owner)) {
            pending.merge_cached(owner, core::iter::empty());
        }
    }

    /// Counts that `query` asks `owner` about a topic, and makes it request the filters of frequent prefixes.
    pub fn count_query(
        &mut self,
        key: TopicKey<'_>,
        owner: ShardId,
        query: &mut RouteQuery,
        interest: &Interest,
    ) {
        let versions = interest.versions();
        // Routes of `$SYS` topics leave out other nodes, which the route of a filter does not.
        if key.topic().as_str().starts_with("$SYS/") {
            return;
        }
        for (depth, text, hash) in prefixes(key, interest.all_depths().1, self.seed) {
            // The deepest key also stands for longer prefixes.
            if depth == DEPTH_MAX || owner_in_use(hash, versions) != Some(owner) {
                continue;
            }
            let Some(entry) = self.admit(hash) else {
                continue;
            };
            let version = version(hash, versions);
            if entry.version != version {
                (entry.version, entry.queries, entry.copy) = (version, 0, None);
            }
            entry.count_use();
            entry.queries += 1;
            if entry.copy.is_none()
                && entry.queries.is_power_of_two()
                && REQUEST_AT.contains(&entry.queries)
            {
                query.prefixes.push(PrefixQuery {
                    prefix: text.into(),
                    version,
                    bytes_max: entry.queries * BYTES_PER_QUERY,
                    filters: None,
                });
            }
        }
    }

    /// Takes the filters from an answered query.
    ///
    /// # Panics
    ///
    /// Never: the owner lists only valid filters.
    pub fn store(&mut self, answered: &mut RouteQuery) {
        for answer in answered.prefixes.drain(..) {
            let entry = self
                .entries
                .get_mut(&self.seed.hash(answer.prefix.as_bytes()));
            let entry = entry.filter(|it| it.version == answer.version && it.copy.is_none());
            let (Some(entry), Some(routes)) = (entry, answer.filters) else {
                continue;
            };
            let mut filters = Filters::new(self.seed);
            for (text, route) in routes {
                filters.insert(FilterRef::new(&text).expect("the owner checked it"), route);
            }
            entry.copy = Some(Box::new((answer.prefix, filters)));
        }
    }

    /// False if [`Self::answer`] certainly leaves an owner to ask.
    pub(crate) fn may_complete(key: TopicKey<'_>, interest: &Interest) -> bool {
        let exact = owner_in_use(key.hash(), interest.versions());
        exact.is_none_or(|owner| owner == interest.shard())
    }

    fn admit(&mut self, hash: u64) -> Option<&mut Prefix> {
        if self.entries.len() < PREFIXES_MAX || self.entries.contains_key(&hash) {
            return Some(self.entries.entry(hash).or_default());
        }
        self.entries.retain(|_, entry| {
            *entry.score.get_mut() -= 1;
            entry.score.get() > 0
        });
        None
    }
}

impl Prefix {
    fn count_use(&self) {
        self.score.set(SCORE_MAX.min(self.score.get() + 1));
    }
}

/// The depth, text and hash of the topic's prefixes at `depths`, without the topic itself.
fn prefixes(
    key: TopicKey<'_>,
    depths: DepthSet,
    seed: Seed,
) -> impl Iterator<Item = (usize, &str, u64)> {
    let topic = key.topic().as_str();
    let separators = topic.bytes().enumerate().filter(|(_, byte)| *byte == b'/');
    (1..=depths.deepest())
        .zip(separators)
        .filter(move |(depth, _)| depths.contains(*depth))
        .map(move |(depth, (end, _))| (depth, &topic[..end], seed.hash(&topic.as_bytes()[..end])))
}

/// The owner of a key, unless it is known that no filter has that key.
fn owner_in_use(hash: u64, versions: &RouteVersions) -> Option<ShardId> {
    versions
        .may_have_key(hash)
        .then(|| Bucket::of(hash).owner(versions.shards()))
}

/// The sum of the counters that the filters of a key depend on.
fn version(hash: u64, versions: &RouteVersions) -> u64 {
    versions.sum(&[Bucket::of(hash)], versions.load_depth_counter())
}
