//! Queue limits and overflow policies.

use core::time::Duration;

use wire_message::{TopicName, TopicRef};

#[cfg(doc)]
use crate::limits::OVERSHOOT_BYTES_MAX;

/// What happens to a message for a session whose queue is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overflow {
    /// A session whose queue is in memory slows its publishers from [`QueueLimits::memory_bytes_max`] on, and is refused
    /// at [`QueueLimits::bytes_max`] or [`crate::limits::UNSTORED_BYTES_MAX`]. In all other respects as [`Self::DropOldest`].
    #[default]
    Backpressure,
    /// The new message is dropped.
    DropNewest,
    /// The oldest QoS 0 message is dropped. If there is none and the new message has QoS 1 or 2, the oldest message of the
    /// lowest priority is, or the new one if all queued ones have a higher priority than it has.
    DropOldest,
    /// The new message is dropped and the client, if connected, is disconnected with 0x97.
    Refuse,
    /// Publishers are refused with 0x97. Messages acknowledged before that takes effect may exceed the limits by up to
    /// [`OVERSHOOT_BYTES_MAX`].
    RefusePublisher,
}

impl Overflow {
    /// Whether queued messages make room for new ones.
    #[must_use]
    pub const fn evicts(self) -> bool {
        matches!(self, Self::Backpressure | Self::DropOldest)
    }
}

/// The bounds of every session's queue. Bytes are counted as [`wire_message::Message::cost_bytes`].
#[derive(Clone, Debug)]
pub struct QueueLimits {
    /// Maximum number of messages.
    pub messages_max: u32,
    /// Maximum bytes in memory and on disk together.
    pub bytes_max: u64,
    /// Maximum bytes held only in memory.
    pub memory_bytes_max: u64,
    /// Bytes of a stored session's queue in memory, beyond which it spills to disk.
    pub spill_bytes: u64,
    /// What happens when a bound is reached.
    pub overflow: Overflow,
    /// For how long a session may hold its publishers back at a time under [`Overflow::Backpressure`].
    pub slow_consumer_timeout: Duration,
    /// Whether QoS 0 messages are queued for a disconnected client.
    pub store_qos0: bool,
    /// Topic priorities.
    pub priorities: Priorities,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            messages_max: u32::MAX,
            bytes_max: u64::MAX,
            memory_bytes_max: 16 << 20,
            spill_bytes: 8 << 20,
            overflow: Overflow::default(),
            slow_consumer_timeout: Duration::from_secs(5),
            store_qos0: true,
            priorities: Priorities::default(),
        }
    }
}

impl QueueLimits {
    /// The bound in bytes for messages that are stored, or for those that are not.
    #[must_use]
    pub fn bytes_max_of(&self, is_stored: bool) -> u64 {
        if is_stored {
            self.bytes_max
        } else {
            self.bytes_max.min(self.memory_bytes_max)
        }
    }
}

/// The priorities of topics.
#[derive(Clone, Debug, Default)]
pub struct Priorities {
    /// Sorted by topic.
    topics: Vec<(TopicName, u8)>,
    ordinary: u8,
}

impl Priorities {
    /// Assigns priorities from 1 to 255 to `topics`; the first of duplicate entries wins. Other topics get `ordinary`,
    /// from 0 to 255. Higher priorities are sent first.
    #[must_use]
    pub fn new(mut topics: Vec<(TopicName, u8)>, ordinary: u8) -> Self {
        topics.sort_by(|(a, _), (b, _)| a.cmp(b));
        topics.dedup_by(|(later, _), (first, _)| later == first);
        Self { topics, ordinary }
    }

    /// The default priority.
    #[must_use]
    pub const fn ordinary(&self) -> u8 {
        self.ordinary
    }

    /// The lowest priority of any topic.
    #[must_use]
    pub fn lowest(&self) -> u8 {
        let own = self.topics.iter().map(|(_, priority)| *priority);
        own.fold(self.ordinary, u8::min)
    }

    /// Whether no topic has its own priority.
    #[must_use]
    pub fn are_uniform(&self) -> bool {
        self.topics.is_empty()
    }

    /// The priority of a topic.
    #[must_use]
    pub fn of(&self, topic: TopicRef<'_>) -> u8 {
        self.topics
            .binary_search_by(|(name, _)| name.as_ref().cmp(&topic))
            .map_or(self.ordinary, |position| self.topics[position].1)
    }
}
