//! What maintenance and monitoring ask of the map.

use std::collections::BTreeSet;

use cluster_link::NodeId;

use super::{Partition, PartitionMap, Registration};

impl PartitionMap {
    /// The copies that each partition should have, given enough nodes.
    #[must_use]
    pub const fn replication_factor(&self) -> usize {
        self.replication_factor
    }

    /// All nodes, live or failed.
    pub fn registrations(&self) -> impl Iterator<Item = &Registration> {
        self.nodes.values().map(|node| &node.registration)
    }

    /// The number of racks, if any is named and they are too few to keep the replicas of a partition apart.
    #[must_use]
    pub fn too_few_racks(&self) -> Option<usize> {
        let nodes = || self.registrations().filter(|it| it.weight > 0);
        let racks: BTreeSet<_> = nodes().map(|it| it.rack.as_str()).collect();
        let copies = self.replication_factor.min(nodes().count());
        (racks.len() < copies && racks.iter().any(|it| !it.is_empty())).then_some(racks.len())
    }

    /// Whether other live nodes can take all replicas of a node.
    #[must_use]
    pub fn can_replace(&self, node: NodeId) -> bool {
        self.held_by(node).all(|it| self.has_substitute(it))
    }

    /// The partitions that an evacuation of a node waits for: it leads them, they could not commit without it, or its copy can move.
    #[must_use]
    pub fn dependent_partitions(&self, node: NodeId) -> usize {
        let depends = |it: &&Partition| {
            let others = it
                .isr
                .iter()
                .filter(|id| **id != node && self.live_node(**id).is_some());
            it.leader.is_some_and(|leader| leader.member.node == node)
                || others.count() < it.min_isr
                || self.has_substitute(it)
        };
        self.held_by(node).filter(depends).count()
    }

    /// The nodes that have a replica.
    pub(crate) fn replica_holders(&self) -> BTreeSet<NodeId> {
        let nodes = self.nodes.keys().copied();
        nodes
            .filter(|id| self.held_by(*id).next().is_some())
            .collect()
    }

    /// Whether `others` have the committed entries of a node, and are enough to commit more.
    pub(crate) fn can_continue_without(&self, node: NodeId, others: &BTreeSet<NodeId>) -> bool {
        let is_other = |id: &NodeId| *id != node && others.contains(id);
        let count = others.len() - usize::from(others.contains(&node));
        self.held_by(node).all(|it| {
            count >= it.min_isr && (!it.isr.contains(&node) || it.isr.iter().any(is_other))
        })
    }

    /// The nodes that could take a new replica of a partition.
    pub(super) fn spare_nodes(&self, partition: &Partition) -> impl Iterator<Item = NodeId> {
        let weighted = self.live_nodes().filter(|it| it.weight > 0);
        weighted
            .map(|it| it.member.node)
            .filter(|id| !partition.replicas.contains(id))
    }

    /// Whether a partition has a surplus replica, or a node that could take a new one.
    fn has_substitute(&self, partition: &Partition) -> bool {
        partition.replicas.len() > self.replication_factor
            || self.spare_nodes(partition).next().is_some()
    }

    fn held_by(&self, node: NodeId) -> impl Iterator<Item = &Partition> {
        self.partitions
            .iter()
            .filter(move |it| it.replicas.contains(&node))
    }
}
