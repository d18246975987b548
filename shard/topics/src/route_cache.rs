//! A shard's cache of routes and local matches by topic.

mod cached;
mod clock;
mod hash_index;
mod interner;
mod miss;
mod prefetch;

use std::sync::Arc;

use wire_message::{Qos, Seed, TopicRef};

use self::clock::{Admission, Clock};
use self::interner::GroupInterner;
use self::miss::admission;
use crate::{
    FilterId, FilterSet, Index, Interest, PendingRoute, PrefixCache, Route, RouteVersions, TopicKey,
};

pub use self::prefetch::Prefetch;

/// The limits of a [`RouteCache`]. Full: an entry that was not recently used is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouteCacheLimits {
    /// The maximum number of topics. At least one is cached.
    pub entries_max: usize,
    /// Memory of all entries. The entry used last stays, whatever its size.
    pub bytes_max: usize,
}

/// The result of a cache lookup.
#[derive(Debug)]
pub enum Lookup<'a> {
    /// Other shards must be asked first; then call [`RouteCache::store`].
    Ask(PendingRoute),
    /// The route, and the filters of this shard's own sessions that match.
    Known {
        /// Where the messages go.
        route: &'a Route,
        /// Matches in this shard's index.
        local: &'a [FilterId],
    },
}

/// A topic's valid route and local matches.
#[derive(Clone, Copy, Debug)]
pub struct Current<'a> {
    /// The topic.
    pub topic: TopicRef<'a>,
    /// The hash of its text, as in [`TopicKey`].
    pub hash: u64,
    /// Where the messages go.
    pub route: &'a Route,
    /// Matches in this shard's index. They may be missing or stale unless [`Route::shards`] has this shard, or it is [alone](RouteVersions::is_alone).
    pub local: &'a [FilterId],
    /// Whether the route is speculative. It then names the only other shard that can have a
    /// subscriber, but may have none.
    pub is_speculative: bool,
}

/// The tables that routes are built from.
type Tables<'a> = (&'a RouteVersions, &'a Interest, &'a Index);

/// A topic's valid local matches.
#[derive(Clone, Copy, Debug)]
pub struct Local<'a> {
    /// The topic.
    pub topic: TopicRef<'a>,
    /// The hash of its text, as in [`TopicKey`].
    pub hash: u64,
    /// Matches in this shard's index.
    pub matches: &'a [FilterId],
}

/// Routes and local matches by topic, valid while their versions are unchanged.
///
/// A publisher's shard uses an entry's route, and a subscriber's shard its local matches. An active
/// topic is thus matched once, not per message.
#[derive(Debug)]
pub struct RouteCache {
    seed: Seed,
    entries: Clock,
    interner: GroupInterner,
    /// The route and the matches of the last topic that was not admitted.
    uncached: (Route, Vec<FilterId>),
    /// Routes for the next misses.
    prefetch: Prefetch,
    prefixes: PrefixCache,
    /// The filters of rules. [`Self::current`] declines topics that match them.
    tapped: Vec<Arc<FilterSet>>,
}

impl RouteCache {
    /// An empty cache.
    #[must_use]
    pub fn new(seed: Seed, limits: RouteCacheLimits) -> Self {
        Self {
            seed,
            entries: Clock::new(limits),
            interner: GroupInterner::default(),
            uncached: Default::default(),
            prefetch: Prefetch::default(),
            prefixes: PrefixCache::new(seed),
            tapped: Vec::new(),
        }
    }

    /// The cached filters of other shards.
    pub const fn prefixes_mut(&mut self) -> &mut PrefixCache {
        &mut self.prefixes
    }

    /// Makes [`Self::current`] decline topics that match these filters, so that they take the
    /// general path.
    pub fn set_tapped(&mut self, filters: Vec<Arc<FilterSet>>) {
        self.tapped = filters;
        self.entries.clear();
    }

    /// Whether the topic matches a rule's filter: see [`Self::set_tapped`].
    #[must_use]
    pub fn is_tapped(&self, topic: TopicRef<'_>) -> bool {
        self.tapped.iter().any(|filters| filters.matches(topic))
    }

