//! Cluster-wide flush barriers: a continuation runs once all other shards have received what this one
//! has sent, and all that they had sent has arrived here.
//!
//! RPCs keep their order among messages and interest updates. So both hold once every other shard has
//! answered an RPC that was sent now. A continuation that is added while a barrier is open waits for
//! the next one, which all such continuations share. `rpc.rs` runs them.

use core::time::Duration;
use std::collections::BTreeSet;

use cluster_link::link::{BarrierRequest, Rpc};
use cluster_link::{Peer, PeerSet};
use shard_topics::RouteVersions;
use store_model::UnixMillis;
use wire_message::{Instant, ShardId};

use super::liveness::Liveness;
use super::members::Members;
use super::rpc::RpcSender;
use crate::interface::{Address, Outputs, RequestId};

/// How long a barrier waits for a node that is up according to gossip but sends nothing to any
/// shard. Local shards, nodes that are live in the map, and nodes still sending their backlog, do not time out.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A continuation: what is done when a barrier has completed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AfterBarrier {
    /// Complete the request of a local shard.
    Reply(ShardId, RequestId),
    /// Only measure the barrier's latency.
    Measure,
}

/// The open barrier, and the continuations that wait for the next one.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    /// Barriers that this shard has begun or answered.
    passed: u64,
    number: u64,
    since: Instant,
    /// When the request was first sent. `None` if no other node takes part.
    begun_at: Option<Instant>,
    /// Shards that have not answered.
    missing: BTreeSet<Address>,
    current: Vec<AfterBarrier>,
    next: Vec<AfterBarrier>,
    /// When the first continuation was added to `next`.
    enqueued_at: Instant,
}

/// The result of a barrier whose participants have all answered or been skipped.
pub(super) struct Completed {
    pub(super) continuations: Vec<AfterBarrier>,
    /// When the request was first sent. `None` if no other node took part.
    pub(super) begun_at: Option<Instant>,
    /// Whether continuations wait for another barrier.
    pub(super) has_next: bool,
}

impl Barriers {
    /// Whether no barrier is open.
    pub(super) const fn is_idle(&self) -> bool {
        self.current.is_empty()
    }

    /// Whether a continuation waits for the next barrier.
    pub(super) const fn has_next(&self) -> bool {
        !self.next.is_empty()
    }

    pub(super) const fn passed(&self) -> u64 {
        self.passed
    }

    /// Counts a barrier of another shard that this one answers.
    pub(super) const fn count_answered(&mut self) {
        self.passed += 1;
    }

    /// Adds a continuation to the next barrier.
    pub(super) fn enqueue(&mut self, continuation: AfterBarrier, now: Instant) {
        if self.next.is_empty() {
            self.enqueued_at = now;
        }
        self.next.push(continuation);
    }

    /// Opens the next barrier. Returns false if it is postponed.
    pub(super) fn begin(
        &mut self,
        context: BarrierContext<'_>,
        wall: UnixMillis,
        sender: &mut RpcSender<'_>,
        out: &mut Outputs,
    ) -> bool {
        let now = context.now;
        if !context.members.is_fully_linked() && now.since(self.enqueued_at) < TIMEOUT {
            // A node that is still connecting may have a backlog for this one.
            return false;
        }
        // Based on wall time, so that a late answer to an earlier incarnation cannot match.
        self.number = (self.number + 1).max(wall.0);
        self.passed += 1;
        self.current = core::mem::take(&mut self.next);
        self.missing = context.participants();
        let has_remote = self.missing.iter().any(|it| it.node.is_some());
        self.begun_at = has_remote.then_some(now);
        self.send(now, sender, out);
        true
    }

    /// Records an answer. Returns whether it was expected.
    pub(super) fn acknowledge(&mut self, from: Address, number: u64) -> bool {
        self.number == number && self.missing.remove(&from)
    }

    /// Stops waiting for nodes that are down or failed. Returns whether a barrier is open.
    pub(super) fn skip_absent(&mut self, context: BarrierContext<'_>) -> bool {
        if !self.is_idle() {
            let participants = context.participants();
            self.missing.retain(|one| participants.contains(one));
        }
        !self.is_idle()
    }

    /// On timeout, skips silent nodes, resends the request to the rest and returns true.
    pub(super) fn retry(
        &mut self,
        context: BarrierContext<'_>,
        sender: &mut RpcSender<'_>,
        out: &mut Outputs,
    ) -> bool {
        let now = context.now;
        if now.since(self.since) < TIMEOUT {
            return false;
        }
        // A node may have come back with fewer shards.
        let participants = context.participants();
        self.missing.retain(|from| {
            let node = from.node;
            participants.contains(from)
                && node.is_none_or(|peer| context.is_active(peer) || context.is_reliable(peer))
        });
        // The request is lost if there was no connection to the node then.
        self.send(now, sender, out);
        true
    }

    /// Closes the open barrier if no answer is missing.
    pub(super) fn complete(&mut self) -> Option<Completed> {
        self.missing.is_empty().then(|| Completed {
            continuations: core::mem::take(&mut self.current),
            begun_at: self.begun_at.take(),
            has_next: !self.next.is_empty(),
        })
    }

    fn send(&mut self, now: Instant, sender: &mut RpcSender<'_>, out: &mut Outputs) {
        self.since = now;
        let number = self.number;
        for to in &self.missing {
            sender.send(*to, Rpc::BarrierRequest(BarrierRequest { number }), out);
        }
    }
}

/// What barriers read of their shard during one call.
#[derive(Clone, Copy)]
pub(super) struct BarrierContext<'a> {
    pub(super) members: &'a Members,
    pub(super) liveness: &'a Liveness,
    /// The nodes whose links are lost.
    pub(super) away: PeerSet,
    pub(super) versions: &'a RouteVersions,
    pub(super) now: Instant,
}

impl BarrierContext<'_> {
    /// All other shards that are up and have not failed, plus those of active nodes, which may be sending their backlog.
    pub(super) fn participants(self) -> BTreeSet<Address> {
        let has_failed = |peer| self.liveness.is_failed(self.members.node_shard(peer));
        let mut others = self.members.others();
        others.retain(|it| !it.node.is_some_and(has_failed));
        let active = self
            .members
            .linked()
            .iter()
            .filter(|it| self.is_active(*it));
        let active = active.flat_map(|peer| self.members.shards_of(peer));
        others.into_iter().chain(active).collect()
    }

    fn is_active(self, peer: Peer) -> bool {
        is_peer_active(self.versions, peer, self.now)
    }

    /// Whether a silent node will answer, or else it or this node will be marked as failed or down.
    fn is_reliable(self, peer: Peer) -> bool {
        self.liveness.is_own_live()
            && self.liveness.is_live(self.members.node_shard(peer))
            && !self.away.contains(peer)
    }
}

/// Whether a node has sent frames recently, or a local shard is still processing them.
pub(super) fn is_peer_active(versions: &RouteVersions, peer: Peer, now: Instant) -> bool {
    now.since(versions.heard_at(peer)) < TIMEOUT
}
