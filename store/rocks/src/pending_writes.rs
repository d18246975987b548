//! Makes `RocksDB`'s `unordered_write` safe for snapshots and for recovery from a full device.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use rocksdb::{DB, Error, ErrorKind, WaitForCompactOptions, WriteBatch, WriteOptions};

/// The writes in progress.
///
/// With `unordered_write`, `RocksDB` publishes a write's sequence numbers once it is in the WAL, before its records are in
/// the memtables. A snapshot of that moment would show half of an atomic batch.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    /// For each, the last sequence number before it. There is at most one per writer thread.
    starts: Mutex<Vec<u64>>,
    finished: Condvar,
    /// Whether a write was refused, and the database has not been seen healthy since.
    is_stopped: AtomicBool,
}

impl PendingWrites {
    /// Writes a batch. All earlier ones must be in the WAL.
    ///
    /// `options` must not ask for an insert hint, which `RocksDB` shares between records and range tombstones.
    pub(crate) fn write(
        &self,
        rocks: &DB,
        batch: WriteBatch,
        options: &WriteOptions,
    ) -> Result<(), Error> {
        // In this mode a refused write counts as a new error, which aborts the recovery from the old one.
        if self.is_stopped.load(Ordering::Relaxed) {
            check_health(rocks)?;
            self.is_stopped.store(false, Ordering::Relaxed);
        }
        let start = rocks.latest_sequence_number();
        let mut starts = self.lock();
        assert!(
            !starts.contains(&start),
            "writes enter the WAL one at a time"
        );
        starts.push(start);
        drop(starts);
        let result = rocks.write_opt(batch, options);
        self.is_stopped.fetch_or(result.is_err(), Ordering::Relaxed);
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

/// Fails with the database's background error, if it has one. The binding has no direct way to ask.
fn check_health(rocks: &DB) -> Result<(), Error> {
    let mut options = WaitForCompactOptions::default();
    // In microseconds; 0 would wait without a limit.
    options.set_timeout(1);
    match rocks.wait_for_compact(&options) {
        Err(error) if error.kind() == ErrorKind::TimedOut => Ok(()),
        result => result,
    }
}
