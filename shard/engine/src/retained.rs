//! Retained messages: the owner's side.

use core::time::Duration;
use std::sync::Arc;

use store_model::Operation;
use wire_message::{Expiry, Instant, Message, MessageRef, PublisherId, Qos, ShardId, TopicName};

use crate::engine::Engine;
use crate::entry::{Answer, RequestId, RetainedChunk, RetainedQuery};
use crate::limits::{RETAINED_CHUNK_MAX, TIMERS_PER_TURN_MAX};
use crate::output::Outputs;
use crate::token::Token;

/// Why a message is not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    /// There are as many as there may be, or as many bytes.
    Full,
    /// Its payload is larger than one may be.
    TooLarge,
}

impl Engine {
    /// Retains a message of a topic that this shard owns, or forgets the topic's if the payload is
    /// empty. What exceeds a limit is not retained, and counted; the topic has none then.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.1-5\] to \[v5 3.3.1-8\], \[v311 3.3.1-5\], \[v311 3.3.1-10\], \[v311 3.3.1-11\].
    pub(crate) fn store_retained(&mut self, message: &Arc<Message>, now: Instant) {
        if message.payload().is_empty() {
            self.retained.clear(message.topic());
            self.write_retained(message, now);
            return;
        }
        let message = self.with_life(message, now);
        match self.hold_retained(&message) {
            Ok(()) => {
                self.clients.counters.messages_retained += 1;
                self.write_retained(&message, now);
            }
            Err(excess) => {
                self.count_excess(excess);
                // What was there is not the topic's last message any more.
                self.forget_retained(&message.topic().to_owned(), now);
            }
        }
    }

    /// The message with the life that retained ones have unless they say something else.
    fn with_life(&self, message: &Arc<Message>, now: Instant) -> Arc<Message> {
        match self.clients.settings.retained.expiry_default_s {
            Some(life_s) if message.expiry() == Expiry::NEVER => {
                let expiry = Expiry::after(Some(life_s), now);
                let limited = MessageRef {
                    expiry,
                    ..(**message).as_ref()
                };
                Arc::new(limited.to_message())
            }
            _ => Arc::clone(message),
        }
    }

    /// Retains a message, as far as subscribers are concerned.
    pub(crate) fn hold_retained(&mut self, message: &Arc<Message>) -> Result<(), Excess> {
        let settings = &self.clients.settings.retained;
        if message.payload().len() > settings.payload_bytes_max as usize {
            return Err(Excess::TooLarge);
        }
        let held = self.retained.set(Arc::clone(message));
        held.map(drop).map_err(|_| Excess::Full)
    }

    pub(crate) fn count_excess(&mut self, excess: Excess) {
        let counters = &mut self.clients.counters;
        counters.messages_retained_dropped += 1;
        match excess {
            Excess::Full => counters.messages_retained_dropped_full += 1,
            Excess::TooLarge => counters.messages_retained_dropped_too_large += 1,
        }
    }

    /// Writes down what a topic has from now on; without a payload nothing.
    fn write_retained(&mut self, message: &Arc<Message>, now: Instant) {
        if self.place.epochs.is_in_cluster() {
            self.write_replica(message, now);
        } else if self.clients.journal.is_on() {
            let operation = if message.payload().is_empty() {
                Operation::DropRetained(message.topic().to_owned())
            } else {
                Operation::PutRetained(Arc::clone(message))
            };
            self.clients.journal.push(operation);
        }
    }

    /// Forgets a topic's retained message, on all nodes if it is one of several; whether it was here. No subscriber is
    /// told.
    pub(crate) fn forget_retained(&mut self, topic: &TopicName, now: Instant) -> bool {
        let was_here = self.retained.clear(topic.as_ref()).is_some();
        if was_here || self.knows_of(topic) {
            let nothing = MessageRef {
                topic: topic.as_ref(),
                payload: &[],
                properties: &[],
                qos: Qos::AtMostOnce,
                retain: true,
                expiry: Expiry::NEVER,
                received_at: now,
                publisher: PublisherId::BROKER,
            };
            self.write_retained(&Arc::new(nothing.to_message()), now);
        }
        was_here
    }

    /// Another shard wants a chunk of retained messages.
    pub(crate) fn answer_retained(
        &mut self,
        from: ShardId,
        id: RequestId,
        query: RetainedQuery,
        now: Instant,
        out: &mut Outputs,
    ) {
        let chunk = self.chunk_for_feed(query, now, out).map(Box::new);
        Self::answer(from, Answer::Retained(id, chunk), out);
    }

    /// A chunk for a new subscription; `None`: not yet, its messages are being fetched from another node.
    pub(crate) fn chunk_for_feed(
        &mut self,
        query: RetainedQuery,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<RetainedChunk> {
        let is_here = query.after.is_some() || self.has_retained_for(&query.filter, now, out);
        is_here.then(|| self.retained_chunk(query, now))
    }

    /// The next retained messages of this shard that match, and where to go on.
    pub(crate) fn retained_chunk(&self, query: RetainedQuery, now: Instant) -> RetainedChunk {
        let mut messages = Vec::new();
        let mut cursor = query.after.unwrap_or_default();
        let filter = query.filter.as_ref();
        let last = self
            .retained
            .scan(filter, &mut cursor, RETAINED_CHUNK_MAX, now, &mut messages);
        let after = (!last).then_some(cursor);
        RetainedChunk { messages, after }
    }

    /// Has the next sweep for expired retained messages come.
    pub(crate) fn arm_retained_sweep(&mut self, now: Instant) {
        let at = now + self.clients.settings.retained.sweep_interval;
        self.clients.wheel.schedule(at, Token::Retained.to_bits());
    }

    /// Removes expired retained messages, within a budget.
    pub(crate) fn sweep_retained(&mut self, now: Instant) {
        let mut gone = Vec::new();
        let removed = self.retained.expire(now, TIMERS_PER_TURN_MAX, |message| {
            gone.push(Arc::clone(message));
        });
        for message in gone {
            if self.place.epochs.is_in_cluster() {
                self.expire_replica(&message, now);
            } else if self.clients.journal.is_on() {
                let topic = message.topic().to_owned();
                self.clients.journal.push(Operation::DropRetained(topic));
            }
        }
        let removed = removed.max(self.sweep_removals(now));
        if removed < TIMERS_PER_TURN_MAX {
            self.arm_retained_sweep(now);
        } else {
            // There may be more, and more come: not in this turn.
            let next = now + Duration::from_nanos(1);
            self.clients.wheel.schedule(next, Token::Retained.to_bits());
        }
    }
}
