//! Retained messages: storing them at their owner, and serving them to replays.

use core::time::Duration;
use std::sync::Arc;

use shard_topics::RetainedLimits;
use store_model::Operation;
use wire_message::{
    Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, ShardId, TopicFilter,
    TopicName,
};

use super::retained_index::RetainedIndex;
use super::retained_replay::ReplayStep;
use crate::clients::{Session, TimerId};
use crate::engine::Engine;
use crate::engine::cluster::RetainedEvent;
use crate::interface::{
    MemoryPressure, NotRetained, Outputs, RequestId, RetainedChunk, RetainedQuery, Retaining,
    RingReply,
};
use crate::key::SessionKey;
use crate::limits::{
    PUMP_MESSAGES_MAX, RETAINED_CHUNK_MAX, RETAINED_SKIPS_PER_TURN_MAX, TIMERS_PER_TURN_MAX,
};
use crate::metrics::Counters;
use crate::settings::{RetainedSettings, Settings};

/// Why a message is not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    /// The limit on messages or bytes is reached.
    Full,
    /// A limit of the topic's tenant is reached, which is no fault of the broker.
    Tenant,
    /// The payload exceeds the size limit.
    TooLarge,
}

/// The retained messages of the topics that this shard owns.
#[derive(Debug)]
pub(crate) struct RetainedStore {
    pub(in crate::engine) messages: RetainedIndex,
    /// When the next sweep is due. A timer that fires earlier is stale.
    sweep_at: Instant,
    system: SystemRetained,
    search_budget: SearchBudget,
}

const fn limits(settings: &RetainedSettings) -> RetainedLimits {
    RetainedLimits {
        messages_max: settings.messages_max,
        bytes_max: settings.bytes_max,
    }
}

impl RetainedStore {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            messages: RetainedIndex::new(limits(&settings.retained), settings.tenants.clone()),
            sweep_at: Instant::ZERO,
            system: SystemRetained::default(),
            search_budget: SearchBudget::default(),
        }
    }

    /// Whether the topic of `message` has no value, or a smaller one.
    #[cold]
    fn would_grow(&self, message: &Message, now: Instant) -> bool {
        let old = self.messages.get(message.topic(), now);
        old.is_none_or(|old| old.cost_bytes() < message.cost_bytes())
    }

    /// Whether a retransmitted message has been replaced since it first arrived. Its publisher's other QoS 1 and 2 messages do not
    /// count, because they are retransmitted too, and in order.
    #[cold]
    fn has_later_value(&self, message: &Message, now: Instant) -> bool {
        self.messages.get(message.topic(), now).is_some_and(|last| {
            last.received_at() > message.received_at()
                && (last.publisher() != message.publisher() || last.qos() == Qos::AtMostOnce)
        })
    }

    /// The next chunk of matching retained messages, with its cursor.
    pub(crate) fn chunk(&self, query: RetainedQuery, now: Instant) -> RetainedChunk {
        self.scan_retained(query, Vec::new(), now).0
    }

    /// Appends the next matches to `messages`; also returns how many topics were skipped.
    fn scan_retained(
        &self,
        query: RetainedQuery,
        mut messages: Vec<Arc<Message>>,
        now: Instant,
    ) -> (RetainedChunk, usize) {
        let mut cursor = query.after.unwrap_or_default();
        let (filter, limit) = (query.filter.as_ref(), RETAINED_CHUNK_MAX);
        let (last, skipped) =
            self.messages
                .scan_counting(filter, &mut cursor, limit, now, &mut messages);
        let after = (!last).then_some(cursor);
        (RetainedChunk { messages, after }, skipped)
    }
}

impl Excess {
    /// Counts a message that was not retained for this reason.
    pub(crate) fn count(self, counters: &mut Counters) {
        counters.messages_retained_dropped += 1;
        match self {
            Self::Full => counters.messages_retained_dropped_full += 1,
            Self::Tenant => {}
            Self::TooLarge => counters.messages_retained_dropped_too_large += 1,
        }
    }
}

