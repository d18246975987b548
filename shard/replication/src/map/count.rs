//! How many partitions suit a cluster. A shard runs persistent sessions only if it leads one.

use super::{PartitionMap, Registration};
use crate::limits::{PARTITIONS_AUTO_MIN, PARTITIONS_MAX};

/// Partitions for each shard of a new cluster, which leaves room to grow.
const PER_SHARD: usize = 8;

/// With fewer for each shard, one has twice the sessions of another, or some have none.
const PER_SHARD_MIN: usize = 2;

/// Fewer founders are expected to be joined by others like them.
const NODES_MIN: usize = 3;

impl PartitionMap {
    /// The number of partitions for a new cluster of `nodes`: a power of two from 256 to 4,096.
    pub fn automatic_count<'a>(nodes: impl IntoIterator<Item = &'a Registration>) -> u16 {
        let shards: Vec<_> = nodes.into_iter().filter_map(leading_shards).collect();
        let (total, nodes) = (shards.iter().sum::<usize>(), shards.len().max(1));
        let wanted = PER_SHARD * total * nodes.max(NODES_MIN) / nodes;
        u16::try_from(wanted.next_power_of_two())
            .unwrap_or(u16::MAX)
            .clamp(PARTITIONS_AUTO_MIN, PARTITIONS_MAX)
    }

    /// The number of partitions, which is the same in all versions.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "at most PARTITIONS_MAX")]
    pub const fn partition_count(&self) -> u16 {
        self.partitions.len() as u16
    }

    /// The shards of the live and failed nodes that have a weight.
    #[must_use]
    pub fn shard_count(&self) -> usize {
        self.registrations().filter_map(leading_shards).sum()
    }

    /// A better number of partitions, if this map has too few for its shards and can have more.
    #[must_use]
    pub fn recommended_count(&self) -> Option<u16> {
        let count = Self::automatic_count(self.registrations());
        let has_too_few = self.partitions.len() < PER_SHARD_MIN * self.shard_count();
        (has_too_few && count > self.partition_count()).then_some(count)
    }
}

/// The shards of a node, if it leads partitions.
fn leading_shards(node: &Registration) -> Option<usize> {
    (node.weight > 0).then(|| node.shards.map_or(1, |it| it.get().into()))
}
