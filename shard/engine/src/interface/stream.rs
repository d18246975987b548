//! Admin queries about streams and queues, and the protocol between readers and a stream's leader.

use std::sync::Arc;

use store_model::{StreamPosition, StreamRecord, StreamStart, UnixMillis};
use wire_message::{ShardId, TopicFilter};

use super::StoredStream;

/// A query about one stream or queue. Any shard of any node forwards it to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamQuery {
    /// Appends up to a page of messages under new offsets. Answered with [`StreamReply::Stats`] after the commit.
    Append(Vec<StreamRecord>),
    /// Deletes all messages; offsets continue. Answered with [`StreamReply::Stats`] after the commit.
    Purge,
    /// Reads committed messages, without settling any. Answered with [`StreamReply::Page`].
    Read {
        /// Where to begin.
        start: StreamStart,
        /// Selects by topic.
        filter: Option<TopicFilter>,
        /// The maximum number of messages, capped at 256.
        count: usize,
    },
    /// Deletes these offsets from the dead-letter queue with this [`StreamPage::id`]. Answered with [`StreamReply::Stats`].
    Settle(u64, Vec<u64>),
    /// Answered with [`StreamReply::Stats`] once the stream stores the publishes of all nodes.
    Stats,
    /// Answered with [`StreamReply::Stored`], or with [`StreamReply::Unknown`] without a store.
    Command(StreamCommand),
}

/// An idempotent request about a stored stream, which need not be declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamCommand {
    /// Ends the grace period of lowered limits.
    ApplyLimits,
    /// Deletes the stream once its leader has no declaration of it. Answered after the commit.
    Delete,
    /// Changes nothing.
    Describe,
}

/// The answer to a [`StreamQuery`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamReply {
    /// The next messages.
    Page(StreamPage),
    /// The current state.
    Stats(StreamStats),
    /// What the store has under the name.
    Stored(Option<Box<StoredStream>>),
    /// The leader has not answered in time, or too many queries are waiting.
    Unavailable,
    /// The name is not declared, or the broker has no store.
    Unknown,
}

/// Consecutive messages of a stream. It may be short or empty although `next` is below `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamPage {
    /// The stream's ID, which changes when it is deleted and declared again. For a subscription, the epoch is added.
    pub id: u64,
    /// The messages, by offset.
    pub records: Vec<StreamRecord>,
    /// The offset at which to continue.
    pub next: u64,
    /// The offset after the last committed message.
    pub end: u64,
    /// The offsets between the requested one and this page that retention or a purge has removed.
    pub skipped: u64,
    /// Whether the offsets from here on name other messages than the reader has had under them.
    pub is_reset: bool,
}

/// The state of a stream or queue. Counters are stored with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamStats {
    /// No stored message has a lower offset.
    pub first: u64,
    /// The next offset, which is also the number of messages ever stored.
    pub next: u64,
    /// Stored messages: the depth.
    pub messages: u64,
    /// The size of their topics, properties and payloads.
    pub bytes: u64,
    /// When the oldest one was stored; meaningless without messages.
    pub oldest: UnixMillis,
    /// Connected readers and consumers.
    pub readers: u64,
    /// The offsets that the slowest reader is behind, connected or not; for a queue, the messages without a consumer.
    pub lag: u64,
    /// Messages that consumers hold and have not settled.
    pub unsettled: u64,
    /// Failed deliveries after which the message was queued again.
    pub redeliveries: u64,
    /// Messages that have reached the delivery limit.
    pub dead_letters: u64,
    /// Messages deleted by retention, and QoS 0 messages that an overloaded store did not take.
    pub dropped: u64,
}

/// A request to a stream's leader, or its reply. It may be lost between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRpc {
    pub(crate) name: Arc<str>,
    /// The requester's shard.
    pub(crate) shard: ShardId,
    /// Identifies a subscription during one connection, or an admin query.
    pub(crate) requester: u64,
    /// A reply counts only if it has the requester's current number.
    pub(crate) sequence: u64,
    pub(crate) body: StreamBody,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamBody {
    Fetch(Fetch),
    /// The reader or consumer is gone.
    Leave,
    Poll(Poll),
    Append(Vec<StreamRecord>),
    /// The queue's ID, and offsets.
    Settle(u64, Vec<u64>),
    Purge,
    Stats,
    Page(StreamPage),
    Report(StreamStats),
    Command(StreamCommand),
    Description(Option<Box<StoredStream>>),
}

/// Requests a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fetch {
    pub(crate) position: StreamPosition,
    pub(crate) filter: Option<TopicFilter>,
    /// With 0, a reader only reports its position. Without a filter, it is the slowest offline reader of a shard.
    pub(crate) count: usize,
    /// The offset that a subscription has delivered; `None` in an admin query.
    pub(crate) delivered: Option<u64>,
}

/// The state of a queue's consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Poll {
    /// The ID of the queue that the offsets belong to.
    pub(crate) id: u64,
    pub(crate) filter: TopicFilter,
    /// How many more messages it takes.
    pub(crate) credit: usize,
    pub(crate) held: Vec<u64>,
    pub(crate) settled: Vec<u64>,
    pub(crate) failed: Vec<u64>,
}
