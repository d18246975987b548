//! Fixed session limits.

/// Total bytes of one client's aliased topics. Full: the client is disconnected with 0x97.
pub const ALIAS_BYTES_MAX: usize = 1 << 20;

/// Bytes by which a queue that refuses publishers may exceed its limits, for messages acknowledged before the refusal
/// took effect. Full: the new message is dropped.
pub const OVERSHOOT_BYTES_MAX: u64 = 64 << 20;

/// The default for the bytes of a queue that is not on a disk. Full: a session that slows its publishers ends, and another drops its oldest message.
pub const UNSTORED_BYTES_MAX: u64 = 1 << 30;

/// Bytes of unacknowledged messages kept for retransmission to one client. The last message may exceed this.
/// Full: further ones wait in the queue.
pub const WINDOW_BYTES_MAX: usize = 16 << 20;

/// Messages that an adaptive window holds at first. Further ones wait in the queue.
pub const WINDOW_INITIAL: u16 = 32;

/// Messages that an adaptive window holds however slow its client is. Further ones wait in the queue.
pub(crate) const WINDOW_MIN: u16 = 8;

/// Deliveries at the front of a queue among which the oldest of QoS 0 is looked for. Full: one pass over the queue drops a 64th
/// of its length at once, so that a flood of QoS 0 behind many others costs little per message.
pub(crate) const QOS0_SEARCH_MAX: usize = 256;
