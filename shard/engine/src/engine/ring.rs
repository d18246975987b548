//! Applying what another shard has sent.

use shard_topics::TopicKey;
use wire_message::{Instant, ShardId};

use super::Engine;
use super::cluster::ShardEvent;
use super::publish::DeliveryMode;
use crate::interface::{
    Outputs, Publish, PublishBatch, Recipients, RingMessage, RingReply, simple_message,
};

use crate::routing::{EntryRest, Envelope, Written};

impl Engine {
    /// Whether the ring from a shard has spent its budget for this turn.
    ///
    /// The driver should hold its next entry until [`Self::handle_timeout`] clears this. Otherwise
    /// that call also has to finish the deferred entry.
    #[must_use]
    pub fn defers_entries(&self, from: ShardId) -> bool {
        self.budget.has_entry_of(from)
    }

    /// Continues each deferred entry for one more budget.
    pub(super) fn continue_entries(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..self.budget.deferred_entries() {
            match self.budget.take_entry() {
                None => return,
                Some((from, EntryRest::Packets(packets, done))) => {
                    self.batch_forwarded(from, packets, done, now, out);
                }
                Some((from, EntryRest::Publishes(rest, written))) => {
                    self.publishes_forwarded(from, rest, written, now, out);
                }
            }
        }
    }

    fn finish_entry(&mut self, from: ShardId, now: Instant, out: &mut Outputs) {
        while self.defers_entries(from) {
            self.continue_entries(now, out);
        }
    }

    pub(super) fn handle_ring_message(
        &mut self,
        from: ShardId,
        entry: RingMessage,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.defers_entries(from) {
            self.finish_entry(from, now, out);
        }
        self.clients.store.count_received(from);
        match entry {
            RingMessage::Handover(_) => {
                unreachable!("the driver passes handovers to `accept_handover`")
            }
            RingMessage::Backpressure(notice) => {
                self.backpressure_handler().apply_block(&notice, out);
            }
            RingMessage::ExclusiveClaim(id, filter, session) => {
                let claimed = self.interest_handler().claim(&filter, from, session);
                Self::answer(from, RingReply::Claimed(id, claimed), out);
            }
            RingMessage::ExclusiveRelease(filter, session) => {
                self.interest_handler().release(&filter, from, session);
            }
            RingMessage::Barrier(_)
            | RingMessage::NodeInterest(_)
            | RingMessage::NodeReconnected(_)
            | RingMessage::Rpc(_)
            | RingMessage::StoredBarrier(_)
            | RingMessage::StoredBarrierPassed(_) => {
                self.shard_event(ShardEvent::Ring(from, entry), now, out);
            }
            RingMessage::InterestAdd(id, interested) => {
                self.interest_handler().add_interest(&interested, from);
                Self::answer(from, RingReply::Applied(id), out);
            }
            RingMessage::InterestRemove(interested) => {
                self.interest_handler().remove_interest(&interested, from);
            }
            RingMessage::Presence(interested) => {
                self.interest_handler().change_presence(&interested, from);
            }
            RingMessage::Packets(packets) => self.batch_forwarded(from, packets, 0, now, out),
            RingMessage::Publish(publish) => {
                self.publishes_forwarded(from, [publish], Written::default(), now, out);
            }
            RingMessage::Publishes(all) => {
                self.publishes_forwarded(from, all, Written::default(), now, out);
            }
            RingMessage::RetainedBarrier(id) => {
                let answer =
                    RingMessage::RetainedBarrierPassed(id, self.unrouted_retained(now).into());
                self.rings.push(from, answer, out);
            }
            RingMessage::RetainedBarrierPassed(id, unrouted) => {
                let key = self.replay_handler().handle_passed((from, id), &unrouted);
                self.pump(key, now, out);
            }
            RingMessage::RetainedQuery(id, query) => {
                let chunk = self.chunk_for_replay(*query, now, out).map(Box::new);
                Self::answer(from, RingReply::Retained(id, chunk), out);
            }
            RingMessage::RetainedStore(id, message, retaining, urgent) => {
                let answer = match self.store_retained(&message, retaining, now, out) {
                    Ok(()) => RingReply::Stored(id, self.clients.store.note_written(from, urgent)),
                    Err(why) => RingReply::NotStored(id, why),
                };
                Self::answer(from, answer, out);
            }
            RingMessage::RouteQuery(id, mut query) => {
                query.answer(self.router.interest());
                Self::answer(from, RingReply::Route(id, query), out);
            }
            RingMessage::Stream(rpc) => self.with_streams(out, |it| it.route(None, *rpc)),
            RingMessage::StoreBehind(is_behind) => self.handle_store_lag(from, is_behind, out),
        }
    }

