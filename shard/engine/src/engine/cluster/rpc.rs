//! RPCs between shards, of one node or of two: sending, dispatch, and driving the barriers of `barrier.rs`.

use cluster_link::Peer;
use cluster_link::link::{BarrierAck, Content, Rpc};
use shard_replication::Stamp;
use shard_topics::{RouteVersions, node_shard};
use wire_message::{Instant, ShardId};

use super::Cluster;
use super::barrier::{AfterBarrier, BarrierContext, Barriers};
use super::members::Members;
use crate::engine::Engine;
use crate::interface::{Address, InterestUpdate, Outputs, RingMessage, RingReply, RpcEnvelope};
use crate::key::InboundLinkKey;
use crate::routing::Rings;

/// Lets a component send to other shards. It never handles an RPC itself, so it is not re-entrant.
pub(crate) struct RpcSender<'a> {
    members: &'a Members,
    rings: &'a mut Rings,
}

impl<'a> RpcSender<'a> {
    pub(super) const fn new(members: &'a Members, rings: &'a mut Rings) -> Self {
        Self { members, rings }
    }

    /// Whether the ring towards a shard has a free slot.
    pub(super) fn has_room(&self, to: Address) -> bool {
        self.rings.has_room(self.ring(to))
    }

    /// Sends an RPC to another shard than this one.
    pub(super) fn send(&mut self, to: Address, rpc: Rpc, out: &mut Outputs) {
        // The envelope names the receiver on a link, and the sender on a ring.
        let address = to.node.map_or(self.members.own_address(), |_| to);
        let envelope = Box::new(RpcEnvelope { address, rpc });
        let ring = self.ring(to);
        self.rings.push(ring, RingMessage::Rpc(envelope), out);
    }

    /// Sends an interest update to a shard of another node, if there is a link with that.
    pub(super) fn send_interest(
        &mut self,
        peer: Peer,
        shard: ShardId,
        content: Content,
        out: &mut Outputs,
    ) {
        if let Some(incarnation) = self.members.incarnation(peer) {
            let update = Box::new(InterestUpdate {
                incarnation,
                shard,
                content,
            });
            let ring = node_shard(peer, self.members.own_shards());
            self.rings
                .push(ring, RingMessage::NodeInterest(update), out);
        }
    }

    fn ring(&self, to: Address) -> ShardId {
        let shards = self.members.own_shards();
        to.node.map_or(to.shard, |peer| node_shard(peer, shards))
    }
}

impl Cluster {
    const fn barriers<'a>(
        &'a mut self,
        versions: &'a RouteVersions,
        now: Instant,
    ) -> (&'a mut Barriers, BarrierContext<'a>) {
        let context = BarrierContext {
            members: &self.members,
            liveness: &self.liveness,
            away: self.away,
            versions,
            now,
        };
        (&mut self.barriers, context)
    }
}

impl Engine {
    pub(super) const fn own_address(&self) -> Address {
        self.cluster.members.own_address()
    }

    /// Handles an RPC from another node, or forwards it to the local shard that it addresses.
    pub(super) fn route_rpc(
        &mut self,
        from: InboundLinkKey,
        to: ShardId,
        rpc: Rpc,
        now: Instant,
        out: &mut Outputs,
    ) {
        let address = Address {
            node: Some(from.peer),
            shard: from.shard,
        };
        if to == self.info.shard {
            self.handle_rpc(address, rpc, now, out);
        } else {
            let envelope = Box::new(RpcEnvelope { address, rpc });
            self.rings.push(to, RingMessage::Rpc(envelope), out);
        }
    }

