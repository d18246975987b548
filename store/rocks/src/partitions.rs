//! Whether a store holds replicas, and whether they may lack writes that they have acknowledged.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use store_model::{Family, Source};

use crate::checkpoint::sync_folder;
use crate::repair::has_replicated;
use crate::view::View;
use crate::{Database, OpenError, Store};

/// The marker file of [`Database::has_lost_data`], next to the database. It is empty, unless the partitions may lack any
/// record, and not only the latest writes.
const LOST: &str = "lost-data";

/// The marker file of a salvage or rebuild, until the database is open and shows whether it has partitions. It then
/// becomes [`LOST`].
const SALVAGED: &str = "salvaged";

impl Database {
    /// Whether any partition has a log here. Reads the disk; an unreadable log counts.
    #[must_use]
    pub fn has_partitions(&self) -> bool {
        View::of(self).last_key(Family::Log, &[]) != Ok(None)
    }

    /// Whether the store had partitions when it was salvaged, rebuilt, repaired or copied as a checkpoint. Its
    /// replicas must then not count as in sync. [`Self::set_aside`] removes the mark.
    #[must_use]
    pub fn has_lost_data(&self) -> bool {
        is_lost(self.path())
    }
}

impl Store {
    /// See [`Database::has_partitions`]. Blocks, so shards must not call it.
    #[must_use]
    pub fn has_partitions(&self) -> bool {
        self.database.has_partitions()
    }

    /// See [`Database::has_lost_data`]. Blocks, so shards must not call it.
    #[must_use]
    pub fn has_lost_data(&self) -> bool {
        self.database.has_lost_data()
    }
}

/// Whether the database at `records` is marked, or that can't be ruled out.
pub(crate) fn is_lost(records: &Path) -> bool {
    records.with_file_name(LOST).try_exists().unwrap_or(true)
}

pub(crate) fn clear_lost(records: &Path) -> io::Result<()> {
    fs::remove_file(records.with_file_name(LOST))?;
    records.parent().map_or(Ok(()), sync_folder)
}

pub(crate) fn mark_lost(folder: &Path) -> io::Result<()> {
    mark(folder, LOST)
}

/// Like [`mark_salvaged`], for a store that may lack any record.
pub(crate) fn mark_rebuilt(folder: &Path) -> io::Result<()> {
    fs::write(folder.join(SALVAGED), "incomplete\n")?;
    mark_salvaged(folder)
}

pub(crate) fn is_incomplete(records: &Path) -> bool {
    let mark = records.with_file_name(LOST).metadata();
    mark.is_ok_and(|it| it.len() > 0)
}

/// Must precede the removal of the damage, so that a crash in between can't hide the loss.
pub(crate) fn mark_salvaged(folder: &Path) -> io::Result<()> {
    mark(folder, SALVAGED)
}

/// Turns the mark of a salvage into that of lost data, or removes it from a store without partitions.
pub(crate) fn resolve_salvage(folder: &Path, database: &Database) -> Result<(), OpenError> {
    let failed = |error| OpenError::Folder {
        folder: folder.into(),
        error,
    };
    let salvaged = folder.join(SALVAGED);
    if !salvaged.try_exists().map_err(failed)? {
        return Ok(());
    }
    let resolved = if has_replicated(database) == Ok(false) || is_incomplete(database.path()) {
        fs::remove_file(salvaged)
    } else {
        fs::rename(salvaged, folder.join(LOST))
    };
    resolved.and_then(|()| sync_folder(folder)).map_err(failed)
}

pub(crate) fn mark(folder: &Path, name: &str) -> io::Result<()> {
    let mut options = File::options();
    let file = options.append(true).create(true).open(folder.join(name))?;
    file.sync_all()?;
    sync_folder(folder)
}
