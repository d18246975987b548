//! Sessions and retained messages that are copied from another broker.

use std::sync::Arc;

use shard_topics::Subscription;
use store_model::ClientSession;
use wire_message::ClientId;

use super::PublishRequest;

/// An offline session from another broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionCopy {
    /// The client ID.
    pub client: ClientId,
    /// Its disconnect time identifies the copy. An unresumed copy with another time is replaced.
    pub record: ClientSession,
    /// Effective filters, at most [`crate::limits::FILTERS_PER_TURN_MAX`].
    pub subscriptions: Vec<(Box<str>, Subscription)>,
    /// The queue of a new session, at most [`crate::limits::ADMIN_WORK_MAX`] messages.
    pub messages: Vec<Arc<PublishRequest>>,
    /// Whether the messages are for the existing copy instead, which is otherwise left as it is.
    pub is_append: bool,
}

/// What a shard has done with a [`SessionCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOutcome {
    /// The session is new, and this many leading messages fit into its queue.
    Created(usize),
    /// The session existed, and this many leading messages were appended.
    Updated(usize),
    /// A client has a session of its own under this ID.
    Kept,
    /// Its expiry interval has passed.
    Expired,
    /// The session is not on this shard, and can't be created here.
    Elsewhere,
    /// The store or the memory has no room now.
    Busy,
    /// Persistence is disabled.
    NoStore,
}

/// A retained message from another broker. An empty payload stands for none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetainedCopy {
    /// The new value.
    pub message: PublishRequest,
    /// Whether it replaces a present value.
    pub overwrites: bool,
}
