//! Interest propagation: nodes tell each other which filters their sessions subscribe to, from the shard
//! that owns a filter to the one that owns it there.
//!
//! This file handles nodes that come and go, and what they send. `repair.rs` has the sending side.

mod repair;

use cluster_link::Peer;
use shard_replication::Stamp;

use cluster_link::link::Content;

use wire_message::{Instant, ShardId};

use super::barrier::AfterBarrier;
use super::rpc::Outbox;
use crate::engine::Engine;
use crate::interface::{Address, InterestUpdate, Outputs, PeerIncarnation};

pub(super) use self::repair::InterestScans;

impl Engine {
    /// Registers a new or restarted node, which gets all messages until it has announced its
    /// interest. A known incarnation is ignored.
    pub fn register_node(&mut self, incarnation: PeerIncarnation, out: &mut Outputs) {
        let PeerIncarnation { peer, run, shards } = incarnation;
        let known = self.cluster.members.readmit(peer);
        if known.is_some_and(|known| known.run >= run) {
            return;
        }
        if known.is_some_and(|known| known.shards == shards) {
            self.router.interest_mut().restart_peer(peer);
        } else {
            if known.is_some() {
                self.router.interest_mut().close_peer(peer);
            }
            // Flush pending changes to the existing nodes first.
            self.announce_interest(out);
            self.expect_node(peer);
            self.router.interest_mut().open_peer(peer, shards.into());
            self.cluster.scans.add_node(peer, shards.into());
        }
        self.cluster.members.link(incarnation);
        self.cluster.scans.cancel(peer);
        self.scan_interest(out);
        self.request_node_interest(peer, out);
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
        self.announce_interest(out);
        let outbox = &mut Outbox::new(&self.cluster.members, &mut self.rings);
        self.cluster.scans.send_digests(peer, outbox, out);
        self.request_node_interest(peer, out);
        self.restart_replica_repair(peer);
    }

    /// Removes a node permanently and stops routing to it.
    pub fn forget(&mut self, peer: Peer) {
        self.check_stamp(peer, ShardId(0), Stamp::default());
        if self.cluster.members.forget(peer) {
            self.router.interest_mut().close_peer(peer);
            self.cluster.asked.retain(|(other, _)| *other != peer);
            self.cluster.scans.remove_node(peer);
        }
    }

    /// Runs anti-entropy for interest and retained messages, and expires cluster state. Call it
    /// periodically.
    pub fn compare_interest(&mut self, out: &mut Outputs) {
        for peer in self.cluster.members.linked().iter() {
            self.request_node_interest(peer, out);
        }
        self.cluster.scans.expire(self.clients.now);
        self.compare_replicas(None);
        self.barrier(AfterBarrier::Measured, self.clients.now, out);
    }

    /// Handles an interest update from a remote shard.
    pub(crate) fn handle_interest(&mut self, update: InterestUpdate, out: &mut Outputs) {
        let InterestUpdate {
            partner,
            shard,
            content,
        } = update;
        let peer = partner.peer;
        if self.cluster.members.is_forgotten(peer) {
            return;
        }
        self.register_node(partner, out);
        let known = self.cluster.members.incarnation(peer);
        if known.is_none_or(|node| node.run != partner.run) {
            // From an earlier incarnation.
            return;
        }
        let (stamp, content) = if let Content::Stamped(stamp, content) = content {
            (Stamp(stamp), *content)
        } else {
            (Stamp::default(), content)
        };
        self.check_stamp(peer, shard, stamp);
        let asks = match content {
            Content::Confirm(tag) => return self.handle_confirmation(peer, stamp, tag),
            Content::Stamped(..) => false,
            Content::Status(status) => {
                let is_behind = self.handle_status(
                    Address {
                        node: Some(peer),
                        shard,
                    },
                    stamp,
                    status,
                    out,
                );
                if is_behind {
                    self.cluster.asked.remove(&(peer, shard));
                }
                is_behind
            }
            Content::Delta(delta) => self.router.interest_mut().apply_delta(peer, shard, &delta),
            Content::RepairRequest(repair_request) => {
                self.cluster.scans.request(peer, shard, repair_request);
                false
            }
            Content::Repair(repair) => {
                self.cluster.asked.remove(&(peer, shard));
                let asks = self
                    .router
                    .interest_mut()
                    .apply_repair(peer, shard, &repair);
                self.note_settled(self.clients.now);
                asks
            }
        };
        if asks {
            self.request_shard_interest(peer, shard, out);
        }
    }

    /// Announces the filters added and removed since the last call to the other nodes.
    pub(crate) fn announce_interest(&mut self, out: &mut Outputs) {
        let changes = self.router.interest_mut().take_changes();
        if !changes.is_empty() {
            let outbox = &mut Outbox::new(&self.cluster.members, &mut self.rings);
            self.cluster.scans.announce(&changes, outbox, out);
        }
    }

    /// When [`Self::scan_interest`] has something to do.
    pub(crate) fn interest_scan_due(&self) -> Option<Instant> {
        self.cluster.scans.next_timeout()
    }

    /// Continues the scans that answer other nodes, for a bounded number of filters.
    pub(crate) fn scan_interest(&mut self, out: &mut Outputs) {
        self.announce_interest(out);
        let outbox = &mut Outbox::new(&self.cluster.members, &mut self.rings);
        let now = self.clients.now;
        self.cluster
            .scans
            .scan(self.router.interest(), outbox, now, out);
    }

    /// Requests the interest of each shard of a node.
    fn request_node_interest(&mut self, peer: Peer, out: &mut Outputs) {
        for shard in self.cluster.members.shards_of(peer).map(|it| it.shard) {
            self.cluster.asked.remove(&(peer, shard));
            self.request_shard_interest(peer, shard, out);
        }
    }

    fn request_shard_interest(&mut self, peer: Peer, shard: ShardId, out: &mut Outputs) {
        let Some(repair_request) = self.router.interest().repair_request(peer, shard) else {
            return;
        };
        // A digest comparison may get no reply, so it is not tracked. Unknown parts are requested
        // once.
        if repair_request.unknown == 0 || self.cluster.asked.insert((peer, shard)) {
            let mut outbox = Outbox::new(&self.cluster.members, &mut self.rings);
            outbox.send_interest(peer, shard, Content::RepairRequest(repair_request), out);
        }
    }
}