    /// Delivers the simple publishes of one entry from byte `done` on, as far as the budget goes.
    fn batch_forwarded(
        &mut self,
        from: ShardId,
        packets: Box<PublishBatch>,
        done: usize,
        now: Instant,
        out: &mut Outputs,
    ) {
        let sent = self.clients.counters.messages_sent;
        let (unwanted, done) = match &packets.recipients {
            None => {
                self.packets_forwarded(&packets.borrowed(), done, packets.is_speculative, now, out)
            }
            Some(recipients) => (
                0,
                self.deliver_addressed(from, (&packets, recipients), done, out),
            ),
        };
        if packets.is_speculative {
            self.clients.counters.messages_dropped += unwanted;
            self.clients.counters.messages_dropped_no_subscribers += unwanted;
        }
        if !packets.is_remote {
            self.record_ring_latency(packets.received_at, sent, now);
        }
        if self.budget.is_spent() {
            self.budget
                .defer_entry(from, EntryRest::Packets(packets, done));
        }
    }

    /// Delivers a batch to the recipients that its sender chose, from byte `done` on. Returns where the budget ended.
    fn deliver_addressed(
        &mut self,
        from: ShardId,
        (batch, recipients): (&PublishBatch, &Recipients),
        mut done: usize,
        out: &mut Outputs,
    ) -> usize {
        let (packets, now) = (batch.borrowed(), self.clients.now);
        let topic = batch
            .messages()
            .next()
            .expect("a batch has a valid publish")
            .topic;
        let mut matches = self.router.take_matches();
        if recipients.plain {
            matches.extend_from_slice(
                self.router
                    .local_matches(TopicKey::new(topic, self.info.seed)),
            );
        }
        let mut next = recipients
            .offsets
            .partition_point(|at| (*at as usize) < done);
        while let Some((publish, packet)) = packets.parse(done) {
            let offsets = recipients.offsets[next..].iter();
            let picks =
                &recipients.picks[next..][..offsets.take_while(|at| **at as usize == done).count()];
            let message = simple_message(&publish, topic, batch.publisher, batch.received_at);
            let mode = DeliveryMode {
                plain: recipients.plain,
                stored: recipients.stored,
            };
            self.deliver_here(
                &mut Envelope::borrowed(message, now),
                &matches,
                mode,
                picks,
                now,
                out,
            );
            (next, done) = (next + picks.len(), done + packet.len());
            if self.budget.is_spent() {
                break;
            }
        }
        self.router.return_matches(matches);
        // With a spent budget, the entry is deferred and comes here again.
        if recipients.stored && !self.budget.is_spent() {
            self.clients.store.note_written(from, batch.is_awaited);
        }
        done
    }

    /// Delivers the messages of one entry, as far as the budget goes.
    fn publishes_forwarded(
        &mut self,
        from: ShardId,
        publishes: impl IntoIterator<Item = Publish>,
        mut written: Written,
        now: Instant,
        out: &mut Outputs,
    ) {
        let sent = self.clients.counters.messages_sent;
        let (mut publishes, mut received_at) = (publishes.into_iter(), now);
        while let Some(publish) = publishes.next() {
            written.is_stored |= publish.stored;
            written.is_urgent |= publish.stored && publish.urgent;
            received_at = publish.message.arrived_at();
            self.forwarded(publish, now, out);
            if self.budget.is_spent() {
                let rest = publishes.collect::<Vec<_>>().into_iter();
                self.budget
                    .defer_entry(from, EntryRest::Publishes(rest, written));
                return self.record_ring_latency(received_at, sent, now);
            }
        }
        // Recorded last: the entry is durable only once all its writes are.
        if written.is_stored {
            self.clients.store.note_written(from, written.is_urgent);
        }
        self.record_ring_latency(received_at, sent, now);
    }

    /// Records the cross-shard latency. `sent` is the counter of sent messages before the delivery.
    fn record_ring_latency(&mut self, received_at: Instant, sent: u64, now: Instant) {
        let receivers = self.clients.counters.messages_sent - sent;
        let took = now.since(received_at);
        self.clients.latencies.count_ring_delivery(took, receivers);
    }
}
