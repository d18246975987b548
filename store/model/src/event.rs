//! Read requests from shards, and events from the store.

use core::ops::Range;

use crate::chunk::{DelayedChunk, GroupEntries, QueueChunk, RetainedChunk, SessionsChunk};
use crate::chunk::{StoredFlight, StoredReceipt};
use crate::{
    DelayedKey, EntryKey, EntryPlace, LogEntry, LogState, Number, Sequence, SnapshotChunk,
    StreamChunk, StreamRead,
};

/// Correlates a read with its reply; chosen by the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u32);

/// A read request. Large results are paged, and the caller requests each page when it has room.
///
/// A reply reflects at least the batches that the caller submitted before the read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// Releases a snapshot that was not read to its end.
    CloseSnapshot {
        /// The partition.
        partition: u16,
        /// The ID with which it was opened.
        id: u64,
    },
    /// Delayed messages in the order in which they are due.
    Delayed {
        /// Cursor: the last key already read.
        after: Option<DelayedKey>,
    },
    /// Specific queue entries, with their messages.
    Entries {
        /// The keys. Missing entries are skipped.
        places: Vec<EntryKey>,
    },
    /// A session's in-flight deliveries, in the order in which they were sent.
    Flights {
        /// The session.
        session: Number,
    },
    /// Consecutive entries of a partition's log.
    Log {
        /// The partition.
        partition: u16,
        /// The first index; a log starts after [`LogState::trimmed`].
        first: u64,
        /// Exclusive upper bound.
        end: u64,
    },
    /// The state from which a partition's replica restarts.
    LogState {
        /// The partition.
        partition: u16,
    },
    /// The size of a session's queue, in entries and bytes.
    Measure {
        /// The session.
        session: Number,
    },
    /// Eviction candidates of a full queue: the oldest entries of the lowest priority that are not in flight.
    Oldest {
        /// The session and the entry evicted last (number 0 if unknown). Earlier keys are scanned only if no later
        /// entry is left, because skipping deleted records is slow.
        after: EntryKey,
        /// The highest priority that may be evicted.
        priority: u8,
        /// Whether to return only QoS 0 entries. If so, keys before `after` are not scanned.
        only_qos0: bool,
    },
    /// The messages in a partition's outbox, in the order of their numbers.
    Outbox {
        /// The partition.
        partition: u16,
        /// Cursor: the last key already read.
        after: Option<DelayedKey>,
    },
    /// A session's entries, with their messages.
    Queue {
        /// The session.
        session: Number,
        /// Cursor: the last key already read.
        after: Option<EntryKey>,
    },
    /// Dedup records of a client's QoS 2 messages that await PUBREL.
    Receipts {
        /// The client's session.
        origin: Number,
    },
    /// Retained messages in the order of their topics.
    Retained {
        /// Cursor: the last topic already read.
        after: Option<Box<str>>,
    },
    /// The highest sequence numbers in a partition, in the order of their producers.
    Sequences {
        /// The partition.
        partition: u16,
        /// Cursor: the last producer already read.
        after: Option<u64>,
    },
    /// Sessions with their subscriptions and wills, in the order of their numbers.
    Sessions {
        /// Cursor: the last key already read.
        after: Option<Number>,
        /// Exclusive upper bound, if any.
        until: Option<Number>,
    },
    /// The next chunk of a point-in-time snapshot of a partition. The last chunk releases the snapshot.
    Snapshot {
        /// The partition.
        partition: u16,
        /// Distinguishes the snapshots of one partition.
        id: u64,
        /// Whether to take the snapshot now.
        is_first: bool,
    },
    /// A range of a stream.
    Stream(Box<StreamRead>),
}

impl Read {
    /// A range that includes every partition whose records or log the answer depends on.
    #[must_use]
    pub fn partitions(&self) -> Range<u16> {
        let one = |partition: u16| partition..partition.saturating_add(1);
        let of = |number: Number| number.partition().map_or(0..0, one);
        match self {
            Self::CloseSnapshot { .. } | Self::Delayed { .. } | Self::Retained { .. } => 0..0,
            Self::Log { partition, .. }
            | Self::LogState { partition }
            | Self::Outbox { partition, .. }
            | Self::Sequences { partition, .. }
            | Self::Snapshot { partition, .. } => one(*partition),
            Self::Flights { session } | Self::Measure { session } | Self::Queue { session, .. } => {
                of(*session)
            }
            Self::Oldest { after, .. } => of(after.session),
            Self::Receipts { origin } => of(*origin),
            Self::Stream(read) => of(read.stream),
            Self::Entries { places } => {
                let all = || places.iter().filter_map(|it| it.session.partition());
                all().min().unwrap_or(0)..all().max().map_or(0, |last| last + 1)
            }
            Self::Sessions { after, until } => {
                let last = until.and_then(|it| Number(it.0.saturating_sub(1)).partition());
                let first = after.and_then(Number::partition).unwrap_or(0);
                first..last.map_or(u16::MAX, |last| last + 1)
            }
        }
    }
}