    /// Handles a ring message that is for the cluster.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the engine handles the others"
    )]
    pub(super) fn handle_cluster_message(
        &mut self,
        from: ShardId,
        entry: RingMessage,
        now: Instant,
        out: &mut Outputs,
    ) {
        match entry {
            RingMessage::Barrier(id) => self.barrier(AfterBarrier::Reply(from, id), now, out),
            RingMessage::Rpc(envelope) => self.handle_rpc(envelope.address, envelope.rpc, now, out),
            RingMessage::NodeReconnected(peer) => {
                self.expect_backlog(now);
                self.restart_replica_repair(peer);
            }
            RingMessage::NodeInterest(update) => self.handle_interest(*update, out),
            RingMessage::StoredBarrier(id) => self.cluster.begin_stored_barrier(from, id),
            RingMessage::StoredBarrierPassed(id) => self.end_stored_barrier(id, now, out),
            _ => unreachable!("it is not for the cluster"),
        }
    }

    /// Dispatches an RPC to its handler.
    pub(super) fn handle_rpc(&mut self, from: Address, rpc: Rpc, now: Instant, out: &mut Outputs) {
        match rpc {
            // A shard that stops neither offers nor takes pages.
            Rpc::Backlog(_) if self.stopping.has_begun() => {}
            Rpc::Backlog(frame) => {
                let step = self.backlog_handler().handle_signal(from, frame);
                self.perform_backlog_steps(step, now, out);
            }
            Rpc::DelayedFull(full) => self.cluster.handle_delayed_full(&full, now),
            Rpc::Picked(picked) => self.cluster.handle_picked(picked),
            Rpc::Count(count) => self.handle_count(from, &count, now, out),
            Rpc::CountReply(reply) => self.handle_count_reply(from, &reply),
            Rpc::Differing(body) => {
                self.replicate(now, |it| it.handle_differing(from, body, out));
            }
            Rpc::BarrierRequest(barrier) => self.answer_barrier(from, barrier.number, now, out),
            Rpc::BarrierAck(answer) => {
                if self.cluster.barriers.acknowledge(from, answer.number) {
                    self.end_barrier(now, out);
                }
            }
            Rpc::Lookup(body) => self.replicate(now, |it| it.handle_lookup(from, &body, out)),
            Rpc::Matches(body) => self.replicate(now, |it| it.handle_matches(from, body, out)),
            Rpc::Missing(body) => self.replicate(now, |it| it.handle_missing(from, &body, out)),
            Rpc::Replicas(body) => self.replicate(now, |it| it.handle_replicas(from, &body, out)),
            Rpc::Status(status) => {
                self.interest_sync()
                    .handle_status(from, Stamp::default(), status, out);
            }
            Rpc::Digests(body) => self.replicate(now, |it| it.handle_digests(from, body, out)),
        }
    }

    /// Runs a continuation after a barrier that begins now, or after the next one.
    pub(super) fn barrier(&mut self, then: AfterBarrier, now: Instant, out: &mut Outputs) {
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

    /// Ends the open barrier if it waits only for nodes that are down or have failed.
    pub(super) fn skip_absent_nodes(&mut self, now: Instant, out: &mut Outputs) {
        let (barriers, context) = self.cluster.barriers(&self.info.versions, now);
        if barriers.skip_absent(context) {
            self.end_barrier(now, out);
        }
    }

    pub(super) fn tick_barriers(&mut self, now: Instant, out: &mut Outputs) {
        let (barriers, context) = self.cluster.barriers(&self.info.versions, now);
        let members = context.members;
        if barriers.is_idle() {
            if barriers.has_next() {
                self.begin_barrier(now, out);
            }
        } else if barriers.retry(context, &mut RpcSender::new(members, &mut self.rings), out) {
            self.end_barrier(now, out);
        }
    }

    /// Runs the continuations of the open barrier, if no answer is missing.
    pub(super) fn end_barrier(&mut self, now: Instant, out: &mut Outputs) {
        let Some(completed) = self.cluster.barriers.complete() else {
            return;
        };
        if let Some(begun_at) = completed.begun_at {
            self.clients
                .latencies
                .interest_ack
                .count(now.since(begun_at), 1);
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
        self.interest_sync().announce_interest(out);
        let (barriers, context) = self.cluster.barriers(&self.info.versions, now);
        let members = context.members;
        let sender = &mut RpcSender::new(members, &mut self.rings);
        let has_begun = barriers.begin(context, self.info.clock.at(now), sender, out);
        if has_begun {
            self.end_barrier(now, out);
        }
    }

    fn run_continuation(&mut self, continuation: AfterBarrier, now: Instant, out: &mut Outputs) {
        match continuation {
            AfterBarrier::Reply(shard, id) if shard == self.info.shard => {
                let request = self.rings.requests_mut().take(id);
                self.complete_request(request, now, out);
            }
            AfterBarrier::Reply(shard, id) => Self::answer(shard, RingReply::Applied(id), out),
            AfterBarrier::Measure => {}
        }
    }
}
