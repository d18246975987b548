//! Handling cache misses.

use wire_message::{Qos, ShardId};

use super::cached::{Cached, route_from};
use super::clock::Admission;
use super::{Current, RouteCache, Tables};
use crate::buckets::for_each_bucket;
use crate::pending::Stamp;
use crate::summary::Summary;
use crate::{FilterId, Index, Interest, PendingRoute, PrefixCache, Route, RouteVersions, TopicKey};

impl RouteCache {
    /// [`Self::current`] for a topic without a valid entry.
    pub(super) fn refresh_current<'a>(
        &'a mut self,
        key: TopicKey<'a>,
        (found, qos): (Option<usize>, Qos),
        tables @ (versions, interest, index): Tables<'_>,
    ) -> Option<Current<'a>> {
        if self.is_tapped(key.topic()) {
            return None;
        }
        let here = interest.shard();
        let admission = admission(qos);
        // An acknowledgement needs the exact route. The local index has it, unless a cluster keeps filters without sessions.
        let may_speculate = qos == Qos::AtMostOnce;
        let may_skip_owners = (may_speculate || !versions.is_in_cluster()) && !versions.is_alone();
        let only = (may_skip_owners && found.is_none())
            .then(|| self.only_shard(key, versions, interest))
            .flatten()
            .filter(|shard| may_speculate || *shard == here);
        let only = only.filter(|_| !self.entries.admits(key.hash(), admission));
        let mut position = None;
        match only {
            Some(shard) if shard == here => self.route_uncached(key, index, here),
            Some(shard) => {
                self.uncached.0 = Route::to(shard);
                self.uncached.1.clear();
            }
            None => {
                position = self.refresh(key, (found, admission), tables).ok()?;
                if position.is_none() && !versions.is_alone() {
                    self.uncached.1.clear();
                    if self.uncached.0.shards.contains(here) {
                        self.match_uncached(key, index);
                    }
                }
            }
        }
        let (route, local) = self.known(position);
        Some(Current {
            topic: key.topic(),
            hash: key.hash(),
            route,
            local,
            is_speculative: only.is_some_and(|shard| shard != here),
        })
    }

    /// The only shard that can have a subscriber to the topic, according to the bucket summaries.
    /// `None` also if its route was prefetched.
    fn only_shard(
        &self,
        key: TopicKey<'_>,
        versions: &RouteVersions,
        interest: &Interest,
    ) -> Option<ShardId> {
        if self.prefetch.contains(key) {
            return None;
        }
        let mut summary = Summary::Empty;
        let join = |bucket| summary = summary.join(versions.summary(bucket));
        for_each_bucket(key, interest.all_depths().1, self.seed, join);
        let Summary::Only(shard) = summary else {
            return None;
        };
        let mut everywhere = Route::default();
        interest.everywhere(key, &mut everywhere);
        everywhere.is_empty().then_some(shard)
    }

    /// The route and the local matches of the entry at `position`, or else of the uncached topic.
    pub(super) fn known(&self, position: Option<usize>) -> (&Route, &[FilterId]) {
        match position {
            Some(position) => self.entries.get(position).known(),
            None => (&self.uncached.0, &self.uncached.1),
        }
    }

    pub(super) fn match_uncached(&mut self, key: TopicKey<'_>, index: &Index) {
        self.uncached.1.clear();
        index.lookup(key, &mut self.uncached.1);
    }

    /// Fills `uncached` for a topic that can only have local subscribers.
    fn route_uncached(&mut self, key: TopicKey<'_>, index: &Index, here: ShardId) {
        self.match_uncached(key, index);
        self.uncached.0 = route_from(&self.uncached.1, index, here);
    }

    /// Refreshes the topic's entry and returns its index. A topic that is not admitted goes into
    /// `uncached` instead, with its matches only if this is the sole shard. Fails if other shards
    /// must be queried. An entry's matches are left as they are if its new route does not need them.
    pub(super) fn refresh(
        &mut self,
        key: TopicKey<'_>,
        (found, admission): (Option<usize>, Admission),
        (versions, interest, index): Tables<'_>,
    ) -> Result<Option<usize>, Stamp> {
        let here = interest.shard();
        if versions.is_alone() {
            if found.is_some() || self.entries.admits(key.hash(), admission) {
                let set_route = |it: &mut Cached| it.set_route_from(index, here);
                return Ok(Some(self.update(key, found, Some(index), set_route)));
            }
            self.route_uncached(key, index, here);
            return Ok(None);
        }
        let version = interest.everywhere_version();
        if found
            .is_some_and(|position| self.entries.get(position).is_route_valid(versions, version))
        {
            return Ok(Some(self.update(key, found, Some(index), |_| {})));
        }
        let mut own;
        let prefetched = self.prefetch.route(key);
        let pending = if let Some(it) = prefetched.filter(|it| it.is_current(versions, interest)) {
            it
        } else {
            let stamp = Stamp::new(key, self.seed, versions, interest);
            let has_other_owners = stamp.owners(versions).any(|owner| owner != here);
            if has_other_owners && !PrefixCache::may_complete(key, interest) {
                return Err(stamp);
            }
            // If a bucket comes into use meanwhile, the route is as of the stamp, and stale for the next message.
            own = PendingRoute::begin(key, stamp, versions, interest);
            if has_other_owners {
                self.prefixes.answer(key, &mut own, interest);
                if !own.owners().is_empty() {
                    return Err(own.into_parts().1);
                }
            }
            &own
        };
        if found.is_some() || self.entries.admits(key.hash(), admission) {
            let pending = pending.clone();
            let index = pending.route().shards.contains(here).then_some(index);
            return Ok(Some(
                self.update(key, found, index, |it| it.set_route(pending)),
            ));
        }
        self.uncached.0.clone_from(pending.route());
        Ok(None)
    }

    /// Refreshes and returns only the local matches.
    pub(super) fn refresh_local(
        &mut self,
        key: TopicKey<'_>,
        (found, admission): (Option<usize>, Admission),
        index: &Index,
    ) -> &[FilterId] {
        if found.is_some() || self.entries.admits(key.hash(), admission) {
            let position = self.update(key, found, Some(index), |_| {});
            return self.entries.get(position).local();
        }
        self.match_uncached(key, index);
        &self.uncached.1
    }

    /// Creates the entry unless it was `found`, refreshes stale local matches if given an `index`, and applies
    /// `change`. Returns the entry's index.
    pub(super) fn update(
        &mut self,
        key: TopicKey<'_>,
        found: Option<usize>,
        index: Option<&Index>,
        change: impl FnOnce(&mut Cached),
    ) -> usize {
        let seed = self.seed;
        if let Some(position) = found {
            self.entries.change(position, |cached| {
                if let Some(index) = index.filter(|it| !cached.is_local_valid(it)) {
                    cached.set_local(key, index, seed);
                }
                change(cached);
                cached.intern_groups(&mut self.interner);
            });
            return position;
        }
        let mut cached = Box::new(Cached::new(key));
        if let Some(index) = index {
            cached.set_local(key, index, seed);
        }
        change(&mut cached);
        cached.intern_groups(&mut self.interner);
        let is_tapped = self.is_tapped(key.topic());
        self.entries.insert(key.hash(), cached, is_tapped)
    }
}

/// A QoS 0 message is never in flight, so its topic is only worth caching if it repeats.
pub(super) fn admission(qos: Qos) -> Admission {
    if qos == Qos::AtMostOnce {
        Admission::Repeated
    } else {
        Admission::Eager
    }
}
