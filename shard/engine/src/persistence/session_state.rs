//! The on-disk part of a persistent session's state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shard_session::Delivery;
use store_model::{EntryKey, EntryPlace, Home, Number, StoredReceipt, Ticket};
use wire_message::Qos;
use wire_mqtt::PacketId;

use super::loading::Loading;
use super::quota::Quota;
use super::waiters::Watermarks;

/// A stored session's other half: entries that are on the disk only, and QoS 2 exchanges whose
/// receipts are.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a question of its own"
)]
pub(crate) struct StoredState {
    /// Entries that are on the disk only and not in flight; of an earlier run, once they are counted.
    entries: u32,
    /// Those in flight, while the client is away.
    flying: u16,
    /// Bytes of the messages of `entries`, whoever shares them.
    pub(crate) bytes: u64,
    /// What both take on the disk, with their parts of messages that they share.
    waiting_bytes: u64,
    /// QoS 2 messages of the client that shards have stored.
    pub(crate) exchanges: BTreeMap<PacketId, InboundQos2>,
    /// What is only there while the queue is read, or shortened.
    reading: Option<Box<Reading>>,
    /// Numbers the questions, so that late answers are known as such.
    pub(crate) turn: u16,
    /// There is something behind [`Self::after`].
    pub(crate) more: bool,
    /// The first part is in memory, for a client that is about to be connected.
    pub(crate) is_loaded: bool,
    /// A page was asked for and is not there yet.
    pub(crate) asked: bool,
    /// A question for the oldest entries is under way.
    pub(crate) asks_oldest: bool,
    /// One for their number is, because something came.
    pub(crate) asks_measure: bool,
    pub(crate) is_measured: bool,
}

/// A dormant session with messages has one.
const _: () = assert!(size_of::<StoredState>() <= 64);

/// A queue on its way between disk and memory.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    /// The last entry that was read.
    pub(crate) after: Option<EntryKey>,
    /// What came after the question: the page may show it or not.
    pub(crate) late: Vec<(EntryKey, Delivery)>,
    /// What was given to others after the question.
    pub(crate) gone: BTreeSet<u64>,
    /// Entries in flight that stand behind `after`: pages that show them are not to have them sent once more.
    pub(crate) apart: BTreeSet<u64>,
    /// What was read so far for a client that connects.
    pub(crate) loading: Option<Box<Loading>>,
    /// What is dropped next if there is too much.
    trimming: Trimming,
}

/// A QoS 2 message of the client, from PUBLISH to PUBREL.
#[derive(Clone, Debug, Default)]
pub(crate) struct InboundQos2 {
    /// What PUBREC waits for.
    pub(crate) waits: Watermarks,
    /// Where its receipts are.
    pub(crate) parts: Vec<Home>,
    /// What other nodes have got with it last.
    pub(crate) ticket: Option<Ticket>,
    /// Not empty: a crash came between. The message is where these say, and is to come again for all others.
    pub(crate) partial: Vec<StoredReceipt>,
}

