//! Counts the replicas or leaders on each shard of a node.

use super::Registration;

/// One count for each shard. Partitions are given by their index, and belong to shards as in [`PartitionId::shard`](super::PartitionId::shard).
pub(super) struct ShardLoad(Vec<i32>);

impl ShardLoad {
    pub(super) fn new(node: &Registration) -> Self {
        Self(vec![0; node.shards.map_or(1, |it| it.get().into())])
    }

    pub(super) fn add(&mut self, partition: usize, count: i32) {
        let shard = partition % self.0.len();
        self.0[shard] += count;
    }

    /// The count of a partition's shard.
    pub(super) fn at(&self, partition: usize) -> i32 {
        self.0[partition % self.0.len()]
    }

    /// How far that is above the least loaded shard. With one shard it is zero.
    pub(super) fn excess(&self, partition: usize) -> i32 {
        self.at(partition) - self.0.iter().min().unwrap_or(&0)
    }
}
