//! Which shards of two nodes have a channel.

use wire_message::ShardId;

/// The channels between this node and another.
///
/// Partitions and slices of retained messages belong to shard `number % shards`. So two shards have one in common only if they
/// are equal modulo the greatest common divisor of the two shard counts. The first shards always have a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mesh {
    remote_shards: usize,
    stride: usize,
}

impl Mesh {
    /// The channels between nodes with these numbers of shards.
    #[must_use]
    pub fn new(local_shards: usize, remote_shards: usize) -> Self {
        let remote_shards = remote_shards.max(1);
        let (mut stride, mut rest) = (remote_shards, local_shards);
        while rest > 0 {
            (stride, rest) = (rest, stride % rest);
        }
        Self {
            remote_shards,
            stride,
        }
    }

    /// The shards of the other node with which `local` has a channel, in ascending order.
    pub fn remotes(self, local: ShardId) -> impl Iterator<Item = ShardId> {
        let shards = (0..=u8::MAX).take(self.remote_shards);
        shards
            .skip(local.index() % self.stride)
            .step_by(self.stride)
            .map(ShardId)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::PartitionId;

    fn pairs(local: u8, remote: u8) -> BTreeSet<(ShardId, ShardId)> {
        let mesh = Mesh::new(local.into(), remote.into());
        let of_shard = |from| mesh.remotes(from).map(move |to| (from, to));
        (0..local).map(ShardId).flat_map(of_shard).collect()
    }

    #[test]
    fn exactly_the_shards_that_share_a_partition_have_a_channel() {
        for local in 1..=16_u8 {
            for remote in 1..=16_u8 {
                let owners = |it: PartitionId| (it.shard(local.into()), it.shard(remote.into()));
                let sharing: BTreeSet<_> = (0..256).map(PartitionId).map(owners).collect();
                assert_eq!(pairs(local, remote), sharing);
            }
        }
    }
}
