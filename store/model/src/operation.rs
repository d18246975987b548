//! Write operations that shards submit to the store.

use bytes::Bytes;
use core::num::NonZeroU64;
use std::sync::Arc;

use smallvec::SmallVec;
use wire_message::{ClientId, Message, Qos, TopicName};
use wire_mqtt::PacketId;

use crate::record::{Flight, Receipt, Subscription};
use crate::{
    Append, Due, EntryKey, Home, LwwTimestamp, Number, PooledBody, Release, SessionKind,
    SharedAppend, StreamWrite, WriteLog,
};

/// A batch's sequence number: consecutive per shard, starting at 1 in each run of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

/// An atomic write by one shard, usually the operations of one turn.
///
/// A shard's batches become durable in order. There is no order between shards, so changes that must be atomic have
/// to come from one shard.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The sequence number.
    pub sequence: Sequence,
    /// In order; at most [`crate::limits::BATCH_OPERATIONS_MAX`].
    pub operations: Vec<Operation>,
    /// Whether to sync immediately. Other batches are synced with the next urgent one or after the sync interval.
    pub urgent: bool,
}

/// One change to the store.
///
/// A repeated or misplaced operation affects only its own session: a put overwrites, and deleting a missing record
/// does nothing.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Add an entry to an action's buffer, unless the action has confirmed it by then.
    Append(Arc<SharedAppend>),
    /// Add an entry to an action's buffer at a position, which names its partition.
    AppendAt(Number, Box<Append>),
    /// Apply committed log entries, atomically with the applied index. Entries must be applied in order and only
    /// once, because they change reference counts.
    ApplyLog {
        /// The partition.
        partition: u16,
        /// The last entry's index.
        index: u64,
        /// One entry's data, or the [`NetEffect`](crate::NetEffect) of several, which must be [valid](crate::LogEntry::next_number).
        data: Bytes,
    },
    /// Delete a partition's records and log, and mark it as incomplete until [`Self::FinishSnapshot`].
    BeginSnapshot {
        /// The partition.
        partition: u16,
    },
    /// Delete a partition's records and log, which discards an incomplete snapshot.
    ClearPartition {
        /// The partition.
        partition: u16,
    },
    /// Store a message to be published later. If its number has a partition, it goes into that partition's outbox.
    Delay {
        /// Its number, from [`crate::Numbers::take`].
        number: Number,
        /// When it is to be published.
        due: Due,
        /// The message.
        message: Arc<Message>,
    },
    /// Delete a delayed message that was published or cancelled.
    DropDelayed {
        /// When it was to be published.
        due: Due,
        /// The number that it was stored under.
        number: Number,
    },
    /// Delete the in-flight record of a completed delivery.
    DropFlight {
        /// The session.
        session: Number,
        /// The packet ID.
        packet_id: PacketId,
    },
    /// Delete a dedup record once PUBREL has arrived or is not expected. The packet ID is free when all parts are
    /// deleted.
    DropReceipt {
        /// Identifies the message.
        origin: Origin,
        /// A shard that stored it.
        part: Home,
    },
    /// Delete a topic's retained message.
    DropRetained(TopicName),
    /// End a session immediately; garbage collection deletes its records later.
    DropSession {
        /// The session. Its number is never reused.
        session: Number,
    },
    /// Delete a subscription.
    DropSubscription {
        /// The session.
        session: Number,
        /// The filter as subscribed.
        filter: Box<str>,
    },
    /// Delete a will that was published or withdrawn.
    DropWill {
        /// The session.
        session: Number,
    },
    /// Queue a message for sessions of this shard.
    Enqueue(Box<Enqueue>),
    /// Make an installed snapshot valid. The log continues after its last entry.
    FinishSnapshot {
        /// The partition.
        partition: u16,
        /// The last entry that the snapshot reflects.
        index: u64,
        /// That entry's epoch.
        epoch: u64,
    },
    /// Record that a stored entry was sent, or that PUBREC arrived for it.
    PutFlight {
        /// The session.
        session: Number,
        /// The packet ID of the delivery.
        packet_id: PacketId,
        /// The state of the delivery.
        flight: Flight,
    },
    /// Store the dedup record of a QoS 2 message for which this shard stores nothing else.
    PutReceipt {
        /// Identifies the message.
        origin: Origin,
        /// This shard.
        part: Home,
        /// The dedup record.
        receipt: Receipt,
    },
    /// Replace a topic's replicated retained message. An empty payload is a tombstone.
    PutReplica {
        /// The message.
        message: Arc<Message>,
        /// The last-writer-wins timestamp.
        stamp: LwwTimestamp,
    },
    /// Retain a message, in place of the one on its topic.
    PutRetained(Arc<Message>),
    /// Record a producer's highest sequence number.
    PutSequence(Box<PutSequence>),
    /// Create or update a session record.
    PutSession(Box<PutSession>),
    /// Create or update a subscription.
    PutSubscription(Box<PutSubscription>),
    /// A session's will.
    PutWill(Box<PutWill>),
    /// Remove entries from an action's buffer.
    Release(Box<Release>),
    /// Delete an entry that was acknowledged, expired or dropped.
    Remove(EntryPlace),
    /// Change the stream whose session record has this number.
    Stream(Number, StreamWrite),
    /// Delete the oldest entries of a log, which must be applied.
    TrimLog {
        /// The partition.
        partition: u16,
        /// The last index that was trimmed before.
        after: u64,
        /// The last index to delete.
        through: u64,
        /// That entry's epoch.
        epoch: u64,
    },
    /// Append to a partition's log, or replace its tail.
    WriteLog(Box<WriteLog>),
    /// Store the [data](crate::SnapshotChunk::data) and pooled messages of a snapshot's next chunk, and raise the next free number.
    WriteSnapshot(Bytes, Vec<PooledBody>),
}

