//! A list on the disk for threads that may wait for it: keys, and what is known of each.
//!
//! Apart from the store and its threads: nothing here delays a shard. However long the list, memory has one bound.

mod backup;

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBRecoveryMode, Direction, IteratorMode,
    Options, WriteBatch, WriteOptions,
};
use store_model::Visit;
use thiserror::Error;

pub(crate) use self::backup::Loader;
use crate::{families, open_files, wal};

/// Bytes of one memory table. Full: it is written out, while the next is filled.
const TABLE_BYTES: usize = 4 << 20;

/// What is said of a folder that another process has locked.
const IN_USE: &str = "it is in use by another process";

/// The disk does not do what a book needs, in the words of the database. What was to change has not.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}: {reason}", folder.display())]
pub struct BookError {
    folder: PathBuf,
    reason: String,
}

/// What becomes of a key: `None` removes it.
pub type Entry<'a> = (&'a [u8], Option<&'a [u8]>);

/// Keys in their order, with a text for each. Any number of threads may use it.
pub struct Book {
    // Closed before the lock is released.
    rocks: Arc<DB>,
    folder: PathBuf,
    _lock: File,
}

impl std::fmt::Debug for Book {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut book = f.debug_struct("Book");
        book.field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Book {
    /// Opens the book in a folder, for this process alone; there may be none. Nobody but the process's user may read it.
    /// `cache_bytes` bound the memory for what was read, indexes and filters included.
    ///
    /// # Errors
    ///
    /// [`BookError`], also if another process has it.
    pub fn open(folder: &Path, cache_bytes: usize) -> Result<Self, BookError> {
        let failed = |reason: String| BookError {
            folder: folder.into(),
            reason,
        };
        let made = fs::create_dir_all(folder);
        let closed = made.and_then(|()| fs::set_permissions(folder, Permissions::from_mode(0o700)));
        closed.map_err(|error| failed(error.to_string()))?;
        let lock = lock(folder).map_err(|error| failed(error.to_string()))?;
        wal::salvage(folder).map_err(|error| failed(error.to_string()))?;
        let rocks = DB::open(&options(cache_bytes), folder).map_err(|error| {
            let reason = error.into_string();
            // The database has no kind of its own for it.
            let is_locked = reason.contains("lock file");
            failed(if is_locked { IN_USE.to_owned() } else { reason })
        });
        let book = Self {
            rocks: Arc::new(rocks?),
            folder: folder.into(),
            _lock: lock,
        };
        book.register().map_err(|error| failed(error.to_string()))?;
        Ok(book)
    }

    /// What is known of a key.
    ///
    /// # Errors
    ///
    /// [`BookError`].
    pub fn find(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BookError> {
        let found = self.rocks.get(key);
        found.map_err(|error| self.failed(error))
    }

    /// Shows the keys behind `after` in their order, until `visit` breaks.
    ///
    /// # Errors
    ///
    /// [`BookError`]; some may have been shown.
    pub fn walk(&self, after: &[u8], visit: &mut Visit<'_>) -> Result<(), BookError> {
        let from = IteratorMode::From(after, Direction::Forward);
        for entry in self.rocks.iterator(from) {
            let (key, text) = entry.map_err(|error| self.failed(error))?;
            if *key != *after && visit(&key, &text).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Makes all of these changes or none. When this is over, they are on the disk.
    ///
    /// # Errors
    ///
    /// [`BookError`].
    pub fn change<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
    ) -> Result<(), BookError> {
        let mut batch = WriteBatch::default();
        for (key, text) in entries {
            match text {
                Some(text) => batch.put(key, text),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(true);
        let written = self.rocks.write_opt(batch, &options);
        written.map_err(|error| self.failed(error))
    }

    fn failed(&self, error: rocksdb::Error) -> BookError {
        BookError {
            folder: self.folder.clone(),
            reason: error.into_string(),
        }
    }
}

/// Locks a book's folder. The database's own lock comes too late for work on its logs, and readers don't take it.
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
    // Most who are looked for and not there cost no read.
    tables.set_bloom_filter(10.0, false);
    // In small pieces: the filter of a large file would not fit into the cache, and be read anew for each key.
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    tables.set_partition_filters(true);
    tables.set_pin_top_level_index_and_filter(true);
    let mut options = families::base_options();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&tables);
    options.set_write_buffer_size(TABLE_BYTES);
    options.set_level_compaction_dynamic_level_bytes(true);
    // The log ends at the first change that is not whole, as a loss of power leaves it.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_max_open_files(open_files::of_others());
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_stats_dump_period_sec(0);
    options
}
