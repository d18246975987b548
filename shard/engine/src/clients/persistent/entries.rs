//! Queue entries of stored sessions: written when a message comes, removed when it is done with.

use core::num::NonZeroU64;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::link::Witness;
use shard_session::{Acknowledged, Delivery, Record};
use store_model::{Enqueue, EntryPlace, Flight, FlightStage, Number, Operation, Queued};
use wire_message::{Message, TopicRef};
use wire_mqtt::PacketId;

use crate::clients::Clients;
use crate::clients::session::Redispatch;
use crate::key::SessionKey;
use crate::persistence::{ENTRY_BYTES, part_bytes};
use crate::routing::{DeliveryOptions, Envelope};

/// The message that is being delivered to several stored sessions, which share it.
#[derive(Debug, Default)]
pub(crate) struct Writing {
    is_open: bool,
    is_shared: bool,
    number: Option<Number>,
    entries: Vec<Queued>,
    /// Absent clients' sessions among those that share it.
    pub(super) waiting: Vec<SessionKey>,
    /// Who has the message from earlier attempts.
    pub(crate) witnesses: Vec<Witness>,
    /// Entries that are being given to other sessions, and not to be read for their own.
    pub(crate) moving: BTreeMap<(Number, u64), SessionKey>,
}

impl Writing {
    /// Whether entries are collected.
    pub(crate) const fn is_open(&self) -> bool {
        self.is_open
    }
}

impl Clients {
    /// A message is delivered to these sessions, each once; [`Self::end_message`] must follow.
    pub(crate) fn begin_message(&mut self, receivers: usize) {
        self.store.journal_mut().begin();
        self.writing.is_open = true;
        self.writing.is_shared = receivers > 1;
        // Usually one, and vectors begin with room for more.
        self.writing.entries.reserve_exact(receivers);
    }

    /// Writes the entries of the message down.
    pub(crate) fn end_message(&mut self, envelope: &mut Envelope<'_>) {
        self.writing.is_open = false;
        if let Some(number) = self.writing.number.take() {
            let enqueue = Enqueue {
                number,
                message: Arc::clone(envelope.owned()),
                entries: core::mem::take(&mut self.writing.entries),
                receipt: None,
            };
            self.counters.messages_persisted += 1;
            self.store.push(Operation::Enqueue(Box::new(enqueue)));
        }
        // Together they have it once.
        let waiting = core::mem::take(&mut self.writing.waiting);
        for key in &waiting {
            let session = self.sessions.get_mut(*key);
            if let Some(disk) = session.and_then(|session| session.disk.as_mut()) {
                let part = part_bytes(envelope.owned(), waiting.len());
                disk.set_waiting(disk.waiting_bytes() + part, self.store.quota_mut());
            }
        }
    }

    /// The message that is delivered next is not for sessions of which there are witnesses. All of
    /// it is in one batch with its receipt.
    pub(crate) fn begin_taking(&mut self, witnesses: &[Witness]) {
        self.store.journal_mut().begin();
        self.writing.witnesses.extend_from_slice(witnesses);
    }

    /// From here on all receivers may be delivered to.
    pub(crate) fn end_skipping(&mut self) {
        self.writing.witnesses.clear();
    }

    /// A place for an entry that is to be written next.
    pub(crate) fn next_record(&mut self, topic: TopicRef<'_>) -> Record {
        let number = match self.writing.number {
            Some(number) => number,
            None => self.store.journal_mut().take_number(),
        };
        let is_shared = self.writing.is_open && self.writing.is_shared;
        if self.writing.is_open {
            self.writing.number = Some(number);
        }
        Record {
            number: number.0,
            priority: self.settings.mqtt.queue.priorities.of(topic),
            is_shared,
            has_flight: false,
        }
    }

    /// Writes an entry down; under `id` if it is sent at once.
    pub(crate) fn write_entry(
        &mut self,
        session: Number,
        record: Record,
        options: &DeliveryOptions<'_>,
        id: Option<PacketId>,
        message: &Arc<Message>,
    ) {
        let queued = Queued {
            session,
            priority: record.priority,
            qos: options.qos,
            retain: options.retain,
            packet_id: id.filter(|_| !record.has_flight),
            group: NonZeroU64::new(options.group_hash),
            subscription_ids: options.ids.to_vec(),
        };
        let number = Number(record.number);
        if self.writing.is_open {
            self.writing.entries.push(queued);
        } else {
            let enqueue = Enqueue {
                number,
                message: Arc::clone(message),
                entries: vec![queued],
                receipt: None,
            };
            self.counters.messages_persisted += 1;
            self.store.push(Operation::Enqueue(Box::new(enqueue)));
        }
        if let Some(packet_id) = id.filter(|_| record.has_flight) {
            self.write_flight(session, record, packet_id, number);
        }
    }

