//! Action buffers: the outputs of rules that wait for an external system.

use core::ops::{Bound, ControlFlow};
use std::sync::Arc;

use crate::record::{begin, finish, open};
use crate::{Family, KeyError, Number, RecordError, Source, UnixMillis};

const VERSION: u8 = 1;

/// A key of [`Family::Buffers`]. The writer assigns positions, so a buffer has one order for all shards.
///
/// A position with a partition is assigned by its leader, and makes this a key of [`Family::PartitionBuffers`].
///
/// ```text
/// action | 0 1 | position 8
/// lowest number of the partition 8 | action | 0 1 | position 8
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BufferKey<'a> {
    /// The name of the buffer, without a zero byte.
    pub action: &'a str,
    /// The entry's position in the buffer.
    pub position: Number,
}

impl<'a> BufferKey<'a> {
    /// The family that holds the entry.
    #[must_use]
    pub const fn family(self) -> Family {
        match self.position.partition() {
            Some(_) => Family::PartitionBuffers,
            None => Family::Buffers,
        }
    }

    /// Appends the key.
    pub fn write_to(self, out: &mut Vec<u8>) {
        if let Some(partition) = self.position.partition() {
            out.extend_from_slice(&Number(0).in_partition(partition).0.to_be_bytes());
        }
        out.extend_from_slice(self.action.as_bytes());
        out.push(0);
        out.extend_from_slice(&self.position.0.to_be_bytes());
    }

    /// Reads a key.
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    pub fn decode(bytes: &'a [u8]) -> Result<Self, KeyError> {
        let Some((action, [0, position @ ..])) = bytes.split_last_chunk::<9>() else {
            let length = bytes.len();
            return Err(KeyError::Length { length });
        };
        let position = Number(u64::from_be_bytes(*position));
        let action = match position.partition() {
            Some(partition) => action
                .strip_prefix(&Number(0).in_partition(partition).0.to_be_bytes())
                .ok_or(KeyError::Unknown { what: "partition" })?,
            None => action,
        };
        let action = str::from_utf8(action).map_err(|_| KeyError::Text)?;
        Ok(Self { action, position })
    }
}

/// A record of [`Family::Buffers`].
///
/// ```text
/// order key 8 | created 8 | rule | 0 1 | output
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BufferEntry<'a> {
    /// Entries with the same key reach the target in order: a hash of the client ID.
    pub order_key: u64,
    /// When the rule ran.
    pub created: UnixMillis,
    /// The rule's ID, without a zero byte.
    pub rule: &'a str,
    /// The rule's encoded output.
    pub output: &'a [u8],
}

impl<'a> BufferEntry<'a> {
    /// Replaces the content of `out` by the record.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        begin(VERSION, out);
        out.extend_from_slice(&self.order_key.to_be_bytes());
        out.extend_from_slice(&self.created.0.to_be_bytes());
        out.extend_from_slice(self.rule.as_bytes());
        out.push(0);
        out.extend_from_slice(self.output);
        finish(key, out);
    }

    /// Reads a record.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(key: &[u8], value: &'a [u8]) -> Result<Self, RecordError> {
        let (version, bytes) = open(key, value)?;
        if version != VERSION {
            return Err(RecordError::Version { version });
        }
        let parts = || {
            let (order_key, rest) = bytes.split_first_chunk()?;
            let (created, rest) = rest.split_first_chunk()?;
            let mut parts = rest.splitn(2, |byte| *byte == 0);
            Some(Self {
                order_key: u64::from_be_bytes(*order_key),
                created: UnixMillis(u64::from_be_bytes(*created)),
                rule: str::from_utf8(parts.next()?).ok()?,
                output: parts.next()?,
            })
        };
        parts().ok_or(RecordError::Malformed)
    }
}

/// An entry to append to a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The buffer.
    pub action: Arc<str>,
    /// See [`BufferEntry::order_key`].
    pub order_key: u64,
    /// When the rule ran.
    pub created: UnixMillis,
    /// The rule's ID.
    pub rule: Arc<str>,
    /// The rule's encoded output.
    pub output: Box<[u8]>,
}

impl Append {
    /// Its record.
    #[must_use]
    pub fn entry(&self) -> BufferEntry<'_> {
        BufferEntry {
            order_key: self.order_key,
            created: self.created,
            rule: &self.rule,
            output: &self.output,
        }
    }
}

/// Completed entries to delete from a buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The buffer.
    pub action: Arc<str>,
    /// Their positions, all in one partition or all in none.
    pub positions: Vec<Number>,
}

/// Callback for each entry or its decoding error; breaks to end the scan.
pub type VisitBuffer<'a> =
    dyn FnMut(Number, Result<BufferEntry<'_>, RecordError>) -> ControlFlow<()> + 'a;

/// Passes a buffer's entries to `visit` in order, beginning at `start`.
///
/// # Errors
///
/// If the source can't be read.
pub fn walk_buffer<S: Source>(
    source: &S,
    start: BufferKey<'_>,
    visit: &mut VisitBuffer<'_>,
) -> Result<(), S::Error> {
    let mut first = Vec::new();
    start.write_to(&mut first);
    let (prefix, _) = first.split_at(first.len() - size_of::<Number>());
    let from = Bound::Included(first.as_slice());
    source.walk(start.family(), prefix, from, &mut |key, value| {
        BufferKey::decode(key).map_or(ControlFlow::Continue(()), |buffer_key| {
            visit(buffer_key.position, BufferEntry::read(key, value))
        })
    })
}

/// Passes the key and the output size of each buffer entry in a partition to `visit`. A damaged entry has size 0.
///
/// # Errors
///
/// If the source can't be read.
pub fn measure_buffers<S: Source>(
    source: &S,
    partition: u16,
    visit: &mut dyn FnMut(BufferKey<'_>, usize),
) -> Result<(), S::Error> {
    let prefix = Number(0).in_partition(partition).0.to_be_bytes();
    source.walk(
        Family::PartitionBuffers,
        &prefix,
        Bound::Unbounded,
        &mut |key, value| {
            if let Ok(buffer_key) = BufferKey::decode(key) {
                visit(
                    buffer_key,
                    BufferEntry::read(key, value).map_or(0, |it| it.output.len()),
                );
            }
            ControlFlow::Continue(())
        },
    )
}
