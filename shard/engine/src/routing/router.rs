//! A shard's routing tables.

use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{
    Current, Cursors, FilterId, GroupId, Index, Interest, Lookup, PendingRoute, RouteCache,
    RouteCacheLimits, RouteQuery, SessionIndex, Subscription, SubscriptionId, TopicKey,
};
use wire_message::{Qos, ShardId, TopicRef};

use crate::key::SessionKey;
use crate::limits::ROUTE_BYTES_PER_TOPIC;
use crate::settings::ShardInfo;

/// The local subscriptions, this shard's slice of all filters, and the routes cached from both.
#[derive(Debug)]
pub(crate) struct Router {
    index: Index,
    interest: Interest,
    routes: RouteCache,
    /// The round-robin positions of shared subscriptions.
    cursors: Cursors,
    /// The filters that match the current topic; kept for its allocation.
    matches: Vec<FilterId>,
    counts: SubscriptionCounts,
}

/// The number of subscriptions of a shard's sessions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SubscriptionCounts {
    pub(crate) all: u64,
    pub(crate) shared: u64,
    /// Those below `$SYS`.
    pub(crate) system: u32,
}

impl Router {
    pub(crate) fn new(info: &ShardInfo, cached_topics_max: usize) -> Self {
        let limits = RouteCacheLimits {
            entries_max: cached_topics_max,
            bytes_max: cached_topics_max.saturating_mul(ROUTE_BYTES_PER_TOPIC),
        };
        Self {
            index: Index::new(info.seed),
            interest: Interest::new(info.shard, info.seed, Arc::clone(&info.versions)),
            routes: RouteCache::new(info.seed, limits),
            cursors: Cursors::new(info.seed),
            matches: Vec::new(),
            counts: SubscriptionCounts::default(),
        }
    }

    pub(crate) const fn index(&self) -> &Index {
        &self.index
    }

    pub(crate) const fn index_mut(&mut self) -> &mut Index {
        &mut self.index
    }

    pub(crate) const fn interest(&self) -> &Interest {
        &self.interest
    }

    pub(crate) const fn interest_mut(&mut self) -> &mut Interest {
        &mut self.interest
    }

    pub(crate) const fn routes(&self) -> &RouteCache {
        &self.routes
    }

    /// The route cache, with the index that it refreshes its local matches from.
    pub(crate) const fn routes_mut(&mut self) -> (&mut RouteCache, &Index) {
        (&mut self.routes, &self.index)
    }

    pub(crate) const fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.cursors
    }

    /// The route of a topic if the fast path may use it, with the index that has its filters. `checks` are those of
    /// [`RouteCache::current`].
    pub(crate) fn current<'a>(
        &'a mut self,
        topic: &'a [u8],
        info: &ShardInfo,
        checks: (Qos, impl FnOnce(TopicRef<'_>) -> bool),
    ) -> Option<(Current<'a>, &'a Index)> {
        let tables = (&*info.versions, &self.interest, &self.index);
        let current = self.routes.current(topic, tables, checks)?;
        Some((current, &self.index))
    }

    /// Whether the topic's route is cached and valid.
    pub(crate) fn has_route(&mut self, key: TopicKey<'_>, info: &ShardInfo) -> bool {
        self.routes.has_route(key, &info.versions, &self.interest)
    }

    /// The route of a topic, or the shards to query for it.
    pub(crate) fn lookup(&mut self, key: TopicKey<'_>, info: &ShardInfo) -> Lookup<'_> {
        let (interest, index) = (&self.interest, &self.index);
        self.routes.lookup(key, &info.versions, interest, index)
    }

    /// Starts resolving a route from local interest. The owners of the topic's keys supply the
    /// rest.
    pub(crate) fn begin_resolving(&self, key: TopicKey<'_>, info: &ShardInfo) -> PendingRoute {
        PendingRoute::new(key, info.seed, &info.versions, &self.interest)
    }

    /// Fills in the parts of the owners whose filters are cached, which then need no query.
    pub(crate) fn apply_cached_filters(&mut self, key: TopicKey<'_>, pending: &mut PendingRoute) {
        self.routes
            .prefixes_mut()
            .answer(key, pending, &self.interest);
    }

    /// Adds a topic under `index` to a query for `owner`, which then also requests the filters of frequent prefixes.
    pub(crate) fn add_to_query(
        &mut self,
        query: &mut RouteQuery,
        owner: ShardId,
        index: usize,
        key: TopicKey<'_>,
    ) {
        query.push(index, key);
        self.routes
            .prefixes_mut()
            .count_query(key, owner, query, &self.interest);
    }

    /// Caches the filters that an owner has sent with its answer.
    pub(crate) fn cache_filters(&mut self, answered: &mut RouteQuery) {
        self.routes.prefixes_mut().store(answered);
    }

    /// The options of one of a session's subscriptions.
    pub(crate) fn subscription(&self, id: SubscriptionId, key: SessionKey) -> Option<Subscription> {
        self.index.subscription(id, SessionIndex(key.index()))
    }

    /// Whether the subscription is a shared one in which the session counts as connected.
    pub(crate) fn is_online_member(&self, id: SubscriptionId, key: SessionKey) -> bool {
        id.group().is_some_and(|group| {
            let mut members = self.index.group(group).members().iter();
            members.any(|member| member.session == SessionIndex(key.index()) && member.online)
        })
    }

    /// The hash by which other shards know a shared subscription, given its local id.
    pub(crate) fn group_hash(&self, group: u32) -> u64 {
        self.index.group(GroupId::from_bits(group)).hash()
    }

    /// The hash of the shared subscription that a delivery belongs to, even if its session has left it.
    pub(crate) fn group_of(&self, delivery: &Delivery) -> Option<u64> {
        let current = delivery.group().map(|group| self.group_hash(group));
        current.or_else(|| delivery.former_group())
    }

    /// The filters of this shard that match a topic.
    pub(crate) fn local_matches(&mut self, key: TopicKey<'_>) -> &[FilterId] {
        self.routes.local_matches(key, &self.index)
    }

    /// Lends an empty buffer for matching filters, to be given back by [`Self::return_matches`].
    pub(crate) fn take_matches(&mut self) -> Vec<FilterId> {
        self.matches.clear();
        core::mem::take(&mut self.matches)
    }

    pub(crate) fn return_matches(&mut self, matches: Vec<FilterId>) {
        self.matches = matches;
    }

    /// The index and the match buffer.
    pub(crate) const fn index_and_matches(&mut self) -> (&Index, &mut Vec<FilterId>) {
        (&self.index, &mut self.matches)
    }

    pub(crate) const fn counts(&self) -> SubscriptionCounts {
        self.counts
    }

    pub(crate) fn count_subscribed(&mut self, is_shared: bool, is_system: bool) {
        self.counts.all += 1;
        self.counts.shared += u64::from(is_shared);
        self.counts.system += u32::from(is_system);
    }

    pub(crate) fn count_unsubscribed(&mut self, is_shared: bool, is_system: bool) {
        self.counts.all -= 1;
        self.counts.shared -= u64::from(is_shared);
        self.counts.system -= u32::from(is_system);
    }
}
