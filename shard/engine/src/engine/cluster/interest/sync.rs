//! Sending interest updates and repair requests to other nodes.

use cluster_link::Peer;
use cluster_link::link::Content;
use wire_message::ShardId;

use crate::engine::cluster::Cluster;
use crate::engine::cluster::rpc::RpcSender;
use crate::interface::Outputs;
use crate::routing::{Rings, Router};

/// Exchanges interest with other nodes. It borrows the tables and rings for one call.
pub(crate) struct InterestSync<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) router: &'a mut Router,
    pub(crate) rings: &'a mut Rings,
}

impl InterestSync<'_> {
    /// Announces the filters added and removed since the last call to the other nodes.
    pub(crate) fn announce_interest(&mut self, out: &mut Outputs) {
        let changes = self.router.interest_mut().take_changes();
        if !changes.is_empty() {
            let sender = &mut RpcSender::new(&self.cluster.members, self.rings);
            self.cluster.scans.announce(&changes, sender, out);
        }
    }

    /// Requests the interest of each shard of a node.
    pub(super) fn request_node_interest(&mut self, peer: Peer, out: &mut Outputs) {
        for shard in self.cluster.members.shards_of(peer).map(|it| it.shard) {
            self.cluster.interest_requests.remove(&(peer, shard));
            self.request_shard_interest(peer, shard, out);
        }
    }

    /// Like [`Self::request_node_interest`], but skips the streams that are in sync and can carry no filter.
    pub(super) fn compare_node_interest(&mut self, peer: Peer, out: &mut Outputs) {
        let members = &self.cluster.members;
        let (own, shards) = (members.own_shard(), members.shards_of(peer));
        let has_same_owners = shards.len() == members.own_shards();
        for shard in shards.map(|it| it.shard) {
            self.cluster.interest_requests.remove(&(peer, shard));
            // Shard 0 announces the filters with a leading wildcard to every shard.
            let is_unused = has_same_owners && shard != own && shard != ShardId(0);
            if !is_unused || !self.router.interest().covers(peer, shard, 0) {
                self.request_shard_interest(peer, shard, out);
            }
        }
    }

    pub(super) fn request_shard_interest(&mut self, peer: Peer, shard: ShardId, out: &mut Outputs) {
        let Some(repair_request) = self.router.interest().repair_request(peer, shard) else {
            return;
        };
        // A digest comparison may get no reply, so it is not tracked. Unknown parts are requested
        // once.
        if repair_request.unknown == 0 || self.cluster.interest_requests.insert((peer, shard)) {
            let mut sender = RpcSender::new(&self.cluster.members, self.rings);
            sender.send_interest(peer, shard, Content::RepairRequest(repair_request), out);
        }
    }
}
