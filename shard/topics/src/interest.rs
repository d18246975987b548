//! The interest table: which shards subscribe to the filters that this shard owns.

mod exact;
mod nodes;
mod partitions;
mod prefixes;
mod remote;
mod replicated;
mod shared;
mod slice;
mod walk;
mod wanted;

use core::cell::Cell;
use std::sync::Arc;

use wire_message::{FilterRef, Map, Seed, ShardId, ShareGroup};

use self::prefixes::PrefixIndex;
use self::remote::RemoteNodes;
use self::shared::SharedSet;
use self::slice::Slice;
use self::wanted::ShardCounts;
use crate::index::group_hash;
use crate::summary::{BucketCounts, Summary};
use crate::topic_key::key_text;
use crate::versions::DepthCounts;
use crate::{
    Bucket, DepthSet, FilterId, FilterKey, Holder, Route, RouteVersions, TopicKey, filter_key,
};

pub use self::nodes::InterestChange;
pub use self::partitions::{LEADERLESS_GROUP, Leaderless, PLACEHOLDER_PREFIX};
pub(crate) use self::prefixes::FilterRoutes;
pub use self::remote::node_shard;
pub use self::walk::ScanPosition;

/// The persistence mark of a subscription: whether its session outlives the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mark {
    /// Its session outlives its connection: acknowledgements wait for its shard.
    Persistent,
    /// Its session ends with its connection.
    Transient,
}

/// Whether a member of a shared subscription is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Presence {
    /// The session is disconnected and has not expired.
    Offline,
    /// The session is connected.
    Online,
}

/// The filters that a shard owns, and those with a leading wildcard, which every shard holds.
///
/// Every change bumps the filter's version immediately, so the caller only has to notify the
/// subscriber *after* the call. A standalone process with one shard stores only exclusive claims
/// here, because [`crate::RouteCache`] uses the local index instead.
#[derive(Debug)]
pub struct Interest {
    shard: ShardId,
    seed: Seed,
    versions: Arc<RouteVersions>,
    owned: Slice,
    /// The non-shared and the shared filters of `owned`, for other shards. Empty with one shard.
    wildcard_prefixes: PrefixIndex,
    shared_prefixes: PrefixIndex,
    /// The filters with a leading wildcard, which every shard holds.
    everywhere: Slice,
    everywhere_version: u32,
    depths: DepthCounts,
    /// The depths in use on any shard, and the depth counter that they were read after.
    all_depths: Cell<(u32, DepthSet)>,
    subscriptions: BucketCounts,
    claims: Map<Box<str>, Holder>,
    /// The interest of other nodes, in a cluster.
    remote: Option<Box<RemoteNodes>>,
}

impl Interest {
    /// Creates the empty interest table of `shard`.
    #[must_use]
    pub fn new(shard: ShardId, seed: Seed, versions: Arc<RouteVersions>) -> Self {
        let remote = versions
            .is_in_cluster()
            .then(|| Box::new(RemoteNodes::new(shard, seed, versions.shards())));
        Self {
            remote,
            subscriptions: BucketCounts::new(versions.shards()),
            shard,
            seed,
            versions,
            owned: Slice::new(seed),
            wildcard_prefixes: PrefixIndex::default(),
            shared_prefixes: PrefixIndex::default(),
            everywhere: Slice::new(seed),
            everywhere_version: 0,
            depths: DepthCounts::new(),
            all_depths: Cell::default(),
            claims: Map::with_hasher(seed),
        }
    }

    /// The shard that this table belongs to.
    #[must_use]
    pub const fn shard(&self) -> ShardId {
        self.shard
    }

    /// This shard's part of the node's distinct filters. `None` if the table is not in use.
    #[must_use]
    pub fn filter_count(&self) -> Option<usize> {
        let count = |it: &Slice| it.exact.len() + it.wildcards.len() + it.shared.len();
        let everywhere = usize::from(self.shard.index() == 0) * count(&self.everywhere);
        (!self.versions.is_alone()).then(|| count(&self.owned) + everywhere)
    }

    pub(crate) fn versions(&self) -> &RouteVersions {
        &self.versions
    }

    /// Adds interest of `shard` in `filter`. Returns true if the set of shards or marks changed.
    ///
    /// Interest is reference-counted, so it can be added per session, or per shard and mark.
    pub fn add(&mut self, filter: FilterRef<'_>, shard: ShardId, mark: Mark) -> bool {
        let changed = self.change_plain(
            (filter, Some(Summary::Only(shard))),
            |exact, hash| exact.add(hash, shard, mark),
            |set| set.add(shard, mark),
        );
        if mark == Mark::Persistent && self.announces_marks() {
            self.announce_mark(true, filter);
        }
        changed
    }

