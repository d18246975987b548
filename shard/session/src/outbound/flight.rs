//! The entries of a window, by packet id and in order.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::stage::Stage;
use super::{Resend, Unacked};
use crate::Delivery;
use crate::coarse::Coarse;
use crate::window::AckRate;

/// Number of valid packet IDs.
const IDS: usize = u16::MAX as usize;

/// Free slots allowed in the ring beyond one per entry.
const FREE_MAX: usize = 16;

/// Initial ring capacity.
const INITIAL_CAPACITY: usize = 16;

pub(super) const FIRST: PacketId = PacketId::new(1).expect("one is not zero");

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) stage: Stage,
    pub(super) sent: Coarse,
    /// Sent on the present connection, and so part of its window.
    pub(super) open: bool,
    /// Unsent and blocked on its stream: see [`super::Outbound::mark_blocked`].
    blocked: bool,
}

const _: () = assert!(size_of::<Option<Entry>>() == 40);

impl Entry {
    /// The message, if unacknowledged, and the time since it was sent on this connection.
    pub(super) fn unacked(&self, now: Instant) -> Option<(Unacked<'_>, Option<Duration>)> {
        let sent = self.open.then(|| self.sent.elapsed(now));
        self.stage.unacked().map(|message| (message, sent))
    }
}

/// A ring of entries indexed by consecutive packet IDs, for lookup without a search. Long-lived entries move to
/// `stragglers` to keep the ring short.
#[derive(Debug, Default)]
pub(super) struct Flight {
    pub(super) ring: VecDeque<Option<Entry>>,
    /// The packet ID of the ring's first slot.
    first: Option<PacketId>,
    /// Entries in the ring.
    in_ring: usize,
    /// Entries older than all in the ring, each with its rank in send order.
    stragglers: BTreeMap<PacketId, (u64, Entry)>,
    next_rank: u64,
    /// Entries with `open` set.
    open: usize,
    /// Bytes of the messages that those entries keep.
    open_bytes: usize,
    /// Entries with neither `open` nor `blocked` set.
    waiting: usize,
    /// The retransmission queue. It may list IDs that were acknowledged in the meantime.
    resends: VecDeque<PacketId>,
    /// Present once an adaptive window has been full.
    pub(super) ack_rate: Option<Box<AckRate>>,
}

impl Flight {
    pub(super) fn len(&self) -> usize {
        self.in_ring + self.stragglers.len()
    }

    /// The number of entries sent on the current connection, which count against its window.
    pub(super) const fn open(&self) -> usize {
        self.open
    }

    /// The bytes kept for retransmission by the entries sent on the current connection.
    pub(super) const fn open_bytes(&self) -> usize {
        self.open_bytes
    }

    /// Number of entries that are still to be sent on the present connection.
    pub(super) const fn waiting(&self) -> usize {
        self.waiting
    }

    /// Adds an entry under the first free ID at or after `next`. A free ID must exist.
    pub(super) fn push(&mut self, next: PacketId, stage: Stage, sent: Coarse) -> PacketId {
        debug_assert!(
            self.len() < IDS,
            "the window is smaller than the number of ids"
        );
        if !self.ring.is_empty() && !self.follows_ring(next) {
            // The packet ID range has wrapped around.
            while !self.ring.is_empty() {
                self.move_front_to_stragglers();
            }
        }
        if self.ring.is_empty() {
            self.first = Some(next);
            // More messages usually follow the first.
            self.ring.reserve(INITIAL_CAPACITY);
        }
        let mut id = next;
        loop {
            if self.ring.len() == IDS {
                self.move_front_to_stragglers();
            }
            if !self.stragglers.contains_key(&id) {
                break;
            }
            // Slots are consecutive, so a skipped ID leaves an empty one.
            self.ring.push_back(None);
            id = following(id);
        }
        self.open_bytes += stage.kept_bytes();
        self.ring.push_back(Some(Entry {
            stage,
            sent,
            open: true,
            blocked: false,
        }));
        self.in_ring += 1;
        self.open += 1;
        // A push creates empty slots only by skipping stragglers.
        if !self.stragglers.is_empty() {
            self.compact();
        }
        id
    }

    /// Restores an entry for retransmission. Calls must follow the original send order.
    pub(super) fn restore(&mut self, id: PacketId, stage: Stage, sent: Coarse) {
        let entry = Entry {
            stage,
            sent,
            open: false,
            blocked: false,
        };
        self.stragglers.insert(id, (self.next_rank, entry));
        self.waiting += 1;
        self.next_rank += 1;
    }

