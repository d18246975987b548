//! Replaying retained messages to a new subscription, as fast as its client takes them.
//!
//! A replay requests a chunk, sends it as the client's window and rate allow, and then requests the next. Live publishes
//! overtake it: a message still in the replay is dropped when a newer one on its topic is delivered, and each chunk
//! waits at a [barrier](super::barrier) for the live copies of older ones.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shard_session::Delivery;
use shard_topics::{Subscription, SubscriptionId, TopicKey};
use wire_message::{Instant, Message, Qos, ShardId, ShardSet, TopicFilter, TopicRef};

use super::RetainedBarrier;
use crate::clients::{
    BACKOFF_MIN, Connections, RetainedReplay, Sessions, Timers, is_session_state,
};
use crate::interface::{Outputs, RetainedChunk, RetainedQuery, RingMessage};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::SUPERSEDED_MAX;
use crate::persistence::Persistence;

use crate::routing::{Request, Rings, Router, text_as_indexed};
use crate::settings::{Settings, ShardInfo};

/// What the engine must do after one step of a replay.
#[derive(Debug)]
pub(crate) enum ReplayStep {
    /// Pass this shard's answer to the barrier.
    Barrier,
    /// Take another step.
    Continue,
    /// Fetch a chunk from this shard's retained messages.
    Fetch(RetainedQuery),
    /// All replays are complete, so the session's stream readers may proceed.
    Finished,
    /// If the client's rate allows it, call [`ReplayHandler::pop`] and send this.
    Send(ConnectionKey, Delivery),
}

/// Advances the retained replays of a session.
pub(crate) struct ReplayHandler<'a> {
    pub(crate) barrier: &'a mut RetainedBarrier,
    pub(crate) sessions: &'a mut Sessions,
    pub(crate) connections: &'a Connections,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) settings: &'a Settings,
    pub(crate) now: Instant,
    pub(crate) rings: &'a mut Rings,
    pub(crate) router: &'a Router,
    pub(crate) info: &'a ShardInfo,
}

