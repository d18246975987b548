//! Tracking of unacknowledged QoS 1 and 2 messages from a client.

#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::BTreeMap;

use wire_message::Instant;
use wire_mqtt::{PacketId, ReasonCode};

use crate::coarse::Coarse;

/// What to do with a PUBLISH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InboundOutcome {
    /// A retransmission of an accepted message: send PUBREC again, but do not route it.
    Duplicate,
    /// It is new: route it, then acknowledge it.
    New,
    /// The limit of QoS 2 messages awaiting PUBREL is reached: reply with PUBREC 0x97.
    TooManyAwaited,
    /// The client exceeds our Receive Maximum: disconnect it with this reason, 0x93.
    Violation(ReasonCode),
}

/// Limits on in-flight messages from a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InboundLimits {
    /// The broker's Receive Maximum from CONNACK: unacknowledged messages per connection. `u16::MAX` for MQTT 3.x.
    pub receive_max: u16,
    /// QoS 2 messages awaiting PUBREL per session. `u32::MAX` for MQTT 3.x, where only packet IDs limit them.
    pub awaited_max: u32,
    /// How long a PUBREL is awaited.
    pub await_timeout: Duration,
}

/// The receiving side of one session: 16 bytes while nothing is awaited.
///
/// Keeps QoS 2 packet IDs from PUBLISH to PUBREL, across reconnects, to detect duplicates. Also counts the
/// unacknowledged messages of the current connection.
#[derive(Debug, Default)]
pub struct Inbound {
    /// The box keeps the usual case, nothing awaited, small.
    awaited: Option<Box<AwaitedIds>>,
    /// Messages of quality of service 1 and 2 that the client counts in its send quota.
    open: u16,
}

#[derive(Debug, Default)]
struct AwaitedIds(BTreeMap<PacketId, Awaited>);

#[derive(Clone, Copy, Debug)]
struct Awaited {
    since: Coarse,
    /// Counted in `open`: its PUBLISH came on the present connection.
    open: bool,
}

