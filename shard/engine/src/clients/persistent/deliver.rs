//! Deliveries to persistent sessions whose clients are connected.

use std::sync::Arc;

use shard_session::Delivery;
use store_model::Number;
use wire_message::Qos;
use wire_mqtt::PacketId;

use crate::clients::Clients;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{QueuedPacket, Watermarks};
use crate::routing::{DeliveryOptions, Envelope, index};

impl Clients {
    /// Stores a QoS 1 or 2 message with its packet ID and sends it. The window must have room. QoS
    /// 1 does not wait for the disk, because duplicates are allowed.
    pub(crate) fn deliver_stored(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        options: &DeliveryOptions<'_>,
        envelope: &mut Envelope<'_>,
        out: &mut Outputs,
    ) {
        let mut record = self.next_record(envelope.message().topic);
        // Recovery finds packet IDs only at the front of the queue and in flight records.
        record.has_flight =
            self.writing.is_overtaken || !self.settings.mqtt.queue.priorities.are_uniform();
        let delivery = options.delivery(envelope).with_record(record);
        let now = self.now;
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let number = session.number;
        let id = session.outbound.push(delivery, now);
        let message = Arc::clone(envelope.owned());
        self.write_entry(number, record, options, id, &message);
        match id {
            Some(id) if options.qos == Qos::ExactlyOnce && self.is_strict(connection) => {
                self.publish_when_durable(connection, id, out);
            }
            Some(id) if self.has_waiting_publish(connection) => {
                self.publish_in_order(connection, id, out);
            }
            Some(_) | None => self.send_publish(connection, options, id, envelope, out),
        }
    }

    /// Sends a stored, queued delivery for the first time.
    pub(crate) fn send_stored(
        &mut self,
        key: SessionKey,
        connection: ConnectionKey,
        number: Number,
        mut delivery: Delivery,
        out: &mut Outputs,
    ) {
        let Some(record) = delivery.record() else {
            return;
        };
        delivery.set_flight();
        let (qos, now) = (delivery.qos(), self.now);
        let session = self.sessions.get_mut(key);
        let Some(id) = session.and_then(|it| it.outbound.push(delivery, now)) else {
            return;
        };
        let rank = self.store.journal_mut().take_number();
        self.writing.is_overtaken = self.writing.is_open();
        self.write_flight(number, record, id, rank);
        if qos == Qos::ExactlyOnce && self.is_strict(connection) {
            self.publish_when_durable(connection, id, out);
        } else if self.has_waiting_publish(connection) {
            self.publish_in_order(connection, id, out);
        } else {
            self.publish_now(connection, id, out);
        }
    }

    /// Sends a QoS 0 message in order through the ack queue. It waits until its removal is durable,
    /// so that a crash cannot duplicate it, \[v5 4.3.1\].
    pub(crate) fn send_qos0_after(
        &mut self,
        key: ConnectionKey,
        options: &DeliveryOptions<'_>,
        envelope: &Envelope<'_>,
        waits: Watermarks,
        out: &mut Outputs,
    ) {
        let Some(version) = self.connections.get(key).map(|one| one.version) else {
            return;
        };
        let (start, mount) = (out.bytes.len(), self.mount_bytes(key));
        envelope.encode(&envelope.form(version, options), mount, &mut out.bytes);
        if envelope.has_shared_payload() {
            out.bytes.extend_from_slice(envelope.message().payload);
        }
        self.counters.count_publish_sent(options.qos);
        self.counters.messages_delivered += 1;
        self.raise_delivered(key, envelope.message(), (options.qos, options.retain));
        let packet = QueuedPacket::Qos0(index(out.bytes.len() - start));
        self.enqueue_packet(key, waits, packet, start, out);
    }

    /// Sends an in-flight delivery once the current write is durable.
    fn publish_when_durable(&mut self, connection: ConnectionKey, id: PacketId, out: &mut Outputs) {
        if self.writing.is_open() {
            self.store.journal_mut().request_sync_next();
        } else {
            self.store.journal_mut().request_sync();
        }
        let waits = Watermarks::on(self.here, self.writing_batch());
        let end = out.bytes.len();
        self.enqueue_packet(connection, waits, QueuedPacket::Publish(id), end, out);
    }

    /// Sends an in-flight delivery after those in the ack queue.
    fn publish_in_order(&mut self, connection: ConnectionKey, id: PacketId, out: &mut Outputs) {
        let end = out.bytes.len();
        let packet = QueuedPacket::Publish(id);
        self.enqueue_packet(connection, Watermarks::NONE, packet, end, out);
    }

    /// The batch of the current write.
    fn writing_batch(&self) -> u64 {
        if self.writing.is_open() {
            self.store.journal().next_batch().0
        } else {
            self.store.journal().written().0
        }
    }

    /// Whether acknowledgements wait for durability.
    pub(crate) fn is_strict(&self, key: ConnectionKey) -> bool {
        self.connections.get(key).is_some_and(|c| c.strict)
    }
}
