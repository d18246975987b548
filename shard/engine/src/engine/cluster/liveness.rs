//! Which nodes a shard waits for, according to its partition map.

use cluster_link::NodeId;
use shard_replication::{Member, PartitionMap};
use wire_message::{ShardId, ShardSet};

use super::members::Members;

/// The other nodes that the map names. Gossip can know further ones.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    is_own_live: bool,
    live: ShardSet,
    failed: ShardSet,
}

impl Liveness {
    pub(super) fn new(map: &PartitionMap, own: Member, members: &Members) -> Self {
        let node = |id: NodeId| Some(members.node_shard(members.peer(id)?));
        let live = map.live_nodes().map(|it| it.member.node);
        Self {
            is_own_live: map.is_live(own),
            live: live.filter_map(node).collect(),
            failed: map.failed_nodes().filter_map(node).collect(),
        }
    }

    pub(super) const fn is_own_live(&self) -> bool {
        self.is_own_live
    }

    pub(super) fn is_live(&self, node: ShardId) -> bool {
        self.live.contains(node)
    }

    pub(super) fn is_failed(&self, node: ShardId) -> bool {
        self.failed.contains(node)
    }
}
