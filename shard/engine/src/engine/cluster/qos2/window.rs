//! The dedup window of one link: which keys have come, where their records are, and when they expire.
//!
//! A node that goes on sending soon persists that its earlier frames were acknowledged. What came last before a
//! connection was lost may come again much later: when the node is back, or its publisher.

#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_link::link::Witness;
use store_model::{
    Home, Number, Operation, Origin, ReceiptKey, StoredReceipt, Ticket, UnixMillis, is_fully_stored,
};
use wire_message::Instant;
use wire_mqtt::PacketId;

use super::{Seen, kept};
use crate::clients::{joined, witness};
use crate::limits::{TICKET_AGE_MAX, TICKETS_MAX};
use crate::persistence::Journal;

/// A dedup key is forgotten when another one comes so much later on the same connection, or when it is too old.
const FOLLOWED_AFTER: Duration = Duration::from_secs(10);

/// The dedup keys of one link.
#[derive(Debug)]
pub(crate) struct DedupWindow {
    /// What their receipts stand under.
    origin: Number,
    pub(super) reading: Reading,
    known: BTreeMap<Ticket, Receivers>,
    /// Those of the present connection, in their order.
    recent: VecDeque<DedupEntry>,
    /// All others.
    former: VecDeque<DedupEntry>,
    /// Where receipts stand. A place is what the packet id is to a client's message.
    places: BTreeSet<PacketId>,
    last_place: u16,
}

/// Whether the dedup records from before the start are loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    Asked,
    /// They are asked for, and the link waits for that.
    Awaited,
    Done,
    NotBegun,
}

/// When a dedup key came.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DedupEntry {
    ticket: Ticket,
    /// The number of its frame.
    frame: u64,
    at: Instant,
}

/// Who has the message of a dedup key.
#[derive(Debug, Default)]
struct Receivers {
    /// All sessions: it has come since the start, or no receipt is missing. Otherwise the stored ones at the homes of the receipts.
    is_whole: bool,
    receipts: Vec<(PacketId, Home)>,
    /// When it came.
    at: UnixMillis,
    /// Shared subscriptions that have it, [`joined`].
    groups: u64,
}

impl DedupEntry {
    pub(crate) const fn new(ticket: Ticket, frame: u64, at: Instant) -> Self {
        Self { ticket, frame, at }
    }
}

