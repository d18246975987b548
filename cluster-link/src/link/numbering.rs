//! How messages for replicated sessions are numbered, to confirm and to deduplicate them.

use core::num::NonZeroU64;

use rkyv::{Archive, Deserialize, Serialize};
use wire_message::{Seed, ShardId};

use super::Epoch;
use crate::NodeId;

/// The same in all transmissions of a message. A partition drops a number that is not above the producer's last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageIdentity {
    /// The producer that has numbered it.
    pub producer: ProducerId,
    /// Its number there.
    pub number: ProducerNumber,
}

impl MessageIdentity {
    /// Decodes the stored or transmitted form; `None` if the message is not numbered.
    #[must_use]
    pub fn from_bits(producer: u64, number: u64) -> Option<Self> {
        Some(Self {
            producer: ProducerId(producer),
            number: ProducerNumber::from_bits(number)?,
        })
    }
}

/// A source of numbered messages: an outbox, a shard, or an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerId(u64);

impl ProducerId {
    /// Marks a hash. Any other ID is that of an outbox: its history, and then 16 bits of partition.
    const HASHED: u64 = 1 << 63;
    const ASSIGNMENTS: u64 = 1 << 62;

    /// The ID for a shard's messages that come from no outbox.
    #[must_use]
    pub fn of_shard(node: NodeId, shard: ShardId) -> Self {
        Self(Seed(shard.0.into()).hash(&node.0) | Self::HASHED)
    }

    /// The ID of an outbox. It changes with the partition's history, because numbers can repeat after data loss.
    #[must_use]
    pub const fn of_outbox(partition: u16, history: Epoch) -> Self {
        Self(history.0 << 16 | partition as u64)
    }

    /// The ID under which this outbox sends assignments to its own partition.
    #[must_use]
    pub const fn for_assignments(self) -> Self {
        debug_assert!(self.outbox_partition().is_some(), "it is an outbox");
        Self(self.0 | Self::ASSIGNMENTS)
    }

    /// The partition, if this is an outbox.
    #[must_use]
    pub const fn outbox_partition(self) -> Option<u16> {
        if self.0 & Self::HASHED == 0 {
            Some((self.0 & 0xffff) as u16)
        } else {
            None
        }
    }

    /// The stored and transmitted form.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        self.0
    }
}

/// Orders the messages of one producer. Numbers grow, with gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProducerNumber(NonZeroU64);

impl ProducerNumber {
    /// The bits below the epoch in a shard's numbers.
    const COUNTER_BITS: u32 = 40;

    /// A shard's next number. The epoch keeps the numbers growing across restarts.
    #[must_use]
    pub fn after(last: Option<Self>, epoch: Epoch) -> Self {
        let next = Self(successor(last.map(|it| it.0)));
        Self::from_bits(epoch.0 << Self::COUNTER_BITS).map_or(next, |first| first.max(next))
    }

    /// Decodes the stored or transmitted form, in which zero is no number.
    #[must_use]
    pub fn from_bits(bits: u64) -> Option<Self> {
        NonZeroU64::new(bits).map(Self)
    }

    /// The stored and transmitted form.
    #[must_use]
    pub const fn to_bits(self) -> u64 {
        self.0.get()
    }
}

/// The sequence number of a shard's transmission. A retransmission gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transmission(NonZeroU64);

impl Transmission {
    /// The next one.
    #[must_use]
    pub fn after(last: Option<Self>) -> Self {
        Self(successor(last.map(|it| it.0)))
    }

    /// The inverse of [`Self::to_bits`].
    #[must_use]
    pub fn from_bits(bits: u64) -> Option<Self> {
        NonZeroU64::new(bits).map(Self)
    }

    /// The form in a frame or a watermark, in which zero is no transmission.
    #[must_use]
    pub fn to_bits(transmission: Option<Self>) -> u64 {
        transmission.map_or(0, |it| it.0.get())
    }
}

/// A place in a shard's queue of unconfirmed messages: the number of all messages before it, confirmed or not.
#[derive(
    Archive, Deserialize, Serialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord,
)]
pub struct QueuePosition(pub u64);

impl QueuePosition {
    /// The position `count` messages later.
    #[must_use]
    pub const fn advanced_by(self, count: usize) -> Self {
        Self(self.0 + count as u64)
    }
}

fn successor(last: Option<NonZeroU64>) -> NonZeroU64 {
    NonZeroU64::MIN.saturating_add(last.map_or(0, NonZeroU64::get))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producer_ids_keep_their_stored_form() {
        let outbox = ProducerId::of_outbox(0x0102, Epoch(3));
        assert_eq!(outbox.to_bits(), 0x0003_0102);
        assert_eq!(outbox.for_assignments().to_bits(), 0x4000_0000_0003_0102);
        assert_eq!(outbox.outbox_partition(), Some(0x0102));
        let shard = ProducerId::of_shard(NodeId([1; 16]), ShardId(2));
        assert_eq!(shard.outbox_partition(), None);
    }

    #[test]
    fn a_shards_numbers_grow_across_a_restart() {
        let first = ProducerNumber::after(None, Epoch(1));
        let second = ProducerNumber::after(Some(first), Epoch(1));
        let restarted = ProducerNumber::after(None, Epoch(2));
        assert_eq!(
            [first, second, restarted].map(ProducerNumber::to_bits),
            [1 << 40, (1 << 40) + 1, 2 << 40]
        );
    }
}
