//! Queued, retained and delayed messages as admin queries show them.

use std::sync::Arc;

use shard_topics::RetainedCursor;
use store_model::{EntryKey, Number, UnixMillis, WallClock};
use wire_message::{Instant, Message, Qos};

/// A delayed message of a shard: when it is due, and its number. The default stands before all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DelayedId {
    /// When it is due.
    pub due: Instant,
    /// Its number among those of the shard.
    pub number: u64,
}

/// A message that is published later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedView {
    /// Which it is.
    pub id: DelayedId,
    /// The message itself.
    pub message: Arc<Message>,
    /// When it came.
    pub since: UnixMillis,
    /// When it is published.
    pub due: UnixMillis,
}

/// Which messages are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessagesOf {
    /// The client id.
    pub client: Box<str>,
    /// Those that it was sent and has not acknowledged, or those that wait until it has. What waits on the disk for a
    /// client that is away is not among them.
    pub are_sent: bool,
    /// Number of messages to skip.
    pub skip: usize,
    /// Maximum number of rows.
    pub rows_max: usize,
}

/// A page of the messages that a session has in memory, and where the rest is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessagesPage {
    /// In delivery order.
    pub rows: Vec<MessageView>,
    /// Whether more follow in memory.
    pub has_more: bool,
    /// The session's number in the store, if it is persisted.
    pub stored: Option<Number>,
    /// Whether the list continues on disk.
    pub is_paged: bool,
    /// The entry after which it continues; `None` for the start of the stored queue.
    pub after: Option<EntryKey>,
}

/// A message on its way to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageView {
    /// Empty if the message is not kept and the topic has left the route cache.
    pub topic: String,
    /// The size of its payload.
    pub payload_bytes: usize,
    /// The quality of service with which the client gets it.
    pub qos: Qos,
    /// When it was published.
    pub since: UnixMillis,
    /// When it ends; `None`: never.
    pub until: Option<UnixMillis>,
    /// The message, if it is kept.
    pub message: Option<Arc<Message>>,
}

impl MessageView {
    /// Describes a message that is delivered with `qos`.
    #[must_use]
    pub fn new(message: &Arc<Message>, qos: Qos, clock: WallClock) -> Self {
        Self {
            topic: message.topic().as_str().to_owned(),
            payload_bytes: message.payload().len(),
            qos,
            since: clock.at(message.received_at()),
            until: clock.expires_at(message.expiry()),
            message: Some(Arc::clone(message)),
        }
    }
}

/// A retained message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedView {
    /// The message itself.
    pub message: Arc<Message>,
    /// When it was published.
    pub since: UnixMillis,
    /// When it ends; `None`: never.
    pub until: Option<UnixMillis>,
}

/// A part of a shard's retained messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedPage {
    /// Those that match, in the order of their topics. May be empty though more follows.
    pub rows: Vec<RetainedView>,
    /// Where to go on; `None`: there are no more.
    pub next: Option<RetainedCursor>,
}