    pub(super) fn stage(&self, id: PacketId) -> Option<&Stage> {
        self.entry(id).map(|entry| &entry.stage)
    }

    pub(super) fn entry(&self, id: PacketId) -> Option<&Entry> {
        match self.ring_index(id) {
            Some(ring_index) if self.ring[ring_index].is_some() => self.ring[ring_index].as_ref(),
            Some(_) | None => self.stragglers.get(&id).map(|(_, entry)| entry),
        }
    }

    /// An entry that is still to be sent on the present connection.
    pub(super) fn waiting_mut(&mut self, id: PacketId) -> Option<&mut Entry> {
        self.entry_mut(id).filter(|entry| !entry.open)
    }

    /// Takes an unsent delivery out of the in-flight window because its QUIC stream is blocked.
    /// False if it is not in the window, or its message is not stored for retransmission.
    pub(super) fn mark_blocked(&mut self, id: PacketId) -> bool {
        let entry = self.entry_mut(id);
        let Some(entry) = entry.filter(|entry| entry.open && entry.stage.delivery().is_some())
        else {
            return false;
        };
        (entry.open, entry.blocked) = (false, true);
        let bytes = entry.stage.kept_bytes();
        self.open -= 1;
        self.open_bytes -= bytes;
        true
    }

    /// Appends a blocked entry to the retransmission queue; false if it was not blocked.
    pub(super) fn recall(&mut self, id: PacketId) -> bool {
        let entry = self.entry_mut(id);
        let Some(entry) = entry.filter(|entry| entry.blocked) else {
            return false;
        };
        entry.blocked = false;
        self.waiting += 1;
        self.resends.push_back(id);
        true
    }

    /// Drops the message after PUBREC, which transfers its ownership to the receiver.
    pub(super) fn release(&mut self, id: PacketId, sent: Coarse) {
        let Some(entry) = self.entry_mut(id) else {
            return;
        };
        let bytes = entry.stage.kept_bytes();
        entry.stage = Stage::RELEASED;
        entry.sent = sent;
        if entry.open {
            self.open_bytes -= bytes;
        } else {
            // Acknowledged before it was repeated; PUBREL is sent now.
            entry.open = true;
            let was_blocked = core::mem::take(&mut entry.blocked);
            self.open += 1;
            self.waiting -= usize::from(!was_blocked);
        }
    }

    /// Removes and returns an entry if its stage satisfies `is_expected`.
    pub(super) fn take(
        &mut self,
        id: PacketId,
        is_expected: impl FnOnce(&Stage) -> bool,
    ) -> Option<Entry> {
        let ring_index = self.ring_index(id);
        let in_ring = ring_index.and_then(|ring_index| self.ring.get_mut(ring_index));
        let entry = if let Some(entry @ Some(_)) = in_ring {
            let entry = entry.take_if(|entry| is_expected(&entry.stage))?;
            self.in_ring -= 1;
            entry
        } else {
            let (_, entry) = self.stragglers.get(&id)?;
            if !is_expected(&entry.stage) {
                return None;
            }
            self.stragglers.remove(&id)?.1
        };
        if entry.open {
            self.open -= 1;
            self.open_bytes -= entry.stage.kept_bytes();
        } else {
            self.waiting -= usize::from(!entry.blocked);
        }
        self.compact();
        Some(entry)
    }

    /// Schedules all entries for retransmission on a new connection.
    pub(super) fn resume(&mut self) {
        debug_assert!(
            self.iter()
                .all(|(id, entry)| entry.stage.resend(id).is_some()),
            "a session whose messages are not kept ends with its connection"
        );
        self.ack_rate = None;
        self.resends = self.iter().map(|(id, _)| id).collect();
        (self.open, self.open_bytes, self.waiting) = (0, 0, self.len());
        for (_, entry) in self.iter_mut() {
            (entry.open, entry.blocked) = (false, false);
        }
    }

