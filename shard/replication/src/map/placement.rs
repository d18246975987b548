//! Chooses nodes for missing replicas and leaders. It never moves existing ones.

use std::collections::BTreeMap;

use cluster_link::{FeatureLevel, NodeId};

use super::shard_load::ShardLoad;
use super::{Partition, PartitionMap, Registration};

impl PartitionMap {
    /// Adds replicas up to the replication factor, or as commits need: in the partition's least used rack, on the least loaded node.
    pub(super) fn place_replicas(&mut self) {
        let replicas = self.partitions.iter().flat_map(|it| &it.replicas);
        let mut load = Load::count(replicas.copied());
        for index in 0..self.partitions.len() {
            while let Some(node) = self.next_replica(index, &load) {
                load.add(node);
                self.add_replica(index, node, self.version);
            }
        }
    }

    fn next_replica(&self, index: usize, load: &Load) -> Option<NodeId> {
        let replicas = &self.partitions[index].replicas;
        if replicas.len() >= self.replication_factor
            && !self.needs_substitute(&self.partitions[index])
        {
            return None;
        }
        let in_rack = |rack: &str| {
            let racks = replicas.iter().map(|id| &self.nodes[id].registration.rack);
            racks.filter(|other| *other == rack).count()
        };
        self.live_nodes()
            .filter(|node| node.weight > 0 && !replicas.contains(&node.member.node))
            .min_by_key(|node| (in_rack(&node.rack), load.rank(node)))
            .map(|node| node.member.node)
    }

    /// Whether a partition has too few live replicas to commit, and one that another can be copied from.
    fn needs_substitute(&self, partition: &Partition) -> bool {
        let is_live = |id: &NodeId| self.live_node(*id).is_some();
        // A replay of level 1 places none.
        self.level > FeatureLevel::FIRST
            && partition.replicas.iter().filter(|it| is_live(it)).count() < partition.min_isr
            && partition.isr.iter().any(is_live)
    }

    /// Gives each partition without a leader its least loaded live in-sync replica. The load of its shard breaks a tie.
    pub(super) fn elect_leaders(&mut self) {
        let leaders = self.partitions.iter().filter_map(|it| it.leader);
        let mut load = Load::count(leaders.map(|leader| leader.member.node));
        let mut shards: BTreeMap<_, _> = self
            .nodes
            .iter()
            .map(|(id, it)| (*id, ShardLoad::new(&it.registration)))
            .collect();
        for (index, partition) in self.partitions.iter().enumerate() {
            if let Some(leader) = partition.leader {
                shards
                    .entry(leader.member.node)
                    .and_modify(|it| it.add(index, 1));
            }
        }
        for index in 0..self.partitions.len() {
            let partition = &self.partitions[index];
            let candidates = partition.isr.iter().filter_map(|id| self.live_node(*id));
            if partition.leader.is_none()
                && let Some(node) = candidates
                    .min_by_key(|node| (load.rank(node), shards[&node.member.node].excess(index)))
            {
                load.add(node.member.node);
                let member = node.member;
                shards.entry(member.node).and_modify(|it| it.add(index, 1));
                self.appoint(index, member, self.version);
            }
        }
    }
}

/// Replicas or leaders per node.
#[derive(Default)]
struct Load(BTreeMap<NodeId, u64>);

impl Load {
    fn count(nodes: impl Iterator<Item = NodeId>) -> Self {
        let mut load = Self::default();
        nodes.for_each(|node| load.add(node));
        load
    }

    fn add(&mut self, node: NodeId) {
        *self.0.entry(node).or_default() += 1;
    }

    /// The node's load if it took one more.
    fn rank(&self, node: &Registration) -> u64 {
        per_weight(self.0.get(&node.member.node).unwrap_or(&0) + 1, node)
    }
}

/// The load of a node with `count` replicas or leaders, in fixed point.
pub(super) fn per_weight(count: u64, node: &Registration) -> u64 {
    (count << 32)
        .checked_div(node.weight.into())
        .unwrap_or(u64::MAX)
}
