//! Commands that change the map, and why one is rejected.

use core::num::NonZeroU16;
use std::collections::BTreeSet;

use cluster_link::NodeId;
use serde::{Deserialize, Serialize};

use super::{Leader, Move, PartitionId, Version, encoding};
use crate::limits::PARTITIONS_MAX;

/// One run of a node's process. Each start must have a higher number, also after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Incarnation(pub u64);

/// A node in one of its incarnations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Member {
    /// Stored with the node's data, so a node with an empty disk has a new one.
    #[serde(with = "encoding::node_id")]
    pub node: NodeId,
    /// The run of its process.
    pub incarnation: Incarnation,
}

/// What a node declares about itself.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Registration {
    /// The node.
    pub member: Member,
    /// Replicas of a partition go to different racks where possible.
    pub rack: String,
    /// Its relative share of replicas and leaders. With zero it gets no new replicas.
    pub weight: u16,
    /// The store was repaired or restored, so it may lack synced entries. The node must declare this at every start until a
    /// map has named one of those incarnations.
    pub lost_data: bool,
    /// Zero, unless the process has used a different map before. The map that it joins then skips
    /// past this version, because epochs must not decrease.
    pub min_version: Version,
    /// The number of its shards. A stored map of level 1 has none, which counts as one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<NonZeroU16>,
}

impl Registration {
    /// The key that orders a node's registrations. Switching to another map counts as a restart.
    #[must_use]
    pub const fn start(&self) -> (Incarnation, Version) {
        (self.member.incarnation, self.min_version)
    }
}

/// A request to change the map. A repeated or late one never endangers committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Command {
    /// From the controller: a node has joined, restarted or become reachable again.
    Register(Registration),
    /// From the controller: a node has failed.
    MarkFailed(Member),
    /// From the balancer: a step of moving a partition.
    Move(Move),
    /// A node is gone for good. Its replicas are placed elsewhere.
    Remove(#[serde(with = "encoding::node_id")] NodeId),
    /// From an operator: like [`Self::Remove`], even if the node has the last in-sync copy of a partition.
    Abandon(#[serde(with = "encoding::node_id")] NodeId),
    /// From a node: it has imported the sessions that it had set aside.
    Imported(#[serde(with = "encoding::node_id")] NodeId),
    /// From a partition's leader: it lacks committed entries, so none of its node's copies can be trusted.
    Resign(PartitionId, Leader),
    /// From the controller: these partitions are suspended, and all others are resumed.
    Suspend(BTreeSet<PartitionId>),
    /// From a partition's leader: a compare-and-set of the in-sync replicas.
    ChangeIsr {
        /// The partition.
        partition: PartitionId,
        /// The revision that it must still have.
        revision: u64,
        /// The new in-sync replicas.
        #[serde(with = "encoding::node_ids")]
        isr: BTreeSet<NodeId>,
    },
}

/// Why a map was not created or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MapError {
    /// The number of partitions is out of range.
    #[error("a cluster has 1 to {PARTITIONS_MAX} partitions, not {0}")]
    PartitionCount(u16),
    /// No replica can be placed.
    #[error("the replication factor and the weight of one node must be above zero")]
    NoReplicas,
    /// The command names a partition that the map does not have.
    #[error("there is no partition {}", .0.0)]
    UnknownPartition(PartitionId),
    /// The command was applied already, or a later one has superseded it.
    #[error("the map has changed since the command was made")]
    Stale,
    /// The proposed in-sync replicas would break an invariant.
    #[error("in-sync replicas must be replicas, include the leader and reach the minimum number")]
    InvalidIsr,
    /// The condition of a [`MoveStep`](super::MoveStep) does not hold.
    #[error("the state of the partition's replicas does not allow the move")]
    InvalidMove,
    /// A [`MapDelta`](super::MapDelta) goes back, or names a node that it does not list.
    #[error("the change of the map is malformed")]
    InvalidDelta,
    /// A stored or received map breaks an invariant.
    #[error("the leader and the replicas of partition {} contradict each other or the nodes", .0.0)]
    InvalidPartition(PartitionId),
    /// Removing the node could lose committed entries.
    #[error("no other live node has an in-sync copy of partition {}", .0.0)]
    LastCopy(PartitionId),
}
