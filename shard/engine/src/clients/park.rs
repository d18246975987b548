//! Parking a connection's front packet and resuming it; the rate limits and full buffers that park any packet.

use core::time::Duration;

use wire_message::Instant;

use super::{Clients, Connections, Wait};
use crate::admission::Cost;
use crate::interface::{Output, Outputs};
use crate::key::ConnectionKey;

/// How long a CONNECT waits for the client's previous connection, and how often. Full: it takes over anyway.
const TAKEOVER_WAIT: Duration = Duration::from_millis(10);
const TAKEOVER_WAITS_MAX: u8 = 10;

impl Clients {
    /// Charges a packet to the rate limits. Returns false if it must wait.
    pub(crate) fn charge_rate_limits(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        now: Instant,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return true;
        };
        let Some(throttle) = connection.throttle.as_mut() else {
            return true;
        };
        if connection.pending.as_ref().is_some_and(|it| it.charged) {
            return true;
        }
        let settings = self.listeners.of(connection.listener);
        let cost = Cost::of(bytes, connection.version);
        // A client throttled by its own limit consumes nothing from the shared limits.
        let own = throttle.charge(settings, cost, now);
        // Only publishes count towards the shared byte limit.
        let bytes = if cost.messages > 0 { cost.bytes } else { 0 };
        let wait = own.or_else(|| throttle.reserve(settings, Cost { bytes, ..cost }, now));
        let pending = connection.pending_mut();
        pending.charged = own.is_none();
        let Some(until) = wait else { return true };
        pending.waiting = Some(Wait::Rate(until));
        self.counters.client_throttled += 1;
        self.note_wait(key, Wait::Rate(until));
        self.arm_connection(key, until);
        false
    }

    /// Whether there is room for another reply. If not, parks the packet.
    ///
    /// Deliveries to a slow client queue in its session, but replies have no queue, so reading
    /// stops instead. The bound exceeds what deliveries alone can fill, so that a client that
    /// writes before it reads cannot deadlock.
    pub(crate) fn has_reply_room(&mut self, key: ConnectionKey) -> bool {
        let Some(connection) = self.connections.get(key) else {
            return true;
        };
        if connection.acks.as_ref().is_some_and(|acks| acks.is_full()) {
            // The store causes this wait, not the client.
            self.note_wait(key, Wait::Store);
            if let Some(connection) = self.connections.get_mut(key) {
                connection.pending_mut().waiting = Some(Wait::Sent);
            }
            return false;
        }
        if !connection.congested {
            return true;
        }
        let listener = self.listeners.of(connection.listener);
        let deliveries = listener.unsent_bytes_max;
        let packet = self.mqtt_at(key).connect.packet_bytes_max;
        let limit = deliveries.saturating_mul(2).saturating_add(packet);
        if connection.unsent <= limit {
            return true;
        }
        self.park(key, Wait::Sent);
        false
    }

    /// Parks a CONNECT if a PUBLISH of the client's previous connection waits for another shard, and returns whether it did.
    ///
    /// A busy shard may read both in one batch. The takeover would discard that PUBLISH, and a DISCONNECT behind it.
    pub(crate) fn park_before_takeover(
        &mut self,
        key: ConnectionKey,
        client: &str,
        now: Instant,
    ) -> bool {
        let previous = self
            .find(client)
            .and_then(|it| self.sessions.connection_of(it));
        let waiting = previous.and_then(|it| self.pending(it)?.waiting);
        if matches!(waiting, Some(Wait::Room | Wait::Route | Wait::Rules | Wait::Stored)) && let timeout = self.mqtt_at(key).connect_timeout
            && let Some(connection) = self.connections.get_mut(key)
            // The wait must not run into the connect timeout.
&& now.since(connection.accepted_at) < timeout / 2 && connection.pending_mut().takeover_waits < TAKEOVER_WAITS_MAX
        {
            connection.pending_mut().takeover_waits += 1;
            self.park(key, Wait::Takeover(now + TAKEOVER_WAIT));
            self.arm_connection(key, now + TAKEOVER_WAIT);
            return true;
        }
        false
    }

    /// Leaves the front packet of a connection where it is until [`Self::resume`].
    pub(crate) fn park(&mut self, key: ConnectionKey, wait: Wait) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().waiting = Some(wait);
        }
        self.note_wait(key, wait);
    }

    /// Like [`Self::resume`] for a packet that is consumed already. Its state would otherwise stay allocated, and keep the
    /// client's next packet off the fast path.
    pub(crate) fn resume_consumed(&mut self, key: ConnectionKey, wait: Wait, out: &mut Outputs) {
        let was_waiting = self.pending(key).is_some_and(|it| it.waiting == Some(wait));
        self.resume(key, wait, out);
        if was_waiting && let Some(connection) = self.connections.get_mut(key) {
            connection.consume(0);
        }
    }

    /// Has the driver feed the front packet again, if it waits for `wait`.
    pub(crate) fn resume(&mut self, key: ConnectionKey, wait: Wait, out: &mut Outputs) {
        resume(&mut self.connections, key, wait, self.now, out);
    }
}

/// See [`Clients::resume`].
pub(crate) fn resume(
    connections: &mut Connections,
    key: ConnectionKey,
    wait: Wait,
    now: Instant,
    out: &mut Outputs,
) {
    let Some(connection) = connections.get_mut(key) else {
        return;
    };
    if let Some(pending) = connection.pending.as_mut()
        && pending.waiting == Some(wait)
    {
        pending.waiting = None;
        // Restart keep-alive: the connection was not read while parked.
        connection.keep_alive.packet_received(now);
        out.actions.push(Output::Resume { connection: key });
    }
}