    /// Writes down that an entry is in flight.
    pub(super) fn write_flight(
        &mut self,
        session: Number,
        record: Record,
        packet_id: PacketId,
        rank: Number,
    ) {
        let stage = FlightStage::Sent {
            priority: record.priority,
            number: Number(record.number),
        };
        self.store.push(Operation::PutFlight {
            session,
            packet_id,
            flight: Flight { stage, rank },
        });
    }

    /// Writes down that a delivery is done with; under `id` if it was in flight.
    pub(crate) fn write_removal(
        &mut self,
        session: Number,
        delivery: &Delivery,
        id: Option<PacketId>,
    ) {
        let Some(record) = delivery.record() else {
            return;
        };
        self.store.journal_mut().begin();
        self.store.push(Operation::Remove(place(session, record)));
        if let Some(packet_id) = id.filter(|_| record.has_flight) {
            self.store
                .push(Operation::DropFlight { session, packet_id });
        }
    }

    /// Writes down that the client has taken a QoS 2 delivery over: PUBREL is sent from now on.
    /// False if it is not stored.
    pub(crate) fn write_release(
        &mut self,
        session: Number,
        delivery: &Delivery,
        packet_id: PacketId,
    ) -> bool {
        let Some(record) = delivery.record() else {
            return false;
        };
        self.store.journal_mut().begin();
        self.store.push(Operation::Remove(place(session, record)));
        let flight = Flight {
            stage: FlightStage::Released,
            rank: self.store.journal_mut().take_number(),
        };
        self.store.push(Operation::PutFlight {
            session,
            packet_id,
            flight,
        });
        true
    }

    /// Writes down that an exchange is over: with PUBACK for `delivery`, or with PUBCOMP.
    pub(crate) fn write_over(
        &mut self,
        session: Number,
        delivery: Option<&Delivery>,
        packet_id: PacketId,
    ) {
        match delivery {
            Some(delivery) => self.write_removal(session, delivery, Some(packet_id)),
            None if session.0 != 0 => {
                self.store
                    .push(Operation::DropFlight { session, packet_id });
            }
            None => {}
        }
    }

    /// An entry that was given away is removed: what is being read may still show it.
    pub(crate) fn moved_away(&mut self, place: &EntryPlace) {
        let number = place.number.0;
        let Some(key) = self.writing.moving.remove(&(place.session, number)) else {
            return;
        };
        let session = self.sessions.get_mut(key);
        if let Some(disk) = session.and_then(|session| session.disk.as_mut())
            && disk.asked
        {
            disk.reading_mut().gone.insert(number);
        }
    }

    /// A delivery goes to another member of its group: what is to be written down when it is
    /// durable there. Until then it stays on the disk, and is not read from there. `id` is what it
    /// was in flight under, and is free.
    pub(crate) fn move_away(
        &mut self,
        key: SessionKey,
        session: Number,
        record: Option<Record>,
        id: Option<PacketId>,
    ) -> Vec<Operation> {
        let Some(record) = record else {
            return Vec::new();
        };
        self.writing.moving.insert((session, record.number), key);
        // Without its entry it would count as taken over, and PUBREL would be sent for it.
        if let Some(packet_id) = id.filter(|_| record.has_flight) {
            self.store
                .push(Operation::DropFlight { session, packet_id });
        }
        vec![Operation::Remove(place(session, record))]
    }

    /// Takes a delivery in flight away from a client that is still away; what is to be written down
    /// when another one has it. `None`: it stays.
    pub(crate) fn part_with(
        &mut self,
        offer: &Redispatch,
        message: &Message,
    ) -> Option<Vec<Operation>> {
        let Some(session) = self.sessions.get_mut(offer.session) else {
            // What was in memory only has been given away with the session's end.
            return offer.record.map(|_| Vec::new());
        };
        if session.connection.is_some() || session.detached_at != offer.since {
            return None;
        }
        let taken = session.outbound.puback(offer.packet_id);
        if taken == Acknowledged::Unknown {
            offer.record?;
            if let Some(disk) = session.disk.as_mut() {
                disk.gave_away(ENTRY_BYTES + part_bytes(message, 1), self.store.quota_mut());
            }
        }
        let number = session.number;
        Some(self.move_away(offer.session, number, offer.record, Some(offer.packet_id)))
    }
}

/// Where an entry stands.
pub(crate) const fn place(session: Number, record: Record) -> EntryPlace {
    EntryPlace {
        session,
        priority: record.priority,
        number: Number(record.number),
        is_shared: record.is_shared,
    }
}
