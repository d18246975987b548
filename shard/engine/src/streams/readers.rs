//! The subscriptions of a shard's sessions to streams and queues.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use shard_topics::SubscriptionId;
use store_model::{StreamPosition, StreamStart};
use wire_message::{Instant, TopicFilter};

use super::StreamReader;
use super::limits::{HEARTBEAT, READERS_MAX, SESSION_READERS_MAX};
use crate::interface::{Fetch, StreamBody};
use crate::key::SessionKey;

type Key = (SessionKey, SubscriptionId);

#[derive(Debug, Default)]
pub(super) struct Readers {
    sources: BTreeMap<Key, Source>,
    /// Those of connected clients, by requester ID.
    active: BTreeMap<u64, Box<StreamReader>>,
    due: BTreeSet<u64>,
    /// Active consumers whose subscriptions have ended. They count towards the limits on subscriptions.
    draining: BTreeSet<(SessionKey, u64)>,
    /// Subscriptions whose stream or queue has been deleted at some time.
    orphaned: BTreeSet<Key>,
    /// Readers that have yet to tell their leaders that they have stopped. Empty between calls.
    stopped: Vec<(u64, Box<StreamReader>)>,
    /// The last reported offset of the slowest offline reader, by stream and the ID in the position.
    offline: BTreeMap<(Arc<str>, u64), u64>,
    report_at: Instant,
}

/// What a subscription reads.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) name: Arc<str>,
    pub(super) is_queue: bool,
    /// Outdated while it has a reader.
    pub(super) position: StreamPosition,
    reader: Option<u64>,
}

impl Readers {
    pub(super) fn is_full(&self, session: SessionKey) -> bool {
        let own = self.sources.range(keys_of(session)).count()
            + self.draining.range(ids_of(session)).count();
        self.sources.len() + self.draining.len() >= READERS_MAX || own >= SESSION_READERS_MAX
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.sources.contains_key(&key)
    }

    pub(super) fn insert(
        &mut self,
        key: Key,
        (name, is_queue): (Arc<str>, bool),
        position: StreamPosition,
    ) {
        self.sources.insert(
            key,
            Source {
                name,
                is_queue,
                position,
                reader: None,
            },
        );
    }

    /// Removes a subscription that has been stopped. Returns whether it was here.
    pub(super) fn remove(&mut self, key: Key) -> bool {
        self.orphaned.remove(&key);
        self.sources.remove(&key).is_some()
    }

    pub(super) fn mark_orphaned(&mut self, key: Key) {
        self.orphaned.insert(key);
    }

    pub(super) fn is_orphaned(&self, key: Key) -> bool {
        self.orphaned.contains(&key)
    }

    /// Detaches a consumer from its subscription, if it has unacknowledged deliveries.
    pub(super) fn drain(&mut self, key: Key) -> Option<&mut StreamReader> {
        let awaits_acks = |id: &mut u64| self.active.get(id).is_some_and(|it| it.awaits_acks());
        let id = self.sources.get_mut(&key)?.reader.take_if(awaits_acks)?;
        self.draining.insert((key.0, id));
        let reader = self.touch(id)?;
        reader.is_draining = true;
        Some(reader)
    }

    /// The requester IDs of a session's draining consumers.
    pub(super) fn draining_of(&self, session: SessionKey) -> Vec<u64> {
        self.draining
            .range(ids_of(session))
            .map(|(_, id)| *id)
            .collect()
    }

    pub(super) fn stop_draining(&mut self, id: u64) -> Option<&mut StreamReader> {
        let stopped = self.active.remove_entry(&id)?;
        self.draining.remove(&(stopped.1.session, id));
        self.stopped.push(stopped);
        self.stopped.last_mut().map(|(_, it)| &mut **it)
    }

    /// The position of a subscription to a stream.
    pub(super) fn position(&self, key: Key) -> Option<StreamPosition> {
        let source = self.sources.get(&key).filter(|it| !it.is_queue)?;
        Some(
            source
                .reader
                .and_then(|id| self.active.get(&id))
                .map_or(source.position, |it| it.position),
        )
    }

    /// The reader of a subscription, which is created with `id` if there is none.
    pub(super) fn start(
        &mut self,
        key: Key,
        id: u64,
        filter: TopicFilter,
    ) -> Option<&mut StreamReader> {
        let source = self.sources.get_mut(&key)?;
        let id = *source.reader.get_or_insert(id);
        self.active
            .entry(id)
            .or_insert_with(|| Box::new(StreamReader::new(key, source, filter)));
        self.touch(id)
    }

