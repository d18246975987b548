//! One entry of the route cache.

use wire_message::{Seed, ShardId, TopicName, TopicRef};

use super::Tables;
use super::interner::GroupInterner;
use crate::buckets::Buckets;
use crate::pending::Stamp;
use crate::{
    FilterId, GroupRoute, GroupShard, Index, Interest, PendingRoute, Route, RouteVersions, TopicKey,
};

/// A topic, its route if resolved, and its local matches if they were needed.
#[derive(Debug)]
pub(super) struct Cached {
    topic: TopicName,
    route: Option<(Route, Option<Stamp>)>,
    local: Vec<FilterId>,
    local_buckets: Buckets,
    local_sum: u64,
}

impl Cached {
    /// Creates an empty entry.
    pub(super) fn new(key: TopicKey<'_>) -> Self {
        Self {
            topic: key.topic().to_owned(),
            route: None,
            local: Vec::new(),
            local_buckets: Buckets::Few {
                len: 0,
                buckets: [key.bucket(); _],
            },
            // No versions have this sum.
            local_sum: u64::MAX,
        }
    }

    pub(super) fn topic(&self) -> TopicRef<'_> {
        self.topic.as_ref()
    }

    /// Whether the local matches are still valid.
    pub(super) fn is_local_valid(&self, index: &Index) -> bool {
        index.versions().sum(self.local_buckets.as_slice()) == self.local_sum
    }

    /// Whether the entry has a route whose versions are unchanged.
    pub(super) fn is_route_valid(&self, versions: &RouteVersions, everywhere_version: u32) -> bool {
        match &self.route {
            Some((_, Some(stamp))) => stamp.is_valid(versions, everywhere_version),
            _ => false,
        }
    }

    /// Whether the entry has both a valid route and valid local matches.
    pub(super) fn is_valid(
        &self,
        versions: &RouteVersions,
        interest: &Interest,
        index: &Index,
    ) -> bool {
        let route = match &self.route {
            Some((_, Some(stamp))) => stamp.is_valid(versions, interest.everywhere_version()),
            // Derived from the local matches, and valid as long as they are.
            Some((_, None)) => true,
            None => false,
        };
        route && self.is_local_valid(index)
    }

    /// Like [`Self::is_valid`], but ignores the local matches if this shard has no non-shared subscriber.
    pub(super) fn is_routable(&self, (versions, interest, index): Tables<'_>) -> bool {
        let needs_local = match &self.route {
            Some((_, None)) => true,
            Some((route, Some(stamp)))
                if stamp.is_valid(versions, interest.everywhere_version()) =>
            {
                route.shards.contains(interest.shard())
            }
            _ => return false,
        };
        !needs_local || self.is_local_valid(index)
    }

    /// The matches in the shard's own index.
    pub(super) fn local(&self) -> &[FilterId] {
        &self.local
    }

    /// The route, which must be present, and the local matches.
    pub(super) fn known(&self) -> (&Route, &[FilterId]) {
        let (route, _) = self
            .route
            .as_ref()
            .expect("the route was seen or made just now");
        (route, &self.local)
    }

    /// Recomputes the local matches, and discards a route derived from them.
    pub(super) fn set_local(&mut self, key: TopicKey<'_>, index: &Index, seed: Seed) {
        let versions = index.versions();
        self.local_buckets = Buckets::new(key, versions.depths(), seed);
        self.local_sum = versions.sum(self.local_buckets.as_slice());
        self.local.clear();
        index.lookup(key, &mut self.local);
        if let Some((_, None)) = self.route {
            self.route = None;
        }
    }

    pub(super) fn set_route(&mut self, pending: PendingRoute) {
        let (route, stamp) = pending.into_parts();
        self.route = Some((route, Some(stamp)));
    }

    /// Makes the route from the local matches, where `shard` is the only one.
    pub(super) fn set_route_from(&mut self, index: &Index, shard: ShardId) {
        self.route = Some((route_from(&self.local, index, shard), None));
    }

    /// Shares the route's groups with other entries.
    pub(super) fn intern_groups(&mut self, interner: &mut GroupInterner) {
        if let Some((route, _)) = &mut self.route
            && !route.groups.is_empty()
        {
            interner.intern(route);
        }
    }

    /// Bytes of memory, the value itself included.
    pub(super) fn bytes(&self) -> usize {
        let route = self.route.as_ref().map_or(0, |(route, stamp)| {
            route.heap_bytes() + stamp.as_ref().map_or(0, Stamp::heap_bytes)
        });
        size_of::<Self>()
            + self.topic.as_str().len()
            + self.local.capacity() * size_of::<FilterId>()
            + self.local_buckets.heap_bytes()
            + route
    }
}

/// The route of a topic with these `matches`, where `shard` is the only one.
pub(super) fn route_from(matches: &[FilterId], index: &Index, shard: ShardId) -> Route {
    let mut route = Route::default();
    for id in matches {
        let entry = index.filter(*id);
        if entry.subscribers_count() > 0 {
            route.shards.insert(shard);
        }
        if entry.has_persistent() {
            route.persistent.insert(shard);
        }
        for group in entry.groups().iter().map(|group| index.group(*group)) {
            if !group.is_routed {
                continue;
            }
            let count = |count: usize| u32::try_from(count).expect("fewer than 2^32 members");
            let online = count(group.online());
            let offline = count(group.members().len()) - online;
            route.groups.to_mut().push(GroupRoute {
                group: group.name().into(),
                filter: entry.text().into(),
                hash: group.hash(),
                has_persistent: group.has_persistent(),
                shards: Box::new([GroupShard {
                    shard,
                    online,
                    offline,
                }]),
            });
        }
    }
    route
}
