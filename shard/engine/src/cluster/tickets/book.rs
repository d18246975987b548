//! The tickets of one link: which have come, where their receipts are, and when they are forgotten.
//!
//! A node that goes on sending has soon written down that it is done with what it sent before. What has come last before a
//! connection was lost may come again much later: when the node is back, or its publisher.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use store_model::{Home, Number, Operation, Origin, StoredReceipt, Ticket, is_taken_over};
use wire_message::Instant;
use wire_mqtt::PacketId;

use super::{Seen, kept};
use crate::limits::TICKETS_MAX;
use crate::persist::Journal;

/// A ticket is forgotten when another one comes so much later on the same connection.
const FOLLOWED_AFTER: Duration = Duration::from_secs(10);

/// Or when it is so old.
const AGE_MAX: Duration = Duration::from_hours(1);

/// The tickets of one link.
#[derive(Debug)]
pub(in crate::cluster) struct Tickets {
    /// What their receipts stand under.
    origin: Number,
    pub(super) reading: Reading,
    known: BTreeMap<Ticket, Known>,
    /// Those of the present connection, in their order.
    recent: VecDeque<Stub>,
    /// All others.
    former: VecDeque<Stub>,
    /// Where receipts stand. A place is what the packet id is to a client's message.
    places: BTreeSet<PacketId>,
    last_place: u16,
}

/// Whether the receipts from before the start are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Asked,
    Done,
    NotBegun,
}

/// When a ticket came.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stub {
    ticket: Ticket,
    /// The number of its frame.
    frame: u64,
    at: Instant,
}

/// Who has the message of a ticket.
#[derive(Debug, Default)]
struct Known {
    /// All sessions: it has come since the start, or no receipt is missing. Otherwise the stored ones at the homes of the receipts.
    is_whole: bool,
    receipts: Vec<(PacketId, Home)>,
}

impl Stub {
    pub(super) const fn new(ticket: Ticket, frame: u64, at: Instant) -> Self {
        Self { ticket, frame, at }
    }
}

impl Tickets {
    pub(in crate::cluster) const fn new(origin: Number) -> Self {
        Self {
            origin,
            reading: Reading::NotBegun,
            known: BTreeMap::new(),
            recent: VecDeque::new(),
            former: VecDeque::new(),
            places: BTreeSet::new(),
            last_place: 0,
        }
    }

    pub(super) const fn origin(&self) -> Number {
        self.origin
    }

    /// The link begins anew. If it is that of another node now, all is forgotten.
    pub(in crate::cluster) fn go_on_as(&mut self, origin: Number, journal: &mut Journal) {
        if origin != self.origin {
            self.forget_old(Instant::from_nanos(u64::MAX), journal);
            *self = Self::new(origin);
        }
    }

    /// What has come so far has come on another connection.
    pub(in crate::cluster) fn link_was_lost(&mut self) {
        self.former.append(&mut self.recent);
    }

    /// What is known of the message of a ticket, and where stored sessions have it from before the start.
    pub(super) fn seen(&self, ticket: cluster_link::link::Ticket) -> (Seen, Vec<Home>) {
        let last = kept(ticket);
        let number = Number(ticket.since.saturating_add(1).min(ticket.number));
        let (mut seen, mut homes) = (Seen::New, Vec::new());
        for (other, known) in self.known.range(Ticket { number, ..last }..=last) {
            match known.is_whole {
                true if *other == last => seen = Seen::Again,
                true => seen = Seen::Repeated,
                false => homes.extend(known.receipts.iter().map(|(_, home)| *home)),
            }
        }
        (seen, homes)
    }

    /// Where the receipts of the next message can stand: as far as can be from those that were removed last, for
    /// what one shard removes and another writes gets to the disk in any order.
    pub(super) fn free_place(&self) -> PacketId {
        let places = (1..=u16::MAX).map(|step| self.last_place.wrapping_add(step));
        let mut places = places.filter_map(PacketId::new);
        let free = places.find(|place| !self.places.contains(place));
        free.unwrap_or(PacketId::MIN)
    }

    /// All sessions have the message of a ticket, and those who store it leave `receipts`. Frames up to `settled` are done with.
    pub(super) fn keep(
        &mut self,
        stub: Stub,
        receipts: &[(PacketId, Home)],
        settled: u64,
        journal: &mut Journal,
    ) {
        if !self.known.contains_key(&stub.ticket) {
            self.recent.push_back(stub);
        }
        self.enter(stub.ticket, receipts).is_whole = true;
        let is_over =
            |old: &mut Stub| old.frame <= settled && stub.at.since(old.at) >= FOLLOWED_AFTER;
        while let Some(old) = self.recent.pop_front_if(is_over) {
            self.forget(old, journal);
        }
        while self.known.len() > TICKETS_MAX {
            let has_more = self.recent.len() > self.former.len();
            let longer = if has_more {
                &mut self.recent
            } else {
                &mut self.former
            };
            let Some(old) = longer.pop_front() else { break };
            self.forget(old, journal);
        }
    }

    /// Takes the receipts from before the start.
    pub(super) fn restore(&mut self, receipts: &[StoredReceipt], now: Instant) {
        let mut by_ticket: BTreeMap<Ticket, Vec<StoredReceipt>> = BTreeMap::new();
        for one in receipts.iter().filter(|one| one.key.origin == self.origin) {
            if let Some(ticket) = one.receipt.ticket {
                by_ticket.entry(ticket).or_default().push(*one);
            }
        }
        for (ticket, receipts) in by_ticket {
            if !self.known.contains_key(&ticket) {
                self.former.push_back(Stub::new(ticket, 0, now));
            }
            let keys = receipts.iter().map(|one| one.key);
            let places = keys.filter_map(|key| Some((key.packet_id?, key.part)));
            let places: Vec<_> = places.collect();
            self.enter(ticket, &places).is_whole |= is_taken_over(&receipts);
        }
    }

    /// Forgets those that are too old at `now`.
    pub(super) fn forget_old(&mut self, now: Instant, journal: &mut Journal) {
        let is_over = |old: &mut Stub| now.since(old.at) >= AGE_MAX;
        while let Some(old) = self.former.pop_front_if(is_over) {
            self.forget(old, journal);
        }
        while let Some(old) = self.recent.pop_front_if(is_over) {
            self.forget(old, journal);
        }
    }

    fn enter(&mut self, ticket: Ticket, receipts: &[(PacketId, Home)]) -> &mut Known {
        for (place, _) in receipts {
            self.places.insert(*place);
            self.last_place = place.value();
        }
        let known = self.known.entry(ticket).or_default();
        known.receipts.reserve_exact(receipts.len());
        known.receipts.extend(receipts);
        known
    }

    fn forget(&mut self, stub: Stub, journal: &mut Journal) {
        let known = self.known.remove(&stub.ticket).unwrap_or_default();
        for (place, part) in known.receipts {
            self.places.remove(&place);
            let origin = Origin {
                number: self.origin,
                packet_id: Some(place),
            };
            journal.push(Operation::DropReceipt { origin, part });
        }
    }
}

#[cfg(test)]
mod tests;