/// A message's identity for deduplication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin {
    /// The number of the publisher's session, the delayed message, the will's session or the [inbound
    /// link](Number::of_link).
    pub number: Number,
    /// The packet id of a client's PUBLISH; `None` for what the broker publishes itself.
    pub packet_id: Option<PacketId>,
}

/// A message to queue. It is stored inline for one entry, as a shared body for several, and not at all for none.
#[derive(Clone, Debug)]
pub struct Enqueue {
    /// Its number, from [`crate::Numbers::take`]; used for no other message.
    pub number: Number,
    /// The message.
    pub message: Arc<Message>,
    /// The recipients, each session at most once. A second copy for a session needs its own message.
    pub entries: Recipients,
    /// This shard's dedup record, if a persistent session published the message with QoS 2.
    pub receipt: Option<(Origin, Home, Receipt)>,
}

/// A message's queue entries. Most messages have one, which needs no allocation of its own.
pub type Recipients = SmallVec<Queued, 1>;

/// A message's entry in one session's queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queued {
    /// The session.
    pub session: Number,
    /// The priority; 255 is delivered first.
    pub priority: u8,
    /// Quality of service of the delivery.
    pub qos: Qos,
    /// The RETAIN flag of the delivery.
    pub retain: bool,
    /// The packet ID, if the entry is sent immediately.
    pub packet_id: Option<PacketId>,
    /// The shared subscription that it came through: the hash of its group and filter.
    pub group: Option<NonZeroU64>,
    /// The identifiers of the subscriptions that matched.
    pub subscription_ids: Vec<u32>,
}

/// The location of an entry, and whether its body is shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryPlace {
    /// The session.
    pub session: Number,
    /// The priority that it was queued with.
    pub priority: u8,
    /// The message's number.
    pub number: Number,
    /// Whether the message had several entries on its shard when it was stored.
    pub is_shared: bool,
}

impl EntryPlace {
    /// The key of its record.
    #[must_use]
    pub const fn key(&self) -> EntryKey {
        EntryKey {
            session: self.session,
            priority: self.priority,
            number: self.number,
        }
    }
}

/// A producer's highest sequence number, which is stored once in each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutSequence {
    /// The producer ID.
    pub producer: u64,
    /// Replaces the stored sequence number.
    pub sequence: u64,
    /// The partitions that have received the message.
    pub partitions: Vec<u16>,
}

/// The content of a session record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutSession {
    /// Its number: new with every new session, from [`crate::Numbers::take`].
    pub session: Number,
    /// The client ID.
    pub client: ClientId,
    /// What the record stands for.
    pub kind: SessionKind,
}

/// A subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutSubscription {
    /// The session.
    pub session: Number,
    /// The [canonical filter](crate::canonical_filter), including any `$share/<group>/` prefix.
    pub filter: Box<str>,
    /// The subscription options.
    pub subscription: Subscription,
}

/// A will.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutWill {
    /// The session.
    pub session: Number,
    /// The will message. Its timestamps are ignored.
    pub message: Arc<Message>,
    /// Message Expiry Interval, seconds from publication; `None`: never.
    pub expiry_s: Option<u32>,
    /// Will Delay Interval, seconds from the loss of the connection.
    pub delay_s: u32,
}

/// Operations stay small because rings hold many of them.
const _: () = assert!(size_of::<Operation>() <= 64);