/// A notification from the store to a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The reply to a read.
    Answer(RequestId, Answer),
    /// The shard's batches up to this one are synced and survive a crash or power loss. Cumulative, without gaps.
    Durable {
        /// The last durable batch.
        through: Sequence,
    },
    /// The use of the disk budget has changed.
    Space(DiskSpace),
    /// The store has entered a new state.
    State(StoreState),
}

/// An answer to a [`Read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To [`Read::Delayed`] and [`Read::Outbox`].
    Delayed(DelayedChunk),
    /// To [`Read::Flights`].
    Flights(Vec<StoredFlight>),
    /// To [`Read::Log`]: a non-empty prefix of the range, which ends at [`crate::limits::CHUNK_BYTES_MAX`].
    Log(Vec<LogEntry>),
    /// To [`Read::LogState`].
    LogState(LogState),
    /// To [`Read::Measure`].
    Measured {
        /// Entries that are not in flight.
        entries: u64,
        /// Size of their messages by [`Message::cost_bytes`](wire_message::Message::cost_bytes). A shared body
        /// counts proportionally.
        bytes: u64,
        /// An estimate of the same with shared bodies in full.
        whole_bytes: u64,
        /// Entries in flight.
        inflight: u64,
        /// Size of the entries in flight.
        inflight_bytes: u64,
        /// The entries of QoS 0.
        qos0: u64,
        /// The shared subscriptions that the entries belong to.
        groups: Box<[GroupEntries]>,
    },
    /// To [`Read::Oldest`]: at most [`crate::limits::CHUNK_ENTRIES_MAX`] entries with their message sizes, oldest
    /// first. Empty if no priority is low enough. Damaged entries are skipped and quarantined.
    Oldest(Vec<(EntryPlace, u64)>),
    /// To [`Read::Queue`] and [`Read::Entries`]. Entries after [`QueueChunk::after`] need another read.
    Queue(QueueChunk),
    /// To [`Read::Receipts`].
    Receipts(Vec<StoredReceipt>),
    /// To [`Read::Retained`].
    Retained(RetainedChunk),
    /// To [`Read::Sequences`]: producers with their sequence numbers. More may follow a page of
    /// [`crate::limits::CHUNK_ENTRIES_MAX`].
    Sequences(Vec<(u64, u64)>),
    /// To [`Read::Sessions`].
    Sessions(SessionsChunk),
    /// To [`Read::Snapshot`], and without a chunk to [`Read::CloseSnapshot`].
    Snapshot(Option<Box<SnapshotChunk>>),
    /// To [`Read::Stream`].
    Stream(Box<StreamChunk>),
    /// To any read that failed with an I/O error. No data is lost, and the read may be retried. Also to a read
    /// of a log record that is missing or damaged.
    Unreadable,
}

/// The health of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreState {
    /// A write or sync failed with an unknown outcome. The store is read-only, and nothing becomes durable, until
    /// the process restarts.
    Failed,
    /// The disk is full. The rejected group is not written at all and is retried, so pending batches become durable
    /// in order once there is space.
    Full,
    /// Batches become durable.
    #[default]
    Healthy,
}

/// What is left of the disk budget, which all records of a node share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Which messages the shards may still accept.
    pub pressure: DiskPressure,
    /// The unused budget, rounded down to a power of two.
    pub room_bytes: u64,
    /// The largest budget of this run, so that a temporary shortage refuses publishers and does not shorten queues. It is rounded
    /// down by less than a sixteenth, and is `u64::MAX` until the budget has had room.
    pub budget_bytes: u64,
}

impl DiskSpace {
    /// What a shard assumes until the store reports.
    pub const UNLIMITED: Self = Self {
        pressure: DiskPressure::Normal,
        room_bytes: u64::MAX,
        budget_bytes: u64::MAX,
    };
}

/// How much of the disk budget is used. The store takes writes at every level, so that deletions can free space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskPressure {
    /// There is room.
    #[default]
    Normal = 0,
    /// Little is left, which large streams and queues must not take.
    High = 1,
    /// Nothing is left: shards accept no new messages that must be stored.
    Exhausted = 2,
}
