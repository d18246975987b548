//! Committing a turn's writes, and handling durability reports of the store and other shards.

use store_model::{Event, StoreState};
use wire_message::{Instant, ShardId};

use crate::clients::Wait;
use crate::engine::Engine;
use crate::interface::Outputs;
use crate::persistence::DurableWaiter;

impl Engine {
    /// Submits the turn's writes to the store and reports durability to the other shards. Call it
    /// after all other inputs of the turn.
    pub fn end_turn(&mut self, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        if self.cluster.is_replicated() {
            self.end_replicated_turn(now, out);
        } else {
            self.commit_turn(out);
        }
    }

    #[inline]
    pub(crate) fn commit_turn(&mut self, out: &mut Outputs) {
        self.announce_interest(out);
        if let Some(is_behind) = self.clients.store.poll_behind() {
            let place = (self.info.shard, self.info.shards);
            self.rings.notify_behind(place, is_behind, out);
        }
        let (batches, operations) = self.clients.store.journal_mut().end_turn(out);
        self.clients.counters.store_batches += batches;
        self.clients.counters.store_operations += operations;
        self.clients.issue_reads(out);
        self.clients.store.report_durable(out);
    }

    /// Whether [`Self::end_turn`] has something to do.
    pub(crate) fn has_turn_to_end(&self) -> bool {
        self.clients.store.journal().has_work()
            || self.clients.store.journal().is_submitted() && self.clients.has_reads()
            || self.has_replication_work()
    }

    /// Handles an event from the store.
    pub(crate) fn handle_store(&mut self, event: Event, now: Instant, out: &mut Outputs) {
        if self.cluster.is_replicated() {
            self.handle_replica_store(event, now, out);
        } else {
            self.handle_journal_event(event, now, out);
        }
    }

    pub(crate) fn handle_journal_event(&mut self, event: Event, now: Instant, out: &mut Outputs) {
        match event {
            Event::Answer(id, answer) => self.store_answered(id, answer, now, out),
            Event::Durable { through } => {
                let was_congested = self.clients.store.journal().is_congested();
                self.clients.store.durable(through);
                let here = self.info.shard;
                self.handle_durable(here, through.0, now, out);
                if was_congested {
                    self.resume_store_waiters(out);
                }
            }
            Event::State(state) => {
                self.clients.store.journal_mut().set_state(state);
                match state {
                    StoreState::Failed => self.publish_undurable(),
                    StoreState::Full => {}
                    StoreState::Healthy => self.resume_store_waiters(out),
                }
            }
        }
    }

    /// Resumes the waiters for the writes of `shard` up to `through`, which are durable.
    pub(crate) fn handle_durable(
        &mut self,
        shard: ShardId,
        through: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.store.waiters_mut().reach(shard, through);
        while let Some(waiter) = self.clients.store.waiters_mut().next_ready(shard) {
            match waiter {
                DurableWaiter::Connection(key) => {
                    self.advance_ack_queue(key, now, out);
                    self.resume_after_acks(key, out);
                }
                DurableWaiter::Deferred(key) => self.write_deferred(key, out),
                DurableWaiter::InboundLink(key) => self.settle_frames(key),
                DurableWaiter::Internal(key) => self.internal.make_ready(key),
                DurableWaiter::Stream(index) => self.wake_stream(index),
                DurableWaiter::Parked => self.resume_store_waiters(out),
            }
        }
    }

    /// Handles a change in another shard's store congestion.
    pub(crate) fn handle_store_lag(&mut self, from: ShardId, is_behind: bool, out: &mut Outputs) {
        self.rings.set_behind(from, is_behind);
        if !is_behind {
            self.resume_store_waiters(out);
        }
    }

    /// Resumes the publishes parked for the store, unless it is still congested.
    pub(crate) fn resume_store_waiters(&mut self, out: &mut Outputs) {
        if self.clients.store.journal().is_congested() {
            return;
        }
        for key in self.clients.store.take_parked() {
            self.clients.resume(key, Wait::Store, out);
        }
        self.unblock_internal();
    }
}
