//! Messages of QoS 2 that come again, because this node or the sending one has begun anew.
//!
//! A link sends again what the receiver had not said to be done with, a start what it finds on the disk for other nodes, and a
//! client what it has no PUBREC for. So each such message has a ticket, which the receiving shard keeps for a while. Shards that
//! store the message leave receipts with the ticket, in the batch that its entries are in; after a start these say who has it.

mod book;

use cluster_link::link::Ticket;
use store_model::{Answer, Number, Origin, Receipt};
use wire_message::{Instant, Qos, Seed};

use self::book::{Reading, Stub};
use super::InletKey;
use crate::engine::Engine;
use crate::entry::Entry;
use crate::parcel::Parcel;
use crate::persist::{Taking, Waits};

pub(super) use self::book::Tickets;

/// What a ticket says about its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    /// It has come in this very frame before.
    Again,
    /// It has not come, or only to some stored sessions before the start.
    New,
    /// It has come in another frame.
    Repeated,
    /// The disk is asked; the link goes on when that has answered.
    Unknown,
}

/// The ticket of the publish that begins at byte `at` of a frame's packets.
pub(super) fn ticket_within(frame: Ticket, at: usize) -> Ticket {
    let digest = Seed(frame.digest).hash(&(at as u64).to_le_bytes());
    Ticket { digest, ..frame }
}

/// A ticket as it is kept.
const fn kept(ticket: Ticket) -> store_model::Ticket {
    store_model::Ticket {
        digest: ticket.digest,
        number: Number(ticket.number),
    }
}

impl Engine {
    /// The ticket that an entry goes to another node with, in this `run` of the link; only QoS 2 has one.
    pub(super) fn ticket_of(&mut self, entry: &Entry, run: u64) -> Option<Ticket> {
        if entry.qos() != Qos::ExactlyOnce {
            return None;
        }
        if let Entry::Publish(publish) = entry
            && let Some(taking) = &publish.taking
            && let Some(own) = taking.receipt.ticket
        {
            return Some(Ticket {
                digest: own.digest,
                number: own.number.0,
                since: taking.since.unwrap_or(own.number).0,
            });
        }
        // Nobody repeats it but the link.
        self.cluster.tickets_given += 1;
        let number = self.cluster.tickets_given;
        Some(Ticket {
            digest: Seed(run).hash(&number.to_le_bytes()),
            number,
            since: number,
        })
    }

    /// Notes the ticket of a frame with packets; whether that has come before, since the start.
    pub(super) fn has_come(
        &mut self,
        key: InletKey,
        ticket: Ticket,
        frame: u64,
        now: Instant,
    ) -> bool {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return false;
        };
        let has_come = inlet.tickets.seen(ticket).0 == Seen::Again;
        let stub = Stub::new(kept(ticket), frame, now);
        let journal = &mut self.clients.journal;
        inlet.tickets.keep(stub, &[], inlet.settled, journal);
        has_come
    }

    /// Whether the message of a ticket has come before. Has shards that store it leave receipts, and pass over sessions that
    /// have it.
    pub(super) fn check_ticket(
        &mut self,
        key: InletKey,
        ticket: Ticket,
        parcel: &mut Parcel<'_>,
        now: Instant,
    ) -> Seen {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return Seen::New;
        };
        let tickets = &mut inlet.tickets;
        let (seen, skip) = tickets.seen(ticket);
        if !self.clients.journal.is_on() {
            return seen;
        }
        if tickets.reading == Reading::NotBegun {
            tickets.reading = Reading::Asked;
            self.clients.ask_tickets(key, tickets.origin());
        }
        if tickets.reading == Reading::Asked {
            return Seen::Unknown;
        }
        parcel.taking = Some(Box::new(Taking {
            origin: Origin {
                number: tickets.origin(),
                packet_id: Some(tickets.free_place()),
            },
            receipt: Receipt {
                ticket: Some(kept(ticket)),
                ..Receipt::only(self.clients.journal.clock().at(now))
            },
            skip,
            since: None,
        }));
        seen
    }

    /// The message of a ticket, which came in a frame of a link, is on its way. Those store it whom `waits` names.
    pub(super) fn keep_ticket(
        &mut self,
        (key, frame): (InletKey, u64),
        ticket: Ticket,
        parcel: &Parcel<'_>,
        waits: &Waits,
        now: Instant,
    ) {
        let place = parcel.taking.as_ref().and_then(|it| it.origin.packet_id);
        let homes = self.homes_of(waits).into_iter();
        let receipts: Vec<_> = homes.filter_map(|home| Some((place?, home))).collect();
        if let Some(inlet) = self.cluster.inlets.get_mut(&key) {
            let stub = Stub::new(kept(ticket), frame, now);
            let journal = &mut self.clients.journal;
            inlet.tickets.keep(stub, &receipts, inlet.settled, journal);
        }
    }

    /// The store has told what has come over a link before the start. If it can't, twice is better than never.
    pub(crate) fn tickets_read(&mut self, key: InletKey, answer: Answer, now: Instant) {
        let Some(inlet) = self.cluster.inlets.get_mut(&key) else {
            return;
        };
        inlet.tickets.reading = Reading::Done;
        if let Answer::Receipts(receipts) = answer {
            inlet.tickets.restore(&receipts, now);
        }
        self.backlog.wake(key);
    }

    /// Forgets tickets whose messages are too old to come again.
    pub(super) fn forget_old_tickets(&mut self, now: Instant) {
        for inlet in self.cluster.inlets.values_mut() {
            inlet.tickets.forget_old(now, &mut self.clients.journal);
        }
    }
}
