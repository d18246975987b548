//! Declarations of streams and queues.

use std::sync::Arc;
use std::time::Duration;

use store_model::MessageKey;
use wire_message::{TopicFilter, TopicName};

/// No declared name has a slash, and no subscription can name one that has.
const DEAD_LETTER_SUFFIX: &str = "/dead";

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
    /// Where dead letters are published, outside the queue's filter. Without it they are stored.
    pub dead_letter_topic: Option<TopicName>,
    /// Whether a message waits until the earlier ones with its key are settled.
    pub is_ordered: bool,
    /// How long a consumer may leave its oldest delivery unanswered.
    pub ack_timeout: Duration,
    /// The unanswered deliveries per consumer; at least 1.
    pub prefetch: u16,
    /// The first delay of the exponential backoff.
    pub retry_delay: Duration,
    /// Its longest delay.
    pub retry_delay_max: Duration,
    /// Whether the limits on bytes and messages refuse publishers, instead of deleting the oldest messages.
    pub refuses_publishers: bool,
    /// Older dead letters are deleted.
    pub dead_letter_age_max: Duration,
    /// Beyond this size, the oldest dead letters are deleted.
    pub dead_letter_bytes_max: u64,
}

impl Default for QueueDefinition {
    fn default() -> Self {
        Self {
            deliveries_max: 20,
            dead_letter_topic: None,
            is_ordered: false,
            ack_timeout: Duration::from_secs(30),
            prefetch: 32,
            retry_delay: Duration::from_secs(1),
            retry_delay_max: Duration::from_mins(1),
            refuses_publishers: false,
            dead_letter_age_max: Duration::from_hours(14 * 24),
            dead_letter_bytes_max: 256 << 20,
        }
    }
}

impl StreamDefinition {
    /// Whether this is a queue that refuses publishers at one of its limits.
    #[must_use]
    pub fn refuses_publishers(&self) -> bool {
        self.queue.as_ref().is_some_and(|it| it.refuses_publishers)
            && self.messages_max.min(self.bytes_max) < u64::MAX
    }

    /// Whether this depth leaves no room for another message.
    #[must_use]
    pub const fn is_at_limit(&self, messages: u64, bytes: u64) -> bool {
        messages >= self.messages_max || bytes >= self.bytes_max
    }

    /// A queue's dead-letter queue, which subscribes to nothing and has no consumers.
    #[must_use]
    pub fn dead_letters(&self) -> Option<Self> {
        let queue = self.queue.as_ref()?;
        Some(Self {
            name: dead_letter_name(&self.name),
            age_max: queue.dead_letter_age_max,
            bytes_max: queue.dead_letter_bytes_max,
            messages_max: u64::MAX,
            is_last_value: false,
            queue: Some(QueueDefinition::default()),
            ..self.clone()
        })
    }
}

/// The name of a queue's dead-letter queue.
#[must_use]
pub fn dead_letter_name(queue: &str) -> Arc<str> {
    [queue, DEAD_LETTER_SUFFIX].concat().into()
}

/// The inverse of [`dead_letter_name`].
#[must_use]
pub fn dead_letter_owner(name: &str) -> Option<&str> {
    name.strip_suffix(DEAD_LETTER_SUFFIX)
}
