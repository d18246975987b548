//! Confirmation and retransmission of messages for replicated sessions.

use rkyv::{Archive, Deserialize, Serialize};

use super::{Epoch, EpochRange, LinkError, MessageIdentity, QueuePosition, Transmission, integers};
use crate::Peer;

/// Identifies a message that the publisher's shard keeps until its destinations confirm the commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryTag {
    /// The sessions that get the message.
    pub epochs: EpochRange,
    /// `None` if the sender wants no confirmation.
    pub transmission: Option<Transmission>,
    /// Deduplicates a QoS 2 message, or one for a [`Target::Partition`]. `None` if duplicates are allowed.
    pub identity: Option<MessageIdentity>,
    /// Where the message goes on the receiving node.
    pub target: Target,
}

/// The recipient of a tagged message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Target {
    /// The matching subscriptions.
    #[default]
    Subscribers,
    /// The matching subscriptions. For each shared subscription, the receiver selects a member and reports it
    /// with [`Picked`](super::Picked).
    Offer {
        /// The message's position in the sender's queue.
        position: QueuePosition,
        /// The sender's node. It is not encoded: the receiver sets it.
        node: Option<Peer>,
        /// The sender's shard.
        shard: u8,
    },
    /// A partition, whatever the topic.
    Partition(u16, Purpose),
}

/// What a partition does with a message that is addressed to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Publish it at this Unix time, in milliseconds.
    Delay(u64),
    /// Pass it to the members of shared subscriptions that its payload names first.
    Group,
    /// Add it to an action's buffer.
    Buffer(u64),
    /// Apply the update of a will that its payload holds.
    Will,
}

/// A shard's progress in adopting a partition map.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The epoch of the sender's partition map.
    pub epoch: Epoch,
    /// The stage that the sender has reached in that epoch.
    pub stage: u8,
    /// The position of the sender's interest stream to the receiver.
    pub position: u64,
    /// The sender's latest request number.
    pub request: u64,
    /// The number of the receiver's request that this answers.
    pub reply: u64,
}

/// Set in the first word of a tag if a target follows.
const HAS_TARGET: u64 = 1 << 63;

impl DeliveryTag {
    const BYTES: usize = 40;

    pub(super) fn write(self, out: &mut Vec<u8>) {
        let target = self.target.encode();
        let [first, last] = self.epochs.to_bits();
        integers::write(
            [
                first | target.map_or(0, |_| HAS_TARGET),
                last,
                Transmission::to_bits(self.transmission),
                self.identity.map_or(0, |it| it.producer.to_bits()),
                self.identity.map_or(0, |it| it.number.to_bits()),
            ],
            out,
        );
        if let Some(target) = target {
            integers::write(target, out);
        }
    }

    /// Decodes the tag at the start of `bytes`, and returns it with the remaining bytes.
    pub(super) fn read(bytes: &[u8]) -> Result<(Self, &[u8]), LinkError> {
        let [first, last, transmission, producer, number] =
            integers::read(bytes).ok_or(LinkError::Malformed)?;
        let (mut rest, mut target) = (&bytes[Self::BYTES..], Target::Subscribers);
        if first & HAS_TARGET != 0 {
            target = integers::read(rest)
                .and_then(Target::decode)
                .ok_or(LinkError::Malformed)?;
            rest = &rest[Target::BYTES..];
        }
        let tag = Self {
            epochs: EpochRange::from_bits([first & !HAS_TARGET, last]),
            transmission: Transmission::from_bits(transmission),
            identity: MessageIdentity::from_bits(producer, number),
            target,
        };
        Ok((tag, rest))
    }
}

impl Target {
    const BYTES: usize = 24;

    fn encode(self) -> Option<[u64; 3]> {
        Some(match self {
            Self::Subscribers => return None,
            Self::Offer {
                position, shard, ..
            } => [0, shard.into(), position.0],
            Self::Partition(id, Purpose::Delay(due)) => [1, id.into(), due],
            Self::Partition(id, Purpose::Group) => [2, id.into(), 0],
            Self::Partition(id, Purpose::Buffer(buffer)) => [3, id.into(), buffer],
            Self::Partition(id, Purpose::Will) => [4, id.into(), 0],
        })
    }

    fn decode([kind, id, argument]: [u64; 3]) -> Option<Self> {
        let id = u16::try_from(id).ok()?;
        Some(match kind {
            0 => Self::Offer {
                position: QueuePosition(argument),
                node: None,
                shard: id.try_into().ok()?,
            },
            1 => Self::Partition(id, Purpose::Delay(argument)),
            2 => Self::Partition(id, Purpose::Group),
            3 => Self::Partition(id, Purpose::Buffer(argument)),
            4 => Self::Partition(id, Purpose::Will),
            _ => return None,
        })
    }
}
