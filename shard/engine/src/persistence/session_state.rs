//! The on-disk part of a persistent session's state.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shard_session::Delivery;
use store_model::{EntryKey, EntryPlace, Home, Number, StoredReceipt, UnixMillis};
use wire_message::Qos;
use wire_mqtt::PacketId;

use super::loading::Loading;
use super::quota::Account;
use super::waiters::Watermarks;

/// Tracks a stored session's disk-only queue entries, and the QoS 2 exchanges with dedup records on
/// disk.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct StoredState {
    /// The number of disk-only entries that are not in flight. Includes recovered entries once they
    /// are measured.
    entries: u32,
    /// The number of in-flight entries while the client is offline.
    inflight: u16,
    /// The full message size of `entries`, regardless of sharing.
    pub(crate) bytes: u64,
    /// The binary logarithm of the average message size in a recovered queue, whose `bytes` has only its shares.
    recovered_average: u8,
    /// The disk usage of queued and in-flight entries, with shared messages prorated.
    waiting_bytes: u64,
    /// QoS 2 messages of the client that shards have stored.
    pub(crate) exchanges: BTreeMap<PacketId, InboundQos2>,
    /// Present only while the queue is paged in or trimmed.
    reading: Option<Box<Reading>>,
    /// The read generation, which detects stale replies.
    pub(crate) generation: u16,
    /// Whether more entries follow [`Self::after`].
    pub(crate) more: bool,
    /// Whether the first page is in memory for a connecting client.
    pub(crate) is_loaded: bool,
    /// Whether a page read is outstanding.
    pub(crate) is_reading_page: bool,
    /// Whether a read of the oldest entries is outstanding.
    pub(crate) is_reading_oldest: bool,
    /// Whether a new message has triggered a queue measurement that is still outstanding.
    pub(crate) is_measuring: bool,
    pub(crate) is_measured: bool,
    /// Whether the queue must be searched for entries of shared subscriptions before it is deleted.
    pub(crate) needs_search: bool,
}

/// Every offline session with queued messages pays this size.
const _: () = assert!(size_of::<StoredState>() <= 64);

/// The state of a queue that is being paged in.
#[derive(Debug, Default)]
pub(crate) struct Reading {
    /// The last entry that was read.
    pub(crate) after: Option<EntryKey>,
    /// Entries added after the read was issued. The page may or may not include them.
    pub(crate) late: Vec<(EntryKey, Delivery)>,
    /// Entries redispatched after the read was issued.
    pub(crate) removed: BTreeSet<u64>,
    /// In-flight entries beyond `after`, which must not be sent again when a page includes them.
    pub(crate) read_ahead: BTreeSet<u64>,
    /// What was read so far for a client that connects.
    pub(crate) loading: Option<Box<Loading>>,
    /// The eviction state.
    trimming: Trimming,
}

/// A QoS 2 message of the client, from PUBLISH to PUBREL.
#[derive(Clone, Debug, Default)]
pub(crate) struct InboundQos2 {
    /// What PUBREC waits for.
    pub(crate) waits: Watermarks,
    /// The locations of its dedup records.
    pub(crate) parts: Vec<Home>,
    /// The dedup records found after a crash, if any. The retransmission is delivered only where
    /// they are missing.
    pub(crate) partial: Vec<StoredReceipt>,
    /// When the message was received, if that was before a crash that may have lost its retained copy.
    pub(crate) unretained_since: Option<UnixMillis>,
}

impl StoredState {
    /// Entries that are on the disk only and not in flight.
    pub(crate) fn entries(&self) -> u64 {
        self.entries.into()
    }

    pub(crate) fn add_entries(&mut self, more: u64) {
        let more = u32::try_from(more).unwrap_or(u32::MAX);
        self.entries = self.entries.saturating_add(more);
    }

    /// The number of in-flight entries while the client is offline.
    pub(crate) fn inflight(&self) -> usize {
        self.inflight.into()
    }

    /// Sets the in-flight count, which the packet ID space bounds.
    pub(crate) fn set_inflight(&mut self, count: u64) {
        self.inflight = u16::try_from(count).unwrap_or(u16::MAX);
    }

    pub(crate) fn set_recovered_average(&mut self, bytes: u64) {
        self.recovered_average = u8::try_from(bytes.max(1).ilog2()).unwrap_or_default();
    }

