//! Decides which sessions get a transmission of a message, when sessions are replicated.

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::link::{
    DeliveryTag, Epoch, EpochRange, MessageIdentity, ProducerId, ProducerNumber,
};
use shard_replication::{PartitionId, PartitionMap};
use store_model::{Number, Operation, PutSequence};

/// Unreplicated sessions count as one more partition, `None`, without a leader epoch.
#[derive(Debug, Default)]
pub(crate) struct DeliveryFilter {
    leader_epochs: Vec<Option<Epoch>>,
    /// The highest sequence number delivered, by partition and producer. A producer is a partition's outbox or a shard of any node.
    delivered: BTreeMap<(Option<u16>, ProducerId), ProducerNumber>,
    /// The tag of the message that is being delivered.
    tag: Option<DeliveryTag>,
    /// The partitions that get it, if it is numbered.
    admitted: BTreeSet<Option<u16>>,
}

impl DeliveryFilter {
    pub(crate) fn set_leader_epochs(&mut self, map: &PartitionMap) {
        let leaders = map.partitions().map(|(_, it)| it.leader);
        self.leader_epochs = leaders.map(|it| it.map(|it| it.epoch)).collect();
    }

    /// Restores a partition's highest committed sequence number for each producer.
    pub(crate) fn load(&mut self, partition: u16, numbers: Vec<MessageIdentity>) {
        for MessageIdentity { producer, number } in numbers {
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

    pub(crate) const fn is_active(&self) -> bool {
        self.tag.is_some()
    }

    /// Whether a partition gets the current message, which is addressed to it.
    pub(crate) fn admits_partition(&mut self, partition: PartitionId) -> bool {
        self.admit(Some(partition.0))
    }

    /// Keeps the current message from unreplicated sessions, and returns whether it was for them.
    pub(crate) fn take_unreplicated(&mut self) -> bool {
        let is_admitted = self.admit(None);
        let all = DeliveryTag {
            epochs: EpochRange::ALL,
            ..DeliveryTag::default()
        };
        let epochs = &mut self.tag.get_or_insert(all).epochs;
        *epochs = epochs.only_leaders();
        is_admitted
    }

    /// Whether a session gets the current message.
    pub(crate) fn admits(&mut self, session: Number) -> bool {
        self.tag.is_none() || self.admit(session.partition())
    }

    /// Raises a producer's number outside a delivery, and returns the previous one.
    pub(crate) fn raise(&mut self, partition: u16, to: MessageIdentity) -> Option<ProducerNumber> {
        let key = (Some(partition), to.producer);
        let last = self.delivered.get(&key).copied();
        if last < Some(to.number) {
            self.delivered.insert(key, to.number);
        }
        last
    }

    /// Admits the current message to a partition, unless it is for another leader epoch or is a duplicate.
    fn admit(&mut self, partition: Option<u16>) -> bool {
        let tag = self.tag.unwrap_or_default();
        let epoch = partition.and_then(|it| self.leader_epochs[usize::from(it)]);
        if !tag.epochs.contains(epoch) {
            return false;
        }
        if let Some(MessageIdentity { producer, number }) = tag.identity {
            if self.delivered.get(&(partition, producer)) >= Some(&number) {
                return false;
            }
            self.admitted.insert(partition);
        }
        true
    }

    /// Ends a message. Returns what must be written atomically with its queue entries.
    pub(crate) fn end(&mut self) -> Option<Operation> {
        let MessageIdentity { producer, number } = self.tag.take()?.identity?;
        let mut partitions = Vec::new();
        while let Some(partition) = self.admitted.pop_first() {
            let last = self.delivered.insert((partition, producer), number);
            debug_assert!(last < Some(number), "a producer's numbers only grow");
            partitions.extend(partition);
        }
        let put = PutSequence {
            producer: producer.to_bits(),
            sequence: number.to_bits(),
            partitions,
        };
        (!put.partitions.is_empty()).then(|| Operation::PutSequence(Box::new(put)))
    }
}
