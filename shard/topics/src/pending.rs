//! A route that is being resolved.

use wire_message::{Seed, ShardId, ShardSet};

use crate::buckets::Buckets;
use crate::summary::Summary;
use crate::{Interest, Route, RouteVersions, TopicKey};

/// A partial route that awaits replies from the owner shards.
///
/// The versions are read before any query is sent, so a reply is never older than they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRoute {
    owners: ShardSet,
    route: Route,
    stamp: Stamp,
}

/// The counters that a route was built from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    buckets: Buckets,
    sum: u64,
}

impl Stamp {
    /// Reads the counters that the topic's route depends on.
    pub(crate) fn new(
        key: TopicKey<'_>,
        seed: Seed,
        versions: &RouteVersions,
        interest: &Interest,
    ) -> Self {
        let (depth_counter, depths) = interest.all_depths();
        let buckets = Buckets::new(key, depths, seed);
        let sum = versions.sum(buckets.as_slice(), depth_counter);
        let sum = sum + u64::from(interest.everywhere_version());
        Self { buckets, sum }
    }

    /// The shards that may own a filter that matches the topic.
    pub(crate) fn owners(&self, versions: &RouteVersions) -> impl Iterator<Item = ShardId> {
        let buckets = self.buckets.as_slice().iter();
        let used = buckets.filter(|bucket| versions.summary(**bucket) != Summary::Empty);
        used.map(|bucket| bucket.owner(versions.shards()))
    }

    /// Whether all versions are unchanged.
    pub(crate) fn is_valid(&self, versions: &RouteVersions, everywhere_version: u32) -> bool {
        let sum = versions.sum(self.buckets.as_slice(), versions.load_depth_counter());
        sum + u64::from(everywhere_version) == self.sum
    }

    /// The heap memory used, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.buckets.heap_bytes()
    }
}

impl PendingRoute {
    /// Starts resolving a topic: reads the versions, adds the local shard's part, and determines the
    /// other owners to query.
    ///
    /// # Panics
    ///
    /// In a standalone process with one shard, whose [`Interest`] is empty.
    #[must_use]
    pub fn new(
        key: TopicKey<'_>,
        seed: Seed,
        versions: &RouteVersions,
        interest: &Interest,
    ) -> Self {
        assert!(
            !versions.is_alone(),
            "one shard asks its index, see `RouteCache::lookup`"
        );
        Self::begin(
            key,
            Stamp::new(key, seed, versions, interest),
            versions,
            interest,
        )
    }

    pub(crate) fn begin(
        key: TopicKey<'_>,
        stamp: Stamp,
        versions: &RouteVersions,
        interest: &Interest,
    ) -> Self {
        let mut owners: ShardSet = stamp.owners(versions).collect();
        let mut route = Route::default();
        if owners.remove(interest.shard()) {
            interest.add_owned(key, &mut route);
        }
        interest.everywhere(key, &mut route);
        Self {
            owners,
            route,
            stamp,
        }
    }

    /// The route so far. It is complete once every owner has replied.
    #[must_use]
    pub const fn route(&self) -> &Route {
        &self.route
    }

    /// The shards that have not answered yet.
    #[must_use]
    pub const fn owners(&self) -> &ShardSet {
        &self.owners
    }

    /// Merges an owner's reply, ignoring unexpected and duplicate ones. Returns true if the route
    /// is complete.
    pub fn merge(&mut self, from: ShardId, answer: Route) -> bool {
        if self.owners.remove(from) {
            self.route.merge(answer);
        }
        self.owners.is_empty()
    }

    /// Merges the routes of an owner's cached filters, in place of its reply.
    pub(crate) fn merge_cached<'a>(
        &mut self,
        owner: ShardId,
        routes: impl Iterator<Item = &'a Route>,
    ) {
        self.owners.remove(owner);
        for route in routes {
            self.route.merge(route.clone());
        }
    }

    /// Whether the route is complete and its versions are unchanged.
    #[must_use]
    pub fn is_current(&self, versions: &RouteVersions, interest: &Interest) -> bool {
        self.owners.is_empty() && self.stamp.is_valid(versions, interest.everywhere_version())
    }

    pub(crate) fn into_parts(self) -> (Route, Stamp) {
        (self.route, self.stamp)
    }
}
