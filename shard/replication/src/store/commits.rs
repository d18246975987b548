//! Tracks which of the journal's batches are committed, and holds reads behind the others.

use std::collections::VecDeque;

use store_model::{Read, RequestId, Sequence};

use super::disk::LocalBatch;
use crate::log_index::LogIndex;
use crate::map::PartitionId;

/// Bounded by the batches and reads that a journal may have outstanding.
#[derive(Debug, Default)]
pub(super) struct Commits {
    last: Sequence,
    /// The first batch that must not be reported as durable yet: see `ReplicatedStore::hold`.
    held: Option<Sequence>,
    /// The log entries of the batches, in order, with their indexes.
    entries: VecDeque<(Sequence, PartitionId, LogIndex)>,
    /// Each batch, with the batch of the local store that holds the unreplicated operations up to it.
    batches: VecDeque<(Sequence, LocalBatch)>,
    reads: VecDeque<(Sequence, RequestId, Read)>,
}

impl Commits {
    pub(super) fn add_batch(&mut self, sequence: Sequence, local: LocalBatch) {
        debug_assert!(sequence > self.last, "the journal's batches are in order");
        self.last = sequence;
        self.batches.push_back((sequence, local));
    }

    /// Adds an entry of the last batch.
    pub(super) fn add_entry(&mut self, partition: PartitionId, index: LogIndex) {
        self.entries.push_back((self.last, partition, index));
    }

    pub(super) const fn hold(&mut self, first: Option<Sequence>) {
        self.held = first;
    }

    pub(super) fn add_read(&mut self, id: RequestId, read: Read) {
        self.reads.push_back((self.last, id, read));
    }

    /// Stops waiting for the entries of a partition that this node no longer leads.
    pub(super) fn abandon(&mut self, partition: PartitionId) {
        self.entries.retain(|(_, other, _)| *other != partition);
    }

    /// Returns the last batch that has become both committed and durable.
    pub(super) fn advance(
        &mut self,
        applied: impl Fn(PartitionId) -> LogIndex,
        durable: LocalBatch,
    ) -> Option<Sequence> {
        while self
            .entries
            .pop_front_if(|(_, id, index)| *index <= applied(*id))
            .is_some()
        {}
        let committed = self.committed();
        let is_done = |(batch, local): &mut (Sequence, LocalBatch)| {
            *batch <= committed && *local <= durable && self.held.is_none_or(|held| *batch < held)
        };
        let done = core::iter::from_fn(|| self.batches.pop_front_if(is_done));
        done.last().map(|(batch, _)| batch)
    }

    /// Takes a read whose preceding entries are all applied.
    pub(super) fn next_read(&mut self) -> Option<(RequestId, Read)> {
        let committed = self.committed();
        let (_, id, read) = self.reads.pop_front_if(|(after, ..)| *after <= committed)?;
        Some((id, read))
    }

    fn committed(&self) -> Sequence {
        self.entries
            .front()
            .map_or(self.last, |(batch, ..)| Sequence(batch.0 - 1))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.held.is_none()
            && self.entries.is_empty()
            && self.batches.is_empty()
            && self.reads.is_empty()
    }
}
