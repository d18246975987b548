//! The cluster's interface for a shard's turn: timers, the store, and messages from other shards.

use core::time::Duration;

use cluster_link::link::Rpc;
use shard_replication::Endpoint;
use store_model::{Event, Number, Release};
use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::engine::cluster::rpc::RpcSender;
use crate::interface::{
    Address, AdminReply, ControlRequestId, Outputs, RequestId, RingMessage, StreamRpc,
};
use crate::key::InboundLinkKey;
use crate::routing::PinnedRoute;

/// What gives the cluster work to do.
#[derive(Debug)]
pub(crate) enum ShardEvent<'a> {
    /// The turn's timers are about to fire. Scans of this shard's filters for other nodes go on.
    TimersDue,
    /// The cluster's timer has fired.
    Tick,
    /// Work that takes several turns goes on.
    LongWork,
    /// The turn's writes are about to be submitted. Other nodes are told of changed filters.
    Committing,
    /// The turn ends. Only if sessions are replicated: the cluster commits it, and turns its batches into log entries.
    TurnEnds,
    /// The store reports. Only if sessions are replicated: the engine gets the events of the replicated store instead.
    Store(Event),
    /// A message for the cluster has come from this shard.
    Ring(ShardId, RingMessage),
    /// The messages of another node can go on.
    LinkReady(InboundLinkKey),
    /// The route for the first of them is known.
    LinkRouted(InboundLinkKey, &'a PinnedRoute),
    /// Some of them have become durable.
    LinkDurable(InboundLinkKey),
    /// The route for a message that is sent again is known.
    RetransmissionRouted(&'a PinnedRoute),
    /// An internal publish has had its turn while a partition's outbox has records. Only if sessions are replicated.
    OutboxMoved,
    /// Actions have processed these entries of their buffers, which they got in these leadership terms. A standalone broker removes them all.
    Released(Vec<(Number, Release)>),
}

impl Engine {
    /// Tells the cluster of an event.
    pub(crate) fn shard_event(&mut self, event: ShardEvent<'_>, now: Instant, out: &mut Outputs) {
        match event {
            ShardEvent::TimersDue => {
                if self.interest_scan_due().is_some_and(|due| due <= now) {
                    self.scan_interest(out);
                }
            }
            ShardEvent::Tick => self.tick_cluster(now, out),
            ShardEvent::LongWork => self.end_lost_streams(now, out),
            ShardEvent::Committing => self.interest_sync().announce_interest(out),
            ShardEvent::TurnEnds => self.end_replicated_turn(now, out),
            ShardEvent::Store(event) => self.handle_replica_store(event, now, out),
            ShardEvent::Ring(from, entry) => self.handle_cluster_message(from, entry, now, out),
            ShardEvent::LinkReady(key) => self.run_inbound_link(key, now, out),
            ShardEvent::LinkRouted(key, route) => {
                self.inbound_routed(key, Box::new(route.pending.clone()));
            }
            ShardEvent::LinkDurable(key) => {
                let links = &mut self.cluster.inbound_links;
                links.settle_frames(key, &mut self.clients);
            }
            ShardEvent::RetransmissionRouted(route) => {
                self.cluster.retransmission_routed(route.clone());
            }
            ShardEvent::OutboxMoved => {
                let state = self.cluster.replication();
                state.advance_outbox(&mut self.clients, &mut self.internal);
            }
            ShardEvent::Released(releases) => self.action_buffers().release_entries(releases),
        }
    }

    /// When the cluster needs a turn, apart from its timer.
    pub(crate) fn cluster_due(&self) -> Option<Instant> {
        if self.has_replication_work() {
            return Some(Instant::ZERO);
        }
        self.interest_scan_due()
    }

    /// The shard has not run for `length`. Clients have left it during a long pause, and it is about to read what they sent before.
    pub(crate) fn cluster_paused(&mut self, length: Duration, now: Instant) {
        if let Some(state) = &mut self.cluster.replicated {
            let is_holding = state.handle_pause(length, now);
            let may_have_failed = state.has_resumed_at(now);
            self.clients.set_holding_input(is_holding);
            if may_have_failed {
                // The links may have stayed open.
                self.clients.now = now;
                self.expect_backlog(now);
            }
        }
    }

    /// Completes the request `id` once the filters that `owner` has now are in force on all nodes. If they are those of a
    /// stored session, that includes the nodes that are rejoining, and sessions must be replicated.
    pub(crate) fn await_all_nodes(
        &mut self,
        (owner, id): (ShardId, RequestId),
        is_stored: bool,
        out: &mut Outputs,
    ) {
        let request = if is_stored {
            RingMessage::StoredBarrier(id)
        } else {
            RingMessage::Barrier(id)
        };
        if owner == self.info.shard {
            self.handle_cluster_message(owner, request, self.clients.now, out);
        } else {
            self.rings.push(owner, request, out);
        }
    }

    /// Sends an RPC, behind everything that went the same way before. It may be lost if the node is out of reach.
    /// One to this shard itself is handled before the call returns.
    pub(crate) fn send_rpc(&mut self, to: Address, rpc: Rpc, now: Instant, out: &mut Outputs) {
        if to == self.own_address() {
            self.handle_rpc(to, rpc, now, out);
        } else {
            RpcSender::new(&self.cluster.members, &mut self.rings).send(to, rpc, out);
        }
    }

    /// Sends a stream's request or reply to another node: on the channel `to`, or else to the stream's leader.
    pub(crate) fn send_to_node(&mut self, to: Option<Endpoint>, rpc: &StreamRpc) {
        if let Some(state) = &mut self.cluster.replicated {
            state.send_stream_frame(to, rpc, &self.info);
        }
    }

    /// Commits a chunk of an import to a partition that this shard leads. Returns the reply if it is refused, as always on a standalone broker.
    pub(crate) fn import_chunk(
        &mut self,
        id: ControlRequestId,
        (partition, chunk): (u16, &[u8]),
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        self.import(id, partition, chunk, now, out)
    }
}
