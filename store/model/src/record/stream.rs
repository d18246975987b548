//! The keys and records of [`crate::Family::Streams`].
//!
//! ```text
//! session 8 | 0 | offset 8      a message
//! session 8 | 1 | key hash 8    the key index of a last-value stream
//! session 8 | 2 | zero 8        the head
//! session 8 | 3 | bucket 1 | segment 7    the topic index
//! ```
//!
//! The messages sort first, so that rewriting the other records does not make new tables overlap the old messages.

use std::sync::Arc;

use rkyv::{Archive, Serialize};

use super::body::BodyV1;
use super::{Body, RecordError, archive, begin, finish, open};
use crate::{
    DamageError, Family, IndexBucket, KeyError, Number, Sink, StreamRecord, StreamSummary,
    UnixMillis, WallClock,
};

pub(crate) const ENTRY: u8 = 0;
pub(crate) const LATEST: u8 = 1;
pub(crate) const HEAD: u8 = 2;
const INDEX: u8 = 3;

const SEGMENT_BITS: u32 = 56;

/// Offsets, sizes, times and counters are below this, so that adding to them cannot overflow.
const COUNT_END: u64 = 1 << 62;

/// A record of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamItem<'a> {
    /// A message.
    Entry(StreamEntry<'a>),
    /// The stream's state.
    Head(StreamHead),
    /// A part of the topic index. It is valid only under its stream's number, so archives leave it out.
    Index(IndexBucket<'a>),
    /// The last message of a key, among the compacted ones.
    Latest(StreamSummary),
}

/// The state of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamHead {
    /// Random and not zero. It tells streams of the same name apart, and seeds the hashes of keys.
    pub id: u64,
    /// No message has a lower offset.
    pub first: u64,
    /// The next offset.
    pub next: u64,
    /// The offset after the last message that retention or a purge has removed.
    pub trimmed: u64,
    /// The key index covers the offsets below this.
    pub compacted: u64,
    /// The number of messages.
    pub messages: u64,
    /// Their size.
    pub bytes: u64,
    /// No message is older.
    pub oldest: UnixMillis,
    /// No message is newer.
    pub newest: UnixMillis,
    /// Counts the messages that were lost to limits.
    pub dropped: u64,
    /// Counts the failed deliveries that were repeated.
    pub redeliveries: u64,
    /// Counts the messages that have reached the delivery limit.
    pub dead_letters: u64,
}

/// The stored form of a [`StreamRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamEntry<'a> {
    pub(crate) offset: u64,
    pub(crate) time: UnixMillis,
    pub(crate) key: u64,
    pub(crate) failures: u32,
    pub(crate) body: Body<'a>,
}

/// The archive, version 1.
#[derive(Archive, Serialize)]
struct StreamEntryV1<'a> {
    body: BodyV1<'a>,
    time: u64,
    key: u64,
    failures: u32,
}

impl StreamHead {
    /// Counts an appended message.
    pub const fn append(&mut self, message: StreamSummary, time: UnixMillis) {
        if self.messages == 0 {
            (self.first, self.oldest) = (message.offset, time);
        }
        (self.next, self.newest) = (message.offset + 1, time);
        self.messages += 1;
        self.bytes += message.bytes;
    }

    /// The fields in their stored order.
    const fn words(&mut self) -> [&mut u64; 12] {
        [
            &mut self.id,
            &mut self.first,
            &mut self.next,
            &mut self.trimmed,
            &mut self.compacted,
            &mut self.messages,
            &mut self.bytes,
            &mut self.oldest.0,
            &mut self.newest.0,
            &mut self.dropped,
            &mut self.redeliveries,
            &mut self.dead_letters,
        ]
    }
}

impl<'a> StreamEntry<'a> {
    /// Replaces the content of `out` with the record for `key`.
    pub fn write(&self, key: &[u8], out: &mut Vec<u8>) {
        let entry = StreamEntryV1 {
            body: self.body.to_archive(),
            time: self.time.0,
            key: self.key,
            failures: self.failures,
        };
        archive::write(1, key, &entry, out);
    }

    /// Reads the record at `key`, which holds `offset`.
    ///
    /// # Errors
    ///
    /// [`RecordError`].
    pub fn read(offset: u64, key: &[u8], value: &'a [u8]) -> Result<Self, RecordError> {
        let entry: &'a ArchivedStreamEntryV1<'a> = archive::read(key, value)?;
        Ok(Self {
            offset,
            time: UnixMillis(entry.time.to_native()),
            key: entry.key.to_native(),
            failures: entry.failures.to_native(),
            body: Body::from_archive(&entry.body, value)?,
        })
    }

    /// An owned copy, on the clock of this process.
    #[must_use]
    pub fn record(&self, clock: WallClock) -> StreamRecord {
        let message = Arc::new(self.body.message(clock).to_message());
        StreamRecord {
            offset: self.offset,
            time: self.time,
            key: self.key,
            failures: self.failures,
            message,
        }
    }

