//! Planned changes of a partition's leader and replicas.

use cluster_link::{FeatureLevel, NodeId};
use serde::{Deserialize, Serialize};

use super::{Leader, MapError, Member, PartitionId, PartitionMap, Version, encoding};

/// A compare-and-set of one live node's role in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The revision that it must still have.
    pub revision: u64,
    /// What happens to the node.
    pub step: MoveStep,
    /// The node.
    #[serde(with = "encoding::node_id")]
    pub node: NodeId,
}

/// The kinds of [`Move`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum MoveStep {
    /// Adds a replica, at most one beyond the replication factor.
    AddReplica,
    /// Drops a follower, if the other live in-sync replicas reach the replication factor, or if all data is to be on one node.
    DropReplica,
    /// Makes an in-sync follower the leader.
    Lead,
}

impl PartitionMap {
    pub(super) fn apply_move(&mut self, planned: Move) -> Result<(), MapError> {
        let Move {
            partition: id,
            revision,
            step,
            node,
        } = planned;
        let partition = self.partition(id).ok_or(MapError::UnknownPartition(id))?;
        let current = self
            .live_node(node)
            .filter(|_| revision == partition.revision);
        let member = current.ok_or(MapError::Stale)?.member;
        let (index, factor) = (usize::from(id.0), self.replication_factor);
        let version = Version(self.version.0 + 1);
        let is_replica = partition.replicas.contains(&node);
        let is_follower = is_replica && partition.leader.is_some_and(|it| it.member != member);
        let remains = |it: &&NodeId| **it != node && self.live_node(**it).is_some();
        let others = partition.isr.iter().filter(remains).count();
        match step {
            MoveStep::AddReplica if !is_replica && partition.replicas.len() <= factor => {
                self.add_replica(index, node, version);
            }
            MoveStep::DropReplica if is_follower && others >= self.replicas_after_drop(node) => {
                let partition = &mut self.partitions[index];
                partition.replicas.remove(&node);
                partition.isr.remove(&node);
                partition.dropped.insert(node);
                partition.min_isr = partition.min_isr.min(factor).min(others);
            }
            MoveStep::Lead if is_follower && partition.isr.contains(&node) => {
                self.appoint(index, member, version);
            }
            MoveStep::AddReplica | MoveStep::DropReplica | MoveStep::Lead => {
                return Err(MapError::InvalidMove);
            }
        }
        self.partitions[index].revision += 1;
        Ok(())
    }

    /// The replicas that must remain when a node's is dropped. The last node with a non-zero weight
    /// keeps the only copy, so that it can commit when the evacuated ones have stopped.
    pub(super) fn replicas_after_drop(&self, node: NodeId) -> usize {
        let mut weighted = self
            .nodes
            .iter()
            .filter(|(_, it)| it.registration.weight > 0);
        match (weighted.next(), weighted.next()) {
            (Some((last, _)), None) if *last != node => 1,
            _ => self.replication_factor,
        }
    }

    /// Adds a replica. If it was dropped in this leader epoch, a new epoch begins, because the node
    /// may still delete entries that it acknowledges in the old one.
    pub(super) fn add_replica(&mut self, index: usize, node: NodeId, version: Version) {
        let partition = &mut self.partitions[index];
        partition.replicas.insert(node);
        if let Some(leader) = partition.leader
            && partition.dropped.contains(&node)
        {
            self.appoint(index, leader.member, version);
        }
    }

    /// Begins a leader epoch. A new generation fences the previous leader.
    pub(super) fn appoint(&mut self, index: usize, member: Member, version: Version) {
        let epoch = version.as_epoch();
        let partition = &mut self.partitions[index];
        partition.dropped.clear();
        self.epoch = epoch;
        if let Some(previous) = partition.leader.replace(Leader { member, epoch }) {
            partition.revision += 1;
            self.nodes.entry(previous.member.node).and_modify(|node| {
                // A stored map that has not been raised yet records none, as when it was written.
                if self.level >= FeatureLevel(4) {
                    node.live_since.get_or_insert(node.generation);
                }
                node.generation = version;
            });
        }
    }
}
