//! An on-disk key-value table for threads that may block.
//!
//! It is independent of the store and its threads, so it never delays a shard. Its memory use is bounded regardless
//! of its size.

mod backup;

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBRecoveryMode, ErrorKind, Options,
    ReadOptions, WriteBatch, WriteOptions,
};
use store_model::Visit;
use thiserror::Error;

pub(crate) use self::backup::Loader;
use crate::disk::is_out_of_space;
use crate::{families, open_files, wal};

/// Size of one memtable. Full: it is flushed while the next one fills.
const MEMTABLE_BYTES: usize = 4 << 20;

/// Files in level 0 that start a compaction. Each spans most of the table, which the compaction then rewrites.
const LEVEL0_FILES: i32 = 8;

/// The fewest keys for which a scan can be cheaper than lookups.
const SCAN_KEYS_MIN: usize = 16;

/// Entries that a scan may pass between two wanted keys. Full: the remaining keys are looked up one by one.
const SCAN_GAP_MAX: u64 = 16;

/// The error text for a directory that another process has locked.
const IN_USE: &str = "it is in use by another process";

/// A failed table operation, with the database's error text. No change was applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}: {reason}", folder.display())]
pub struct KvTableError {
    folder: PathBuf,
    reason: String,
}

/// A key and its new value; `None` deletes the key.
pub type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// Receives the index of a key, and its value if it has one.
type VisitValue<'v> = dyn FnMut(usize, Option<&[u8]>) -> ControlFlow<()> + 'v;

/// An ordered, thread-safe key-value table.
pub struct KvTable {
    // Declared first, so that it closes before the lock is released.
    rocks: Arc<DB>,
    folder: PathBuf,
    failure: OnceLock<KvTableError>,
    _lock: File,
}

