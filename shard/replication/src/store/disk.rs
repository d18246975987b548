//! The queue of requests to the local store, which keeps within the limits of the store's ring.
//!
//! Every read of a shard passes through it, and so sees the committed entries that it holds.

use core::ops::Range;
use std::collections::{BTreeMap, VecDeque};

use store_model::limits::{BATCH_OPERATIONS_MAX, PENDING_READS_MAX, REQUESTS_MAX};
use store_model::{Batch, LogEntry, Operation, Read, RequestId, Sequence};
use wire_message::Instant;

use super::held::HeldEntries;
use crate::limits::RELEASED_BYTES_MAX;
use crate::log::LogId;
use crate::log_index::LogIndex;
use crate::map::PartitionId;

/// The number of a batch of the local store, unrelated to the [`Sequence`] of the journal's batches. The default precedes
/// the first, and so is always durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalBatch(u64);

/// A request for the driver to pass to the local store, in order.
#[derive(Debug)]
pub enum StoreRequest {
    /// A read.
    Read(RequestId, Read),
    /// A write.
    Write(Batch),
}

/// Bounded by the journal, and by the windows of the leaders that this shard follows. `T` is the purpose of a read.
#[derive(Debug)]
pub(super) struct Disk<T> {
    unsubmitted: VecDeque<Batch>,
    held: HeldEntries,
    /// Whether entries stay in `held` beyond the call that adds them.
    is_holding: bool,
    last: LocalBatch,
    durable: LocalBatch,
    /// The last batch that was submitted to be synced at once.
    urgent: LocalBatch,
    /// Each with the batch that it must follow.
    reads: VecDeque<(LocalBatch, T, Read)>,
    outstanding: BTreeMap<RequestId, T>,
    last_read: u32,
}

impl<T> Disk<T> {
    pub(super) fn new() -> Self {
        Self {
            unsubmitted: VecDeque::new(),
            held: HeldEntries::default(),
            is_holding: false,
            last: LocalBatch(0),
            durable: LocalBatch(0),
            urgent: LocalBatch(0),
            reads: VecDeque::new(),
            outstanding: BTreeMap::new(),
            last_read: 0,
        }
    }

    /// Queues an atomic write, and returns its batch.
    pub(super) fn write(
        &mut self,
        mut operations: impl ExactSizeIterator<Item = Operation>,
        urgent: bool,
    ) -> LocalBatch {
        // An atomic section of the journal can make a batch larger than the local store takes.
        while operations.len() > BATCH_OPERATIONS_MAX {
            let part: Vec<_> = operations.by_ref().take(BATCH_OPERATIONS_MAX).collect();
            self.write(part.into_iter(), false);
        }
        let operations = operations.inspect(|operation| {
            if let Operation::BeginSnapshot { partition }
            | Operation::ClearPartition { partition } = operation
            {
                self.held.discard(PartitionId(*partition));
            }
        });
        match self.unsubmitted.back_mut() {
            Some(open) if open.operations.len() + operations.len() <= BATCH_OPERATIONS_MAX => {
                open.operations.extend(operations);
                open.urgent |= urgent;
            }
            _ => {
                self.last.0 += 1;
                self.unsubmitted.push_back(Batch {
                    sequence: Sequence(self.last.0),
                    operations: operations.collect(),
                    urgent,
                });
            }
        }
        self.last
    }

    /// Applies a partition's next committed entry, at the latest before the next read of that partition.
    pub(super) fn apply(&mut self, id: PartitionId, index: LogIndex, entry: &LogEntry) {
        if self.held.push(id, index, entry) || !self.is_holding {
            self.release(id);
        }
        while let Some(id) = self.held.next_excess() {
            self.release(id);
        }
    }

    /// Deletes the entries after `after`, once those up to `through` are applied.
    pub(super) fn trim(&mut self, id: PartitionId, after: LogIndex, through: LogId) {
        self.held.push_trim(id, after, through);
        if !self.is_holding {
            self.release(id);
        }
    }

    /// Sets whether entries are held from now on. If not, those that are held are applied.
    pub(super) fn set_holding(&mut self, is_holding: bool) {
        if core::mem::replace(&mut self.is_holding, is_holding) && !is_holding {
            self.release_all(0..u16::MAX);
        }
    }

    /// Applies some of the entries that have been held long enough.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.held.set_time(now);
        let before = self.held.bytes();
        while before - self.held.bytes() < RELEASED_BYTES_MAX
            && let Some(id) = self.held.next_due()
        {
            self.release(id);
        }
    }

    /// Whether the last timeout has left some of them.
    pub(super) fn has_due_entries(&self) -> bool {
        self.held.next_due().is_some()
    }

    fn release_all(&mut self, mut partitions: Range<u16>) {
        while let Some(id) = self.held.first_in(partitions.clone()) {
            self.release(id);
            partitions.start = id.0 + 1;
        }
    }

    fn release(&mut self, id: PartitionId) {
        let operations = self.held.release(id);
        self.write(operations.into_iter(), false);
    }

    /// Queues a read that sees all writes and committed entries so far.
    pub(super) fn read(&mut self, purpose: T, read: Read) {
        self.release_all(read.partitions());
        self.reads.push_back((self.last, purpose, read));
    }

    pub(super) fn complete_read(&mut self, id: RequestId) -> Option<T> {
        self.outstanding.remove(&id)
    }

    pub(super) const fn durable(&self) -> LocalBatch {
        self.durable
    }

    pub(super) const fn set_durable(&mut self, through: Sequence) {
        self.durable = LocalBatch(through.0);
    }

    /// The last durable batch, if a later one waits for its sync.
    pub(super) fn pending_sync(&self) -> Option<LocalBatch> {
        (self.durable < self.urgent).then_some(self.durable)
    }

    /// The number of answered reads, if another waits for its answer.
    pub(super) fn pending_read(&self) -> Option<u32> {
        let waiting = u32::try_from(self.outstanding.len()).ok()?;
        (waiting > 0).then(|| self.last_read.wrapping_sub(waiting))
    }

    /// Drops the queued writes, which a failed store does not take.
    pub(super) fn discard_writes(&mut self) {
        self.unsubmitted.clear();
    }

    pub(super) fn next_request(&mut self) -> Option<StoreRequest> {
        let submitted = LocalBatch(self.last.0 - self.unsubmitted.len() as u64);
        let (pending, window) = (
            submitted.0 - self.durable.0,
            (REQUESTS_MAX - PENDING_READS_MAX) as u64,
        );
        if let Some(mut batch) = self.unsubmitted.pop_front_if(|_| pending < window) {
            batch.urgent |= pending > window / 2;
            if batch.urgent {
                self.urgent = LocalBatch(batch.sequence.0);
            }
            return Some(StoreRequest::Write(batch));
        }
        let has_room = self.outstanding.len() < PENDING_READS_MAX;
        let (_, purpose, read) = self
            .reads
            .pop_front_if(|(after, ..)| has_room && *after <= submitted)?;
        self.last_read = self.last_read.wrapping_add(1);
        self.outstanding.insert(RequestId(self.last_read), purpose);
        Some(StoreRequest::Read(RequestId(self.last_read), read))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unsubmitted.is_empty() && self.reads.is_empty()
    }
}

#[cfg(test)]
mod tests;
