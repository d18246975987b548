//! Promoting an in-memory session to a stored one, when its client reconnects through a durable listener.

use std::sync::Arc;

use shard_session::Delivery;
use store_model::{Flight, FlightStage, Number, Operation, Origin, Receipt};
use wire_message::{Instant, Qos};
use wire_mqtt::{Connect, PacketId, Version};

use crate::clients::Clients;
use crate::key::{ConnectionKey, SessionKey};
use crate::persistence::InboundQos2;
use crate::routing::{DeliveryOptions, Router};

impl Clients {
    /// Whether an in-memory session must be promoted because it resumes on a durable listener.
    pub(crate) fn needs_promotion(
        &self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        session: SessionKey,
    ) -> bool {
        let expiry_s = connect.properties.session_expiry_interval_s;
        let is_persistent =
            connect.version != Version::V5 || expiry_s.is_some_and(|expiry| expiry > 0);
        is_persistent && self.sessions.stored(session).is_none() && self.is_durable_listener(key)
    }

    /// Writes the in-flight messages.
    pub(crate) fn write_inflight(
        &mut self,
        router: &Router,
        key: SessionKey,
        number: Number,
        now: Instant,
    ) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let mut outbound = session.outbound.emptied();
        let sent = session.outbound.in_flight();
        let sent: Vec<_> = sent.map(|(id, sent)| (id, sent.cloned())).collect();
        for (packet_id, delivery) in sent {
            if delivery.is_none() {
                let stage = FlightStage::Released;
                let rank = self.store.journal_mut().take_number();
                self.store.push(Operation::PutFlight {
                    session: number,
                    packet_id,
                    flight: Flight { stage, rank },
                });
            }
            let written =
                delivery.map(|it| self.write_delivery(router, number, it, Some(packet_id)));
            outbound.restore(packet_id, written, now);
        }
        if let Some(session) = self.sessions.get_mut(key) {
            session.outbound = outbound;
        }
    }

    /// Writes the queued messages, including QoS 0 only if configured.
    pub(crate) fn write_queued(&mut self, router: &Router, key: SessionKey, number: Number) {
        let limits = self.mqtt_of(key).queue.clone();
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        for delivery in session.queue.take_all(&limits, |_| true) {
            let is_kept = delivery.qos() > Qos::AtMostOnce || limits.store_qos0;
            let delivery = if is_kept {
                self.write_delivery(router, number, delivery, None)
            } else {
                delivery
            };
            let priority = limits.priorities.of(delivery.message().topic());
            if let Some(session) = self.sessions.get_mut(key) {
                session.queue.put_back(delivery, priority, &limits);
            }
        }
    }

    /// Writes a queue entry, with `id` if it is in flight. Returns the delivery with its record
    /// attached.
    fn write_delivery(
        &mut self,
        router: &Router,
        session: Number,
        delivery: Delivery,
        id: Option<PacketId>,
    ) -> Delivery {
        let message = Arc::clone(delivery.message());
        let mut record = self.next_record(message.topic());
        let are_uniform = self.settings.mqtt.queue.priorities.are_uniform();
        record.has_flight = id.is_some() && !are_uniform;
        let ids: Vec<u32> = delivery.subscription_ids().collect();
        let options = DeliveryOptions {
            group: delivery.group(),
            group_hash: router.group_of(&delivery).unwrap_or(0),
            ..DeliveryOptions::of(&delivery, &ids)
        };
        self.store.journal_mut().begin();
        self.write_entry(session, record, &options, id, &message);
        delivery.with_record(record)
    }

    /// Writes dedup records for the inbound QoS 2 messages that await PUBREL.
    pub(crate) fn write_inbound_qos2(&mut self, key: SessionKey, number: Number, now: Instant) {
        let part = self.store.home_of(self.here);
        let taken_at = self.store.clock().at(now);
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        let ids: Vec<PacketId> = session.inbound.ids().collect();
        for id in ids {
            let exchange = InboundQos2 {
                parts: vec![part],
                ..InboundQos2::default()
            };
            session.disk_mut().exchanges.insert(id, exchange);
            self.store.push(Operation::PutReceipt {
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
