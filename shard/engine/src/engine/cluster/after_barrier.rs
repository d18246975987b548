//! The engine's side of barriers (`barrier.rs`): it drives them and runs their continuations.

use cluster_link::link::{BarrierAck, Rpc};
use wire_message::Instant;

use super::barrier::{AfterBarrier, BarrierContext};
use super::rpc::Outbox;
use crate::engine::Engine;
use crate::interface::{Address, Outputs, RingReply};

impl Engine {
    /// Runs a continuation after a barrier that begins now, or after the next one.
    pub(crate) fn barrier(&mut self, then: AfterBarrier, now: Instant, out: &mut Outputs) {
        if !self.cluster.members.is_joined() {
            return self.run_continuation(then, now, out);
        }
        self.cluster.barriers.enqueue(then, now);
        if self.cluster.barriers.is_idle() {
            self.begin_barrier(now, out);
        }
    }

    /// Answers another shard's barrier, after flushing pending updates to it.
    pub(super) fn answer_barrier(
        &mut self,
        to: Address,
        number: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.replicate(now, |it| it.push(out));
        self.cluster.barriers.count_answered();
        self.send_rpc(to, Rpc::BarrierAck(BarrierAck { number }), now, out);
    }

    pub(super) fn tick_barriers(&mut self, now: Instant, out: &mut Outputs) {
        let (members, barriers) = (&self.cluster.members, &mut self.cluster.barriers);
        let context = BarrierContext::new(members, &self.info.epochs, now);
        if barriers.is_idle() {
            if barriers.has_next() {
                self.begin_barrier(now, out);
            }
        } else if barriers.retry(context, &mut Outbox::new(members, &mut self.rings), out) {
            self.end_barrier(now, out);
        }
    }

    /// Runs the continuations of the open barrier, if no answer is missing.
    pub(super) fn end_barrier(&mut self, now: Instant, out: &mut Outputs) {
        let Some(completed) = self.cluster.barriers.complete() else {
            return;
        };
        if let Some(begun_at) = completed.begun_at {
            self.clients.latencies.known.count(now.since(begun_at), 1);
        }
        if completed.has_next {
            self.begin_barrier(now, out);
        }
        for continuation in completed.continuations {
            self.run_continuation(continuation, now, out);
        }
    }

    fn begin_barrier(&mut self, now: Instant, out: &mut Outputs) {
        // Interest changes must precede the barrier.
        self.announce_interest(out);
        let (members, barriers) = (&self.cluster.members, &mut self.cluster.barriers);
        let context = BarrierContext::new(members, &self.info.epochs, now);
        let outbox = &mut Outbox::new(members, &mut self.rings);
        let has_begun = barriers.begin(context, self.info.clock.at(now), outbox, out);
        if has_begun {
            self.end_barrier(now, out);
        }
    }

    fn run_continuation(&mut self, continuation: AfterBarrier, now: Instant, out: &mut Outputs) {
        match continuation {
            AfterBarrier::Known(shard, id) if shard == self.info.shard => {
                let request = self.rings.requests_mut().take(id);
                self.complete_request(request, now, out);
            }
            AfterBarrier::Known(shard, id) => Self::answer(shard, RingReply::Known(id), out),
            AfterBarrier::Measured => {}
        }
    }
}
