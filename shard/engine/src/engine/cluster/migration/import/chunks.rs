//! The contents of imported parts: written to the store, or kept for an in-memory session.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::link::Part;
use shard_session::{Delivery, Lane, Outbound};
use store_model::{
    Enqueue, Family, FlightStage, Home, Number, Operation, Origin, Queued, Receipt, Record, Stored,
};
use wire_message::{Instant, Message};

use super::{Import, ImportNeeds};
use crate::clients::CopySource;
use crate::engine::Engine;
use crate::engine::cluster::migration::metadata::MigrationMetadata;
use crate::key::SessionKey;
use crate::routing::Envelope;

impl Engine {
    /// Takes what the other node says beside the records.
    pub(super) fn import_metadata(&mut self, import: &mut Import, records: &[Record]) {
        for note in records.iter().filter_map(MigrationMetadata::from_record) {
            match note {
                MigrationMetadata::Owed(stays) => {
                    import.past.is_owed = stays.former.last().is_some_and(|it| !it.is_whole);
                    if let Some(key) = self.clients.find(import.session.client.as_str()) {
                        self.clients.cluster.dedup_mut().begin_leaver(key);
                    }
                }
                MigrationMetadata::Stays(stays) => import.past.hear(stays),
                MigrationMetadata::Dedup(had) => {
                    if let Some(key) = self.clients.find(import.session.client.as_str()) {
                        self.clients.cluster.dedup_mut().inherit(key, &had);
                    }
                }
                MigrationMetadata::Until(until) => import.past.prolong(until),
            }
        }
    }

    /// Notes which QoS 2 messages of the client were taken over.
    pub(super) fn take_receipts(&mut self, import: &mut Import, records: &[Record], now: Instant) {
        let Some(part) = Home::new(self.info.shard, self.info.shards) else {
            return;
        };
        let taken_at = self.clients.store.clock().at(now);
        for (key, value) in records {
            let Ok(Stored::Receipt(receipt, _)) = Stored::decode(Family::Receipts, key, value)
            else {
                continue;
            };
            let Some(id) = receipt.packet_id else {
                continue;
            };
            import.awaited.push(id);
            if import.is_stored() {
                self.clients.store.push(Operation::PutReceipt {
                    origin: Origin {
                        number: import.session.number,
                        packet_id: Some(id),
                    },
                    part,
                    receipt: Receipt::only(taken_at),
                });
            }
        }
    }

    /// Keeps messages that waited on the other node, behind those that are here; of the first ones those that were
    /// there when the session was found, for the others come again.
    pub(super) fn take_entries(&mut self, import: &mut Import, records: &[Record], is_first: bool) {
        let clock = self.info.clock;
        let session = self.clients.find(import.session.client.as_str());
        for (key, value) in records {
            let Ok(Stored::Entry(place, entry)) = Stored::decode(Family::Queue, key, value) else {
                continue;
            };
            let there = place.number.0;
            let Some(body) = entry.body.filter(|_| !is_first || there < import.next) else {
                continue;
            };
            import.past.take(place.number);
            let is_under_way = entry.packet_id.is_some() || import.flights.contains_key(&there);
            let mut envelope = Envelope::borrowed(body.message(clock), self.clients.now);
            if let Some(session) = session.filter(|_| !is_under_way && entry.group.is_none())
                && self
                    .clients
                    .has_had(session, &mut envelope, CopySource::Along)
            {
                continue;
            }
            let number = match &mut import.reserved {
                Some((numbers, left)) if *left > 0 => {
                    *left -= 1;
                    numbers.take()
                }
                Some(_) | None => self.clients.store.journal_mut().take_number(),
            };
            let own = entry.packet_id.map(|id| (there, id));
            if let Some((rank, id)) = import.flights.remove(&there).or(own) {
                let priority = place.priority;
                let stage = FlightStage::Sent { priority, number };
                import.in_flight.push((rank, id, stage));
            }
            let queued = Queued {
                session: import.session.number,
                priority: place.priority,
                qos: entry.qos,
                retain: entry.retain,
                packet_id: None,
                group: entry.group,
                subscription_ids: entry.subscription_ids.into_owned(),
            };
            let message = Arc::new(body.message(clock).to_message());
            if import.is_stored() {
                let enqueue = Enqueue {
                    number,
                    message,
                    entries: vec![queued],
                    receipt: None,
                };
                let operation = Operation::Enqueue(Box::new(enqueue));
                self.clients.store.push(operation);
            } else {
                import.kept.push((queued, number, message));
            }
        }
    }

