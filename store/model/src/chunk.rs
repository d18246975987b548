//! Owned results of reads, with message times converted to the process clock.

use std::sync::Arc;

use wire_message::{ClientId, Message, TopicName};

use crate::record::{Flight, Receipt, Subscription};
use crate::{
    DelayedKey, EntryKey, EntryPlace, FlightKey, LwwTimestamp, Number, PutSession, Queued,
    ReceiptKey, SessionKind, StreamHead,
};

/// The entries of a session's queue that belong to one shared subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupEntries {
    /// The hash of its group and filter.
    pub group: u64,
    /// The topic of the first entry.
    pub topic: TopicName,
    /// The entries that may go to another member.
    pub movable: u64,
    /// The others: QoS 2 deliveries that have begun.
    pub begun: u64,
}

/// A page of a session's queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueChunk {
    /// In delivery order; at most [`crate::limits::CHUNK_ENTRIES_MAX`].
    pub entries: Vec<StoredEntry>,
    /// Cursor for the next page, if there may be one.
    pub after: Option<EntryKey>,
    /// Number of entries skipped because they or their bodies are damaged.
    pub damaged: u64,
}

/// An entry with its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    /// The session and delivery options. The packet ID is set if the entry was sent as it was stored.
    pub queued: Queued,
    /// The message's number.
    pub number: Number,
    /// Whether other entries shared its message when it was stored.
    pub is_shared: bool,
    /// The message.
    pub message: Arc<Message>,
}

impl StoredEntry {
    /// The location to pass to [`crate::Operation::Remove`].
    #[must_use]
    pub const fn place(&self) -> EntryPlace {
        EntryPlace {
            session: self.queued.session,
            priority: self.queued.priority,
            number: self.number,
            is_shared: self.is_shared,
        }
    }
}

/// An in-flight record with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredFlight {
    /// The session and packet ID.
    pub key: FlightKey,
    /// The state of the delivery.
    pub flight: Flight,
}

/// A QoS 2 dedup record with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredReceipt {
    /// The message and the shard that stored it.
    pub key: ReceiptKey,
    /// The record.
    pub receipt: Receipt,
}

/// A page of sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionsChunk {
    /// Sorted by number. If two have the same client ID, the later one is valid.
    pub sessions: Vec<StoredSession>,
    /// Cursor for the next page, if there may be one.
    pub after: Option<Number>,
    /// Records that were lost to damage.
    pub damaged: u64,
}

/// A session as it was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSession {
    /// Its number.
    pub number: Number,
    /// The client ID.
    pub client: ClientId,
    /// What the record stands for.
    pub kind: SessionKind,
    /// Its will, unless that was published or withdrawn.
    pub will: Option<StoredWill>,
    /// Each subscription once, under its [canonical filter](crate::canonical_filter).
    pub subscriptions: Vec<StoredSubscription>,
    /// The filters of records that spell one of those differently. See [`Self::repairs`].
    pub other_spellings: Vec<Box<str>>,
    /// The state of a [`SessionKind::Stream`].
    pub stream: Option<Box<StreamHead>>,
}

impl StoredSession {
    /// The operation that stores this session's record.
    #[must_use]
    pub fn head(&self) -> PutSession {
        PutSession {
            session: self.number,
            client: self.client.clone(),
            kind: self.kind.clone(),
        }
    }
}

/// A subscription as it was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSubscription {
    /// A valid topic filter, including any `$share/<group>/` prefix.
    pub filter: Box<str>,
    /// The subscription options.
    pub subscription: Subscription,
}

/// A will as it was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredWill {
    /// The will message. Its timestamps are not those of the publication.
    pub message: Message,
    /// Message Expiry Interval, seconds from publication; `None`: never.
    pub expiry_s: Option<u32>,
    /// Will Delay Interval, seconds from the loss of the connection.
    pub delay_s: u32,
}

/// A page of retained messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetainedChunk {
    /// In the order of their topics.
    pub messages: Vec<StoredRetained>,
    /// Cursor for the next page, if there may be one.
    pub after: Option<Box<str>>,
    /// Messages that were lost to damage.
    pub damaged: u64,
}

/// A retained message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRetained {
    /// The message. In a cluster, an empty payload is a tombstone.
    pub message: Arc<Message>,
    /// The last-writer-wins timestamp; the time of arrival if a standalone broker wrote the record.
    pub stamp: LwwTimestamp,
}

/// A page of delayed messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DelayedChunk {
    /// In the order in which they are due.
    pub messages: Vec<StoredDelayed>,
    /// Cursor for the next page, if there may be one.
    pub after: Option<DelayedKey>,
    /// Messages that were lost to damage.
    pub damaged: u64,
}

/// A delayed message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredDelayed {
    /// When it is due, and its number.
    pub key: DelayedKey,
    /// The message.
    pub message: Arc<Message>,
}
