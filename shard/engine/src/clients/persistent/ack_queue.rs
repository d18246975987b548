//! Sending packets once the data that they acknowledge is durable.

use wire_message::Instant;
use wire_mqtt::{AckKind, PacketId, ReasonCode, encode_ack};

use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::limits::CONNACK_HOLD_MAX;
use crate::metrics::Traffic;
use crate::persistence::{AckQueue, DurableWaiter, QueuedPacket, Watermarks};
use crate::routing::{DeliveryOptions, Envelope};

impl Clients {
    /// Sends PUBACK, PUBREC, PUBREL or PUBCOMP in order, once `waits` is durable.
    pub(crate) fn send_ack_after(
        &mut self,
        key: ConnectionKey,
        (kind, id, reason): (AckKind, PacketId, ReasonCode),
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        if waits.is_empty() {
            self.send_ack(key, kind, id, reason, out);
            return;
        }
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        let start = out.bytes.len();
        encode_ack(kind, id, reason, connection.version, &mut out.bytes);
        self.restore_ack_id(key, (kind, id), (&mut out.bytes, start));
        self.counters.count_ack(kind);
        let length = crate::routing::index(out.bytes.len() - start);
        let packet = match kind {
            AckKind::Puback => QueuedPacket::Puback(length),
            AckKind::Pubcomp | AckKind::Pubrec | AckKind::Pubrel => QueuedPacket::Bytes(length),
        };
        self.enqueue_packet(key, waits, packet, start, out);
    }

    /// Coalesces a successful PUBACK with the last entry, if that is a PUBACK with the same
    /// watermarks. Returns false otherwise.
    pub(crate) fn join_ack_queue(
        &mut self,
        key: ConnectionKey,
        waits: &Watermarks,
        id: PacketId,
    ) -> bool {
        let Some(connection) = self.connections.get_mut(key) else {
            return false;
        };
        let Some(acks) = connection.acks.as_mut() else {
            return false;
        };
        if !acks.join(waits, id) {
            return false;
        }
        let listener = self.listeners.of(connection.listener);
        connection.congested |= acks.bytes() > listener.unsent_bytes_max as usize;
        self.counters.packets_puback_sent += 1;
        let session = connection.session;
        if let Some(session) = session.and_then(|session| self.sessions.get_mut(session)) {
            session.inbound.defer_ack();
        }
        true
    }

    /// Keeps the coming CONNACK, and all that follows it, in the ack queue until that is released.
    pub(crate) fn hold_connack(&mut self, key: ConnectionKey) {
        let now = self.now;
        if let Some(connection) = self.connections.get_mut(key) {
            connection
                .acks
                .get_or_insert_with(|| Box::new(AckQueue::new(now)))
                .hold();
            (connection.connack_queued, connection.congested) = (true, true);
            self.arm_connection(key, now + CONNACK_HOLD_MAX);
        }
    }

    /// Whether a delivery is in the ack queue, so that later ones must queue behind it.
    pub(crate) fn has_waiting_publish(&self, key: ConnectionKey) -> bool {
        let connection = self.connections.get(key);
        let acks = connection.and_then(|connection| connection.acks.as_ref());
        acks.is_some_and(|acks| acks.has_delivery())
    }

    /// Releases receive quota for `count` PUBACKs that leave the ack queue.
    pub(crate) fn count_acknowledged(&mut self, key: ConnectionKey, count: u32) {
        if let Some((_, session)) = self.session_of(key) {
            (0..count).for_each(|_| session.inbound.acknowledged());
        }
    }

    /// Appends the packet encoded from `start` to the ack queue. Sends it immediately if there is
    /// no queue and `waits` is durable.
    pub(crate) fn enqueue_packet(
        &mut self,
        key: ConnectionKey,
        waits: Watermarks,
        packet: QueuedPacket,
        start: usize,
        out: &mut Outputs,
    ) {
        let unmet = self.store.unmet(&waits);
        let now = self.now;
        let Some(connection) = self.connections.get_mut(key) else {
            out.bytes.truncate(start);
            return;
        };
        if matches!(packet, QueuedPacket::Puback(..))
            && (unmet.is_some() || connection.acks.is_some())
            && let Some(session) = connection.session
            && let Some(session) = self.sessions.get_mut(session)
        {
            session.inbound.defer_ack();
        }
        if let Some(acks) = connection.acks.as_mut() {
            acks.push(waits, packet, &out.bytes[start..]);
            out.bytes.truncate(start);
            // QoS 0 has no in-flight window, so congestion keeps further messages in the session
            // queue.
            let listener = self.listeners.of(connection.listener);
            connection.congested |= acks.bytes() > listener.unsent_bytes_max as usize;
            return;
        }
        let Some(unmet) = unmet else {
            self.send_queued(key, packet, start, out);
            return;
        };
        let mut acks = AckQueue::new(now);
        acks.push(waits, packet, &out.bytes[start..]);
        out.bytes.truncate(start);
        connection.acks = Some(Box::new(acks));
        connection.connack_queued |= matches!(packet, QueuedPacket::Connack(_));
        connection.congested |= connection.connack_queued;
        self.store.register(unmet, DurableWaiter::Connection(key));
        self.arm_connection(key, now + self.settings.store_wait_max);
    }

    /// Sends a packet whose bytes, if it has any, were encoded from `start` on.
    pub(crate) fn send_queued(
        &mut self,
        key: ConnectionKey,
        packet: QueuedPacket,
        start: usize,
        out: &mut Outputs,
    ) {
        match packet {
            QueuedPacket::Bytes(_)
            | QueuedPacket::Connack(_)
            | QueuedPacket::SubscriptionAck(_)
            | QueuedPacket::Puback(..) => self.sent_now(key, Traffic::of_others(1), start, out),
            QueuedPacket::Qos0(_) => self.sent_now(key, Traffic::of_messages(1), start, out),
            QueuedPacket::Pubacks(count) => {
                self.sent_now(key, Traffic::of_others(count), start, out);
            }
            QueuedPacket::Publish(id) => self.publish_now(key, id, out),
        }
    }

    /// The arrival time of the in-flight message with this packet ID.
    pub(crate) fn received_at(&mut self, key: ConnectionKey, id: PacketId) -> Option<Instant> {
        let (_, session) = self.session_of(key)?;
        let delivery = session.outbound.delivery(id)?;
        Some(delivery.message().arrived_at())
    }

    /// Sends a delivery for the first time, if its packet ID is still in flight.
    pub(super) fn publish_now(&mut self, key: ConnectionKey, id: PacketId, out: &mut Outputs) {
        let now = self.now;
        let Some((_, session)) = self.session_of(key) else {
            return;
        };
        let Some(delivery) = session.outbound.delivery(id).cloned() else {
            return;
        };
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let options = DeliveryOptions::of(&delivery, &ids);
        let mut envelope = Envelope::shared(delivery.message(), now);
        self.send_publish(key, &options, Some(id), &mut envelope, out);
    }
}