    /// The queue's size with shared messages in full. For a recovered queue it is an estimate, which no limit may rely on.
    pub(crate) fn whole_bytes(&self) -> u64 {
        let estimate = self.entries().saturating_mul(1 << self.recovered_average);
        self.bytes.max(self.waiting_bytes).max(estimate)
    }

    /// The disk usage of the entries.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Sets the disk usage and updates the quota.
    pub(crate) fn set_waiting(&mut self, bytes: u64, account: Account<'_>) {
        account.change(self.waiting_bytes, bytes);
        self.waiting_bytes = bytes;
    }

    /// Subtracts `count` disk-only entries, and estimates the remaining usage from the average
    /// size.
    pub(crate) fn remove_entries(&mut self, count: u64, account: Account<'_>) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let left = self.entries.saturating_sub(count);
        let bytes = match left {
            0 => 0,
            _ => self.waiting_bytes / self.entries() * u64::from(left),
        };
        self.entries = left;
        self.set_waiting(bytes, account);
    }

    /// Records that all `count` in-flight entries are back in memory, and estimates the remaining
    /// usage.
    pub(crate) fn loaded_inflight(&mut self, count: u64, account: Account<'_>) {
        self.inflight = 0;
        if count > 0 {
            let bytes = self.waiting_bytes / (self.entries() + count) * self.entries();
            self.set_waiting(bytes, account);
        }
    }

    /// Subtracts a redispatched in-flight entry.
    pub(crate) fn remove_inflight(&mut self, bytes: u64, account: Account<'_>) {
        self.inflight = self.inflight.saturating_sub(1);
        self.set_waiting(self.waiting_bytes.saturating_sub(bytes), account);
    }

    /// Records a new disk-only entry.
    pub(crate) fn added(&mut self, entry: EntryKey, delivery: Delivery) {
        self.add_entries(1);
        let cost = delivery.message().cost_bytes() as u64;
        self.bytes += cost;
        // Smaller messages lower the average, or many of them would inflate the estimate.
        if self.recovered_average > 0
            && self.entries.is_power_of_two()
            && cost < 1 << self.recovered_average
        {
            self.recovered_average -= 1;
        }
        self.more = true;
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming.added(entry, delivery.qos());
        }
        if self.is_reading_page {
            self.reading_mut().late.push((entry, delivery));
        }
    }

    /// The paging state, created on demand.
    pub(crate) fn reading_mut(&mut self) -> &mut Reading {
        self.reading.get_or_insert_default()
    }

    /// The last entry that was read.
    pub(crate) fn after(&self) -> Option<EntryKey> {
        self.reading.as_ref()?.after
    }

    /// Whether an entry was redispatched after the read was issued.
    pub(crate) fn is_removed(&self, number: u64) -> bool {
        let reading = self.reading.as_ref();
        reading.is_some_and(|reading| reading.removed.contains(&number))
    }

    /// What was read so far for a client that connects.
    pub(crate) fn loading_mut(&mut self) -> Option<&mut Loading> {
        self.reading.as_mut()?.loading.as_deref_mut()
    }

    pub(crate) fn take_loading(&mut self) -> Option<Box<Loading>> {
        self.reading.as_mut()?.loading.take()
    }

    /// The eviction state.
    pub(crate) fn trimming_mut(&mut self) -> &mut Trimming {
        &mut self.reading_mut().trimming
    }

    /// Resets the eviction cursor, because new entries may sort before it.
    pub(crate) fn reset_trimming(&mut self) {
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming = Trimming::default();
        }
    }

    /// Whether it has entries that can be evicted.
    pub(crate) fn can_evict(&self) -> bool {
        self.entries > 0
            && self
                .reading
                .as_ref()
                .is_none_or(|it| !it.trimming.is_exhausted)
    }

    /// Records that the store cannot read the oldest entries. That is tried again when the queue has grown.
    pub(crate) fn fail_oldest_read(&mut self) {
        self.is_reading_oldest = false;
        self.trimming_mut().is_exhausted = true;
    }

    /// Frees the eviction candidates that were read ahead. The cursor stays.
    pub(crate) fn forget_candidates(&mut self) {
        if let Some(reading) = self.reading.as_mut() {
            reading.trimming.victims = VecDeque::new();
        }
    }

    /// Makes an in-memory queue continue on disk from `entry`. It must have the lowest priority, so
    /// that all others sort before it.
    pub(crate) fn spill(&mut self, entry: EntryKey) {
        let number = Number(entry.number.0 - 1);
        self.reading_mut().after = Some(EntryKey { number, ..entry });
        (self.more, self.is_loaded) = (true, true);
    }

    /// Discards the paging state when the queue is unloaded.
    pub(crate) fn stop_reading(&mut self) {
        self.cancel_page_read();
        self.reading = None;
    }

    /// Abandons the outstanding page read and the changes tracked for it.
    pub(crate) fn cancel_page_read(&mut self) {
        self.is_reading_page = false;
        if let Some(reading) = self.reading.as_mut() {
            reading.late.clear();
            reading.removed.clear();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.more && !self.is_reading_page && self.exchanges.is_empty()
    }

    /// Asserts what holds between turns.
    pub(crate) fn check_invariants(&self) {
        assert!(
            self.entries == 0 || self.more || self.is_reading_page,
            "entries on the disk will be read"
        );
        if let Some(reading) = &self.reading {
            assert!(
                self.is_reading_page || reading.late.is_empty() && reading.loading.is_none(),
                "late entries and a load belong to an outstanding read"
            );
        }
    }
}