impl ReplayHandler<'_> {
    /// Begins to send a session the retained messages for one of its subscriptions.
    pub(crate) fn start(
        &mut self,
        key: SessionKey,
        id: SubscriptionId,
        filter: TopicFilter,
        subscription: Subscription,
    ) {
        let owners = if filter.as_ref().is_wildcard() {
            self.all_shards()
        } else {
            let topic =
                TopicRef::new(filter.as_str()).expect("a filter without wildcards is a topic");
            ShardSet::one(TopicKey::new(topic, self.info.seed).owner(self.info.shards))
        };
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let is_stored = session.is_stored();
        let replays = session.replays_or_default();
        replays.remove(id);
        replays.push(RetainedReplay {
            id,
            filter,
            subscription,
            owners,
            cursor: None,
            chunk: VecDeque::new(),
            is_fetching: false,
            unpassed: ShardSet::EMPTY,
            barriers: 0,
            backoff: None,
            superseded: BTreeSet::new(),
            is_ahead: self.info.versions.is_in_cluster(),
            started_at: self.now,
            is_marked_pending: is_stored && is_session_state(&subscription),
        });
    }

    /// Finishes the first replay and clears its pending flag in the store.
    fn end_replay(&mut self, key: SessionKey) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(replays) = session.replays_mut() else {
            return;
        };
        let replay = replays.queue.pop_front();
        if replays.queue.is_empty() {
            session.end_replays();
        }
        if let Some(replay) = replay.filter(|replay| replay.is_marked_pending) {
            let text = text_as_indexed(self.router.index().target(replay.id), &replay.subscription);
            self.sessions
                .write_subscription(self.store, key, &text, &replay.subscription, false);
        }
    }

    /// Returns one message, requests a chunk or ends a replay. Returns `None` if nothing can be done now.
    pub(crate) fn step(
        &mut self,
        key: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<ReplayStep> {
        let replays = self.sessions.get_mut(key)?.replays_mut()?;
        let Some(replay) = replays.queue.front_mut() else {
            return Some(ReplayStep::Finished);
        };
        if replay.is_finished() {
            self.end_replay(key);
        } else if replay.awaits_answer() {
            return None;
        } else if let Some((until, _)) = replay.backoff.filter(|(until, _)| now < *until) {
            self.timers.arm_session(self.sessions, key, until);
            return None;
        } else if replay.chunk.is_empty() {
            let owner = replay.owners.iter().next()?;
            let query = RetainedQuery {
                filter: replay.filter.clone(),
                after: replay.cursor.clone(),
            };
            if owner == self.info.shard {
                return Some(ReplayStep::Fetch(query));
            }
            replay.is_fetching = true;
            let id = self.rings.register(Request::Retained(key));
            let request = RingMessage::RetainedQuery(id, Box::new(query));
            self.rings.push(owner, request, out);
        } else if replay.unpassed.is_empty() {
            return self.next_message(key, now);
        } else if self.begin_barrier(key, out) {
            return Some(ReplayStep::Barrier);
        }
        Some(ReplayStep::Continue)
    }

    /// Handles another shard's reply to a chunk request.
    pub(crate) fn handle_reply(
        &mut self,
        key: SessionKey,
        from: ShardId,
        chunk: Option<RetainedChunk>,
        now: Instant,
    ) {
        self.add_chunk(key, from, chunk, now);
        self.end_if_finished(key);
    }

    /// Finishes an empty replay, even if the client has disconnected.
    pub(super) fn end_if_finished(&mut self, key: SessionKey) {
        if self
            .sessions
            .front_replay(key)
            .is_some_and(|it| it.is_finished())
        {
            self.end_replay(key);
        }
    }

    pub(crate) fn add_chunk(
        &mut self,
        key: SessionKey,
        from: ShardId,
        chunk: Option<RetainedChunk>,
        now: Instant,
    ) {
        let shards = self.all_shards();
        let Some(replay) = self.sessions.front_replay(key) else {
            return;
        };
        replay.is_fetching = false;
        let Some(RetainedChunk { messages, after }) = chunk else {
            return replay.back_off(now);
        };
        if !replay.owners.contains(from) {
            // The subscription ended while the answer was pending.
            return;
        }
        if after.is_none() {
            replay.owners.remove(from);
        }
        (replay.cursor, replay.unpassed) = (after, shards);
        let fresh =
            |message: &Arc<Message>| !replay.superseded.contains(&message.topic().to_owned());
        replay.chunk.extend(messages.into_iter().filter(fresh));
        while replay.superseded.len() > SUPERSEDED_MAX {
            replay.superseded.pop_last();
        }
        replay.backoff = replay.awaits_live_copy(now).map(|it| (it, BACKOFF_MIN));
    }

    /// Returns or skips the next message of the chunk; `None` if the client takes no more now.
    fn next_message(&mut self, key: SessionKey, now: Instant) -> Option<ReplayStep> {
        let session = self.sessions.get_mut(key)?;
        let (publisher, has_room) = (session.publisher, session.outbound.has_room());
        let connection = session.connection?;
        let state = self.connections.get(connection)?;
        if state.congested
            || state
                .acks
                .as_ref()
                .is_some_and(|it| it.has_subscription_ack())
        {
            return None;
        }
        let replay = self.sessions.front_replay(key)?;
        let (subscription, message) = (replay.subscription, replay.chunk.front()?);
        let qos = if self.settings.mqtt.upgrade_qos {
            subscription.qos
        } else {
            subscription.qos.min(message.qos())
        };
        if qos != Qos::AtMostOnce && !has_room {
            return None;
        }
        if subscription.no_local && message.publisher() == publisher
            || message.expiry().is_past(now)
        {
            replay.chunk.pop_front();
            return Some(ReplayStep::Continue);
        }
        let id: Option<u32> = subscription.identifier.map(Into::into);
        // [v5 3.3.1-8], [v311 3.3.1-8]: sent because of a subscription, so RETAIN is set.
        let delivery = Delivery::new(Arc::clone(message), qos, true);
        Some(ReplayStep::Send(
            connection,
            delivery.with_subscription_ids(id.as_slice()),
        ))
    }

    /// Removes the message of a [`ReplayStep::Send`].
    pub(crate) fn pop(&mut self, key: SessionKey) {
        let replay = self.sessions.front_replay(key);
        let sent = replay.and_then(|it| it.chunk.pop_front());
        assert!(
            sent.is_some(),
            "the message that is sent is the first of its replay"
        );
    }

    fn all_shards(&self) -> ShardSet {
        (0..=u8::MAX).take(self.info.shards).map(ShardId).collect()
    }
}
