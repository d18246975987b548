//! The open `RocksDB` database under a store.

use std::fs::File;
use std::num::NonZeroUsize;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::{Duration, Instant};

use rocksdb::{ColumnFamily, DB};
use store_model::{Answer, Family, Read, Reader, Source, Visit, WallClock};
use tracing::error;

use crate::AppendListener;
use crate::pending_writes::PendingWrites;
use crate::swap::TemporaryFolder;
use crate::view::View;
use crate::{Group, ReadError};

/// Database options that an operator can configure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Memory budget for memtables (up to three quarters) and the block cache, including indexes and filters. Writes
    /// during a flush may briefly exceed it.
    pub memory_bytes: usize,
    /// Free disk space that is outside the budget. Half of it is for the writes of consumers and deletions. Below that
    /// the store is [`Full`](store_model::StoreState::Full), which leaves the rest for flushes and compaction.
    pub reserve_bytes: u64,
    /// Number of threads that write a large group. Flushes and compactions get threads in proportion.
    pub writers: NonZeroUsize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            memory_bytes: 32 << 20,
            reserve_bytes: 1 << 30,
            writers: NonZeroUsize::MIN,
        }
    }
}

/// A store's database, opened exclusively by this process.
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct Database {
    // Declared first, so that it closes before the lock is released.
    rocks: DB,
    path: PathBuf,
    options: Options,
    /// Damaged records not yet passed to the garbage collector.
    damaged: Mutex<Vec<(Family, Vec<u8>)>>,
    /// Reads that met a damaged block, and blocks that were salvaged for reading.
    pub(crate) damaged_blocks: AtomicU64,
    /// The error that has requested a rebuild. The store then fails.
    pub(crate) damage: OnceLock<String>,
    /// The writer thread, once the store runs.
    pub(crate) writer: OnceLock<Thread>,
    /// Whether it is the store of a cluster node.
    pub(crate) is_replica: bool,
    /// Whether the cluster was asked before this start, and could not replace it.
    pub(crate) is_kept: bool,
    /// Whether other nodes have all its partitions, as far as is known.
    pub(crate) has_other_copies: AtomicBool,
    pub(crate) is_read_only: bool,
    /// Whether the store is known to be damaged, and could not be rebuilt.
    pub(crate) is_rebuild_postponed: bool,
    /// The folder of a salvaged copy that is read instead of the store, and the number of blocks that it lacks.
    pub(crate) salvaged: Option<(TemporaryFolder, u64)>,
    opened_at: Instant,
    /// When free space was last confirmed, in milliseconds since opening; 0 if never.
    pub(crate) space_checked_ms: AtomicU64,
    /// Per family, the estimated bytes deleted by range since its last pass began.
    pub(crate) cleared_bytes: [AtomicU64; Family::ALL.len()],
    /// The log entries trimmed since the last pass over the logs began.
    pub(crate) trimmed_entries: AtomicU64,
    /// Whether the WAL has unsynced writes.
    pub(crate) has_unsynced: AtomicBool,
    /// `None` with a single writer, whose writes become visible atomically.
    pub(crate) pending_writes: Option<PendingWrites>,
    pub(crate) on_append: OnceLock<AppendListener>,
    pub(crate) is_volatile: bool,
    pub(crate) lock: Option<File>,
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut database = f.debug_struct("Database");
        database.field("path", &self.path).finish_non_exhaustive()
    }
}

impl Database {
    pub(crate) fn new(rocks: DB, path: PathBuf, options: Options, lock: Option<File>) -> Self {
        Self {
            rocks,
            path,
            options,
            damaged: Mutex::default(),
            damaged_blocks: AtomicU64::new(0),
            damage: OnceLock::new(),
            writer: OnceLock::new(),
            is_replica: false,
            is_kept: false,
            has_other_copies: AtomicBool::new(false),
            is_read_only: false,
            is_rebuild_postponed: false,
            salvaged: None,
            opened_at: Instant::now(),
            space_checked_ms: AtomicU64::new(0),
            cleared_bytes: Family::ALL.map(|_| AtomicU64::new(0)),
            trimmed_entries: AtomicU64::new(0),
            has_unsynced: AtomicBool::new(false),
            pending_writes: (options.writers.get() > 1).then(PendingWrites::default),
            on_append: OnceLock::new(),
            is_volatile: false,
            lock,
        }
    }

    /// Executes a read on the calling thread, for loading state before the shards run. Thread-safe. Damaged records
    /// are quarantined when a [`Store`](crate::Store) starts.
    #[must_use]
    pub fn read(&self, read: &Read, clock: WallClock) -> Answer {
        let view = View::of(self);
        let mut reader = Reader::new(&view, clock);
        let answer = reader.answer(read);
        let damaged = reader.take_damaged();
        if !damaged.is_empty() {
            self.damaged_keys().extend(damaged);
        }
        answer.unwrap_or_else(|error| {
            error!(code = "store_unreadable", %error, "The store can't be read");
            Answer::Unreadable
        })
    }

    /// Visits a snapshot of a family's raw records in key order, for checks and copies.
    ///
    /// # Errors
    ///
    /// [`ReadError`]; some records may have been visited.
    pub fn walk(&self, family: Family, visit: &mut Visit<'_>) -> Result<(), ReadError> {
        View::of(self).walk(family, &[], Bound::Unbounded, visit)
    }

    /// The number of blocks that a salvaged copy lacks.
    pub(crate) fn lost_blocks(&self) -> u64 {
        self.salvaged.as_ref().map_or(0, |(_, lost)| *lost)
    }

    /// An empty write group.
    pub(crate) fn group(&self) -> Group<'_> {
        Group::new(Family::ALL.map(|family| self.family(family)))
    }

    pub(crate) fn take_damaged(&self) -> Vec<(Family, Vec<u8>)> {
        std::mem::take(&mut self.damaged_keys())
    }

    pub(crate) fn family(&self, family: Family) -> &ColumnFamily {
        let handle = self.rocks.cf_handle(family.name());
        // A store of an older format that is opened read-only lacks the later families; `default` is always empty.
        let handle = handle.or_else(|| self.rocks.cf_handle("default"));
        handle.expect("every family was opened")
    }

    pub(crate) const fn rocks(&self) -> &DB {
        &self.rocks
    }

    /// The database directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Time since it was opened.
    pub(crate) fn uptime(&self) -> Duration {
        self.opened_at.elapsed()
    }

    pub(crate) const fn writers(&self) -> usize {
        self.options.writers.get()
    }

    pub(crate) const fn reserve_bytes(&self) -> u64 {
        self.options.reserve_bytes
    }

    /// The free space below which nothing is written.
    pub(crate) const fn floor_bytes(&self) -> u64 {
        self.options.reserve_bytes / 2
    }

    pub(crate) fn damaged_keys(&self) -> std::sync::MutexGuard<'_, Vec<(Family, Vec<u8>)>> {
        // The list stays valid even if a thread panicked with the lock held.
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
