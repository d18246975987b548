//! The order keys of buffer entries. In a cluster, their two highest bytes select the partition.

use shard_replication::PartitionId;
use wire_message::Seed;

/// The key of a client's entries. With `partitions` it selects the client's own, where a stored session runs.
pub(super) fn order_key(client: &str, partitions: u16) -> u64 {
    let hash = Seed(0).hash(client.as_bytes());
    if partitions == 0 {
        return hash;
    }
    u64::from(PartitionId::of(client, partitions).0) << 48 | hash & (u64::MAX >> 16)
}

/// The partition that stores the entries with a key.
pub(crate) const fn partition_of_key(order_key: u64, partitions: u16) -> PartitionId {
    let [high, low, ..] = order_key.to_be_bytes();
    PartitionId(u16::from_be_bytes([high, low]) % partitions)
}
