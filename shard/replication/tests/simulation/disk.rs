//! The store of one replica: writes take effect in order, and a crash loses those that are not synced.

use core::ops::Range;
use std::collections::VecDeque;

use shard_replication::{Entry, Log, LogId, LogIndex, WriteId};

#[derive(Clone, Default)]
pub(super) struct Contents {
    pub(super) log: Vec<Entry>,
    pub(super) applied: u64,
}

impl Contents {
    pub(super) fn read(&self, indexes: &Range<u64>) -> &[Entry] {
        &self.log[length(indexes.start - 1)..length(indexes.end - 1)]
    }

    pub(super) fn recover(&self) -> Log {
        let ids = self
            .log
            .iter()
            .map(|entry| entry.epoch)
            .zip((1..).map(LogIndex));
        let mut epochs: Vec<_> = ids.map(|(epoch, index)| LogId { epoch, index }).collect();
        epochs.dedup_by_key(|id| id.epoch);
        Log::recover(
            epochs,
            LogIndex(self.log.len() as u64),
            LogIndex(self.applied),
        )
    }

    fn execute(&mut self, operation: &Operation) {
        match operation {
            Operation::Write(_, after, entries) => {
                self.log.splice(length(*after).., entries.iter().cloned());
            }
            Operation::Apply(indexes) => {
                assert_eq!(
                    indexes.start,
                    self.applied + 1,
                    "each entry is applied once"
                );
                self.applied = indexes.end - 1;
            }
        }
    }
}

pub(super) enum Operation {
    Write(WriteId, u64, Vec<Entry>),
    Apply(Range<u64>),
}

#[derive(Default)]
pub(super) struct Disk {
    pub(super) synced: Contents,
    /// What a read sees.
    pub(super) current: Contents,
    pending: VecDeque<Operation>,
}

impl Disk {
    pub(super) fn submit(&mut self, operation: Operation) {
        self.current.execute(&operation);
        self.pending.push_back(operation);
    }

    /// Syncs up to `count` operations, and returns the last write among them.
    pub(super) fn sync(&mut self, count: usize) -> Option<WriteId> {
        let mut last = None;
        for operation in self.pending.drain(..count.min(self.pending.len())) {
            self.synced.execute(&operation);
            if let Operation::Write(id, ..) = operation {
                last = Some(id);
            }
        }
        last
    }

    pub(super) fn lose_power(&mut self) {
        self.pending.clear();
        self.current = self.synced.clone();
    }
}

pub(super) fn length(index: u64) -> usize {
    usize::try_from(index).expect("the log is in memory")
}
