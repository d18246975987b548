//! Deliveries that are blocked on one stream of a client, and do not count against its window.

use wire_mqtt::PacketId;

use super::Outbound;

/// The outcome for deliveries that a multi-stream transport could not send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamReport {
    /// Deliveries blocked on their stream: see [`Outbound::mark_blocked`].
    pub blocked: Vec<PacketId>,
    /// Deliveries dropped for lack of space, which count as delivered.
    pub dropped: Vec<PacketId>,
    /// Number of QoS 0 messages dropped for lack of space.
    pub dropped_qos0: u32,
    /// Whether any deliveries were unblocked.
    pub recalled: bool,
}

/// Limits on deliveries blocked on streams that the client does not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockedLimits {
    /// Deliveries that may be sent and not acknowledged on all streams together.
    pub window: u16,
    /// Encoded bytes that may wait for one stream.
    pub unsent_bytes_max: u32,
    /// Maximum blocked deliveries. Full: see [`Self::drops_oldest`].
    pub messages_max: u32,
    /// Maximum bytes of blocked deliveries. Full: see [`Self::drops_oldest`].
    pub bytes_max: u64,
    /// Whether the oldest one is dropped if there are too many; else the new one.
    pub drops_oldest: bool,
}

impl Outbound {
    /// Frees the window slot of a pushed delivery whose stream is blocked. It keeps its packet ID and waits for
    /// [`Outbound::recall`] or [`Outbound::resume`]. Returns false if the window has no such kept delivery.
    pub fn mark_blocked(&mut self, id: PacketId) -> bool {
        let flight = self.flight.as_mut();
        flight.is_some_and(|flight| flight.mark_blocked(id))
    }

    /// Queues a blocked delivery for [`Outbound::next_resend`]; false if it was not blocked.
    pub fn recall(&mut self, id: PacketId) -> bool {
        let flight = self.flight.as_mut();
        flight.is_some_and(|flight| flight.recall(id))
    }

    /// The most packets that may be in flight at once. An adaptive window may allow fewer at present.
    #[must_use]
    pub const fn window(&self) -> u16 {
        self.window.max()
    }
}
