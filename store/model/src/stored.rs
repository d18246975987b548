//! Any record of any family, read from its bytes.

use thiserror::Error;
use wire_message::FilterTarget;

use crate::key::{
    BodyKey, DelayedKey, EntryKey, FlightKey, KeyError, MetaKey, ProducerKey, QuarantineKey,
    ReceiptKey, RetainedKey, SessionKey, SessionPart,
};
use crate::log::Trimmed;
use crate::record::{
    Body, Entry, Flight, Receipt, RecordError, Refcount, Session, Subscription, Will, open,
    read_number,
};
use crate::{
    BufferEntry, BufferKey, Family, FormatError, LogEntry, LogKey, LwwTimestamp, Number,
    PoolRecord, StreamItem, check_format,
};

/// A record with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored<'a> {
    /// A message that several entries share.
    Body(Number, Body<'a>),
    /// An output of a rule that waits for an external system.
    Buffered(BufferKey<'a>, BufferEntry<'a>),
    /// A message to be published later, or one in an outbox.
    Delayed(DelayedKey, Body<'a>),
    /// The tombstone of an ended session that may still have records.
    Dropped(Number),
    /// A message for a session.
    Entry(EntryKey, Entry<'a>),
    /// An in-flight delivery.
    Flight(FlightKey, Flight),
    /// The format version.
    Format(u32),
    /// A partition and the index of its last applied log entry.
    LogApplied(u16, u64),
    /// A log entry's epoch and data.
    LogEntry(LogKey, u64, &'a [u8]),
    /// A partition and its last trimmed index, which is 0 while a snapshot is being installed.
    LogTrimmed(u16, u64),
    /// A body's reference count.
    Refcount(Number, Refcount),
    /// The next free number: all stored numbers are lower.
    Next(Number),
    /// A record of the body pool.
    Pool(PoolRecord),
    /// A damaged record, as it was found.
    Quarantine(QuarantineKey<'a>, &'a [u8]),
    /// A shard's dedup record of a QoS 2 message.
    Receipt(ReceiptKey, Receipt),
    /// A replicated retained message or its tombstone.
    Replica(Body<'a>, LwwTimestamp),
    /// A retained message.
    Retained(Body<'a>),
    /// The secret that keys hashes.
    Seed(u64),
    /// A producer's highest sequence number.
    Sequence(ProducerKey, u64),
    /// A session record.
    Session(Number, Session<'a>),
    /// A record of the stream whose session record has this number.
    Stream(Number, StreamItem<'a>),
    /// A subscription of a session to a filter, which is valid.
    Subscription(Number, &'a str, Subscription),
    /// The will of a session.
    Will(Number, Will<'a>),
}

/// A record that cannot be decoded. It is quarantined, counted and reported, and the store keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("record in {}", family.name())]
pub struct Damage {
    /// The record's column family.
    pub family: Family,
    /// What is wrong with it.
    #[source]
    pub error: DamageError,
}

/// What is wrong with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DamageError {
    /// The format version is unsupported, so the store must not be modified.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The key.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The value.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl<'a> Stored<'a> {
    /// Decodes a record.
    ///
    /// # Errors
    ///
    /// [`Damage`] if the bytes are not valid in this or an earlier version.
    pub fn decode(family: Family, key: &'a [u8], value: &'a [u8]) -> Result<Self, Damage> {
        decode(family, key, value).map_err(|error| Damage { family, error })
    }
}

/// Whether the checksum of a record does not match. Unlike other invalid records, it may be intact on another replica.
#[must_use]
pub fn fails_checksum(family: Family, key: &[u8], value: &[u8]) -> bool {
    // The first check is cheap, and the second knows which records have a checksum.
    open(key, value).is_err()
        && decode(family, key, value) == Err(DamageError::Record(RecordError::Checksum))
}

fn decode<'a>(family: Family, key: &'a [u8], value: &'a [u8]) -> Result<Stored<'a>, DamageError> {
    Ok(match family {
        Family::Bodies => match PoolRecord::decode(key, value)? {
            Some(record) => Stored::Pool(record),
            None => Stored::Body(BodyKey::decode(key)?.0, Body::read(key, value)?),
        },
        Family::Buffers | Family::PartitionBuffers => {
            Stored::Buffered(BufferKey::decode(key)?, BufferEntry::read(key, value)?)
        }
        Family::Delayed => {
            let decoded = DelayedKey::decode(key)?;
            check_plain(decoded.number)?;
            Stored::Delayed(decoded, Body::read(key, value)?)
        }
        Family::Dropped => {
            let session = BodyKey::decode(key)?.0;
            if read_number(key, value)? != session.0 {
                return Err(RecordError::Meaning { what: "session" }.into());
            }
            Stored::Dropped(session)
        }
        Family::Flight => Stored::Flight(FlightKey::decode(key)?, Flight::read(key, value)?),
        Family::Holders => Stored::Refcount(BodyKey::decode(key)?.0, Refcount::decode(value)?),
        Family::Log => log(key, value)?,
        Family::Meta => meta(key, value)?,
        Family::Outbox => Stored::Delayed(DelayedKey::decode_outbox(key)?, Body::read(key, value)?),
        Family::Producers => Stored::Sequence(ProducerKey::decode(key)?, read_number(key, value)?),
        Family::Quarantine => Stored::Quarantine(QuarantineKey::decode(key)?, value),
        Family::Queue => {
            let decoded = EntryKey::decode(key)?;
            check_plain(decoded.number)?;
            Stored::Entry(decoded, Entry::read(key, value)?)
        }
        Family::Receipts => Stored::Receipt(ReceiptKey::decode(key)?, Receipt::read(key, value)?),
        Family::Retained => {
            let topic = RetainedKey::decode(key)?.0;
            let (body, stamp) = Body::read_retained(key, value)?;
            if body.topic.as_str() != topic {
                return Err(RecordError::Meaning { what: "topic" }.into());
            }
            match stamp {
                Some(stamp) => Stored::Replica(body, stamp),
                None => Stored::Retained(body),
            }
        }
        Family::Sessions => session(key, value)?,
        Family::Streams => {
            let (stream, item) = StreamItem::read(key, value)?;
            Stored::Stream(stream, item)
        }
    })
}

/// Rejects a number from the range of partitions or links, where only an allocated one belongs.
fn check_plain(number: Number) -> Result<(), KeyError> {
    if number < Number::FIRST_REPLICATED {
        Ok(())
    } else {
        Err(KeyError::Unknown { what: "number" })
    }
}

fn log<'a>(key: &[u8], value: &'a [u8]) -> Result<Stored<'a>, DamageError> {
    if let Ok(partition) = <[u8; 2]>::try_from(key) {
        let index = Trimmed::read(key, value)?.index;
        return Ok(Stored::LogTrimmed(u16::from_be_bytes(partition), index));
    }
    let log_key = LogKey::decode(key)?;
    if log_key == LogKey::applied(log_key.partition) {
        return Ok(Stored::LogApplied(
            log_key.partition,
            read_number(key, value)?,
        ));
    }
    let (epoch, data) = LogEntry::read(key, value)?;
    Ok(Stored::LogEntry(log_key, epoch, data))
}

fn meta<'a>(key: &[u8], value: &[u8]) -> Result<Stored<'a>, DamageError> {
    Ok(match MetaKey::decode(key)? {
        MetaKey::Format => Stored::Format(check_format(value)?),
        MetaKey::Next => Stored::Next(Number(read_number(key, value)?)),
        MetaKey::Seed => Stored::Seed(read_number(key, value)?),
    })
}

fn session<'a>(key: &'a [u8], value: &'a [u8]) -> Result<Stored<'a>, DamageError> {
    let SessionKey { session, part } = SessionKey::decode(key)?;
    Ok(match part {
        SessionPart::Head => {
            let record = Session::read(key, value)?;
            record.stream_declaration()?;
            Stored::Session(session, record)
        }
        SessionPart::Will => Stored::Will(session, Will::read(key, value)?),
        SessionPart::Subscription(text) => {
            let target =
                FilterTarget::parse(text).map_err(|_| KeyError::Unknown { what: "filter" })?;
            let subscription = Subscription::read(key, value)?;
            let is_shared = matches!(target, FilterTarget::Shared(..));
            if subscription.exclusive && (is_shared || target.filter().is_wildcard()) {
                return Err(RecordError::Meaning {
                    what: "exclusive filter",
                }
                .into());
            }
            Stored::Subscription(session, text, subscription)
        }
    })
}