    /// Its offset, key hash and size.
    #[must_use]
    pub fn summary(&self) -> StreamSummary {
        let bytes =
            self.body.topic.as_str().len() + self.body.properties.len() + self.body.payload.len();
        StreamSummary {
            offset: self.offset,
            key: self.key,
            bytes: bytes as u64,
        }
    }
}

impl<'a> StreamItem<'a> {
    /// Replaces the content of `key` and `value` with this record of `stream`.
    pub fn write(&self, stream: Number, key: &mut Vec<u8>, value: &mut Vec<u8>) {
        key.clear();
        match *self {
            Self::Entry(entry) => {
                key.extend_from_slice(&key_of(stream, ENTRY, entry.offset));
                entry.write(key, value);
            }
            Self::Head(mut head) => {
                key.extend_from_slice(&key_of(stream, HEAD, 0));
                write_words(key, head.words().map(|word| *word), value);
            }
            Self::Index(index) => {
                key.extend_from_slice(&index_key(stream, index.bucket, index.segment));
                begin(1, value);
                value.extend_from_slice(&index.end.to_be_bytes());
                value.extend_from_slice(index.postings.as_flattened());
                finish(key, value);
            }
            Self::Latest(latest) => {
                key.extend_from_slice(&key_of(stream, LATEST, latest.key));
                write_words(key, [latest.offset, latest.bytes], value);
            }
        }
    }

    /// Deletes the whole topic index of a stream.
    pub fn delete_index(stream: Number, sink: &mut impl Sink) {
        sink.delete_range(
            Family::Streams,
            &key_of(stream, INDEX, 0),
            &key_of(stream, INDEX + 1, 0),
        );
    }

    pub(crate) fn read(key: &[u8], value: &'a [u8]) -> Result<(Number, Self), DamageError> {
        let length = KeyError::Length { length: key.len() };
        let (stream, rest) = key.split_first_chunk::<8>().ok_or(length)?;
        let [kind, suffix @ ..] = <[u8; 9]>::try_from(rest).map_err(|_| length)?;
        let item = match (kind, u64::from_be_bytes(suffix)) {
            (ENTRY, offset @ ..COUNT_END) => Self::Entry(StreamEntry::read(offset, key, value)?),
            (LATEST, hash) => {
                let mut latest = StreamSummary {
                    offset: 0,
                    key: hash,
                    bytes: 0,
                };
                read_words(key, value, [&mut latest.offset, &mut latest.bytes])?;
                Self::Latest(latest)
            }
            (INDEX, suffix) => Self::Index(read_bucket(suffix, key, value)?),
            (HEAD, 0) => {
                let mut head = StreamHead::default();
                read_words(key, value, head.words())?;
                let [_id, counts @ ..] = head.words().map(|it| *it);
                if head.first > head.next || counts.iter().any(|it| *it >= COUNT_END) {
                    return Err(RecordError::Meaning {
                        what: "offset or count",
                    }
                    .into());
                }
                Self::Head(head)
            }
            _ => return Err(KeyError::Unknown { what: "part" }.into()),
        };
        Ok((Number(u64::from_be_bytes(*stream)), item))
    }
}

pub(crate) fn key_of(stream: Number, kind: u8, suffix: u64) -> [u8; 17] {
    let mut key = [kind; 17];
    key.split_at_mut(8)
        .0
        .copy_from_slice(&stream.0.to_be_bytes());
    key.split_at_mut(9).1.copy_from_slice(&suffix.to_be_bytes());
    key
}

pub(crate) fn index_key(stream: Number, bucket: u64, segment: u64) -> [u8; 17] {
    key_of(stream, INDEX, (bucket << SEGMENT_BITS) | segment)
}

/// The segment in a key of bucket 0.
pub(crate) fn segment_of(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.get(9..)?.try_into().ok()?))
}

fn read_bucket<'a>(
    suffix: u64,
    key: &[u8],
    value: &'a [u8],
) -> Result<IndexBucket<'a>, RecordError> {
    let (version, content) = open(key, value)?;
    if version != 1 {
        return Err(RecordError::Version { version });
    }
    let (end, rest) = content
        .split_first_chunk::<8>()
        .ok_or(RecordError::Malformed)?;
    let (postings, []) = rest.as_chunks::<4>() else {
        return Err(RecordError::Malformed);
    };
    Ok(IndexBucket {
        bucket: suffix >> SEGMENT_BITS,
        segment: suffix % (1 << SEGMENT_BITS),
        end: u64::from_be_bytes(*end),
        postings,
    })
}

fn write_words<const N: usize>(key: &[u8], words: [u64; N], out: &mut Vec<u8>) {
    begin(1, out);
    out.extend_from_slice(words.map(u64::to_be_bytes).as_flattened());
    finish(key, out);
}

fn read_words<const N: usize>(
    key: &[u8],
    value: &[u8],
    words: [&mut u64; N],
) -> Result<(), RecordError> {
    match open(key, value)? {
        (1, content) if content.len() == 8 * N => {
            for (word, bytes) in words.into_iter().zip(content.as_chunks::<8>().0) {
                *word = u64::from_be_bytes(*bytes);
            }
            Ok(())
        }
        (1, _) => Err(RecordError::Malformed),
        (version, _) => Err(RecordError::Version { version }),
    }
}