    /// The opposite of [`Self::add`], with the same mark. True if a set changed.
    ///
    /// # Panics
    ///
    /// If nothing was added that could be removed: corrupt routing must not continue.
    pub fn remove(&mut self, filter: FilterRef<'_>, shard: ShardId, mark: Mark) -> bool {
        if mark == Mark::Persistent && self.announces_marks() {
            self.announce_mark(false, filter);
        }
        self.change_plain(
            (filter, None),
            |exact, hash| exact.remove(hash, shard, mark),
            |set| set.remove(shard, mark),
        )
    }

    /// A session of `shard` joins the shared subscription `group` on `filter`.
    pub fn join(
        &mut self,
        group: ShareGroup<'_>,
        filter: FilterRef<'_>,
        shard: ShardId,
        presence: Presence,
        mark: Mark,
    ) {
        let (name, seed) = (group.as_str(), self.seed);
        let (is_first, id) = self.change_shared((filter, Some(Summary::Mixed)), name, |set| {
            set.join(
                name,
                group_hash(name, filter.as_str(), seed),
                shard,
                presence,
                mark,
            )
        });
        if is_first {
            self.announce(true, filter, name, id);
        }
    }

    /// The opposite of [`Self::join`], with the member's current presence and the same mark.
    ///
    /// # Panics
    ///
    /// If there is no such member.
    pub fn leave(
        &mut self,
        group: ShareGroup<'_>,
        filter: FilterRef<'_>,
        shard: ShardId,
        presence: Presence,
        mark: Mark,
    ) {
        let name = group.as_str();
        let (is_last, id) = self.change_shared((filter, None), name, |set| {
            set.leave(name, shard, presence, mark)
        });
        if is_last {
            self.announce(false, filter, name, id);
        }
    }

    /// Updates a member of a shared subscription that has connected or disconnected. `now` is its
    /// new state.
    pub fn present(
        &mut self,
        group: ShareGroup<'_>,
        filter: FilterRef<'_>,
        shard: ShardId,
        now: Presence,
    ) {
        let before = match now {
            Presence::Offline => Presence::Online,
            Presence::Online => Presence::Offline,
        };
        // The two marks cancel out.
        self.join(group, filter, shard, now, Mark::Transient);
        self.leave(group, filter, shard, before, Mark::Transient);
    }

    /// Claims `topic`, which this shard owns, for one session.
    ///
    /// # Errors
    ///
    /// The session that holds the claim; nothing changes then.
    pub fn claim(&mut self, topic: &str, holder: Holder) -> Result<(), Holder> {
        match self.claims.get(topic) {
            Some(other) if *other != holder => Err(*other),
            Some(_) => Ok(()),
            None => {
                self.claims.insert(topic.into(), holder);
                Ok(())
            }
        }
    }

    /// Releases a claim if `holder` holds it.
    pub fn release(&mut self, topic: &str, holder: Holder) {
        if self.claims.get(topic) == Some(&holder) {
            self.claims.remove(topic);
        }
    }

    /// The part of the topic's route that this shard owns.
    #[must_use]
    pub fn answer(&self, key: TopicKey<'_>) -> Route {
        let mut route = Route::default();
        self.add_owned(key, &mut route);
        route
    }

    /// Adds this shard's part to `route`.
    pub(crate) fn add_owned(&self, key: TopicKey<'_>, route: &mut Route) {
        self.owned.route(key, route);
        if let Some(remote) = &self.remote {
            remote.route(key, route);
        }
    }

    /// Adds to `route` the matches among the filters with a leading wildcard, which every shard
    /// holds.
    pub fn everywhere(&self, key: TopicKey<'_>, route: &mut Route) {
        if self.everywhere.has_patterns() {
            self.everywhere.route(key, route);
        }
        if let Some(remote) = &self.remote {
            remote.everywhere(key, route);
        }
    }

    /// Counts the changes of the filters with a leading wildcard.
    #[must_use]
    pub const fn everywhere_version(&self) -> u32 {
        self.everywhere_version
    }

    /// The depth counter and [`RouteVersions::depths`], which reads two words of every shard and is therefore cached.
    pub(crate) fn all_depths(&self) -> (u32, DepthSet) {
        let counter = self.versions.load_depth_counter();
        if self.all_depths.get().0 != counter {
            self.all_depths.set((counter, self.versions.depths()));
        }
        self.all_depths.get()
    }