/// Inserts a retained message into the in-memory index, without storing or replicating it.
pub(crate) fn hold_retained(
    retained: &mut RetainedIndex,
    settings: &RetainedSettings,
    message: &Arc<Message>,
) -> Result<(), Excess> {
    if message.payload().len() > settings.payload_bytes_max as usize {
        return Err(Excess::TooLarge);
    }
    let held = retained.set(Arc::clone(message));
    held.map_err(|_| Excess::Full)
}

/// The few retained messages below `$SYS/`. They describe this process, so they are not stored,
/// replicated, or counted against the operator's limits.
#[derive(Debug, Default)]
struct SystemRetained(Vec<Arc<Message>>);

impl SystemRetained {
    fn set(&mut self, message: &Arc<Message>) {
        self.0.retain(|old| old.topic() != message.topic());
        self.0.push(Arc::clone(message));
    }

    fn matching(&self, filter: &TopicFilter) -> impl Iterator<Item = Arc<Message>> {
        let matches = |message: &&Arc<Message>| filter.as_ref().matches(message.topic());
        self.0.iter().filter(matches).cloned()
    }
}

/// Topics that wildcard searches have skipped in the current turn, for all subscriptions together.
#[derive(Debug, Default)]
struct SearchBudget {
    turn: Instant,
    skipped: usize,
}

impl SearchBudget {
    fn has_room(&mut self, now: Instant) -> bool {
        if self.turn != now {
            (self.turn, self.skipped) = (now, 0);
        }
        self.skipped < RETAINED_SKIPS_PER_TURN_MAX
    }
}

impl Engine {
    /// Retains a message of a topic that this shard owns, or forgets the topic's if the payload is
    /// empty. What exceeds a limit is not retained, and counted.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.1-5\] to \[v5 3.3.1-8\], \[v311 3.3.1-5\], \[v311 3.3.1-10\], \[v311 3.3.1-11\].
    pub(crate) fn store_retained(
        &mut self,
        message: &Arc<Message>,
        retaining: Retaining,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), NotRetained> {
        self.admit_retained(message, retaining, now, out)?;
        if retaining == Retaining::Repeated {
            if !self.retained.has_later_value(message, now) {
                // It has been delivered, so it is too late to refuse it.
                _ = self.store_retained(message, Retaining::Internal, now, out);
            }
            return Ok(());
        }
        if message.topic().as_str().starts_with("$SYS/") {
            self.retained.system.set(message);
            return Ok(());
        }
        if message.payload().is_empty() {
            self.retained.messages.clear(message.topic());
            self.write_retained(message, now);
            return Ok(());
        }
        if self.clients.memory.pressure() >= MemoryPressure::High
            && retaining == Retaining::Client
            && self.retained.would_grow(message, now)
        {
            self.clients.counters.memory_refused += 1;
            return Err(NotRetained::Memory);
        }
        let expiring = self.with_default_expiry(message, now);
        let message = expiring.as_ref().unwrap_or(message);
        let retained = &mut self.retained.messages;
        let (excess, why) = if retained.fits_tenant(message) {
            match hold_retained(retained, &self.clients.settings.retained, message) {
                Ok(()) => {
                    self.clients.counters.messages_retained += 1;
                    self.write_retained(message, now);
                    return Ok(());
                }
                Err(full @ (Excess::Full | Excess::Tenant)) => (full, NotRetained::Full),
                Err(Excess::TooLarge) => (Excess::TooLarge, NotRetained::TooLarge),
            }
        } else {
            (Excess::Tenant, NotRetained::TenantFull)
        };
        excess.count(&mut self.clients.counters);
        if retaining != Retaining::Client {
            // The previous retained message is outdated by this one.
            self.delete_retained(&message.topic().to_owned(), now);
        }
        Err(why)
    }

