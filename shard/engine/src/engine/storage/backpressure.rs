//! Publishes that wait for the store to catch up.

use wire_message::Instant;
use wire_mqtt::Packet;

use crate::clients::{Clients, Connection, Wait};
use crate::engine::receive::Step;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::persistence::{QueuedPacket, Watermarks};
use crate::routing::index;

impl Connection {
    /// Marks the parked packet as refused if its wait for the store has timed out, and returns
    /// whether it has.
    pub(crate) fn check_store_wait(&mut self, now: Instant) -> bool {
        let Some(pending) = self.pending.as_mut() else {
            return false;
        };
        let expired =
            pending.waiting == Some(Wait::Store) && pending.until.is_some_and(|until| until <= now);
        pending.refused |= expired;
        expired
    }
}

impl Clients {
    /// Returns `waits` under strict durability and expedites the local commit. Otherwise returns no
    /// watermarks.
    pub(crate) fn if_strict(&mut self, key: ConnectionKey, waits: Watermarks) -> Watermarks {
        if waits.is_empty() || !self.is_strict(key) {
            return Watermarks::NONE;
        }
        if waits.shards().any(|shard| shard == self.here) {
            self.store.journal_mut().request_sync();
        }
        waits
    }

    /// Parks a packet until the store catches up, for at most `store.wait_max`.
    pub(crate) fn park_for_store(&mut self, key: ConnectionKey, now: Instant) -> Step {
        self.counters.store_waits += 1;
        self.park(key, Wait::Store);
        self.store.park(key);
        let wait_max = self.settings.store_wait_max;
        if let Some(connection) = self.connections.get_mut(key) {
            let until = *connection.pending_mut().until.get_or_insert(now + wait_max);
            self.arm_connection(key, until);
        }
        Step::Parked
    }

    /// Parks a new message that must be stored. Its wait counts from when the disk budget was exhausted, because the
    /// acknowledgements that free space may be behind this packet.
    pub(crate) fn park_for_budget(&mut self, key: ConnectionKey, now: Instant) -> Step {
        if let Some(since) = self.store.journal().exhausted_since()
            && let Some(connection) = self.connections.get_mut(key)
        {
            let deadline = now.max(since + self.settings.store_wait_max);
            connection.pending_mut().until.get_or_insert(deadline);
        }
        self.park_for_store(key, now)
    }

    /// Holds a CONNECT until its session is read. Reads queue behind writes, so a full store bounds this wait too.
    pub(crate) fn park_for_load(&mut self, key: ConnectionKey, now: Instant) {
        self.park(key, Wait::Loaded);
        let until = now + self.settings.store_wait_max;
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().until = Some(until);
            self.arm_connection(key, until);
        }
    }

    /// Whether the parked packet has timed out waiting for the store.
    pub(crate) fn is_refused_by_store(&self, key: ConnectionKey) -> bool {
        let pending = self.pending(key);
        pending.is_some_and(|it| it.refused)
    }

    /// Sends a reply. For a stored session with strict durability, it waits for all writes so far.
    pub(crate) fn send_when_durable(
        &mut self,
        key: ConnectionKey,
        packet: &Packet<'_>,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let is_stored = connection
            .session
            .is_some_and(|session| self.sessions.stored(session).is_some());
        let has_zero_id = connection.pending.as_ref().is_some_and(|it| it.has_zero_id);
        let start = out.bytes.len();
        let (version, limit) = (connection.version, connection.packet_bytes_max);
        if packet.encode_within(version, limit, &mut out.bytes).is_ok() {
            if has_zero_id {
                self.restore_zero_id(key, &mut out.bytes[start..]);
            }
            if !is_stored {
                return self.sent(key, QueuedPacket::Bytes, start, out);
            }
            let written = self.store.waits_written();
            let waits = self.if_strict(key, written);
            let ack = QueuedPacket::SubscriptionAck(index(out.bytes.len() - start));
            self.enqueue_packet(key, waits, ack, start, out);
        }
    }
}
