//! What a stored session has beside its memory, while there is something.

use std::collections::{BTreeMap, BTreeSet};

use shard_session::Delivery;
use store_model::{EntryKey, Home, Number, StoredReceipt, Ticket};
use wire_mqtt::PacketId;

use super::loading::Loading;
use super::overflow::Trimming;
use super::{Quota, Waits};

/// A stored session's other half: entries that are on the disk only, and QoS 2 exchanges whose
/// receipts are.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a question of its own"
)]
pub(crate) struct Disk {
    /// Entries that are on the disk only and not in flight; of an earlier run, once they are counted.
    entries: u32,
    /// Those in flight, while the client is away.
    flying: u16,
    /// Bytes of the messages of `entries`, whoever shares them.
    pub(crate) bytes: u64,
    /// What both take on the disk, with their parts of messages that they share.
    waiting_bytes: u64,
    /// QoS 2 messages of the client that shards have stored.
    pub(super) exchanges: BTreeMap<PacketId, Exchange>,
    /// What is only there while the queue is read, or shortened.
    reading: Option<Box<Reading>>,
    /// Numbers the questions, so that late answers are known as such.
    pub(super) turn: u16,
    /// There is something behind [`Self::after`].
    pub(crate) more: bool,
    /// The first part is in memory, for a client that is about to be connected.
    pub(super) is_loaded: bool,
    /// A page was asked for and is not there yet.
    pub(super) asked: bool,
    /// A question for the oldest entries is under way.
    pub(super) asks_oldest: bool,
    /// One for their number is, because something came.
    pub(super) asks_measure: bool,
    pub(super) is_measured: bool,
}

/// A dormant session with messages has one.
const _: () = assert!(size_of::<Disk>() <= 64);

/// A queue on its way between disk and memory.
#[derive(Debug, Default)]
pub(super) struct Reading {
    /// The last entry that was read.
    pub(super) after: Option<EntryKey>,
    /// What came after the question: the page may show it or not.
    pub(super) late: Vec<(EntryKey, Delivery)>,
    /// What was given to others after the question.
    pub(super) gone: BTreeSet<u64>,
    /// Entries in flight that stand behind `after`: pages that show them are not to have them sent once more.
    pub(super) apart: BTreeSet<u64>,
    /// What was read so far for a client that connects.
    pub(super) loading: Option<Box<Loading>>,
    /// What is dropped next if there is too much.
    trimming: Trimming,
}

/// A QoS 2 message of the client, from PUBLISH to PUBREL.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchange {
    /// What PUBREC waits for.
    pub(super) waits: Waits,
    /// Where its receipts are.
    pub(super) parts: Vec<Home>,
    /// What other nodes have got with it last.
    pub(super) ticket: Option<Ticket>,
    /// Not empty: a crash came between. The message is where these say, and is to come again for all others.
    pub(super) partial: Vec<StoredReceipt>,
}

impl Disk {
    /// Entries that are on the disk only and not in flight.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.into()
    }

    /// There are more of them.
    pub(super) fn add_entries(&mut self, more: u64) {
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        self.entries = self.entries.saturating_add(more);
    }

    /// Those in flight, while the client is away.
    pub(crate) fn flying(&self) -> usize {
        self.flying.into()
    }

    /// Notes how many there are. There are no more than packet ids.
    pub(super) fn set_flying(&mut self, count: u64) {
        self.flying = u16::try_from(count).unwrap_or(u16::MAX);
    }

    /// What the entries take on the disk.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Notes what they take now.
    pub(super) const fn set_waiting(&mut self, bytes: u64, quota: &mut Quota) {
        quota.change(self.waiting_bytes, bytes);
        self.waiting_bytes = bytes;
    }

    /// Some entries are not on the disk only any more. Messages differ in size; what is left is a
    /// fair guess.
    pub(super) fn took(&mut self, count: u64, quota: &mut Quota) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let left = self.entries.saturating_sub(count);
        let bytes = match left {
            0 => 0,
            _ => self.waiting_bytes / self.entries() * u64::from(left),
        };
        self.entries = left;
        self.set_waiting(bytes, quota);
    }

    /// So many in flight are in memory again, which are all; the same guess.
    pub(super) fn took_flying(&mut self, count: u64, quota: &mut Quota) {
        self.flying = 0;
        if count > 0 {
            let bytes = self.waiting_bytes / (self.entries() + count) * self.entries();
            self.set_waiting(bytes, quota);
        }
    }

    /// One in flight goes to somebody else.
    pub(super) fn gave_away(&mut self, bytes: u64, quota: &mut Quota) {
        self.flying = self.flying.saturating_sub(1);
        self.set_waiting(self.waiting_bytes.saturating_sub(bytes), quota);
    }

    /// An entry was written that is on the disk only.
    pub(super) fn added(&mut self, entry: EntryKey, delivery: Delivery) {
        self.add_entries(1);
        self.bytes += delivery.message().cost_bytes() as u64;
        self.more = true;
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming.added(entry, delivery.qos());
        }
        if self.asked {
            self.reading_mut().late.push((entry, delivery));
        }
    }

    /// What is there while the queue is read, made if it is not.
    pub(super) fn reading_mut(&mut self) -> &mut Reading {
        self.reading.get_or_insert_default()
    }

    /// The last entry that was read.
    pub(super) fn after(&self) -> Option<EntryKey> {
        self.reading.as_ref()?.after
    }

    /// Whether an entry was given to others after the question.
    pub(super) fn is_gone(&self, number: u64) -> bool {
        let reading = self.reading.as_ref();
        reading.is_some_and(|reading| reading.gone.contains(&number))
    }

    /// What was read so far for a client that connects.
    pub(super) fn loading_mut(&mut self) -> Option<&mut Loading> {
        self.reading.as_mut()?.loading.as_deref_mut()
    }

    pub(super) fn take_loading(&mut self) -> Option<Box<Loading>> {
        self.reading.as_mut()?.loading.take()
    }

    /// What is dropped next if there is too much.
    pub(super) fn trimming_mut(&mut self) -> &mut Trimming {
        &mut self.reading_mut().trimming
    }

    /// Others may stand before the last one that was dropped from now on.
    pub(super) fn forget_dropped(&mut self) {
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming = Trimming::default();
        }
    }

    /// The queue, which is in memory as a whole, continues on the disk only from `entry` on. That has the lowest priority,
    /// so all others stand before it.
    pub(super) fn spill(&mut self, entry: EntryKey) {
        let number = Number(entry.number.0 - 1);
        self.reading_mut().after = Some(EntryKey { number, ..entry });
        (self.more, self.is_loaded) = (true, true);
    }

    /// The queue is not in memory any more.
    pub(super) fn stop_reading(&mut self) {
        self.stop_asking();
        self.reading = None;
    }

    /// No page is awaited any more, and what came meanwhile does not matter.
    pub(super) fn stop_asking(&mut self) {
        self.asked = false;
        if let Some(reading) = self.reading.as_mut() {
            reading.late.clear();
            reading.gone.clear();
        }
    }

    /// Whether there is nothing in it.
    pub(super) fn is_empty(&self) -> bool {
        !self.more && !self.asked && self.exchanges.is_empty()
    }
}