/// Which entries of an offline session are dropped next.
#[derive(Debug, Default)]
pub(crate) struct Trimming {
    pub(crate) qos0: Qos0,
    /// Eviction candidates with their sizes, oldest first. QoS 0 entries go before all others.
    victims: VecDeque<(EntryPlace, u64)>,
    /// The last evicted entries of QoS 0 and of higher QoS. The search resumes after them.
    last_qos0: Option<EntryKey>,
    last_other: Option<EntryKey>,
    /// Whether the last read has found nothing to evict, although the queue's count says otherwise.
    is_exhausted: bool,
}

impl Trimming {
    /// An entry was written.
    pub(crate) fn added(&mut self, entry: EntryKey, qos: Qos) {
        self.is_exhausted = false;
        let is_first_qos0 = qos == Qos::AtMostOnce && self.qos0 == Qos0::Absent;
        let first = self.victims.front();
        if is_first_qos0 || first.is_some_and(|(first, _)| first.priority > entry.priority) {
            self.victims.clear();
        }
        if qos == Qos::AtMostOnce {
            self.qos0 = Qos0::Possible;
        }
    }

    /// The next entry to evict, its size, and its QoS, with 2 reported as 1. `None` if the store must be read first.
    pub(crate) fn next(&mut self) -> Option<(EntryPlace, u64, Qos)> {
        let (place, bytes) = self.victims.pop_front()?;
        if self.victims.is_empty() {
            // Free the allocation.
            self.victims = VecDeque::new();
        }
        let (last, qos) = match self.qos0 {
            Qos0::Absent => (&mut self.last_other, Qos::AtLeastOnce),
            Qos0::Possible | Qos0::Reading => (&mut self.last_qos0, Qos::AtMostOnce),
        };
        *last = Some(place.key());
        Some((place, bytes, qos))
    }

    /// The parameters of the next read: whether it is limited to QoS 0, and its cursor.
    pub(crate) fn next_read(&mut self) -> (bool, Option<EntryKey>) {
        if self.qos0 == Qos0::Absent {
            return (false, self.last_other);
        }
        self.qos0 = Qos0::Reading;
        (true, self.last_qos0)
    }

    /// Takes the store's answer; false if there is nothing to drop.
    pub(crate) fn answered(&mut self, only_qos0: bool, victims: Vec<(EntryPlace, u64)>) -> bool {
        if only_qos0 && victims.is_empty() && self.qos0 == Qos0::Reading {
            self.qos0 = Qos0::Absent;
        } else if only_qos0 || self.qos0 == Qos0::Absent {
            self.victims = victims.into();
            self.is_exhausted = !only_qos0 && self.victims.is_empty();
            return !self.is_exhausted;
        }
        true
    }
}

/// Whether a queue on the disk has entries of QoS 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Qos0 {
    #[default]
    Possible,
    /// A read is outstanding, and no QoS 0 entry has been added since.
    Reading,
    Absent,
}
