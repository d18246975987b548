//! What a replica knows about its log. The entries themselves are in the store.

use std::collections::VecDeque;

use bytes::Bytes;
use cluster_link::link::Epoch;

use crate::log_index::LogIndex;
use crate::protocol::{Output, WriteId};

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The epoch of the leader that appended it.
    pub epoch: Epoch,
    /// Opaque to replication. Empty in the first entry of each epoch.
    pub data: Bytes,
}

/// Identifies an entry. Two logs that share one are equal up to it. The default precedes the first entry of every log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogId {
    /// The entry's epoch.
    pub epoch: Epoch,
    /// Its position.
    pub index: LogIndex,
}

/// The epochs of a log's entries, and how far it is synced and committed. The default is an empty log.
#[derive(Debug, Default)]
pub struct Log {
    /// The first entry of each epoch.
    epochs: Vec<LogId>,
    /// The last index that is no longer stored. Its epoch is still known.
    trimmed: LogIndex,
    last: LogIndex,
    synced: LogIndex,
    committed: LogIndex,
    /// Unsynced writes, each with the last of its entries that has not been truncated since.
    writes: VecDeque<(WriteId, LogIndex)>,
    next_write: WriteId,
}

impl Log {
    /// Describes a stored log, given the first entry of each epoch, and its last and last applied index. All of it must be synced.
    ///
    /// # Panics
    ///
    /// If more entries are applied than stored.
    #[must_use]
    pub fn recover(epochs: Vec<LogId>, last: LogIndex, applied: LogIndex) -> Self {
        assert!(applied <= last, "applied entries are in the log");
        Self {
            epochs,
            last,
            synced: last,
            committed: applied,
            ..Self::default()
        }
    }

    pub(crate) const fn trimmed(&self) -> LogIndex {
        self.trimmed
    }

    pub(crate) fn trim(&mut self, through: LogIndex) {
        assert!(
            through <= self.committed,
            "only applied entries are trimmed"
        );
        let earlier = self.epochs.partition_point(|start| start.index <= through);
        self.epochs.drain(..earlier.saturating_sub(1));
        self.trimmed = through;
    }

    /// Forgets all entries and unsynced writes. The log continues after `start`.
    pub(crate) fn reset(&mut self, start: LogId) {
        *self = Self {
            epochs: vec![start],
            trimmed: start.index,
            last: start.index,
            committed: start.index,
            next_write: self.next_write,
            ..Self::default()
        };
    }

    pub(crate) const fn last(&self) -> LogIndex {
        self.last
    }

    pub(crate) const fn synced(&self) -> LogIndex {
        self.synced
    }

    pub(crate) const fn committed(&self) -> LogIndex {
        self.committed
    }

    /// The ID of the entry at `index`, from the last trimmed one to the last.
    pub(crate) fn id(&self, index: LogIndex) -> LogId {
        let start = self.epochs.iter().rfind(|start| start.index <= index);
        let epoch = start.map_or_default(|start| start.epoch);
        LogId { epoch, index }
    }

    /// Whether this log has, or had, an entry of the leader. Trimmed entries are committed, so they equal the leader's.
    pub(crate) fn contains(&self, id: LogId) -> bool {
        id.index < self.trimmed || (id.index <= self.last && self.id(id.index) == id)
    }

    /// Replaces everything after the index `after` with `entries`.
    pub(crate) fn write(&mut self, after: LogIndex, entries: Vec<Entry>, out: &mut Vec<Output>) {
        assert!(after >= self.committed, "committed entries never change");
        if after < self.last {
            self.truncate(after);
        }
        for entry in &entries {
            self.push(entry.epoch);
        }
        let id = self.next_write;
        self.next_write.0 += 1;
        self.writes.push_back((id, self.last));
        out.push(Output::Write { id, after, entries });
    }

    pub(crate) fn mark_synced(&mut self, through: WriteId) {
        while let Some((_, last)) = self.writes.pop_front_if(|(id, _)| *id <= through) {
            self.synced = last;
        }
    }

    pub(crate) fn commit(&mut self, through: LogIndex, out: &mut Vec<Output>) {
        debug_assert!(
            through <= self.last,
            "only entries of the log are committed"
        );
        if through > self.committed {
            out.push(Output::Apply(self.committed + 1..through + 1));
            self.committed = through;
        }
    }

    fn push(&mut self, epoch: Epoch) {
        self.last = self.last + 1;
        if self.epochs.last().is_none_or(|start| start.epoch != epoch) {
            let index = self.last;
            self.epochs.push(LogId { epoch, index });
        }
    }

    fn truncate(&mut self, after: LogIndex) {
        self.epochs.retain(|start| start.index <= after);
        self.last = after;
        self.synced = self.synced.min(after);
        for (_, last) in &mut self.writes {
            *last = after.min(*last);
        }
    }
}
