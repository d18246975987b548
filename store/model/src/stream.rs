//! Streams: positions, writes and reads.
//!
//! A stream is stored as a session with a [reserved client ID](stream_client) and one subscription, so it is placed,
//! loaded and deleted like one. Its messages are in [`crate::Family::Streams`].

use std::sync::Arc;

use wire_message::{ClientId, Message, TopicFilter};

use crate::{Body, IndexUpdate, Number, StreamEntry, StreamHead, UnixMillis, WallClock};

/// No client can have such an ID, because MQTT strings have no U+0000.
const CLIENT_PREFIX: &str = "\0stream/";

/// From this number on, a start is a time in microseconds instead of an offset.
const FIRST_TIME_US: u64 = 1_000_000_000_000_000;

/// The client ID in a stream's session record.
#[must_use]
pub fn stream_client(name: &str) -> ClientId {
    ClientId::new(&[CLIENT_PREFIX, name].concat())
}

/// The inverse of [`stream_client`].
#[must_use]
pub fn stream_name(client: &str) -> Option<&str> {
    client.strip_prefix(CLIENT_PREFIX)
}

/// Where reading begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamStart {
    /// At the oldest message.
    Earliest,
    /// After the newest message.
    #[default]
    Latest,
    /// At this offset.
    Offset(u64),
    /// At the first message that was stored at this time or later.
    Time(UnixMillis),
}

impl StreamStart {
    /// Parses `earliest`, `latest`, an offset, Unix microseconds, or an age such as `-90s`, `-5m`, `-1h` or `-7d`.
    #[must_use]
    pub fn parse(text: &str, now: UnixMillis) -> Option<Self> {
        if let Some(age) = text.strip_prefix('-') {
            let mut units = [
                ('s', 1_000),
                ('m', 60_000),
                ('h', 3_600_000),
                ('d', 86_400_000),
            ]
            .into_iter();
            let (count, unit_ms) =
                units.find_map(|(unit, ms)| Some((age.strip_suffix(unit)?, ms)))?;
            let age_ms = count.parse::<u64>().ok()?.saturating_mul(unit_ms);
            return Some(Self::Time(UnixMillis(now.0.saturating_sub(age_ms))));
        }
        Some(match text {
            "earliest" => Self::Earliest,
            "latest" => Self::Latest,
            _ => match text.parse::<u64>().ok()? {
                time_us @ FIRST_TIME_US.. => Self::Time(UnixMillis(time_us / 1_000)),
                offset => Self::Offset(offset),
            },
        })
    }
}

/// Where a reader continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamPosition {
    /// The [`StreamHead::id`] that an offset refers to; 0 before the first read.
    pub id: u64,
    /// An offset after the first read.
    pub start: StreamStart,
}

impl StreamPosition {
    /// The position at an offset of a known stream.
    #[must_use]
    pub const fn at(id: u64, offset: u64) -> Self {
        Self {
            id,
            start: StreamStart::Offset(offset),
        }
    }

    /// The encoding in records and between nodes.
    #[must_use]
    pub const fn to_words(self) -> [u64; 3] {
        match self.start {
            StreamStart::Earliest => [self.id, 0, 0],
            StreamStart::Latest => [self.id, 1, 0],
            StreamStart::Offset(offset) => [self.id, 2, offset],
            StreamStart::Time(time) => [self.id, 3, time.0],
        }
    }

    /// The inverse of [`Self::to_words`].
    #[must_use]
    pub const fn from_words([id, kind, value]: [u64; 3]) -> Option<Self> {
        let start = match kind {
            0 => StreamStart::Earliest,
            1 => StreamStart::Latest,
            2 => StreamStart::Offset(value),
            3 => StreamStart::Time(UnixMillis(value)),
            _ => return None,
        };
        Some(Self { id, start })
    }
}

/// A message of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRecord {
    /// Its number in the stream, from 0.
    pub offset: u64,
    /// When it was stored. Times never decrease along a stream.
    pub time: UnixMillis,
    /// The hash of its key.
    pub key: u64,
    /// Its failed deliveries from a queue.
    pub failures: u32,
    /// The message.
    pub message: Arc<Message>,
}

impl StreamRecord {
    /// The size of its topic, properties and payload, which counts towards the stream's size.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        (self.message.cost_bytes() - size_of::<Message>()) as u64
    }

    /// Its stored form.
    #[must_use]
    pub fn entry(&self, clock: WallClock) -> StreamEntry<'_> {
        let body = Body::of(&Message::as_ref(&self.message), clock);
        StreamEntry {
            offset: self.offset,
            time: self.time,
            key: self.key,
            failures: self.failures,
            body,
        }
    }

    /// Its offset, key hash and size, which suffice to delete it.
    #[must_use]
    pub fn summary(&self) -> StreamSummary {
        StreamSummary {
            offset: self.offset,
            key: self.key,
            bytes: self.size_bytes(),
        }
    }
}

/// A [`StreamRecord`] without its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamSummary {
    /// Its offset.
    pub offset: u64,
    /// The hash of its key.
    pub key: u64,
    /// Its size.
    pub bytes: u64,
}

/// An atomic change to a stream.
#[derive(Clone, Debug)]
pub enum StreamWrite {
    /// Changes the topic index.
    Index(Box<IndexUpdate>),
    /// Appends or replaces a message. Loading counts the messages that are newer than the head.
    Put(StreamRecord),
    /// Deletes messages and replaces the head.
    Update(Box<StreamUpdate>),
}

/// The content of [`StreamWrite::Update`].
#[derive(Clone, Debug, Default)]
pub struct StreamUpdate {
    /// The state after this change.
    pub head: StreamHead,
    /// The messages to delete. Below [`StreamHead::compacted`], their keys leave the key index.
    pub removed: Vec<StreamSummary>,
    /// The entries to put into the key index afterwards.
    pub latest: Vec<StreamSummary>,
}

/// A bounded scan of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRead {
    /// The number of the stream's session record.
    pub stream: Number,
    /// The first offset.
    pub first: u64,
    /// Exclusive upper bound.
    pub end: u64,
    /// What to look for.
    pub scan: StreamScan,
}

/// The kinds of [`StreamRead`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamScan {
    /// The oldest messages, as long as one of the conditions holds.
    Expired {
        /// They were stored before this time.
        before: UnixMillis,
        /// Fewer bytes than this have been found.
        bytes: u64,
        /// Fewer messages than this have been found.
        messages: u64,
    },
    /// The next messages that the topic index lacks.
    Index {
        /// The segments below this offset are obsolete.
        oldest: u64,
    },
    /// The remaining messages of the next indexed segment. After the last one, it continues at offset 0.
    Reindex,
    /// Messages to deliver.
    Records {
        /// Earlier ones are skipped, by binary search.
        since: Option<UnixMillis>,
        /// Selects by topic.
        filter: Option<TopicFilter>,
        /// The maximum number.
        count: usize,
    },
    /// The messages that those in the range replace, because they have the same key.
    Superseded,
}

/// The result of a [`StreamRead`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamChunk {
    /// For [`StreamScan::Records`].
    pub records: Vec<StreamRecord>,
    /// The expired or superseded messages.
    pub removed: Vec<StreamSummary>,
    /// For [`StreamScan::Superseded`]: the last scanned message of each key.
    pub latest: Vec<StreamSummary>,
    /// For [`StreamScan::Index`] and [`StreamScan::Reindex`].
    pub index: Option<Box<IndexUpdate>>,
    /// The offset at which the scan has stopped.
    pub next: u64,
    /// The time of the first message from there on.
    pub next_time: Option<UnixMillis>,
}
