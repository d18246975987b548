//! Writing and removing the queue entries of stored sessions.

use core::num::NonZeroU64;
use std::sync::Arc;

use shard_session::{Delivery, Record};
use store_model::{
    Enqueue, EntryPlace, Flight, FlightStage, Number, Operation, Queued, Recipients, StoredReceipt,
};
use wire_message::{Message, TopicRef};
use wire_mqtt::PacketId;

use crate::clients::{Clients, Sessions};
use crate::key::SessionKey;
use crate::persistence::part_bytes;
use crate::routing::{DeliveryOptions, Envelope};

/// The message that is being delivered to several stored sessions, which share it.
#[derive(Debug, Default)]
pub(crate) struct Writing {
    is_open: bool,
    is_shared: bool,
    number: Option<Number>,
    /// Whether queued messages were sent after it got its number, which then does not show the order of sending.
    pub(super) is_overtaken: bool,
    entries: Recipients,
    /// The offline sessions among the recipients.
    pub(super) waiting: Vec<SessionKey>,
    /// The dedup records of attempts before a crash, which show the sessions that already have the message.
    pub(crate) earlier_records: Vec<StoredReceipt>,
}

/// A queue entry that leaves its session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MovedEntry {
    pub(crate) place: EntryPlace,
    /// The packet ID of its in-flight record, if it has one.
    pub(crate) flight: Option<PacketId>,
}

impl Writing {
    /// Whether entries are being collected, between `begin_message` and `end_message`.
    pub(crate) const fn is_open(&self) -> bool {
        self.is_open
    }
}

impl Clients {
    /// Begins delivering a message to `receivers` distinct sessions. [`Self::end_message`] must
    /// follow.
    pub(crate) fn begin_message(&mut self, receivers: usize) {
        self.store.journal_mut().begin();
        self.writing.is_open = true;
        self.writing.is_shared = receivers > 1;
        self.writing.entries.reserve_exact(receivers);
    }

    /// Appends the message and its entries to the journal.
    pub(crate) fn end_message(&mut self, envelope: &mut Envelope<'_>) {
        (self.writing.is_open, self.writing.is_overtaken) = (false, false);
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
        // The message is stored once, so split its size among the sessions.
        let waiting = core::mem::take(&mut self.writing.waiting);
        for key in &waiting {
            if let Some(session) = self.sessions.get_mut(*key)
                && let Some(disk) = session.disk.as_mut()
            {
                let tenant = self.store.quota().tenant_of(&session.client);
                let part = part_bytes(envelope.owned(), waiting.len());
                disk.set_waiting(disk.waiting_bytes() + part, self.store.account(tenant));
            }
        }
        if !waiting.is_empty() && self.store.quota().has_debt() {
            self.pay_debt();
        }
    }

    /// Makes the next delivery skip the sessions that `earlier_records` cover. Its writes share a batch
    /// with its dedup record.
    pub(crate) fn begin_skipping(&mut self, earlier_records: &[StoredReceipt]) {
        self.store.journal_mut().begin();
        self.writing
            .earlier_records
            .extend_from_slice(earlier_records);
    }

    /// Stops skipping sessions.
    pub(crate) fn end_skipping(&mut self) {
        self.writing.earlier_records.clear();
    }

    /// Allocates the position of the next queue entry.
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

    /// Writes a queue entry, with `id` if it is sent immediately.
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
                entries: [queued].into(),
                receipt: None,
            };
            self.counters.messages_persisted += 1;
            self.store.push(Operation::Enqueue(Box::new(enqueue)));
        }
        if let Some(packet_id) = id.filter(|_| record.has_flight) {
            let rank = if self.writing.is_overtaken {
                self.store.journal_mut().take_number()
            } else {
                number
            };
            self.write_flight(session, record, packet_id, rank);
        }
    }

    /// Writes an entry's in-flight record. `rank` is its position in the retransmission order.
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

    /// Removes a delivery from the store. `id` is its packet ID if it was in flight.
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

    /// Records the PUBREC of a QoS 2 delivery, after which only PUBREL is resent. Returns false if
    /// the delivery is not stored.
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

    /// Records a completed exchange: PUBACK if `delivery` is given, and PUBCOMP otherwise.
    pub(crate) fn write_completion(
        &mut self,
        session: Number,
        delivery: Option<&Delivery>,
        packet_id: PacketId,
    ) {
        match delivery {
            Some(delivery) => {
                let record = delivery.record().filter(|it| !it.has_flight);
                let (journal, now) = (self.store.journal_mut(), self.now);
                if !record.is_some_and(|it| journal.acknowledge(place(session, it), now)) {
                    self.write_removal(session, delivery, Some(packet_id));
                }
            }
            None if session.0 != 0 => {
                self.store
                    .push(Operation::DropFlight { session, packet_id });
            }
            None => {}
        }
    }
}

/// The store position of an entry.
pub(crate) const fn place(session: Number, record: Record) -> EntryPlace {
    EntryPlace {
        session,
        priority: record.priority,
        number: Number(record.number),
        is_shared: record.is_shared,
    }
}

impl Sessions {
    /// Takes the entry of a delivery that moves to its group, if it is stored. `id` is its packet ID if it was in flight.
    pub(crate) fn take_entry(
        &mut self,
        key: SessionKey,
        delivery: &Delivery,
        id: Option<PacketId>,
    ) -> Option<MovedEntry> {
        let (record, session) = (delivery.record()?, self.get_mut(key)?);
        // An outstanding read may still return it.
        if let Some(disk) = session.disk.as_mut().filter(|it| it.is_reading_page) {
            disk.reading_mut().removed.insert(record.number);
        }
        Some(MovedEntry {
            place: place(session.number, record),
            flight: id.filter(|_| record.has_flight),
        })
    }
}