impl Inbound {
    /// Creates an empty state.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            awaited: None,
            open: 0,
        }
    }

    /// Number of QoS 2 messages whose PUBREL is awaited.
    #[must_use]
    pub fn awaited(&self) -> usize {
        self.awaited.as_ref().map_or(0, |awaited| awaited.0.len())
    }

    /// Number of messages that the client counts as unacknowledged on this connection.
    #[must_use]
    pub const fn open(&self) -> u16 {
        self.open
    }

    /// Resets the client's send quota and restarts the PUBREL timeouts for a new connection.
    ///
    /// # Specification
    ///
    /// MQTT 5.0 section 4.9.
    pub fn resume(&mut self, now: Instant) {
        self.open = 0;
        for awaited in self
            .awaited
            .iter_mut()
            .flat_map(|awaited| awaited.0.values_mut())
        {
            *awaited = Awaited {
                since: Coarse::at(now),
                open: false,
            };
        }
    }

    /// Handles a QoS 1 PUBLISH. [`Inbound::acknowledged`] must follow.
    #[must_use]
    pub fn publish_qos1(&mut self, limits: &InboundLimits) -> InboundOutcome {
        if !self.allows_qos1(limits) {
            return InboundOutcome::Violation(ReasonCode::ReceiveMaximumExceeded);
        }
        self.open += 1;
        InboundOutcome::New
    }

    /// Counts a message whose PUBACK is deferred against the quota. Call [`Inbound::acknowledged`] when that is sent.
    pub const fn defer_ack(&mut self) {
        self.open = self.open.saturating_add(1);
    }

    /// Returns one unit of quota when a PUBACK is sent. If the message arrived on an earlier connection, the current
    /// one gains the unit, which is harmless.
    pub const fn acknowledged(&mut self) {
        self.open = self.open.saturating_sub(1);
    }

    /// Whether a QoS 1 PUBLISH fits the Receive Maximum. One that is acknowledged immediately needs no other call.
    #[must_use]
    pub const fn allows_qos1(&self, limits: &InboundLimits) -> bool {
        self.open < limits.receive_max
    }

    /// How many more publishes the client may have unacknowledged.
    #[must_use]
    pub const fn quota(&self, limits: &InboundLimits) -> u16 {
        limits.receive_max.saturating_sub(self.open)
    }

    /// Handles a QoS 2 PUBLISH, regardless of its DUP flag. A repeated call returns the same result, except after
    /// [`InboundOutcome::New`].
    ///
    /// # Specification
    ///
    /// \[v5 4.3.3-10\], \[v311 4.3.3-2\]; quota: MQTT 5.0 section 3.3.4.
    #[must_use]
    pub fn publish_qos2(
        &mut self,
        id: PacketId,
        limits: &InboundLimits,
        now: Instant,
    ) -> InboundOutcome {
        let known = self
            .awaited
            .as_mut()
            .and_then(|awaited| awaited.0.get_mut(&id));
        if let Some(Awaited { open: true, .. }) = known {
            return InboundOutcome::Duplicate;
        }
        if self.open >= limits.receive_max {
            return InboundOutcome::Violation(ReasonCode::ReceiveMaximumExceeded);
        }
        if let Some(awaited) = known {
            awaited.open = true;
            self.open += 1;
            return InboundOutcome::Duplicate;
        }
        if self.awaited() >= limits.awaited_max as usize {
            return InboundOutcome::TooManyAwaited;
        }
        self.open += 1;
        let awaited = Awaited {
            since: Coarse::at(now),
            open: true,
        };
        self.awaited.get_or_insert_default().0.insert(id, awaited);
        InboundOutcome::New
    }

    /// Frees the packet ID of a QoS 2 message that is rejected with a PUBREC of 0x80 or above.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.3-9\].
    pub fn refused(&mut self, id: PacketId) {
        if let Some(Awaited { open: true, .. }) = self.take(id) {
            self.acknowledged();
        }
    }

    /// Handles PUBREL and returns the reason code for PUBCOMP: 0x92 for an unknown ID. In MQTT 3.x, PUBCOMP has no
    /// reason code and is sent either way.
    ///
    /// # Specification
    ///
    /// \[v5 4.3.3-11\], \[v5 4.3.3-12\], \[v5 4.3.3-13\]; quota: MQTT 5.0 section 4.9, by which a PUBCOMP
    /// lets the client send one more, also if it is for a message of an earlier connection.
    #[must_use]
    pub fn pubrel(&mut self, id: PacketId) -> ReasonCode {
        if self.take(id).is_some() {
            self.acknowledged();
            ReasonCode::Success
        } else {
            ReasonCode::PacketIdentifierNotFound
        }
    }

    /// Drops packet IDs whose PUBREL has timed out, and returns their count. A late PUBREL gets 0x92. Do not call this
    /// for a disconnected client, whose retransmissions would then be routed twice.
    pub fn expire(&mut self, limits: &InboundLimits, now: Instant) -> usize {
        let Some(AwaitedIds(awaited)) = self.awaited.as_deref_mut() else {
            return 0;
        };
        let (before, mut open) = (awaited.len(), 0);
        awaited.retain(|_, one| {
            let keep = one.since.elapsed(now) < limits.await_timeout;
            open += u16::from(!keep && one.open);
            keep
        });
        let expired = before - awaited.len();
        self.open = self.open.saturating_sub(open);
        self.free_if_empty();
        expired
    }

    /// The expiry time of a message that arrives at `now`, which bounds that of all current ones.
    #[must_use]
    pub fn latest_expiry(limits: &InboundLimits, now: Instant) -> Instant {
        Coarse::at(now).after(limits.await_timeout, now)
    }

    /// The next deadline for [`Inbound::expire`]; `None` if nothing awaits PUBREL.
    ///
    /// Takes linear time, so use it to arm a timer, not per packet.
    #[must_use]
    pub fn next_expiry(&self, limits: &InboundLimits, now: Instant) -> Option<Instant> {
        let awaited = self.awaited.iter().flat_map(|awaited| awaited.0.values());
        awaited
            .map(|one| one.since.after(limits.await_timeout, now))
            .min()
    }

    /// Restores a persisted packet ID that awaits PUBREL.
    pub fn restore(&mut self, id: PacketId, since: Instant) {
        let awaited = Awaited {
            since: Coarse::at(since),
            open: false,
        };
        self.awaited.get_or_insert_default().0.insert(id, awaited);
    }

    /// The packet ids for which PUBREL is awaited, in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = PacketId> {
        let awaited = self.awaited.iter();
        awaited.flat_map(|awaited| awaited.0.keys().copied())
    }

    /// Whether PUBREL is awaited under `id`.
    #[must_use]
    pub fn awaits(&self, id: PacketId) -> bool {
        let awaited = self.awaited.as_ref();
        awaited.is_some_and(|awaited| awaited.0.contains_key(&id))
    }

    fn take(&mut self, id: PacketId) -> Option<Awaited> {
        let awaited = self.awaited.as_mut();
        let taken = awaited.and_then(|awaited| awaited.0.remove(&id));
        self.free_if_empty();
        taken
    }

    fn free_if_empty(&mut self) {
        if self.awaited() == 0 {
            self.awaited = None;
        }
    }
}
