//! The outcome of retaining the PUBLISH packets at the front of a connection's input.

use std::collections::VecDeque;

use crate::interface::NotRetained;
use crate::persistence::Watermarks;

/// What must be durable before a retained message is acknowledged, or why it is refused.
pub(crate) type RetainOutcome = Result<Watermarks, NotRetained>;

/// The packets whose messages were sent to their topics' owners, in the order of the input.
#[derive(Debug, Default)]
pub(crate) struct RetainedPackets {
    packets: VecDeque<(RetainedPacket, Option<RetainOutcome>)>,
    /// Packets without an outcome. The connection is parked while there are any.
    awaited: usize,
}

/// A PUBLISH whose message is being retained.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetainedPacket {
    /// Its size, if it is stored ahead with others. Otherwise 0.
    pub(crate) bytes: u32,
    /// Whether the fast path may deliver it. False for a deletion, which has an empty payload.
    pub(crate) is_forwardable: bool,
}

impl RetainedPacket {
    /// The front packet alone.
    pub(crate) const SINGLE: Self = Self {
        bytes: 0,
        is_forwardable: false,
    };
}

impl RetainedPackets {
    /// Adds a packet that awaits its outcome, and returns its index.
    pub(crate) fn push(&mut self, packet: RetainedPacket) -> usize {
        self.awaited += 1;
        self.packets.push_back((packet, None));
        self.packets.len() - 1
    }

    /// Sets the outcome of the packet at `place`.
    pub(crate) fn complete(&mut self, place: usize, outcome: RetainOutcome) {
        self.awaited -= 1;
        self.packets[place].1 = Some(outcome);
    }

    /// Whether every packet has its outcome.
    pub(crate) const fn is_complete(&self) -> bool {
        self.awaited == 0
    }

    /// Forgets all packets, which must be complete.
    pub(crate) fn clear(&mut self) {
        debug_assert!(self.is_complete(), "no owner is still to answer");
        self.packets.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    /// Whether the messages were stored together, ahead of their packets.
    pub(crate) fn is_batch(&self) -> bool {
        self.packets.front().is_some_and(|(it, _)| it.bytes > 0)
    }

    /// The outcome for the front packet.
    pub(crate) fn front(&self) -> Option<&RetainOutcome> {
        self.packets.front()?.1.as_ref()
    }

    /// The size of the front packet and the position of its write, if it is stored and [forwardable](RetainedPacket::is_forwardable).
    pub(crate) fn forwardable(&self) -> Option<(usize, &Watermarks)> {
        let (packet, outcome) = self.packets.front()?;
        let waits = outcome.as_ref()?.as_ref().ok()?;
        let bytes = packet.bytes as usize;
        packet.is_forwardable.then_some((bytes, waits))
    }

    /// Forgets the front packet if `bytes` of consumed input cover it.
    pub(super) fn consume(&mut self, bytes: u32) {
        self.packets.pop_front_if(|(it, _)| it.bytes <= bytes);
    }
}