impl DedupWindow {
    pub(crate) const fn new(origin: Number) -> Self {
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

    pub(crate) const fn origin(&self) -> Number {
        self.origin
    }

    /// The link begins anew. If it is that of another node now, all is forgotten.
    pub(crate) fn go_on_as(&mut self, origin: Number, journal: &mut Journal) {
        if origin != self.origin {
            self.forget_old(Instant::from_nanos(u64::MAX), journal);
            *self = Self::new(origin);
        }
    }

    /// What has come so far has come on another connection.
    pub(crate) fn link_was_lost(&mut self) {
        self.former.append(&mut self.recent);
    }

    /// The attempts that are known to have been for the message of a dedup key.
    fn attempts(
        &self,
        ticket: cluster_link::link::Ticket,
    ) -> impl Iterator<Item = (&Ticket, &Receivers)> {
        let last = kept(ticket);
        let number = Number(ticket.since.saturating_add(1).min(ticket.number));
        self.known.range(Ticket { number, ..last }..=last)
    }

    /// Whether the message of a dedup key has come before.
    pub(crate) fn seen(&self, ticket: cluster_link::link::Ticket) -> Seen {
        let whole = self.attempts(ticket).filter(|(_, known)| known.is_whole);
        match whole.last() {
            Some((other, _)) if *other == kept(ticket) => Seen::Again,
            Some(_) => Seen::Repeated,
            None => Seen::New,
        }
    }

    /// Who has it on this `node`.
    pub(crate) fn witnesses(
        &self,
        ticket: cluster_link::link::Ticket,
        node: u64,
    ) -> impl Iterator<Item = Witness> {
        self.attempts(ticket).flat_map(move |(_, known)| {
            let parts = known.receipts.iter().filter(|_| !known.is_whole);
            let homes = parts
                .map(|(_, home)| *home)
                .chain(known.is_whole.then_some(Home::ALL));
            homes.map(move |home| witness(node, home, known.at, known.groups))
        })
    }

    /// Where the receipts of the next message can stand: as far as can be from those that were removed last, for
    /// what one shard removes and another writes gets to the disk in any order.
    pub(super) fn free_place(&self) -> PacketId {
        let places = (1..=u16::MAX).map(|step| self.last_place.wrapping_add(step));
        let mut places = places.filter_map(PacketId::new);
        let free = places.find(|place| !self.places.contains(place));
        free.unwrap_or(PacketId::MIN)
    }

    /// All sessions have the message of a dedup key that are here `at` this time, and these `groups`; those who store it leave
    /// `receipts`. Frames up to `settled` are done with.
    pub(crate) fn keep(
        &mut self,
        stub: DedupEntry,
        (at, groups): (UnixMillis, u64),
        receipts: &[(PacketId, Home)],
        settled: u64,
        journal: &mut Journal,
    ) {
        if !self.known.contains_key(&stub.ticket) {
            self.recent.push_back(stub);
        }
        let known = self.enter(stub.ticket, receipts);
        (known.is_whole, known.at, known.groups) = (true, at, groups);
        let is_over =
            |old: &mut DedupEntry| old.frame <= settled && stub.at.since(old.at) >= FOLLOWED_AFTER;
        while let Some(old) = self.recent.pop_front_if(is_over) {
            self.forget(old, journal);
        }
        self.make_room(journal);
    }

    fn make_room(&mut self, journal: &mut Journal) {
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
    pub(crate) fn restore(&mut self, receipts: &[StoredReceipt], now: Instant) {
        let own = receipts.iter().filter(|one| one.key.origin == self.origin);
        for (ticket, receipts) in by_ticket(own) {
            self.take(ticket, &receipts, now);
        }
    }

    /// Writes receipts down anew as those of this link, unless they are already.
    pub(super) fn adopt(
        &mut self,
        receipts: &[StoredReceipt],
        now: Instant,
        journal: &mut Journal,
    ) {
        for (ticket, mut receipts) in by_ticket(receipts.iter()) {
            if self.known.contains_key(&ticket) {
                continue;
            }
            let (number, packet_id) = (self.origin, Some(self.free_place()));
            for StoredReceipt { key, receipt } in &mut receipts {
                *key = ReceiptKey {
                    origin: number,
                    packet_id,
                    part: key.part,
                };
                journal.push(Operation::PutReceipt {
                    origin: Origin { number, packet_id },
                    part: key.part,
                    receipt: *receipt,
                });
            }
            self.take(ticket, &receipts, now);
            self.make_room(journal);
        }
    }

    /// Takes what the receipts of one dedup key say.
    fn take(&mut self, ticket: Ticket, receipts: &[StoredReceipt], now: Instant) {
        let is_new = !self.known.contains_key(&ticket);
        let keys = receipts.iter().map(|one| one.key);
        let places: Vec<_> = keys
            .filter_map(|key| Some((key.packet_id?, key.part)))
            .collect();
        let known = self.enter(ticket, &places);
        known.is_whole |= is_fully_stored(receipts);
        if is_new {
            let receipts = receipts.iter().map(|one| one.receipt);
            known.at = receipts
                .clone()
                .map(|it| it.taken_at)
                .min()
                .unwrap_or_default();
            known.groups = joined(receipts.map(|it| it.groups));
            self.former.push_back(DedupEntry::new(ticket, 0, now));
        }
    }

    /// Forgets those that are too old at `now`.
    pub(super) fn forget_old(&mut self, now: Instant, journal: &mut Journal) {
        let is_over = |old: &mut DedupEntry| now.since(old.at) >= TICKET_AGE_MAX;
        while let Some(old) = self.former.pop_front_if(is_over) {
            self.forget(old, journal);
        }
        while let Some(old) = self.recent.pop_front_if(is_over) {
            self.forget(old, journal);
        }
    }

    fn enter(&mut self, ticket: Ticket, receipts: &[(PacketId, Home)]) -> &mut Receivers {
        for (place, _) in receipts {
            self.places.insert(*place);
            self.last_place = place.value();
        }
        let known = self.known.entry(ticket).or_default();
        known.receipts.reserve_exact(receipts.len());
        known.receipts.extend(receipts);
        known
    }

    fn forget(&mut self, stub: DedupEntry, journal: &mut Journal) {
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

fn by_ticket<'a>(
    receipts: impl Iterator<Item = &'a StoredReceipt>,
) -> BTreeMap<Ticket, Vec<StoredReceipt>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for one in receipts {
        if let Some(ticket) = one.receipt.ticket {
            all.entry(ticket).or_default().push(*one);
        }
    }
    all
}
