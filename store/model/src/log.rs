//! The replication logs of partitions.

mod encoder;
mod net_effect;
pub(crate) mod writes;

use bytes::Bytes;

pub use self::encoder::LogEncoder;
pub use self::net_effect::NetEffect;
use self::writes::{Change, Writes};
use crate::record::{begin, finish, open};
use crate::{Family, KeyError, Number, PooledBody, RecordError, SessionKey, SessionPart, Source};

/// A key of [`crate::Family::Log`].
///
/// ```text
/// partition 2 | index 8
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogKey {
    /// The partition.
    pub partition: u16,
    /// The entry's index, from 1. The record at 0 holds the applied index.
    pub index: u64,
}

impl LogKey {
    /// The key of a partition's applied index.
    pub(crate) const fn applied(partition: u16) -> Self {
        Self {
            partition,
            index: 0,
        }
    }

    /// The encoded key.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 10] {
        let mut key = [0; 10];
        let (partition, index) = key.split_at_mut(2);
        partition.copy_from_slice(&self.partition.to_be_bytes());
        index.copy_from_slice(&self.index.to_be_bytes());
        key
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, KeyError> {
        let length = bytes.len();
        let [high, low, index @ ..] =
            <[u8; 10]>::try_from(bytes).map_err(|_| KeyError::Length { length })?;
        Ok(Self {
            partition: u16::from_be_bytes([high, low]),
            index: u64::from_be_bytes(index),
        })
    }
}

/// An atomic change to a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The leader epoch. It never decreases along a log.
    pub epoch: u64,
    /// The output of a [`LogEncoder`], or empty.
    pub data: Bytes,
    /// The pooled messages that it links to.
    pub bodies: Vec<PooledBody>,
}

impl LogEntry {
    /// The size of its data and its pooled messages, each of which it may be the last to keep.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.data.len() + self.bodies.iter().map(|it| it.record.len()).sum::<usize>()
    }

    /// The leader's next free number when it encoded `data`; 0 if `data` is empty.
    ///
    /// `None` unless all of `data` consists of well-formed writes to replicated keys. The records in them have
    /// their own checksums, which are verified when they are read.
    #[must_use]
    pub fn next_number(data: &[u8]) -> Option<Number> {
        let (next, writes) = Writes::parse(data)?;
        writes.are_valid().then_some(next)
    }

    /// The filters of the subscriptions that it stores, each with any `$share/<group>/` prefix.
    pub fn subscriptions(&self) -> impl Iterator<Item = &str> {
        Writes::of(&self.data).filter_map(|write| {
            let (Family::Sessions, key, Change::Put(_)) = write else {
                return None;
            };
            match SessionKey::decode(key).ok()?.part {
                SessionPart::Subscription(filter) => Some(filter),
                SessionPart::Head | SessionPart::Will => None,
            }
        })
    }

    /// Replaces the content of `out` with the record for `key`.
    pub(crate) fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        begin(1, out);
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.extend_from_slice(&self.data);
        finish(key, out);
    }

    /// Reads the epoch and data of the record at `key`.
    pub(crate) fn read<'a>(key: &[u8], value: &'a [u8]) -> Result<(u64, &'a [u8]), RecordError> {
        let (version, content) = open(key, value)?;
        if version != 1 {
            return Err(RecordError::Version { version });
        }
        let (epoch, data) = content.split_first_chunk().ok_or(RecordError::Malformed)?;
        Self::next_number(data).ok_or(RecordError::Malformed)?;
        Ok((u64::from_be_bytes(*epoch), data))
    }
}

/// Replaces the entries after an index, and raises the store's next free number to that of the new entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteLog {
    /// The partition.
    pub partition: u16,
    /// The last index that is kept; at least the applied index.
    pub after: u64,
    /// The last index before this write.
    pub previous_last: u64,
    /// The new entries, whose data must be [valid](LogEntry::next_number).
    pub entries: Vec<LogEntry>,
}

/// The stored state of a replica; the default for a partition without a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// Each epoch in the log with its first index, in ascending order. The last trimmed entry counts as in the log.
    pub epochs: Vec<(u64, u64)>,
    /// The index of the last applied entry; 0 if none.
    pub applied: u64,
    /// All entries after that.
    pub unapplied: Vec<LogEntry>,
    /// The last index that is no longer stored; 0 if none.
    pub trimmed: u64,
    /// The mean [size](LogEntry::size_bytes) of the stored applied entries, estimated from a sample.
    pub entry_bytes: u64,
    /// Whether the records are part of an unfinished snapshot. The log is then empty, and the partition must be
    /// [cleared](crate::Operation::ClearPartition) before it gets an entry.
    pub is_incomplete: bool,
}

/// The entry before the first stored one. The key of its record is the partition alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trimmed {
    pub(crate) epoch: u64,
    pub(crate) index: u64,
}

impl Trimmed {
    /// Stored while a snapshot is being installed.
    pub(crate) const INCOMPLETE: Self = Self { epoch: 0, index: 0 };

    pub(crate) fn write(self, key: &[u8], out: &mut Vec<u8>) {
        begin(1, out);
        out.extend_from_slice(&self.epoch.to_be_bytes());
        out.extend_from_slice(&self.index.to_be_bytes());
        finish(key, out);
    }

    pub(crate) fn read(key: &[u8], value: &[u8]) -> Result<Self, RecordError> {
        let (version, content) = open(key, value)?;
        match (version, content.as_chunks::<8>()) {
            (1, ([epoch, index], [])) => Ok(Self {
                epoch: u64::from_be_bytes(*epoch),
                index: u64::from_be_bytes(*index),
            }),
            (1, _) => Err(RecordError::Malformed),
            _ => Err(RecordError::Version { version }),
        }
    }

    /// The record of a partition, if it has one.
    pub(crate) fn of<S: Source>(
        partition: u16,
        source: &S,
    ) -> Result<Option<Result<Self, RecordError>>, S::Error> {
        let key = partition.to_be_bytes();
        Ok(source
            .value(Family::Log, &key)?
            .map(|value| Self::read(&key, &value)))
    }
}