    /// The route of a topic on which a session of this shard publishes.
    ///
    /// Needs no other shard when the cache holds a valid route, or when this shard owns or has cached every key
    /// of the topic that is in use. In a process of one shard the route is made from `index` alone.
    pub fn lookup(
        &mut self,
        key: TopicKey<'_>,
        versions: &RouteVersions,
        interest: &Interest,
        index: &Index,
    ) -> Lookup<'_> {
        let position = match self.entries.find(key) {
            Some(position)
                if self
                    .entries
                    .get(position)
                    .is_valid(versions, interest, index) =>
            {
                Some(position)
            }
            found => {
                match self.refresh(key, (found, Admission::Eager), (versions, interest, index)) {
                    Ok(Some(position)) if !self.entries.get(position).is_local_valid(index) => {
                        Some(self.update(key, Some(position), Some(index), |_| {}))
                    }
                    Ok(position) => position,
                    Err(stamp) => {
                        return Lookup::Ask(PendingRoute::begin(key, stamp, versions, interest));
                    }
                }
            }
        };
        if position.is_none() && !versions.is_alone() {
            self.match_uncached(key, index);
        }
        let (route, local) = self.known(position);
        Lookup::Known { route, local }
    }

    /// [`Self::lookup`] for the unchecked bytes of a topic. `None` if it is invalid or tapped, or if other shards must be asked.
    /// Only a topic that is not cached is checked, and must be `is_allowed`. For `qos` 0 the route may be a [speculative route](Current::is_speculative).
    pub fn current<'a>(
        &'a mut self,
        topic: &'a [u8],
        tables: Tables<'_>,
        (qos, is_allowed): (Qos, impl FnOnce(TopicRef<'_>) -> bool),
    ) -> Option<Current<'a>> {
        let hash = self.seed.hash(topic);
        let found = self.entries.find_bytes(hash, topic);
        let is_valid = |position: &usize| self.entries.get(*position).is_routable(tables);
        let Some(position) = found.filter(is_valid) else {
            let key = checked(topic, hash).filter(|key| is_allowed(key.topic()))?;
            return self.refresh_current(key, (found, qos), tables);
        };
        if self.entries.is_tapped(position) {
            return None;
        }
        let cached = self.entries.get(position);
        let (route, local) = cached.known();
        Some(Current {
            topic: cached.topic(),
            hash,
            route,
            local,
            is_speculative: false,
        })
    }

    /// [`Self::local_matches`] for the unchecked bytes of a topic; `None` if it is invalid.
    pub fn current_local<'a>(
        &'a mut self,
        topic: &'a [u8],
        qos: Qos,
        index: &Index,
    ) -> Option<Local<'a>> {
        let hash = self.seed.hash(topic);
        let (topic, matches) = match self.entries.find_bytes(hash, topic) {
            Some(position) if self.entries.get(position).is_local_valid(index) => {
                let cached = self.entries.get(position);
                (cached.topic(), cached.local())
            }
            found => {
                let key = checked(topic, hash)?;
                (
                    key.topic(),
                    self.refresh_local(key, (found, admission(qos)), index),
                )
            }
        };
        Some(Local {
            topic,
            hash,
            matches,
        })
    }

    /// Like [`Self::current_local`] for a topic that is unlikely to come again. It bypasses the cache.
    pub fn match_once<'a>(&'a mut self, topic: &'a [u8], index: &Index) -> Option<Local<'a>> {
        let key = checked(topic, self.seed.hash(topic))?;
        self.match_uncached(key, index);
        Some(Local {
            topic: key.topic(),
            hash: key.hash(),
            matches: &self.uncached.1,
        })
    }

    /// Whether the topic's route is cached and valid.
    pub fn has_route(
        &mut self,
        key: TopicKey<'_>,
        versions: &RouteVersions,
        interest: &Interest,
    ) -> bool {
        let cached = self
            .entries
            .find(key)
            .map(|position| self.entries.get(position));
        cached.is_some_and(|it| it.is_route_valid(versions, interest.everywhere_version()))
    }

    /// Serves the next misses from `prefetch`. Unused routes of the previous one are still needed,
    /// and move into the cache.
    pub fn set_prefetch(&mut self, prefetch: Prefetch, index: &Index) {
        let previous = core::mem::replace(&mut self.prefetch, prefetch);
        for (key, pending) in previous.unused() {
            let found = self.entries.find(key);
            self.update(key, found, Some(index), |it| it.set_route(pending.clone()));
        }
    }

    /// The cached topic with this hash, if any.
    #[must_use]
    pub fn topic(&self, hash: u64) -> Option<TopicRef<'_>> {
        self.entries.topic(hash)
    }

    /// Caches a complete route, and returns it with the local matches.
    ///
    /// If a version changed during the query, the route serves only the publishes that waited for
    /// it, and the next lookup queries again.
    ///
    /// # Panics
    ///
    /// If an owner has not replied.
    pub fn store(
        &mut self,
        key: TopicKey<'_>,
        pending: PendingRoute,
        index: &Index,
    ) -> (&Route, &[FilterId]) {
        assert!(
            pending.owners().is_empty(),
            "a route is stored when every owner has answered"
        );
        let found = self.entries.find(key);
        let position = self.update(key, found, Some(index), |it| it.set_route(pending));
        self.entries.get(position).known()
    }

    /// The filters of this shard's own sessions that match the topic: for a message that came from
    /// another shard.
    pub fn local_matches(&mut self, key: TopicKey<'_>, index: &Index) -> &[FilterId] {
        match self.entries.find(key) {
            Some(position) if self.entries.get(position).is_local_valid(index) => {
                self.entries.get(position).local()
            }
            found => self.refresh_local(key, (found, Admission::Eager), index),
        }
    }

    /// Evicts a topic on which no more messages are expected.
    pub fn forget(&mut self, key: TopicKey<'_>) {
        if let Some(position) = self.entries.find(key) {
            self.entries.remove(position);
        }
    }

    /// Topics in the cache.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the cache is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }

    /// Memory of all entries.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.entries.bytes()
    }
}

fn checked(topic: &[u8], hash: u64) -> Option<TopicKey<'_>> {
    Some(TopicKey::with_hash(TopicRef::from_bytes(topic).ok()?, hash))
}

#[cfg(test)]
mod tests;
