//! Calls [`RetainedStore`](crate::retained::RetainedStore) and the replays, and stores, replicates or sends what they return.

use std::sync::Arc;

use store_model::Operation;
use wire_message::{Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, TopicName};

use super::Engine;
use super::cluster::RetainedEvent;
use crate::clients::Session;
use crate::interface::{NotRetained, Outputs, RetainedChunk, RetainedQuery, Retaining, Unrouted};
use crate::key::SessionKey;
use crate::limits::{PUMP_MESSAGES_MAX, TIMERS_PER_TURN_MAX};
use crate::retained::{ReplayStep, RetainedChange};

impl Engine {
    /// Retains a message of a topic that this shard owns.
    pub(crate) fn store_retained(
        &mut self,
        message: &Arc<Message>,
        retaining: Retaining,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), NotRetained> {
        self.admit_retained(message, retaining, now, out)?;
        let (pressure, counters) = (self.clients.memory.pressure(), &mut self.clients.counters);
        let (result, change) = self
            .retained
            .store(message, retaining, pressure, counters, now);
        match change {
            Some(RetainedChange::Write(message)) => self.write_retained(&message, now),
            Some(RetainedChange::Delete) => {
                _ = self.delete_retained(&message.topic().to_owned(), now);
            }
            None => {}
        }
        result
    }

    /// Stores or replicates a retained message. An empty payload deletes it.
    fn write_retained(&mut self, message: &Arc<Message>, now: Instant) {
        if self.info.versions.is_in_cluster() {
            self.replicate_retained(RetainedEvent::Written(message), now);
        } else if self.clients.store.journal().is_on() {
            let operation = if message.payload().is_empty() {
                Operation::DropRetained(message.topic().to_owned())
            } else {
                Operation::PutRetained(Arc::clone(message))
            };
            self.clients.store.push(operation);
        }
    }

    /// Deletes a retained message on all nodes, without notifying subscribers. Returns whether it
    /// existed here.
    pub(crate) fn delete_retained(&mut self, topic: &TopicName, now: Instant) -> bool {
        let existed = self.retained.messages_mut().clear(topic.as_ref()).is_some();
        if existed || self.cluster.has_replica(topic) {
            let tombstone = MessageRef {
                topic: topic.as_ref(),
                payload: &[],
                properties: &[],
                qos: Qos::AtMostOnce,
                retain: true,
                expiry: Expiry::NEVER,
                received_at: now,
                publisher: PublisherId::BROKER,
                provenance: Provenance::NONE,
            };
            self.write_retained(&Arc::new(tombstone.to_message()), now);
        }
        existed
    }

    /// Removes expired retained messages and tombstones, within a budget.
    pub(super) fn sweep_retained(&mut self, now: Instant) {
        let Some(expired) = self.retained.sweep(now) else {
            return;
        };
        for message in &expired {
            if self.info.versions.is_in_cluster() {
                self.replicate_retained(RetainedEvent::Expired(message), now);
            } else if self.clients.store.journal().is_on() {
                let topic = message.topic().to_owned();
                self.clients.store.push(Operation::DropRetained(topic));
            }
        }
        let removed = expired
            .len()
            .max(self.sweep_tombstones(TIMERS_PER_TURN_MAX, now));
        self.retained
            .end_sweep(removed, &mut self.clients.timers, now);
    }

    /// A chunk for a new subscription; `None`: ask again, because its messages are being fetched from
    /// another node or this turn has searched enough.
    pub(super) fn chunk_for_replay(
        &mut self,
        query: RetainedQuery,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<RetainedChunk> {
        let is_ready = self.retained.may_query(&query.filter, now)
            && (query.after.is_some() || self.has_retained_for(&query.filter, now, out));
        is_ready.then(|| self.retained.chunk_for_replay(query, now))
    }

    /// This shard's answer to a barrier.
    pub(super) fn unrouted_retained(&mut self, now: Instant) -> Unrouted {
        let (clients, internal) = (&self.clients, self.internal.unrouted_retained());
        self.retained_barrier
            .unrouted(&clients.connections, &clients.sessions, internal, now)
    }

    /// Sends retained messages until the client's window or the turn's budget is exhausted.
    pub(crate) fn replay(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        if session.is_some_and(Session::has_replays) {
            self.run_replays(key, now, out);
        }
    }

    fn run_replays(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let here = self.info.shard;
        for _ in 0..PUMP_MESSAGES_MAX {
            match self.replay_handler().step(key, now, out) {
                None => return self.clients.watch_window(key),
                Some(ReplayStep::Barrier) => {
                    let unrouted = self.unrouted_retained(now);
                    self.replay_handler()
                        .pass_barrier(key, here, &unrouted, now);
                }
                Some(ReplayStep::Continue) => {}
                Some(ReplayStep::Fetch(query)) => {
                    let chunk = self.chunk_for_replay(query, now, out);
                    self.replay_handler().add_chunk(key, here, chunk, now);
                }
                Some(ReplayStep::Send(connection, delivery)) => {
                    let message = (**delivery.message()).as_ref();
                    if self.clients.is_throttled(connection, &message, now) {
                        return self.clients.watch_window(key);
                    }
                    self.replay_handler().pop(key);
                    self.clients
                        .send_delivery(key, connection, delivery, now, out);
                }
                Some(ReplayStep::Finished) => {
                    return self.with_streams(out, |it| it.resume_readers(key));
                }
            }
        }
        // The budget is spent: continue in the next turn.
        self.clients.arm_session(key, now);
    }
}
