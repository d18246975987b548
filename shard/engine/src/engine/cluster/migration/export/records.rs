//! Serialization of an in-memory session as store records.

use shard_topics::{SessionIndex, SubscriptionId};
use store_model::{
    Flight, FlightKey, FlightStage, Number, Queued, Record, StoredEntry, StoredSession,
    StoredSubscription, StoredWill, Subscription,
};
use wire_message::Instant;

use crate::clients::to_record;
use crate::engine::Engine;
use crate::engine::events::text_as_indexed;
use crate::key::SessionKey;

impl Engine {
    /// What a session is, without what waits for it, as it would be stored.
    pub(super) fn session_as_stored(&self, key: SessionKey, now: Instant) -> Option<StoredSession> {
        let session = self.clients.sessions.get(key)?;
        let ids = session.subscriptions.as_slice().iter();
        let subscriptions = ids.filter_map(|bits| {
            let id = SubscriptionId::from_bits(*bits);
            self.subscription_as_stored(key, id)
        });
        let will = session.will().map(|will| StoredWill {
            message: will.message_at(now).to_message(),
            expiry_s: will.expiry_s(),
            delay_s: will.delay_s(),
        });
        Some(StoredSession {
            number: self.clients.number_to_give(key),
            client: session.client.clone(),
            username: None,
            mount: Box::default(),
            expiry_s: session.expiry.interval_s(),
            detached_at: Some(self.info.clock.at(session.detached_at)),
            epoch: self.clients.cluster.epoch(key),
            is_arriving: false,
            zone: self.clients.listeners.stored_zone_name(session.zone).into(),
            lane: None,
            stays: None,
            will,
            subscriptions: subscriptions.collect(),
        })
    }

    /// A subscription of a session as it would be stored.
    pub(crate) fn subscription_as_stored(
        &self,
        key: SessionKey,
        id: SubscriptionId,
    ) -> Option<StoredSubscription> {
        let subscription = self
            .router
            .index()
            .subscription(id, SessionIndex(key.index()))?;
        let session = self.clients.sessions.get(key)?;
        Some(StoredSubscription {
            filter: text_as_indexed(self.router.index().target(id), &subscription).into(),
            subscription: Subscription {
                owes_retained: session.owes_retained(id),
                ..to_record(&subscription)
            },
        })
    }

    /// Packet ids for which a session in memory has sent PUBREL.
    pub(super) fn released_in_memory(&self, key: SessionKey) -> Vec<Record> {
        let Some(session) = self.clients.sessions.get(key) else {
            return Vec::new();
        };
        let ids = (1..).map(Number).zip(session.outbound.in_flight());
        let released = ids.filter(|(_, (_, delivery))| delivery.is_none());
        let released = released.map(|(rank, (packet_id, _))| {
            let session = Number(0);
            let stage = FlightStage::Released;
            record_of(FlightKey { session, packet_id }, Flight { stage, rank })
        });
        released.collect()
    }

    /// All that waits for a session in memory: what is on its way to the client, and its queue.
    pub(super) fn queue_in_memory(&self, key: SessionKey) -> Vec<Record> {
        let Some(session) = self.clients.sessions.get(key) else {
            return Vec::new();
        };
        let limits = &self.clients.mqtt_of(key).queue;
        let sent = session.outbound.in_flight();
        let sent = sent.map(|(id, delivery)| (Some(id), delivery));
        let queued = session.queue.iter(limits);
        let queued = queued.map(|delivery| (None, Some(delivery)));
        let all = (1..).map(Number).zip(sent.chain(queued));
        let records = all.filter_map(|(number, (packet_id, delivery))| {
            let delivery = delivery?;
            let entry = StoredEntry {
                queued: Queued {
                    session: Number(0),
                    priority: limits.priorities.of(delivery.message().topic()),
                    qos: delivery.qos(),
                    retain: delivery.retain(),
                    packet_id,
                    group: None,
                    subscription_ids: delivery.subscription_ids().collect(),
                },
                number,
                is_shared: false,
                message: delivery.message().clone(),
            };
            Some(entry.to_record(self.info.clock))
        });
        records.collect()
    }
}

pub(super) fn record_of(flight_key: FlightKey, flight: Flight) -> Record {
    let (mut key, mut value) = Record::default();
    flight_key.write_to(&mut key);
    flight.write(&key, &mut value);
    (key, value)
}
