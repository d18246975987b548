//! Backup, check, repair and restore of key-value tables.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{DB, IteratorMode, WriteBatch, WriteOptions};

use super::{KvTable, KvTableError, lock, options};
use crate::checkpoint::sync_folder;
use crate::data_dir::{copy_file, create_private};
use crate::incident::Incident;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::{Existing, wal};

/// The file that marks a KV table as restored, see [`KvTable::is_restored`].
const RESTORED: &str = "RESTORED";

/// Cache of a KV table that is only copied.
const CACHE_BYTES: usize = 4 << 20;

/// The KV tables that this process has open, so that a backup finds them by their folders without knowing their owners.
static OPEN: Mutex<Vec<(PathBuf, Weak<DB>)>> = Mutex::new(Vec::new());

impl KvTable {
    /// The prefix under which the owner of a table remembers a key that it has changed or deleted. A restore that keeps
    /// existing entries also keeps such a key deleted.
    pub const VERSION_PREFIX: u8 = 0xFE;

    /// Whether the content comes from a backup, wholly or merged with what was there. The owner must rebuild whatever
    /// it derives from the entries, such as counts and replication state, and then call [`Self::finish_restore`].
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.folder.join(RESTORED).exists()
    }

    /// Ends [`Self::is_restored`].
    ///
    /// # Errors
    ///
    /// If the folder can't be written.
    pub fn finish_restore(&self) -> io::Result<()> {
        if self.is_restored() {
            fs::remove_file(self.folder.join(RESTORED))?;
            sync_folder(&self.folder)?;
        }
        Ok(())
    }

    pub(super) fn register(&self) -> io::Result<()> {
        let folder = self.folder.canonicalize()?;
        let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|(_, rocks)| rocks.strong_count() > 0);
        open.push((folder, Arc::downgrade(&self.rocks)));
        Ok(())
    }

    /// Whether a folder holds a KV table, damaged or not.
    pub(crate) fn is_in(folder: &Path) -> bool {
        ["CURRENT", "IDENTITY"]
            .iter()
            .any(|name| folder.join(name).is_file())
    }

    /// Opens a KV table that no process has open, and writes nothing.
    ///
    /// # Errors
    ///
    /// [`KvTableError`], also if it does not exist.
    pub fn open_to_read(folder: &Path) -> Result<Self, KvTableError> {
        let failed = |reason: String| KvTableError {
            folder: folder.into(),
            reason,
        };
        let lock = lock(folder).map_err(|error| failed(error.to_string()))?;
        let rocks = DB::open_for_read_only(&options(CACHE_BYTES), folder, false);
        Ok(Self {
            rocks: Arc::new(rocks.map_err(|error| failed(error.into_string()))?),
            folder: folder.into(),
            failure: OnceLock::new(),
            _lock: lock,
        })
    }

    /// Passes every entry to `visit`, that of the empty key included.
    pub(crate) fn entries(&self, visit: &mut VisitEntry<'_>) -> io::Result<()> {
        for entry in self.rocks.iterator(IteratorMode::Start) {
            let (key, value) = entry.map_err(|error| io::Error::other(self.failed(error)))?;
            visit(&key, &value)?;
        }
        Ok(())
    }

    /// Makes a consistent copy in the new folder `to`, whether or not this process has the KV table open.
    pub(crate) fn snapshot(folder: &Path, to: &Path) -> io::Result<()> {
        let wanted = folder.canonicalize()?;
        let open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        let mut same = open.iter().filter(|(folder, _)| *folder == wanted);
        let rocks = same.find_map(|(_, rocks)| rocks.upgrade());
        drop(open);
        if let Some(rocks) = rocks {
            let checkpoint = Checkpoint::new(&*rocks).map_err(io::Error::other)?;
            checkpoint.create_checkpoint(to).map_err(io::Error::other)?;
        } else {
            let _lock = lock(folder)?;
            create_private(to)?;
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    copy_file(&entry.path(), &to.join(entry.file_name()))?;
                }
            }
        }
        mark_restored(to)
    }

    /// Reads a whole KV table that no process has open; the error describes the damage.
    pub(crate) fn check(folder: &Path) -> io::Result<()> {
        let table = Self::open_to_read(folder).map_err(io::Error::other)?;
        match wal::scan(folder)? {
            Some(damage) => Err(io::Error::other(damage.to_string())),
            None => table.entries(&mut |_, _| Ok(())),
        }
    }

    /// The error that reading a whole KV table meets, if it reports damage. No process may have the table open.
    #[must_use]
    pub fn find_damage(folder: &Path) -> Option<String> {
        let table = Self::open_to_read(folder).map_err(io::Error::other);
        let read = table.and_then(|table| table.entries(&mut |_, _| Ok(())));
        let text = read.err().filter(|_| Self::is_in(folder))?.to_string();
        (text.contains("Corruption") || text.contains("No such file")).then_some(text)
    }

    /// Moves a damaged KV table out of the way, and keeps it with a [report](crate::damage_reports).
    ///
    /// # Errors
    ///
    /// If the data directory can't be written.
    pub fn set_aside(folder: &Path, report: &str) -> io::Result<()> {
        Incident::create(folder)?.keep(folder, report)
    }

    /// Makes a usable KV table in the new folder `to` of what is readable in `folder`; describes the damage, if any.
    pub(crate) fn repair(folder: &Path, to: &Path) -> io::Result<Option<String>> {
        Self::snapshot(folder, to)?;
        let Err(damage) = Self::check(folder) else {
            return Ok(None);
        };
        wal::salvage(to)?;
        // The original has the damaged logs.
        crate::swap::clear(&to.with_extension(wal::DAMAGED))?;
        let table = Self::open_to_read(to).map_err(io::Error::other);
        if table
            .and_then(|table| table.entries(&mut |_, _| Ok(())))
            .is_err()
        {
            DB::repair(&options(CACHE_BYTES), to).map_err(io::Error::other)?;
        }
        // Recovery moves the salvaged logs into tables.
        Self::open(to, CACHE_BYTES).map_err(io::Error::other)?;
        Ok(Some(damage.to_string()))
    }
}

type VisitEntry<'v> = dyn FnMut(&[u8], &[u8]) -> io::Result<()> + 'v;

fn mark_restored(folder: &Path) -> io::Result<()> {
    File::create(folder.join(RESTORED))?;
    sync_folder(folder)
}

/// Adds entries of a backup to a KV table, in batches.
pub(crate) struct Loader {
    table: KvTable,
    existing: Existing,
    batch: WriteBatch,
}

impl Loader {
    pub(crate) fn open(folder: &Path, existing: Existing) -> io::Result<Self> {
        let table = KvTable::open(folder, CACHE_BYTES).map_err(io::Error::other)?;
        mark_restored(folder)?;
        Ok(Self {
            table,
            existing,
            batch: WriteBatch::default(),
        })
    }

    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let lacks = |key: &[u8]| {
            let found = self.table.find(key).map_err(io::Error::other);
            found.map(|value| value.is_none())
        };
        if self.existing == Existing::Replace
            || (lacks(key)? && lacks(&[&[KvTable::VERSION_PREFIX][..], key].concat())?)
        {
            self.batch.put(key, value);
        }
        if self.batch.size_in_bytes() >= IMPORT_GROUP_BYTES {
            self.write()?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.write()
    }

    fn write(&mut self) -> io::Result<()> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        let written = self
            .table
            .rocks
            .write_opt(core::mem::take(&mut self.batch), &options);
        written.map_err(|error| io::Error::other(self.table.failed(error)))
    }
}
