//! Declarations of streams and queues.

use std::sync::Arc;
use std::time::Duration;

use wire_message::{TopicFilter, TopicName};

/// A stream or a queue. Both share one namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamDefinition {
    /// Letters, digits, `_`, `-` and `.`.
    pub name: Arc<str>,
    /// The topics to store, including any mount point.
    pub filter: TopicFilter,
    /// Older messages are deleted.
    pub age_max: Duration,
    /// The limit on topics, properties and payloads. Beyond it, the oldest messages are deleted.
    pub bytes_max: u64,
    /// Beyond this number, the oldest messages are deleted.
    pub messages_max: u64,
    /// The key for [`Self::is_last_value`] and [`QueueDefinition::is_ordered`].
    pub key: MessageKey,
    /// Whether a message replaces the stored one with the same key.
    pub is_last_value: bool,
    /// Present for a queue.
    pub queue: Option<QueueDefinition>,
}

/// The settings that only a queue has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueDefinition {
    /// The failed deliveries after which a message is a dead letter; at least 1.
    pub deliveries_max: u32,
    /// Where dead letters are published, outside the queue's filter. Without it they are dropped.
    pub dead_letter_topic: Option<TopicName>,
    /// Whether a message waits until the earlier ones with its key are settled.
    pub is_ordered: bool,
}

/// The part of a message that is its key. A missing part counts as empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageKey {
    /// The publisher's client ID.
    ClientId,
    /// The topic.
    Topic,
    /// One level of the topic, counted from 0.
    TopicLevel(usize),
    /// The first user property with this name.
    UserProperty(Box<str>),
}
