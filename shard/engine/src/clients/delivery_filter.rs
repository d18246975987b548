//! Decides which sessions get a transmission of a message, when sessions are replicated.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::DeliveryTag;
use shard_replication::{PartitionId, PartitionMap};
use store_model::{Number, Operation, PutSequence};

/// Unreplicated sessions count as one more partition, `None`, with leader epoch zero.
#[derive(Debug, Default)]
pub(crate) struct DeliveryFilter {
    leader_epochs: Vec<u64>,
    /// The highest sequence number delivered, by partition and producer. A producer is a partition's outbox or a shard of any node.
    delivered: BTreeMap<(Option<u16>, u64), u64>,
    /// The tag of the message that is being delivered.
    tag: Option<DeliveryTag>,
    /// The partitions that get it, if it is numbered.
    admitted: BTreeSet<Option<u16>>,
}

impl DeliveryFilter {
    pub(crate) fn set_leader_epochs(&mut self, map: &PartitionMap) {
        let leaders = map.partitions().map(|(_, it)| it.leader);
        self.leader_epochs = leaders.map(|it| it.map_or(0, |it| it.epoch.0)).collect();
    }

    /// Restores a partition's highest committed sequence number for each producer.
    pub(crate) fn load(&mut self, partition: u16, numbers: Vec<(u64, u64)>) {
        for (producer, number) in numbers {
            self.delivered.insert((Some(partition), producer), number);
        }
    }

    /// Forgets the numbers of lost partitions, which may never be committed.
    pub(crate) fn unload(&mut self, lost: &BTreeSet<PartitionId>) {
        self.delivered.retain(|(partition, _), _| {
            partition.is_none_or(|it| !lost.contains(&PartitionId(it)))
        });
    }

    /// Forgets the sequence numbers delivered to unreplicated sessions.
    pub(crate) fn forget_unreplicated(&mut self) {
        self.delivered
            .retain(|(partition, _), _| partition.is_some());
    }

    pub(crate) const fn begin(&mut self, tag: DeliveryTag) {
        self.tag = Some(tag);
    }

    /// Whether a partition gets the current message, which is addressed to it.
    pub(crate) fn admits_partition(&mut self, partition: PartitionId) -> bool {
        self.admit(Some(partition.0))
    }

    /// Whether a session gets the current message.
    #[inline]
    pub(crate) fn admits(&mut self, session: Number) -> bool {
        self.tag.is_none() || self.admit(session.partition())
    }

    #[inline(never)]
    /// Raises a producer's number outside a delivery, and returns the previous one.
    pub(crate) fn raise(&mut self, partition: u16, producer: u64, number: u64) -> u64 {
        let last = self
            .delivered
            .entry((Some(partition), producer))
            .or_default();
        core::mem::replace(last, number.max(*last))
    }

    /// Admits the current message to a partition, unless it is for another leader epoch or is a duplicate.
    fn admit(&mut self, partition: Option<u16>) -> bool {
        let tag = self.tag.unwrap_or_default();
        let epoch = partition.map_or(0, |it| self.leader_epochs[usize::from(it)]);
        if !(tag.first_epoch..=tag.last_epoch).contains(&epoch) {
            return false;
        }
        if tag.number > 0 {
            if self.delivered.get(&(partition, tag.producer)) >= Some(&tag.number) {
                return false;
            }
            self.admitted.insert(partition);
        }
        true
    }

    /// Ends a message. Returns what must be written atomically with its queue entries.
    pub(crate) fn end(&mut self) -> Option<Operation> {
        let DeliveryTag {
            producer, number, ..
        } = self.tag.take()?;
        let mut partitions = Vec::new();
        while let Some(partition) = self.admitted.pop_first() {
            self.delivered.insert((partition, producer), number);
            partitions.extend(partition);
        }
        let put = PutSequence {
            producer,
            sequence: number,
            partitions,
        };
        (!put.partitions.is_empty()).then(|| Operation::PutSequence(Box::new(put)))
    }
}
