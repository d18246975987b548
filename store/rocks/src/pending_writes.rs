//! Keeps snapshots consistent while several threads write.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use rocksdb::DB;

/// The writes in progress.
///
/// With `unordered_write`, `RocksDB` publishes a write's sequence numbers once it is in the WAL, before its records are in
/// the memtables. A snapshot of that moment would show half of an atomic batch.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    /// For each, the last sequence number before it. There is at most one per writer thread.
    starts: Mutex<Vec<u64>>,
    finished: Condvar,
}

impl PendingWrites {
    /// Runs `write`. All earlier writes must be in the WAL.
    pub(crate) fn track<T>(&self, rocks: &DB, write: impl FnOnce() -> T) -> T {
        let start = rocks.latest_sequence_number();
        let mut starts = self.lock();
        assert!(
            !starts.contains(&start),
            "writes enter the WAL one at a time"
        );
        starts.push(start);
        drop(starts);
        let result = write();
        self.lock().retain(|other| *other != start);
        self.finished.notify_all();
        result
    }

    /// Waits until all existing snapshots are complete. A write that still waits for the disk is in none of them.
    pub(crate) fn wait_for_published(&self, rocks: &DB) {
        let published = rocks.latest_sequence_number();
        let is_incomplete = |starts: &mut Vec<u64>| starts.iter().any(|start| *start < published);
        drop(self.finished.wait_while(self.lock(), is_incomplete));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<u64>> {
        self.starts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
