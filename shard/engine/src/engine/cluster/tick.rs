//! Membership changes, and the periodic tick that drives all cluster work in progress.

use core::time::Duration;
use std::sync::Arc;

use cluster_link::NodeId;
use wire_message::Instant;

use super::Cluster;
use super::barrier::BarrierContext;
use super::members::MemberSet;
use super::retained::Replicas;
use crate::clients::{TimerId, Wait};
use crate::engine::Engine;
use crate::interface::Outputs;

/// The interval of the tick while work is in progress.
const TICK: Duration = Duration::from_millis(20);

impl Cluster {
    /// Whether another tick is needed.
    fn is_busy(&self) -> bool {
        self.is_replicated()
            || self.ownership.is_busy()
            || self.barriers.is_busy()
            || self
                .migrations
                .is_busy(self.members.up(), self.barriers.missed())
            || !self.suspended.is_empty()
            || self.evacuation.is_busy()
            || self.dedup_lookups.is_busy()
            || self.replicas.as_deref().is_some_and(Replicas::is_busy)
    }
}

impl Engine {
    /// Holds back clients until [`Self::set_members`] is called, because their publishes would not
    /// reach the other nodes.
    pub fn await_members(&mut self) {
        self.cluster.members.begin_joining();
    }

    /// Applies a membership change. The first call joins this shard to the cluster.
    pub fn set_members(&mut self, members: Arc<MemberSet>, now: Instant, out: &mut Outputs) {
        self.clients.cluster.residencies_mut().own = self.hash_of_node(members.own);
        if !self.cluster.members.up().without(members.up).is_empty() {
            // The failed node's last retained writes may have reached only some peers.
            for peer in members.up.iter() {
                self.compare_replicas(Some(peer));
            }
        }
        for key in self.cluster.members.update(members, now) {
            self.resume(key, Wait::Claimed, out);
        }
        self.resume_relays(now);
        self.restart_session_report(now);
        let context = BarrierContext::new(&self.cluster.members, &self.info.epochs, now);
        if self.cluster.barriers.skip_absent(context) {
            self.end_barrier(now, out);
        }
    }

    /// How residencies and delivery evidence name a node.
    pub(super) fn hash_of_node(&self, node: NodeId) -> u64 {
        self.info.seed.hash(&node.0)
    }

    /// Schedules [`Self::tick_cluster`], which repeats while work is in progress.
    pub(super) fn tick_soon(&mut self, now: Instant) {
        let cluster = &mut self.cluster;
        if cluster.members.is_joined() && !core::mem::replace(&mut cluster.is_ticking, true) {
            let wheel = &mut self.clients.wheel;
            wheel.schedule(now + TICK, TimerId::Cluster.to_bits());
        }
    }

    /// Advances incremental work and retries unanswered requests.
    pub(crate) fn tick_cluster(&mut self, now: Instant, out: &mut Outputs) {
        self.cluster.is_ticking = false;
        self.cluster.ownership.sweep(&self.cluster.members);
        self.release_lazy_acks();
        self.tick_replication(now, out);
        self.replicate(now, |it| it.tick(out));
        self.continue_session_report(now, out);
        self.tick_barriers(now, out);
        self.tick_dedup_lookups(now, out);
        self.tick_migrations(now, out);
        self.tick_merges(now, out);
        self.expire_dedup(now);
        self.tick_suspended_groups(now, out);
        self.tick_relays(now, out);
        self.look_for_members(now);
        self.tick_evacuation(now, out);
        self.export_delayed(now, out);
        self.acknowledge_delayed(now, out);
        let is_warming_up = self.is_warming_up(now);
        if !is_warming_up && self.cluster.members.resume() {
            self.unblock_internal();
        }
        if is_warming_up || self.cluster.is_busy() {
            self.tick_soon(now);
        }
    }

    /// Whether this node has just started and lacks the interest of live nodes. Client and internal
    /// publishes wait meanwhile, because they would not be routed there.
    pub(crate) fn is_warming_up(&self, now: Instant) -> bool {
        let has_interest = self.cluster.asked.is_empty();
        self.cluster.members.is_warming_up(has_interest, now)
    }
}