    /// Counts a subscription that is `added`, or else removed, in its bucket's summary.
    fn summarize(&mut self, filter: FilterRef<'_>, key: FilterKey, added: Option<Summary>) {
        let (FilterKey::Exact(bucket) | FilterKey::Prefix(bucket, _)) = key else {
            return;
        };
        if added.is_some() {
            let hash = self.seed.hash(key_text(filter, key).as_bytes());
            assert_eq!(Bucket::of(hash), bucket, "this is the text of the key");
            self.versions.add_key(hash);
        }
        let (count, before) = (self.subscriptions.of(bucket), self.versions.summary(bucket));
        *count = if added.is_some() {
            *count + 1
        } else {
            count.saturating_sub(1)
        };
        let after = if *count == 0 {
            Summary::Empty
        } else {
            before.join(added.unwrap_or_default())
        };
        if after != before {
            self.versions.set_summary(bucket, after);
        }
    }

    /// Updates the non-shared interest in a filter through `exact` or `wildcard`, whichever
    /// applies. Returns whether routes changed.
    fn change_plain(
        &mut self,
        (filter, added): (FilterRef<'_>, Option<Summary>),
        exact: impl FnOnce(&mut exact::ExactInterest, u64) -> bool,
        wildcard: impl FnOnce(&mut ShardCounts) -> bool,
    ) -> bool {
        if self.versions.is_alone() {
            return false;
        }
        let key = filter_key(filter, self.seed);
        self.summarize(filter, key, added);
        if let FilterKey::Exact(_) = key {
            let hash = self.seed.hash(filter.as_str().as_bytes());
            let is_announcing = self.is_announcing();
            let was_wanted = is_announcing && self.owned.exact.has(hash);
            let changed = exact(&mut self.owned.exact, hash);
            if is_announcing && self.owned.exact.has(hash) != was_wanted {
                self.announce_exact(!was_wanted, hash);
            }
            self.changed(key, changed);
            return changed;
        }
        let empty = |set: &ShardCounts| set.as_slice().is_empty();
        let filters = &mut self.slice(key).wildcards;
        let (changed, was_added, was_removed, id) = slice::change(filters, filter, wildcard, empty);
        self.count(key, was_added, was_removed);
        if was_added != was_removed {
            self.announce(was_added, filter, "", id);
            if self.versions.shards() > 1 {
                self.wildcard_prefixes
                    .change(was_added, filter, id, self.seed);
            }
        }
        self.changed(key, changed);
        changed
    }

    /// Updates the shared subscriptions of a filter. Returns the result of `act` and the filter's
    /// ID.
    fn change_shared(
        &mut self,
        (filter, added): (FilterRef<'_>, Option<Summary>),
        group: &str,
        act: impl FnOnce(&mut SharedSet) -> bool,
    ) -> (bool, FilterId) {
        if self.versions.is_alone() {
            return (false, FilterId(0));
        }
        let key = filter_key(filter, self.seed);
        self.summarize(filter, key, added);
        let filters = &mut self.slice(key).shared;
        let act = |set: &mut SharedSet| {
            let before = set.members(group);
            (act(set), (before, set.members(group)))
        };
        let ((done, members), was_added, was_removed, id) =
            slice::change(filters, filter, act, SharedSet::is_empty);
        self.count(key, was_added, was_removed);
        if was_added != was_removed && self.versions.shards() > 1 {
            self.shared_prefixes
                .change(was_added, filter, id, self.seed);
        }
        self.changed(key, true);
        self.announce_members(filter, group, members, id);
        (done, id)
    }

    fn slice(&mut self, key: FilterKey) -> &mut Slice {
        match key {
            FilterKey::Everywhere => &mut self.everywhere,
            FilterKey::Exact(_) | FilterKey::Prefix(..) => &mut self.owned,
        }
    }

    /// Updates the depths in use after a filter is added or removed.
    fn count(&mut self, key: FilterKey, was_added: bool, was_removed: bool) {
        let FilterKey::Prefix(_, depth) = key else {
            return;
        };
        let first = was_added && self.depths.add(depth);
        // Publishers must keep querying this shard, whose fallback replaces the filters of a deposed leader.
        let last = was_removed
            && self.remote.as_ref().is_none_or(|it| it.fallback.is_none())
            && self.depths.remove(depth);
        if first != last {
            self.publish_depths();
        }
    }

    fn publish_depths(&self) {
        let remote = self.remote.as_ref().map(|remote| remote.depths);
        let depths = self.depths.set().union(remote.unwrap_or_default());
        self.versions.set_depths(self.shard, depths);
    }

    /// Invalidates the cached routes that depend on `key`, if `changed`.
    fn changed(&mut self, key: FilterKey, changed: bool) {
        match key {
            _ if !changed => {}
            FilterKey::Everywhere => {
                self.everywhere_version = self.everywhere_version.wrapping_add(1);
            }
            FilterKey::Exact(bucket) | FilterKey::Prefix(bucket, _) => self.versions.bump(bucket),
        }
    }
}
