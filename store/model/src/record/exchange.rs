//! Records of outbound deliveries in flight and of inbound QoS 2 messages.

use core::num::NonZeroU64;

use rkyv::{Archive, Serialize};
use wire_message::SHARDS_MAX;

use super::{RecordError, archive, open};
use crate::{Number, UnixMillis};

/// The state of an in-flight delivery, in [`crate::Family::Flight`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flight {
    /// The stage of the acknowledgement flow.
    pub stage: FlightStage,
    /// The retransmission order: a number allocated when the message was first sent.
    ///
    /// An entry that holds its own packet ID was sent as it was stored, and its number is its rank.
    pub rank: Number,
}

/// The stage of an in-flight delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlightStage {
    /// PUBREC has arrived and the entry is deleted. PUBREL is resent until PUBCOMP arrives.
    Released,
    /// PUBLISH was sent for this queue entry.
    Sent {
        /// The priority in the entry's key.
        priority: u8,
        /// The number in the entry's key.
        number: Number,
    },
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct FlightV1 {
    rank: u64,
    number: u64,
    priority: u8,
    /// 0 sent, 1 released.
    stage: u8,
}

impl Flight {
    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let (stage, priority, number) = match self.stage {
            FlightStage::Sent { priority, number } => (0, priority, number.0),
            FlightStage::Released => (1, 0, 0),
        };
        let flight = FlightV1 {
            rank: self.rank.0,
            number,
            priority,
            stage,
        };
        archive::write(1, key, &flight, out);
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &[u8]) -> Result<Self, RecordError> {
        let archive: &ArchivedFlightV1 = archive::read(key, value)?;
        let stage = match archive.stage {
            0 => FlightStage::Sent {
                priority: archive.priority,
                number: Number(archive.number.to_native()),
            },
            1 => FlightStage::Released,
            _ => return Err(RecordError::Meaning { what: "stage" }),
        };
        Ok(Self {
            stage,
            rank: Number(archive.rank.to_native()),
        })
    }
}

/// A dedup record in [`crate::Family::Receipts`]: one shard has stored its part of a QoS 2 message.
///
/// If `parts` records with the same shard count exist, the message is fully stored and a retransmission is a
/// duplicate. Otherwise a crash intervened, and the retransmission goes to the sessions whose home shards have no
/// record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// How many shards store the message, at least 1.
    pub parts: u16,
    /// When the message was received.
    pub taken_at: UnixMillis,
    /// The cluster-wide dedup key, in records of versions 0.1 and 0.2.
    pub ticket: Option<Ticket>,
    /// XOR of the hashes of the shared subscriptions that delivered the message to a member on this shard.
    pub groups: u64,
}

/// A dedup key: identifies one attempt to forward a QoS 2 message to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// Equal for all attempts, and for later identical messages.
    pub digest: NonZeroU64,
    /// Allocated by the publisher's node; increases with each attempt.
    pub number: Number,
}

impl Ticket {
    /// A digest of zero counts as 1.
    #[must_use]
    pub fn new(digest: u64, number: Number) -> Self {
        let digest = NonZeroU64::new(digest).unwrap_or(NonZeroU64::MIN);
        Self { digest, number }
    }
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct ReceiptV1 {
    taken_at: u64,
    parts: u16,
}

/// The archive, version 2: with a dedup key.
#[derive(Archive, Serialize)]
struct ReceiptV2 {
    receipt: ReceiptV1,
    digest: u64,
    number: u64,
}

/// The archive, version 3: with groups. A zero digest means no dedup key.
#[derive(Archive, Serialize)]
struct ReceiptV3 {
    receipt: ReceiptV2,
    groups: u64,
}

impl ArchivedReceiptV2 {
    fn ticket(&self) -> Option<Ticket> {
        let digest = NonZeroU64::new(self.digest.to_native())?;
        let number = Number(self.number.to_native());
        Some(Ticket { digest, number })
    }
}

impl Receipt {
    /// The record of a message that one shard stores, without a dedup key.
    #[must_use]
    pub const fn only(taken_at: UnixMillis) -> Self {
        Self {
            parts: 1,
            taken_at,
            ticket: None,
            groups: 0,
        }
    }

    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let receipt = ReceiptV1 {
            taken_at: self.taken_at.0,
            parts: self.parts,
        };
        let (ticket, groups) = (self.ticket, self.groups);
        if ticket.is_none() && groups == 0 {
            return archive::write(1, key, &receipt, out);
        }
        let receipt = ReceiptV2 {
            receipt,
            digest: ticket.map_or(0, |ticket| ticket.digest.get()),
            number: ticket.map_or(0, |ticket| ticket.number.0),
        };
        match groups {
            0 => archive::write(2, key, &receipt, out),
            groups => archive::write(3, key, &ReceiptV3 { receipt, groups }, out),
        }
    }

    /// Reads the record at `key`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &[u8]) -> Result<Self, RecordError> {
        let (archive, ticket, groups) = match open(key, value)? {
            (1, bytes) => (archive::access::<ArchivedReceiptV1>(bytes)?, None, 0),
            (2, bytes) => {
                let whole: &ArchivedReceiptV2 = archive::access(bytes)?;
                (&whole.receipt, whole.ticket(), 0)
            }
            (3, bytes) => {
                let ArchivedReceiptV3 { receipt, groups } = archive::access(bytes)?;
                (&receipt.receipt, receipt.ticket(), groups.to_native())
            }
            (version, _) => return Err(RecordError::Version { version }),
        };
        let parts = archive.parts.to_native();
        if parts == 0 || usize::from(parts) > SHARDS_MAX {
            return Err(RecordError::Meaning { what: "part count" });
        }
        Ok(Self {
            parts,
            taken_at: UnixMillis(archive.taken_at.to_native()),
            ticket,
            groups,
        })
    }
}
