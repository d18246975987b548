//! A replica's inputs and outputs, and the messages between replicas.

use core::ops::Range;

use bytes::Bytes;
use cluster_link::link::Epoch;

use crate::log::{Entry, LogId};
use crate::log_index::LogIndex;
use crate::map::{Command, Member, PartitionMap};

/// Numbers the writes of one replica in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteId(pub u64);

/// Grows with each snapshot that a leader's shard takes. The default precedes the first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SnapshotId(pub(crate) u64);

/// What a leader sends before its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendHeader {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// The entry that the sent ones follow.
    pub previous: LogId,
    /// The leader's commit index.
    pub committed: LogIndex,
}

/// A message between two replicas of a partition. It may be lost, repeated or reordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Entries from the leader. Without any, it brings the commit index, and asks for the follower's position.
    Append(AppendHeader, Vec<Entry>),
    /// The follower's position.
    Ack {
        /// The epoch that it follows.
        epoch: Epoch,
        /// Its log equals the leader's up to this index.
        matched: LogIndex,
        /// The part of that which is on disk.
        synced: LogIndex,
        /// Its commit index.
        committed: LogIndex,
    },
    /// The follower lacks the previous entry of an append.
    Reject {
        /// The epoch that it follows.
        epoch: Epoch,
        /// The index to probe next.
        hint: LogIndex,
    },
}

/// What a leader sends before each chunk of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkHeader {
    pub(crate) epoch: Epoch,
    pub(crate) snapshot: SnapshotId,
    /// The position in the snapshot, from zero.
    pub(crate) chunk: u64,
    /// The last entry that the leader has trimmed.
    pub(crate) trimmed: LogId,
    /// The last entry that the snapshot reflects.
    pub(crate) applied: LogId,
    pub(crate) is_last: bool,
}

/// A message of a snapshot transfer. It may be lost, repeated or reordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotMessage {
    Chunk(ChunkHeader, Bytes),
    /// The chunk is on the follower's disk.
    Ack(ChunkHeader),
}

/// An event for a replica.
#[derive(Debug)]
pub enum Input<'a> {
    /// A committed map. Versions may be skipped, and an older one is ignored.
    Map(&'a PartitionMap),
    /// A message, with its authenticated sender.
    Message(Member, Message),
    /// This write and all before it are on disk.
    Synced(WriteId),
}

/// An action for the driver. Those that touch the store must take effect in their order, also across a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Atomically replace the end of the log, sync, and report [`Input::Synced`].
    Write {
        /// To be reported.
        id: WriteId,
        /// The index of the last entry that stays.
        after: LogIndex,
        /// The entries that follow it.
        entries: Vec<Entry>,
    },
    /// Read the entries with these indexes, synced or not, and send them as a [`Message::Append`].
    Replicate(Member, AppendHeader, Range<LogIndex>),
    /// Send a message.
    Send(Member, Message),
    /// Send a message that nothing waits for, with the next one to that node or with a heartbeat.
    SendLater(Member, Message),
    /// Apply the committed entries with these indexes, atomically with the applied index.
    Apply(Range<LogIndex>),
    /// Propose a command to the consensus group. The replica repeats it until a map has the outcome.
    Propose(Command),
    /// This replica leads in the given epoch, and has applied its whole log. It now takes appends.
    Leading(Epoch),
    /// Ends [`Self::Leading`]. Appends that were not applied before may or may not be committed by a later leader.
    Deposed,
}
