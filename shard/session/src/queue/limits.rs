//! The bounds of queues, and what happens at them.

use core::time::Duration;

use wire_message::{TopicName, TopicRef};

#[cfg(doc)]
use crate::limits::OVERSHOOT_BYTES_MAX;

/// What happens to a message for a session whose queue is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overflow {
    /// A session whose queue is in memory slows its publishers from [`QueueLimits::memory_bytes_max`] on, and is refused
    /// at [`QueueLimits::bytes_max`]. In all other respects as [`Self::DropOldest`].
    #[default]
    Backpressure,
    /// The new message is dropped.
    DropNewest,
    /// The oldest QoS 0 message is dropped. If there is none and the new message has QoS 1 or 2, the oldest message of the
    /// lowest priority is, or the new one if all queued ones have a higher priority than it has.
    DropOldest,
    /// The new message is dropped and the client, if connected, is disconnected with 0x97.
    Refuse,
    /// Publishers are refused with 0x97. What was acknowledged before they knew is queued beyond the bounds, up to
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
    /// Messages at the most.
    pub messages_max: u32,
    /// Bytes at the most, in memory and on the disk together.
    pub bytes_max: u64,
    /// Bytes at the most that are in memory only.
    pub memory_bytes_max: u64,
    /// Bytes of a stored session's queue in memory, beyond which it continues on the disk only.
    pub spill_bytes: u64,
    /// What happens when a bound is reached.
    pub overflow: Overflow,
    /// For how long a session may hold its publishers back at a time under [`Overflow::Backpressure`].
    pub slow_consumer_timeout: Duration,
    /// Whether quality of service 0 waits too while the client is away.
    pub store_qos0: bool,
    /// Which topics go first.
    pub priorities: Priorities,
}

impl Default for QueueLimits {
    fn default() -> Self {
        Self {
            messages_max: u32::MAX,
            bytes_max: 1 << 30,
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
    /// Topics with a priority of their own, 1 to 255, higher first; of a topic named twice the
    /// first counts. All others have `ordinary`: 0 is lowest, 255 highest.
    #[must_use]
    pub fn new(mut topics: Vec<(TopicName, u8)>, ordinary: u8) -> Self {
        topics.sort_by(|(a, _), (b, _)| a.cmp(b));
        topics.dedup_by(|(later, _), (first, _)| later == first);
        Self { topics, ordinary }
    }

    /// The priority of topics that have none of their own.
    #[must_use]
    pub const fn ordinary(&self) -> u8 {
        self.ordinary
    }

    /// The lowest that a topic can have.
    #[must_use]
    pub fn lowest(&self) -> u8 {
        let own = self.topics.iter().map(|(_, priority)| *priority);
        own.fold(self.ordinary, u8::min)
    }

    /// Whether all topics have the same.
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