    /// A copy with the default retained expiry, if there is one and the message has none.
    fn with_default_expiry(&self, message: &Message, now: Instant) -> Option<Arc<Message>> {
        let life_s = self.clients.settings.retained.expiry_default_s?;
        (message.expiry() == Expiry::NEVER).then(|| {
            let limited = MessageRef {
                expiry: Expiry::after(Some(life_s), now),
                ..message.as_ref()
            };
            Arc::new(limited.to_message())
        })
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
        let existed = self.retained.messages.clear(topic.as_ref()).is_some();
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

    /// Replies to another shard's request for a chunk of retained messages.
    pub(crate) fn answer_retained(
        &mut self,
        from: ShardId,
        id: RequestId,
        query: RetainedQuery,
        now: Instant,
        out: &mut Outputs,
    ) {
        let chunk = self.chunk_for_replay(query, now, out).map(Box::new);
        Self::answer(from, RingReply::Retained(id, chunk), out);
    }

    /// A chunk for a new subscription; `None`: ask again, because its messages are being fetched from
    /// another node or this turn has searched enough.
    pub(super) fn chunk_for_replay(
        &mut self,
        query: RetainedQuery,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<RetainedChunk> {
        let is_search = query.filter.as_ref().is_wildcard();
        if is_search && !self.retained.search_budget.has_room(now) {
            return None;
        }
        let mut messages = Vec::new();
        if query.after.is_none() {
            if !self.has_retained_for(&query.filter, now, out) {
                return None;
            }
            messages.extend(self.retained.system.matching(&query.filter));
        }
        let (chunk, skipped) = self.retained.scan_retained(query, messages, now);
        if is_search {
            self.retained.search_budget.skipped += skipped;
        }
        Some(chunk)
    }

    /// Applies changed limits and a shorter sweep interval.
    pub(crate) fn reconfigure_retained(&mut self, now: Instant) {
        let settings = &self.clients.settings.retained;
        self.retained.messages.set_limits(limits(settings));
        if now + settings.sweep_interval < self.retained.sweep_at {
            self.arm_retained_sweep(now);
        }
    }

    /// Schedules the next sweep for expired retained messages.
    pub(crate) fn arm_retained_sweep(&mut self, now: Instant) {
        let at = now + self.clients.settings.retained.sweep_interval;
        self.retained.sweep_at = at;
        self.clients.timers.schedule(at, TimerId::Retained);
    }

    /// Removes expired retained messages, within a budget.
    pub(crate) fn sweep_retained(&mut self, now: Instant) {
        if now < self.retained.sweep_at {
            return;
        }
        let mut expired = Vec::new();
        let retained = &mut self.retained.messages;
        let removed = retained.expire(now, TIMERS_PER_TURN_MAX, |message| {
            expired.push(Arc::clone(message));
        });
        for message in expired {
            if self.info.versions.is_in_cluster() {
                self.replicate_retained(RetainedEvent::Expired(&message), now);
            } else if self.clients.store.journal().is_on() {
                let topic = message.topic().to_owned();
                self.clients.store.push(Operation::DropRetained(topic));
            }
        }
        let removed = removed.max(self.sweep_tombstones(TIMERS_PER_TURN_MAX, now));
        if removed < TIMERS_PER_TURN_MAX {
            self.arm_retained_sweep(now);
        } else {
            // The budget is spent: continue in the next turn.
            let next = now + Duration::from_nanos(1);
            self.clients.timers.schedule(next, TimerId::Retained);
        }
    }

    /// Sends retained messages until the client's window or the turn's budget is exhausted.
    #[inline]
    pub(crate) fn replay(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let session = self.clients.sessions.get(key);
        if session.is_some_and(Session::has_replays) {
            self.run_replays(key, now, out);
        }
    }

    #[inline(never)]
    fn run_replays(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        for _ in 0..PUMP_MESSAGES_MAX {
            match self.replay_handler().step(key, now, out) {
                None => return self.clients.watch_window(key),
                Some(ReplayStep::Barrier) => _ = self.begin_retained_barrier(key, now, out),
                Some(ReplayStep::Continue) => {}
                Some(ReplayStep::Fetch(query)) => {
                    let (here, chunk) = (self.info.shard, self.chunk_for_replay(query, now, out));
                    self.replay_handler().add_chunk(key, here, chunk, now);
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