    pub(super) fn stop(&mut self, key: Key) -> Option<&mut StreamReader> {
        let source = self.sources.get_mut(&key)?;
        let stopped = self.active.remove_entry(&source.reader.take()?)?;
        source.position = stopped.1.position;
        self.stopped.push(stopped);
        self.stopped.last_mut().map(|(_, it)| &mut **it)
    }

    pub(super) fn next_stopped(&mut self) -> Option<(u64, Box<StreamReader>)> {
        self.stopped.pop()
    }

    /// A reader, which is marked as having work.
    pub(super) fn touch(&mut self, id: u64) -> Option<&mut StreamReader> {
        let reader = self.active.get_mut(&id)?;
        self.due.insert(id);
        Some(reader)
    }

    /// Marks the readers of a session as having work, and visits them. Returns whether there are any.
    pub(super) fn touch_session(
        &mut self,
        session: SessionKey,
        mut visit: impl FnMut(&mut StreamReader),
    ) -> bool {
        let mut has_any = false;
        for id in self
            .sources
            .range(keys_of(session))
            .filter_map(|(_, it)| it.reader)
            .chain(self.draining.range(ids_of(session)).map(|(_, id)| *id))
        {
            if let Some(reader) = self.active.get_mut(&id) {
                self.due.insert(id);
                visit(reader);
                has_any = true;
            }
        }
        has_any
    }

    /// Marks the readers whose timers are due. Returns whether there is any reader.
    pub(super) fn tick(&mut self, now: Instant) -> bool {
        self.due.extend(
            self.active
                .iter()
                .filter(|(_, it)| it.is_due(now))
                .map(|(id, _)| *id),
        );
        !self.active.is_empty()
    }

    /// The requests that tell leaders of offline readers, once per heartbeat, each with its stream and requester ID.
    pub(super) fn report_offline(&mut self, now: Instant) -> Vec<(Arc<str>, u64, StreamBody)> {
        if now < self.report_at {
            return Vec::new();
        }
        self.report_at = now + HEARTBEAT;
        let former = core::mem::take(&mut self.offline);
        for source in self
            .sources
            .values()
            .filter(|it| it.reader.is_none() && !it.is_queue)
        {
            if let StreamStart::Offset(offset) = source.position.start {
                let key = (Arc::clone(&source.name), source.position.id);
                let slowest = self.offline.entry(key).or_insert(offset);
                *slowest = offset.min(*slowest);
            }
        }
        let gone = former
            .into_keys()
            .filter(|it| !self.offline.contains_key(it));
        let mut requests: Vec<_> = gone
            .map(|(name, id)| (name, id, StreamBody::Leave))
            .collect();
        for ((name, id), &offset) in &self.offline {
            let fetch = Fetch {
                position: StreamPosition::at(*id, offset),
                filter: None,
                count: 0,
                delivered: Some(offset),
            };
            requests.push((Arc::clone(name), *id, StreamBody::Fetch(fetch)));
        }
        requests
    }

    /// The readers with work, beginning at the one that `random` selects.
    pub(super) fn take_due(&mut self, random: u64) -> Vec<u64> {
        let mut due: Vec<_> = core::mem::take(&mut self.due).into_iter().collect();
        let first = usize::try_from(random).unwrap_or(0) % due.len().max(1);
        due.rotate_left(first);
        due
    }

    pub(super) fn take(&mut self, id: u64) -> Option<Box<StreamReader>> {
        self.active.remove(&id)
    }

    pub(super) fn put_back(&mut self, id: u64, reader: Box<StreamReader>) {
        self.active.insert(id, reader);
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(
        &self,
        is_subscribed: impl Fn(SessionKey, SubscriptionId) -> bool,
    ) {
        let subscribed = self
            .sources
            .iter()
            .filter_map(|((session, _), it)| Some((*session, it.reader?)));
        let mut count = 0;
        for (session, id) in subscribed.chain(self.draining.iter().copied()) {
            assert!(
                self.active.get(&id).is_some_and(|it| it.session == session),
                "a subscription's reader is active"
            );
            count += 1;
        }
        assert_eq!(
            self.active.len(),
            count,
            "an active reader has a subscription, or is draining"
        );
        assert!(
            self.sources
                .keys()
                .all(|(session, id)| is_subscribed(*session, *id)),
            "a reader ends with its subscription"
        );
    }
}

const fn keys_of(session: SessionKey) -> RangeInclusive<Key> {
    (session, SubscriptionId::from_bits(0))..=(session, SubscriptionId::from_bits(u32::MAX))
}

const fn ids_of(session: SessionKey) -> RangeInclusive<(SessionKey, u64)> {
    (session, 0)..=(session, u64::MAX)
}
