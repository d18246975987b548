//! Deletes the copies that are no longer wanted, may have diverged, or belong to a map that the node leaves.

use core::iter::once;

use cluster_link::link::Epoch;
use store_model::Operation;

use super::disk::{Disk, LocalBatch};
use super::recovery::Purpose;
use super::{ReplicatedStore, Slot};
use crate::PartitionId;
use crate::limits::PARTITIONS_MAX;
use crate::log_index::LogIndex;

impl Slot {
    /// Returns the batch that deletes the partition, unless it is empty.
    fn clear(&mut self, id: PartitionId, disk: &mut Disk<Purpose>) -> Option<LocalBatch> {
        (self.tail.last() > LogIndex::ORIGIN || self.is_incomplete).then(|| {
            self.replica.clear();
            self.tail.reset(LogIndex::ORIGIN);
            self.is_incomplete = false;
            disk.write(once(Operation::ClearPartition { partition: id.0 }), true)
        })
    }
}

impl ReplicatedStore {
    /// Deletes all partitions of a node that is not live. Returns true once that is durable.
    pub fn discard_partitions(&mut self) -> bool {
        if self.map.is_none() {
            // Only the map that is being left could tell how many the store has.
            self.open_logs(PARTITIONS_MAX);
        }
        if self.unread > 0 || self.map.as_ref().is_some_and(|it| it.is_live(self.member)) {
            return false;
        }
        for (id, slot) in &mut self.slots {
            self.last_discard = slot.clear(*id, &mut self.disk).unwrap_or(self.last_discard);
            self.active.insert(*id, slot);
        }
        self.is_synced(self.last_discard)
    }

    /// After an unclean leader election, deletes this possibly diverged copy at the new leader's
    /// first append.
    pub(super) fn clear_diverged(&mut self, id: PartitionId, epoch: Epoch) {
        let Some(map) = &self.map else { return };
        if let Some((slot, partition)) = self.slots.get_mut(&id).zip(map.partition(id))
            && slot.history != partition.history
            && map.is_live(self.member)
            && partition.leader.is_some_and(|it| it.epoch == epoch)
        {
            slot.history = partition.history;
            if !partition.isr.contains(&self.member.node)
                && slot.replica.last().epoch < partition.history.as_epoch()
            {
                slot.clear(id, &mut self.disk);
            }
        }
    }

    /// Deletes a partition if this node is no longer one of its replicas.
    pub(super) fn clear_dropped(&mut self, id: PartitionId) {
        // A map that does not name this incarnation may be older than the data.
        let Some(map) = self.map.as_ref().filter(|it| it.is_live(self.member)) else {
            return;
        };
        let is_dropped = map
            .partition(id)
            .is_some_and(|it| !it.replicas.contains(&self.member.node));
        if is_dropped
            && let Some(slot) = self.slots.get_mut(&id)
            && !slot.tail.is_reading()
        {
            slot.clear(id, &mut self.disk);
        }
    }
}
