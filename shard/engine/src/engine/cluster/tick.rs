//! Membership changes, and the periodic tick that drives all cluster work in progress.

use core::time::Duration;
use std::sync::Arc;

use wire_message::Instant;

use super::barrier::BarrierContext;
use super::members::MemberSet;
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::Outputs;

/// The interval of the tick.
const TICK: Duration = Duration::from_millis(20);

impl Engine {
    /// Holds back clients until [`Self::set_members`] is called, because their publishes would not
    /// reach the other nodes.
    pub fn await_members(&mut self) {
        self.cluster.members.begin_joining();
    }

    /// Applies a membership change. The first call joins this shard to the cluster.
    pub fn set_members(&mut self, members: Arc<MemberSet>, now: Instant, out: &mut Outputs) {
        if !self.cluster.members.up().without(members.up).is_empty() {
            // The failed node's last retained writes may have reached only some peers.
            for peer in members.up.iter() {
                self.compare_replicas(Some(peer));
            }
        }
        if !self.cluster.members.is_joined() {
            self.clients.schedule(now + TICK, TimerId::Cluster);
        }
        self.cluster.members.update(members, now);
        let context = BarrierContext::new(&self.cluster.members, &self.info.epochs, now);
        if self.cluster.barriers.skip_absent(context) {
            self.end_barrier(now, out);
        }
    }

    /// Records the convergence time once the interest of all live nodes has arrived.
    pub(super) fn note_settled(&mut self, now: Instant) {
        let members = &self.cluster.members;
        let mut asked = self.cluster.asked.iter();
        if !members.is_settled()
            && !asked.any(|(peer, _)| members.up().contains(*peer))
            && members.is_fully_linked()
            && let Some(since) = self.cluster.members.settle()
        {
            self.clients.latencies.settled.count(now.since(since), 1);
        }
    }

    /// Advances incremental work and retries unanswered requests.
    pub(crate) fn tick_cluster(&mut self, now: Instant, out: &mut Outputs) {
        self.release_lazy_acks();
        self.tick_replication(now, out);
        self.replicate(now, |it| it.tick(out));
        self.tick_barriers(now, out);
        self.tick_evacuation(now, out);
        let is_warming_up = self.is_warming_up(now);
        if !is_warming_up && self.cluster.members.resume() {
            self.unblock_internal();
        }
        self.note_settled(now);
        self.clients.schedule(now + TICK, TimerId::Cluster);
    }

    /// Whether this node has just started and lacks the interest of live nodes. Client and internal
    /// publishes wait meanwhile, because they would not be routed there.
    pub(crate) fn is_warming_up(&self, now: Instant) -> bool {
        let has_interest = self.cluster.asked.is_empty();
        self.cluster.members.is_warming_up(has_interest, now)
    }
}
