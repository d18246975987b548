//! Promoting an in-memory session to a stored one, when its client reconnects through a durable listener.

use std::sync::Arc;

use shard_session::Delivery;
use store_model::{Flight, FlightStage, Number, Operation, Origin, Receipt};
use wire_message::{Instant, Qos};
use wire_mqtt::{Connect, PacketId, Version};

use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::{InboundQos2, Watermarks};
use crate::routing::DeliveryOptions;

impl Engine {
    /// Whether an in-memory session must be promoted because it resumes on a durable listener.
    pub(crate) fn needs_promotion(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        session: SessionKey,
    ) -> bool {
        let expiry_s = connect.properties.session_expiry_interval_s;
        let lasts = connect.version != Version::V5 || expiry_s.is_some_and(|expiry| expiry > 0);
        lasts && self.clients.stored(session).is_none() && self.clients.is_durable_listener(key)
    }

    /// Writes an in-memory session to the store. Returns true if CONNECT is parked until the
    /// filters' owners have marked it as persistent.
    pub(crate) fn promote_session(
        &mut self,
        connection: ConnectionKey,
        key: SessionKey,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let number = self.clients.store.journal_mut().take_number();
        let number = self.session_number(connection, number);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return false;
        };
        session.number = number;
        // The whole queue is in memory already.
        session.disk_mut().is_loaded = true;
        // Mark it as incomplete, so that recovery drops a partial write. The client then gets no
        // session and subscribes again.
        self.clients.write_session_as(key, true);
        self.clients.write_will(key, now);
        self.write_inflight(key, number, now);
        self.write_queued(key, number);
        self.write_inbound_qos2(key, number, now);
        let waits = self.store_subscriptions(connection, key, now, out);
        self.clients.write_session(key);
        waits
    }

    /// Writes the in-flight messages.
    fn write_inflight(&mut self, key: SessionKey, number: Number, now: Instant) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let mut outbound = session.outbound.emptied();
        let sent = session.outbound.in_flight();
        let sent: Vec<_> = sent.map(|(id, sent)| (id, sent.cloned())).collect();
        for (packet_id, delivery) in sent {
            if delivery.is_none() {
                let stage = FlightStage::Released;
                let rank = self.clients.store.journal_mut().take_number();
                self.clients.store.push(Operation::PutFlight {
                    session: number,
                    packet_id,
                    flight: Flight { stage, rank },
                });
            }
            let written = delivery.map(|it| self.write_delivery(number, it, Some(packet_id)));
            outbound.restore(packet_id, written, now);
        }
        if let Some(session) = self.clients.sessions.get_mut(key) {
            session.outbound = outbound;
        }
    }

    /// Writes the queued messages, including QoS 0 only if configured.
    fn write_queued(&mut self, key: SessionKey, number: Number) {
        let limits = self.clients.mqtt_of(key).queue.clone();
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        for delivery in session.queue.take_all(&limits, |_| true) {
            let is_kept = delivery.qos() > Qos::AtMostOnce || limits.store_qos0;
            let delivery = if is_kept {
                self.write_delivery(number, delivery, None)
            } else {
                delivery
            };
            let priority = limits.priorities.of(delivery.message().topic());
            if let Some(session) = self.clients.sessions.get_mut(key) {
                session.queue.put_back(delivery, priority, &limits);
            }
        }
    }

    /// Writes a queue entry, with `id` if it is in flight. Returns the delivery with its record
    /// attached.
    fn write_delivery(
        &mut self,
        session: Number,
        delivery: Delivery,
        id: Option<PacketId>,
    ) -> Delivery {
        let message = Arc::clone(delivery.message());
        let mut record = self.clients.next_record(message.topic());
        let are_uniform = self.clients.settings.mqtt.queue.priorities.are_uniform();
        record.has_flight = id.is_some() && !are_uniform;
        let group = delivery.group();
        let named = group.map(|group| self.router.group_hash(group));
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let options = DeliveryOptions {
            group,
            group_hash: named.unwrap_or(0),
            ..DeliveryOptions::of(&delivery, &ids)
        };
        self.clients.store.journal_mut().begin();
        self.clients
            .write_entry(session, record, &options, id, &message);
        delivery.with_record(record)
    }

    /// Writes dedup records for the inbound QoS 2 messages that await PUBREL.
    fn write_inbound_qos2(&mut self, key: SessionKey, number: Number, now: Instant) {
        let part = self.home_of(self.info.shard);
        let taken_at = self.clients.store.clock().at(now);
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        let ids: Vec<PacketId> = session.inbound.ids().collect();
        for id in ids {
            let exchange = InboundQos2 {
                waits: Watermarks::NONE,
                parts: vec![part],
                partial: Vec::new(),
            };
            session.disk_mut().exchanges.insert(id, exchange);
            self.clients.store.push(Operation::PutReceipt {
                origin: Origin {
                    number,
                    packet_id: Some(id),
                },
                part,
                receipt: Receipt::only(taken_at),
            });
        }
    }
}
