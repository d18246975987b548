//! Confirmation and retransmission of messages for replicated sessions.

use rkyv::{Archive, Deserialize, Serialize};

use super::{LinkError, words};

/// Identifies a message that the publisher's shard keeps until its destinations confirm the commit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryTag {
    /// The first leader epoch to which the message is addressed.
    pub first_epoch: u64,
    /// The last leader epoch to which the message is addressed.
    pub last_epoch: u64,
    /// The sequence number that the publisher's shard assigned.
    pub sequence: u64,
    /// The ID of the outbox or shard that has numbered a QoS 2 message.
    pub producer: u64,
    /// The message's number there, the same in all transmissions. Zero if duplicates are allowed.
    pub number: u64,
}

/// A shard's progress in adopting a partition map.
#[derive(Archive, Deserialize, Serialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The epoch of the sender's partition map.
    pub epoch: u64,
    /// The stage that the sender has reached in that epoch.
    pub stage: u8,
    /// The position of the sender's interest stream to the receiver.
    pub position: u64,
    /// The sender's latest request number.
    pub request: u64,
    /// The number of the receiver's request that this answers.
    pub reply: u64,
}

impl DeliveryTag {
    const BYTES: usize = 40;

    pub(super) fn write(self, out: &mut Vec<u8>) {
        words::write(
            [
                self.first_epoch,
                self.last_epoch,
                self.sequence,
                self.producer,
                self.number,
            ],
            out,
        );
    }

    /// Decodes the tag at the start of `bytes`, and returns it with the remaining bytes.
    pub(super) fn read(bytes: &[u8]) -> Result<(Self, &[u8]), LinkError> {
        let [first_epoch, last_epoch, sequence, producer, number] =
            words::read(bytes).ok_or(LinkError::Malformed)?;
        let tag = Self {
            first_epoch,
            last_epoch,
            sequence,
            producer,
            number,
        };
        Ok((tag, &bytes[Self::BYTES..]))
    }
}
