//! Delayed messages in a cluster: each is a record of a partition, and is scheduled on that partition's leader.
//!
//! Messages in transit can exceed the limit on their number. One that a rule publishes during a failover, or on a shard that
//! leads nothing, counts as a new input for the rules' limits.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::DelayedFull;
use shard_replication::{PartitionId, ReplicatedStore};
use store_model::StoredDelayed;
use wire_message::Instant;

use crate::engine::cluster::Cluster;

/// How long a partition counts as full after its leader has last said so.
const FULL_FOR: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct DelayedPartitions {
    /// The messages of partitions that are being loaded. A due one must not overtake the rest of the outbox.
    loading: BTreeMap<PartitionId, Vec<StoredDelayed>>,
    /// The partitions of other shards that are at their limit.
    full_until: BTreeMap<PartitionId, Instant>,
}

impl DelayedPartitions {
    pub(super) fn load(&mut self, partition: PartitionId, record: StoredDelayed) {
        self.loading.entry(partition).or_default().push(record);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.loading.is_empty()
    }

    /// Takes the messages of the partitions that have finished loading, those of each by due time.
    pub(super) fn take_loaded(&mut self, store: &ReplicatedStore) -> Vec<StoredDelayed> {
        let mut loaded = Vec::new();
        for (_, mut records) in self.loading.extract_if(.., |id, _| store.is_loaded(*id)) {
            records.sort_by_key(|it| it.key.due);
            loaded.append(&mut records);
        }
        loaded
    }

    pub(super) fn unload(&mut self, lost: &BTreeSet<PartitionId>) {
        self.loading.retain(|id, _| !lost.contains(id));
    }

    /// Whether the partition's leader has recently reported that it is at its limit.
    pub(super) fn is_full(&self, partition: PartitionId, now: Instant) -> bool {
        self.full_until.get(&partition) > Some(&now)
    }
}

impl Cluster {
    pub(in crate::engine::cluster) fn handle_delayed_full(
        &mut self,
        notice: &DelayedFull,
        now: Instant,
    ) {
        let full = notice
            .partitions
            .iter()
            .map(|id| (PartitionId(*id), now + FULL_FOR));
        self.replication().delayed.full_until.extend(full);
    }
}