    /// Gives a session in memory what has come for it, before what it got by itself.
    pub(super) fn fill(&mut self, key: SessionKey, import: &mut Import, now: Instant) {
        import.release_lost();
        let limits = self.clients.mqtt_of(key).queue.clone();
        let random = self.rng.next();
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return;
        };
        for id in &import.awaited {
            session.inbound.restore(*id, now);
        }
        let mut outbound = Outbound::new(1);
        let kept = core::mem::take(&mut import.kept);
        let mut kept: BTreeMap<Number, _> = kept
            .into_iter()
            .map(|(queued, number, message)| (number, (queued, message)))
            .collect();
        let delivery = |(queued, message): (Queued, Arc<Message>)| {
            Delivery::new(message, queued.qos, queued.retain)
                .with_subscription_ids(&queued.subscription_ids)
        };
        for (_, id, stage) in &import.in_flight {
            let sent = match stage {
                FlightStage::Released => None,
                FlightStage::Sent { number, .. } => kept.remove(number).map(delivery),
            };
            outbound.restore(*id, sent, now);
        }
        outbound.keep_to(Lane::HOME, Lane::HOME.id(random));
        session.outbound = outbound;
        let own = session.queue.take_all(&limits, |_| true);
        self.clients.queued += kept.len() as u64;
        for delivery in kept.into_values().map(delivery).chain(own) {
            let priority = limits.priorities.of(delivery.message().topic());
            session.queue.put_back(delivery, priority, &limits);
        }
    }
}

impl Import {
    pub(crate) fn is_stored(&self) -> bool {
        self.session.number != Number(0)
    }

    /// What the other node is to be asked for next if the client does not wait for it; `None`: it has to begin anew, or
    /// that is known already.
    pub(crate) fn rest(&self) -> Option<Part> {
        let (from, after) = (self.next, None);
        let rest = match self.wants {
            ImportNeeds::Durable => Part::Done,
            ImportNeeds::Known(_) => Part::Tail { from, after },
            ImportNeeds::Piece(part) => part,
        };
        (self.is_entered && !self.is_cut_off).then_some(rest)
    }

    /// How many answers are awaited that the subscriptions are known, and the claim that they name.
    pub(crate) const fn unknown(&self) -> (usize, u64) {
        let unknown = match self.wants {
            ImportNeeds::Known(unknown) => unknown,
            ImportNeeds::Durable | ImportNeeds::Piece(_) => 0,
        };
        (unknown, self.session.epoch)
    }

    pub(super) fn take_flights(&mut self, records: &[Record]) {
        for (key, value) in records {
            let Ok(Stored::Flight(key, flight)) = Stored::decode(Family::Flight, key, value) else {
                continue;
            };
            let (rank, id) = (flight.rank.0, key.packet_id);
            match flight.stage {
                FlightStage::Released => self.in_flight.push((rank, id, FlightStage::Released)),
                FlightStage::Sent { number, .. } => {
                    self.flights.insert(number.0, (rank, id));
                }
            }
        }
    }

    /// A delivery whose message is gone can only be brought to its end: by PUBREL. All are in the order of sending
    /// then.
    pub(super) fn release_lost(&mut self) {
        let lost = core::mem::take(&mut self.flights).into_values();
        let lost = lost.map(|(rank, id)| (rank, id, FlightStage::Released));
        self.in_flight.extend(lost);
        self.in_flight.sort_by_key(|(rank, ..)| *rank);
    }
}