impl StoredState {
    /// Entries that are on the disk only and not in flight.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.into()
    }

    /// There are more of them.
    pub(crate) fn add_entries(&mut self, more: u64) {
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        self.entries = self.entries.saturating_add(more);
    }

    /// Those in flight, while the client is away.
    pub(crate) fn flying(&self) -> usize {
        self.flying.into()
    }

    /// Notes how many there are. There are no more than packet ids.
    pub(crate) fn set_flying(&mut self, count: u64) {
        self.flying = u16::try_from(count).unwrap_or(u16::MAX);
    }

    /// What the entries take on the disk.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Notes what they take now.
    pub(crate) const fn set_waiting(&mut self, bytes: u64, quota: &mut Quota) {
        quota.change(self.waiting_bytes, bytes);
        self.waiting_bytes = bytes;
    }

    /// Some entries are not on the disk only any more. Messages differ in size; what is left is a
    /// fair guess.
    pub(crate) fn took(&mut self, count: u64, quota: &mut Quota) {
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
    pub(crate) fn took_flying(&mut self, count: u64, quota: &mut Quota) {
        self.flying = 0;
        if count > 0 {
            let bytes = self.waiting_bytes / (self.entries() + count) * self.entries();
            self.set_waiting(bytes, quota);
        }
    }

    /// One in flight goes to somebody else.
    pub(crate) fn gave_away(&mut self, bytes: u64, quota: &mut Quota) {
        self.flying = self.flying.saturating_sub(1);
        self.set_waiting(self.waiting_bytes.saturating_sub(bytes), quota);
    }

    /// An entry was written that is on the disk only.
    pub(crate) fn added(&mut self, entry: EntryKey, delivery: Delivery) {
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
    pub(crate) fn reading_mut(&mut self) -> &mut Reading {
        self.reading.get_or_insert_default()
    }

    /// The last entry that was read.
    pub(crate) fn after(&self) -> Option<EntryKey> {
        self.reading.as_ref()?.after
    }

    /// Whether an entry was given to others after the question.
    pub(crate) fn is_gone(&self, number: u64) -> bool {
        let reading = self.reading.as_ref();
        reading.is_some_and(|reading| reading.gone.contains(&number))
    }

    /// What was read so far for a client that connects.
    pub(crate) fn loading_mut(&mut self) -> Option<&mut Loading> {
        self.reading.as_mut()?.loading.as_deref_mut()
    }

    pub(crate) fn take_loading(&mut self) -> Option<Box<Loading>> {
        self.reading.as_mut()?.loading.take()
    }

    /// What is dropped next if there is too much.
    pub(crate) fn trimming_mut(&mut self) -> &mut Trimming {
        &mut self.reading_mut().trimming
    }

    /// Others may stand before the last one that was dropped from now on.
    pub(crate) fn forget_dropped(&mut self) {
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming = Trimming::default();
        }
    }

    /// The queue, which is in memory as a whole, continues on the disk only from `entry` on. That has the lowest priority,
    /// so all others stand before it.
    pub(crate) fn spill(&mut self, entry: EntryKey) {
        let number = Number(entry.number.0 - 1);
        self.reading_mut().after = Some(EntryKey { number, ..entry });
        (self.more, self.is_loaded) = (true, true);
    }

    /// The queue is not in memory any more.
    pub(crate) fn stop_reading(&mut self) {
        self.stop_asking();
        self.reading = None;
    }

    /// No page is awaited any more, and what came meanwhile does not matter.
    pub(crate) fn stop_asking(&mut self) {
        self.asked = false;
        if let Some(reading) = self.reading.as_mut() {
            reading.late.clear();
            reading.gone.clear();
        }
    }

    /// Whether there is nothing in it.
    pub(crate) fn is_empty(&self) -> bool {
        !self.more && !self.asked && self.exchanges.is_empty()
    }
}

/// Which entries of an offline session are dropped next.
#[derive(Debug, Default)]
pub(crate) struct Trimming {
    pub(crate) qos0: Qos0,
    /// Known victims with their bytes, oldest first: of QoS 0 until there is none of those.
    victims: VecDeque<(EntryPlace, u64)>,
    /// The last entry of QoS 0 that was dropped, and the last other one: the search goes on behind them.
    last_qos0: Option<EntryKey>,
    last_other: Option<EntryKey>,
}

impl Trimming {
    /// An entry was written.
    pub(crate) fn added(&mut self, entry: EntryKey, qos: Qos) {
        let is_first_qos0 = qos == Qos::AtMostOnce && self.qos0 == Qos0::Absent;
        let first = self.victims.front();
        if is_first_qos0 || first.is_some_and(|(first, _)| first.priority > entry.priority) {
            self.victims.clear();
        }
        if qos == Qos::AtMostOnce {
            self.qos0 = Qos0::Possible;
        }
    }

    /// The next entry to drop, its bytes, and a QoS of its class; `None` if the store must be asked.
    pub(crate) fn next(&mut self) -> Option<(EntryPlace, u64, Qos)> {
        let (place, bytes) = self.victims.pop_front()?;
        if self.victims.is_empty() {
            // Its memory goes as well.
            self.victims = VecDeque::new();
        }
        let (last, qos) = match self.qos0 {
            Qos0::Absent => (&mut self.last_other, Qos::AtLeastOnce),
            Qos0::Possible | Qos0::Asked => (&mut self.last_qos0, Qos::AtMostOnce),
        };
        *last = Some(place.key());
        Some((place, bytes, qos))
    }

    /// Whether only QoS 0 is to be asked for, and behind which entry.
    pub(crate) fn question(&mut self) -> (bool, Option<EntryKey>) {
        if self.qos0 == Qos0::Absent {
            return (false, self.last_other);
        }
        self.qos0 = Qos0::Asked;
        (true, self.last_qos0)
    }

    /// Takes the store's answer; false if there is nothing to drop.
    pub(crate) fn answered(&mut self, only_qos0: bool, victims: Vec<(EntryPlace, u64)>) -> bool {
        if only_qos0 && victims.is_empty() && self.qos0 == Qos0::Asked {
            self.qos0 = Qos0::Absent;
        } else if only_qos0 || self.qos0 == Qos0::Absent {
            self.victims = victims.into();
            return only_qos0 || !self.victims.is_empty();
        }
        true
    }
}

/// Whether a queue on the disk has entries of QoS 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Qos0 {
    #[default]
    Possible,
    /// The store is being asked, and none has come since.
    Asked,
    Absent,
}
