//! Interest propagation: nodes tell each other which filters their sessions subscribe to, from the shard
//! that owns a filter to the one that owns it there.
//!
//! This file handles nodes that come and go, and what they send. `repair.rs` has the sending side.

mod repair;
mod sync;

use cluster_link::Peer;
use cluster_link::link::Content;
use shard_replication::Stamp;
use wire_message::Instant;

use super::barrier::AfterBarrier;
use super::rpc::RpcSender;
use crate::engine::Engine;
use crate::interface::{Address, InterestUpdate, Outputs, PeerIncarnation};

pub(super) use self::repair::InterestScans;
pub(super) use self::sync::InterestSync;

impl Engine {
    /// Registers a new or restarted node, which gets all messages until it has announced its
    /// interest. A known incarnation is ignored.
    pub fn register_node(&mut self, incarnation: PeerIncarnation, out: &mut Outputs) {
        let PeerIncarnation { peer, run, shards } = incarnation;
        let known = self.cluster.members.readmit(peer);
        if known.is_some_and(|known| known.run >= run) {
            return;
        }
        self.interest_sync().distrust_filters(peer);
        if known.is_some_and(|known| known.shards == shards) {
            self.router.interest_mut().restart_peer(peer);
        } else {
            if known.is_some() {
                self.router.interest_mut().close_peer(peer);
            }
            // Flush pending changes to the existing nodes first.
            self.interest_sync().announce_interest(out);
            self.expect_node(peer);
            self.router.interest_mut().open_peer(peer, shards.into());
            self.cluster.scans.add_node(peer, shards.into());
        }
        self.cluster.members.link(incarnation);
        self.cluster.scans.cancel(peer);
        self.scan_interest(out);
        self.interest_sync().request_node_interest(peer, out);
        self.restart_replica_repair(peer);
    }

    /// Registers a node known only from before this process started. Its interest is unknown, so it
    /// gets all messages until it announces that or is forgotten.
    pub fn recall_node(&mut self, peer: Peer) {
        self.expect_node(peer);
        if self.cluster.members.recall(peer) {
            self.router.interest_mut().recall_peer(peer);
        }
    }

    /// Resynchronizes with a node after a connection is established. Either side may have missed
    /// interest updates.
    pub fn reconnected(&mut self, peer: Peer, out: &mut Outputs) {
        self.interest_sync().announce_interest(out);
        let sender = &mut RpcSender::new(&self.cluster.members, &mut self.rings);
        self.cluster.scans.send_digests(peer, sender, out);
        self.interest_sync().request_node_interest(peer, out);
        self.restart_replica_repair(peer);
    }

    /// Removes a node permanently and stops routing to it.
    pub fn forget(&mut self, peer: Peer) {
        self.interest_sync().distrust_filters(peer);
        if self.cluster.members.forget(peer) {
            self.router.interest_mut().close_peer(peer);
            self.cluster
                .interest_requests
                .retain(|(other, _)| *other != peer);
            self.cluster.scans.remove_node(peer);
        }
    }

    /// Runs anti-entropy for interest and retained messages, and expires cluster state. Call it
    /// periodically.
    pub fn compare_interest(&mut self, out: &mut Outputs) {
        for peer in self.cluster.members.linked().iter() {
            self.interest_sync().compare_node_interest(peer, out);
        }
        self.cluster.scans.expire(self.clients.now);
        self.compare_replicas(None);
        // A barrier involves every shard of the cluster, so one per node is enough.
        if self.info.shard.index() == 0 {
            self.barrier(AfterBarrier::Measure, self.clients.now, out);
        }
    }

    /// Handles an interest update from a remote shard.
    pub(super) fn handle_interest(&mut self, update: InterestUpdate, out: &mut Outputs) {
        let InterestUpdate {
            incarnation,
            shard,
            content,
        } = update;
        let peer = incarnation.peer;
        if self.cluster.members.is_forgotten(peer) {
            return;
        }
        self.register_node(incarnation, out);
        let known = self.cluster.members.incarnation(peer);
        if known.is_none_or(|node| node.run != incarnation.run) {
            // From an earlier incarnation.
            return;
        }
        let (stamp, content) = if let Content::Stamped(stamp, content) = content {
            (Stamp::from_bits(stamp), *content)
        } else {
            (Stamp::default(), content)
        };
        self.interest_sync()
            .check_stamp(peer, shard, stamp, &content);
        let needs_repair = match content {
            Content::Confirm(tag) => return self.cluster.handle_confirmation(peer, stamp, tag),
            Content::Stamped(..) => false,
            Content::Status(status) => {
                let is_behind = self.interest_sync().handle_status(
                    Address {
                        node: Some(peer),
                        shard,
                    },
                    stamp,
                    status,
                    out,
                );
                if is_behind {
                    self.cluster.interest_requests.remove(&(peer, shard));
                }
                is_behind
            }
            Content::Delta(delta) => self.router.interest_mut().apply_delta(peer, shard, &delta),
            Content::RepairRequest(repair_request) => {
                self.cluster.scans.request(peer, shard, repair_request);
                false
            }
            Content::Repair(repair) => {
                self.cluster.interest_requests.remove(&(peer, shard));
                let needs_repair = self
                    .router
                    .interest_mut()
                    .apply_repair(peer, shard, &repair);
                self.record_convergence(self.clients.now);
                needs_repair
            }
        };
        if needs_repair {
            self.interest_sync()
                .request_shard_interest(peer, shard, out);
        }
    }

    /// When [`Self::scan_interest`] has something to do.
    pub(super) fn interest_scan_due(&self) -> Option<Instant> {
        if self.cluster.scans.is_empty() {
            return None;
        }
        self.cluster.scans.next_timeout()
    }

    /// Continues the scans that answer other nodes, for a bounded number of filters.
    pub(super) fn scan_interest(&mut self, out: &mut Outputs) {
        self.interest_sync().announce_interest(out);
        let sender = &mut RpcSender::new(&self.cluster.members, &mut self.rings);
        let now = self.clients.now;
        self.cluster
            .scans
            .scan(self.router.interest(), sender, now, out);
    }

    pub(super) const fn interest_sync(&mut self) -> InterestSync<'_> {
        InterestSync {
            cluster: &mut self.cluster,
            router: &mut self.router,
            rings: &mut self.rings,
        }
    }
}
