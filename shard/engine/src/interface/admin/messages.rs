//! Queued, retained and delayed messages as admin queries show them.

use std::sync::Arc;

use shard_topics::RetainedCursor;
use store_model::{EntryKey, Number, UnixMillis, WallClock};
use wire_message::{Instant, Message, Qos};

/// Identifies a delayed message on a shard. The default sorts before all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DelayedId {
    /// When it is due.
    pub due: Instant,
    /// A sequence number, unique on the shard.
    pub number: u64,
}

/// A delayed message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedView {
    /// The ID.
    pub id: DelayedId,
    /// The message itself.
    pub message: Arc<Message>,
    /// When it was received.
    pub since: UnixMillis,
    /// When it is published.
    pub due: UnixMillis,
}

/// A query for a client's in-flight or queued messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessagesOf {
    /// The client id.
    pub client: Box<str>,
    /// Whether to list in-flight instead of queued messages. Excludes an offline client's queue on
    /// disk.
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

/// An in-flight or queued message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageView {
    /// Empty if the message is not kept and the topic has left the route cache.
    pub topic: String,
    /// The size of its payload.
    pub payload_bytes: usize,
    /// The QoS of the delivery.
    pub qos: Qos,
    /// When it was published.
    pub since: UnixMillis,
    /// When it expires, if ever.
    pub until: Option<UnixMillis>,
    /// The message, if it is kept.
    pub message: Option<Arc<Message>>,
    /// The priority and number of its queue entry, if it is stored.
    pub stored_as: Option<(u8, Number)>,
}

/// A queued message to be removed, as its [`MessageView`] identifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Withdrawal {
    /// The client ID.
    pub client: Box<str>,
    /// Identifies a message that is not stored, by its address.
    pub message: Arc<Message>,
    /// See [`MessageView::stored_as`].
    pub stored_as: Option<(u8, Number)>,
}

/// The result of a [`Withdrawal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithdrawalOutcome {
    /// The removal is durable.
    Removed,
    /// The message was sent, and is not acknowledged.
    InFlight,
    /// The session or the message is not here.
    Missing,
    /// The queue is being read, or can't be read. Try again.
    Busy,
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
            stored_as: None,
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
    /// When it expires, if ever.
    pub until: Option<UnixMillis>,
}

/// A page of a shard's retained messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedPage {
    /// The matching messages, in topic order. May be empty even if more pages follow.
    pub rows: Vec<RetainedView>,
    /// The cursor for the next page, or `None` at the end.
    pub next: Option<RetainedCursor>,
}