    pub(super) fn next_resend(&mut self, window: usize, sent: Coarse) -> Option<Resend<'_>> {
        let id = loop {
            let id = *self.resends.front()?;
            let entry = self.entry_mut(id);
            if entry.is_some_and(|entry| !entry.open && !entry.blocked) {
                break id;
            }
            self.resends.pop_front();
        };
        let full = self.open >= window;
        let entry = self.entry_mut(id)?;
        if full && matches!(entry.stage, Stage::Kept(_)) {
            return None;
        }
        entry.open = true;
        entry.sent = sent;
        let bytes = entry.stage.kept_bytes();
        self.open += 1;
        self.open_bytes += bytes;
        self.waiting -= 1;
        self.resends.pop_front();
        if self.waiting() == 0 {
            self.resends = VecDeque::new();
        }
        self.entry_mut(id).and_then(|entry| entry.stage.resend(id))
    }

    pub(super) fn peek_resend(&self, window: usize) -> Option<&Delivery> {
        let mut waiting = self.resends.iter().filter_map(|id| self.entry(*id));
        let next = waiting.find(|entry| !entry.open && !entry.blocked)?;
        next.stage.delivery().filter(|_| self.open < window)
    }

    /// All entries, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (PacketId, &Entry)> {
        let mut old: Vec<_> = self.stragglers.iter().collect();
        old.sort_unstable_by_key(|(_, (rank, _))| *rank);
        let old = old.into_iter().map(|(id, (_, entry))| (*id, entry));
        let ids = ids_from(self.first);
        old.chain(
            ids.zip(&self.ring)
                .filter_map(|(id, entry)| Some((id, entry.as_ref()?))),
        )
    }

    /// All entries, oldest first.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (PacketId, &mut Entry)> {
        let mut old: Vec<_> = self.stragglers.iter_mut().collect();
        old.sort_unstable_by_key(|(_, (rank, _))| *rank);
        let old = old.into_iter().map(|(id, (_, entry))| (*id, entry));
        let ids = ids_from(self.first);
        old.chain(
            ids.zip(&mut self.ring)
                .filter_map(|(id, entry)| Some((id, entry.as_mut()?))),
        )
    }

    fn entry_mut(&mut self, id: PacketId) -> Option<&mut Entry> {
        match self.ring_index(id) {
            Some(ring_index) if self.ring[ring_index].is_some() => self.ring[ring_index].as_mut(),
            Some(_) | None => self.stragglers.get_mut(&id).map(|(_, entry)| entry),
        }
    }

    /// The ring index of `id`, if it is in range.
    fn ring_index(&self, id: PacketId) -> Option<usize> {
        let ring_index = distance(self.first?, id);
        (ring_index < self.ring.len()).then_some(ring_index)
    }

    /// Drops leading empty slots, and keeps the ring's size proportional to its entries.
    fn compact(&mut self) {
        loop {
            match self.ring.front() {
                Some(None) => self.drop_front(),
                Some(Some(_)) if self.ring.len() > 2 * self.in_ring + FREE_MAX => {
                    self.move_front_to_stragglers();
                }
                Some(Some(_)) | None => break,
            }
        }
        let len = self.ring.len();
        if self.ring.capacity() > 4 * (len + FREE_MAX) {
            self.ring.shrink_to(2 * len);
        }
    }

    /// Whether `id` directly follows the ring's last slot.
    fn follows_ring(&self, id: PacketId) -> bool {
        let distance = distance(self.first.unwrap_or(FIRST), id);
        distance == self.ring.len() || distance + IDS == self.ring.len()
    }

    /// Removes the first slot and moves its entry, if any, to `stragglers`.
    fn move_front_to_stragglers(&mut self) {
        let entry = self.ring.front_mut().and_then(Option::take);
        if let (Some(id), Some(entry)) = (self.first, entry) {
            self.in_ring -= 1;
            self.stragglers.insert(id, (self.next_rank, entry));
            self.next_rank += 1;
        }
        self.drop_front();
    }

    fn drop_front(&mut self) {
        self.ring.pop_front();
        self.first = self.first.map(following);
    }
}

/// The packet ID after `id`, wrapping from 65,535 to 1.
pub(super) fn following(id: PacketId) -> PacketId {
    id.value()
        .checked_add(1)
        .and_then(PacketId::new)
        .unwrap_or(FIRST)
}

/// The number of steps from one packet ID to another. Wrapping skips the invalid ID 0.
fn distance(from: PacketId, to: PacketId) -> usize {
    let (steps, wraps) = to.value().overflowing_sub(from.value());
    usize::from(steps) - usize::from(wraps)
}

fn ids_from(first: Option<PacketId>) -> impl Iterator<Item = PacketId> {
    core::iter::successors(first, |id| Some(following(*id)))
}
