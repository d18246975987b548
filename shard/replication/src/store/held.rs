//! Committed entries wait here before they are applied, so that a message which is consumed at once is only in the log.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{LogEntry, NetEffect, Operation};
use wire_message::Instant;

use crate::limits::{HELD_BYTES_MAX, HELD_FOR, RELEASED_BYTES_MAX};
use crate::log::LogId;
use crate::log_index::LogIndex;
use crate::map::PartitionId;

/// What the local store has yet to apply and trim. The log is on disk, so a crash loses none of it.
#[derive(Debug, Default)]
pub(super) struct HeldEntries {
    partitions: BTreeMap<PartitionId, Held>,
    /// The partitions that hold something, oldest first.
    order: BTreeSet<(Instant, PartitionId)>,
    bytes: usize,
    /// The time of the last timeout.
    now: Instant,
}

#[derive(Debug, Default)]
struct Held {
    /// `None` if nothing is held.
    since: Option<Instant>,
    effect: NetEffect,
    bytes: usize,
    /// The last entry of `effect`.
    last: Option<LogIndex>,
    /// The last entry that the store has trimmed, and the last one that it is to trim.
    trim: Option<(LogIndex, LogId)>,
}

impl HeldEntries {
    /// Holds a partition's next entry. Returns whether it must be released at once.
    pub(super) fn push(&mut self, id: PartitionId, index: LogIndex, entry: &LogEntry) -> bool {
        // A restart reads the pooled messages of all unapplied entries, so those count too.
        let bytes = entry.size_bytes();
        self.bytes += bytes;
        let held = self.begin(id);
        (held.last, held.bytes) = (Some(index), held.bytes + bytes);
        held.effect.push(&entry.data) || held.bytes > RELEASED_BYTES_MAX
    }

    /// Holds a trim of entries that are held or applied.
    pub(super) fn push_trim(&mut self, id: PartitionId, after: LogIndex, through: LogId) {
        self.begin(id).trim.get_or_insert((after, through)).1 = through;
    }

    fn begin(&mut self, id: PartitionId) -> &mut Held {
        let held = self.partitions.entry(id).or_default();
        if held.since.is_none() {
            held.since = Some(self.now);
            self.order.insert((self.now, id));
        }
        held
    }

    pub(super) const fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The partition that has waited longest, if too much is held.
    pub(super) fn next_excess(&self) -> Option<PartitionId> {
        (self.bytes > HELD_BYTES_MAX).then(|| Some(self.order.first()?.1))?
    }

    /// The partition that has waited longest, if that is long enough.
    pub(super) fn next_due(&self) -> Option<PartitionId> {
        let &(since, id) = self.order.first()?;
        (since + HELD_FOR <= self.now).then_some(id)
    }

    /// The first of some partitions that holds something.
    pub(super) fn first_in(&self, ids: Range<u16>) -> Option<PartitionId> {
        let ids = PartitionId(ids.start)..PartitionId(ids.end.max(ids.start));
        let mut partitions = self.partitions.range(ids);
        Some(*partitions.find(|(_, held)| held.since.is_some())?.0)
    }

    /// Takes the operations that bring a partition up to date in the store.
    pub(super) fn release(&mut self, id: PartitionId) -> Vec<Operation> {
        let (partition, mut operations) = (id.0, Vec::new());
        let Some(held) = self.end(id) else {
            return operations;
        };
        operations.extend(held.last.take().map(|index| Operation::ApplyLog {
            partition,
            index: index.0,
            data: held.effect.take(),
        }));
        operations.extend(held.trim.take().map(|(after, last)| Operation::TrimLog {
            partition,
            after: after.0,
            through: last.index.0,
            epoch: last.epoch.0,
        }));
        operations
    }

    /// Forgets a partition whose records and log are deleted.
    pub(super) fn discard(&mut self, id: PartitionId) {
        self.end(id);
        self.partitions.remove(&id);
    }

    fn end(&mut self, id: PartitionId) -> Option<&mut Held> {
        let held = self.partitions.get_mut(&id)?;
        self.order.remove(&(held.since.take()?, id));
        self.bytes -= core::mem::take(&mut held.bytes);
        Some(held)
    }
}