impl std::fmt::Debug for KvTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut table = f.debug_struct("KvTable");
        table.field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl KvTable {
    /// Opens or creates the table in `folder` and locks it. Only the process's user may read the directory.
    /// `cache_bytes` bounds the block cache, including indexes and filters.
    ///
    /// # Errors
    ///
    /// [`KvTableError`], also if another process holds the lock.
    pub fn open(folder: &Path, cache_bytes: usize) -> Result<Self, KvTableError> {
        let failed = |reason: String| KvTableError {
            folder: folder.into(),
            reason,
        };
        let made = fs::create_dir_all(folder);
        let restricted =
            made.and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o700)));
        restricted.map_err(|error| failed(error.to_string()))?;
        let lock = lock(folder).map_err(|error| failed(error.to_string()))?;
        wal::salvage(folder).map_err(|error| failed(error.to_string()))?;
        let rocks = DB::open(&options(cache_bytes), folder).map_err(|error| {
            let reason = error.into_string();
            // RocksDB has no error kind for a held lock.
            let is_locked = reason.contains("lock file");
            failed(if is_locked { IN_USE.to_owned() } else { reason })
        });
        let table = Self {
            rocks: Arc::new(rocks?),
            folder: folder.into(),
            failure: OnceLock::new(),
            _lock: lock,
        };
        table
            .register()
            .map_err(|error| failed(error.to_string()))?;
        Ok(table)
    }

    /// Returns the value of `key`.
    ///
    /// # Errors
    ///
    /// [`KvTableError`].
    pub fn find(&self, key: &[u8]) -> Result<Option<Vec<u8>>, KvTableError> {
        let found = self.rocks.get(key);
        found.map_err(|error| self.failed(error))
    }

    /// Visits the values of `keys` in their order, until `visit` breaks. Ascending keys that are close together take one scan.
    ///
    /// # Errors
    ///
    /// [`KvTableError`]; some values may have been visited.
    pub fn find_each(
        &self,
        keys: &[&[u8]],
        visit: &mut VisitValue<'_>,
    ) -> Result<(), KvTableError> {
        let ControlFlow::Continue(visited) = self.scan_for(keys, visit) else {
            return Ok(());
        };
        for (index, key) in keys.iter().enumerate().skip(visited) {
            if visit(index, self.find(key)?.as_deref()).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Visits as many of the first `keys` as a scan reaches cheaply and without an error, and returns their number.
    fn scan_for(&self, keys: &[&[u8]], visit: &mut VisitValue<'_>) -> ControlFlow<(), usize> {
        if keys.len() < SCAN_KEYS_MIN || !keys.is_sorted() {
            return ControlFlow::Continue(0);
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound([keys[keys.len() - 1], &[0]].concat());
        options.set_max_skippable_internal_keys(SCAN_GAP_MAX);
        let mut entries = self.rocks.raw_iterator_opt(options);
        entries.seek(keys[0]);
        for (index, key) in keys.iter().enumerate() {
            let mut gap = 0;
            while gap < SCAN_GAP_MAX && entries.key().is_some_and(|found| found < *key) {
                entries.next();
                gap += 1;
            }
            if gap == SCAN_GAP_MAX || entries.status().is_err() {
                return ControlFlow::Continue(index);
            }
            let entry = entries.item().filter(|(found, _)| found == key);
            visit(index, entry.map(|(_, value)| value))?;
        }
        ControlFlow::Continue(keys.len())
    }

    /// Visits the entries after the key `after` in order, until `visit` breaks.
    ///
    /// # Errors
    ///
    /// [`KvTableError`]; some entries may have been visited.
    pub fn walk(&self, after: &[u8], visit: &mut Visit<'_>) -> Result<(), KvTableError> {
        let mut entries = self.rocks.raw_iterator();
        entries.seek(after);
        if entries.key() == Some(after) {
            entries.next();
        }
        while let Some((key, value)) = entries.item() {
            if visit(key, value).is_break() {
                return Ok(());
            }
            entries.next();
        }
        entries.status().map_err(|error| self.failed(error))
    }

    /// Applies the changes atomically and syncs them.
    ///
    /// # Errors
    ///
    /// [`KvTableError`].
    pub fn change<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
    ) -> Result<(), KvTableError> {
        let mut batch = WriteBatch::default();
        for (key, value) in entries {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(true);
        let written = self.rocks.write_opt(batch, &options);
        written.map_err(|error| {
            let is_io = error.kind() == ErrorKind::IOError;
            let error = self.failed(error);
            if is_io && !is_out_of_space(&error.reason) {
                self.failure.get_or_init(|| error.clone());
            }
            error
        })
    }

    /// The I/O error after which the table takes no writes until it is reopened. A full disk does not count, because
    /// writes resume by themselves. Nor does corruption, which reopening does not repair.
    #[must_use]
    pub fn failure(&self) -> Option<&KvTableError> {
        self.failure.get()
    }

    fn failed(&self, error: rocksdb::Error) -> KvTableError {
        KvTableError {
            folder: self.folder.clone(),
            reason: error.into_string(),
        }
    }
}

/// Locks a table's directory. The database takes its own lock too late to cover WAL salvage, and not at all when
/// read-only.
fn lock(folder: &Path) -> io::Result<File> {
    let file = File::open(folder)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(io::Error::other(IN_USE)),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn options(cache_bytes: usize) -> Options {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(cache_bytes));
    tables.set_cache_index_and_filter_blocks(true);
    tables.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // Most lookups of missing keys then need no disk read.
    tables.set_bloom_filter(10.0, false);
    // Partitioned, because a large file's filter would not fit in the cache and would be reread for each key.
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    tables.set_partition_filters(true);
    tables.set_pin_top_level_index_and_filter(true);
    let mut options = families::base_options();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&tables);
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_level_zero_file_num_compaction_trigger(LEVEL0_FILES);
    options.set_level_compaction_dynamic_level_bytes(true);
    // Recovery stops at the first torn write, as left by a power loss.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_max_open_files(open_files::of_others());
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_stats_dump_period_sec(0);
    options
}
