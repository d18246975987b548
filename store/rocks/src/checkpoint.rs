//! Checkpoints of a running store.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rocksdb::checkpoint::Checkpoint;
use thiserror::Error;

use crate::Database;
use crate::open::RECORDS;
use crate::partitions::mark_lost;

/// Why a checkpoint failed. The partial copy is removed and the store keeps running.
#[derive(Debug, Error)]
pub enum CheckpointError {
    /// The directory already exists, or cannot be created or synced.
    #[error("create the checkpoint directory {}", folder.display())]
    Folder {
        /// The directory.
        folder: PathBuf,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The database reported this error.
    #[error("copy the store: {0}")]
    Store(String),
}

impl Database {
    /// Creates a synced, usable copy of the store in the new directory `to`, whose parent must exist.
    ///
    /// Any thread that may block can call this while the store runs. Memtables are flushed first. Files are
    /// hard-linked on the same file system and copied otherwise, so a linked checkpoint uses space only as the store
    /// diverges from it. Fails while the store's disk is full.
    ///
    /// # Errors
    ///
    /// [`CheckpointError`].
    pub fn checkpoint(&self, to: &Path) -> Result<(), CheckpointError> {
        let failed = |error| CheckpointError::Folder {
            folder: to.into(),
            error,
        };
        let room = self.require_free(self.reserve_bytes());
        room.map_err(|error| CheckpointError::Store(error.to_string()))?;
        fs::create_dir(to).map_err(failed)?;
        let made = self.copy_records(&to.join(RECORDS));
        let made = made.map_err(CheckpointError::Store).and_then(|()| {
            // Once restored, the copy lacks entries that this replica has acknowledged since.
            if self.has_partitions() || self.has_lost_data() {
                mark_lost(to).map_err(failed)?;
            }
            // Make both new directory entries durable.
            sync_folder(to).map_err(failed)?;
            to.parent().map_or(Ok(()), sync_folder).map_err(failed)
        });
        if made.is_err() {
            // The first error is the one to report.
            _ = fs::remove_dir_all(to);
        }
        made
    }

    pub(crate) fn copy_records(&self, to: &Path) -> Result<(), String> {
        let checkpoint = Checkpoint::new(self.rocks());
        let copied = checkpoint.and_then(|checkpoint| checkpoint.create_checkpoint(to));
        copied.map_err(|error| {
            let text = error.into_string();
            self.note_damage(&text);
            text
        })
    }
}

/// Syncs a directory, so that its entries survive a power loss.
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    // The parent of a plain name is the current folder.
    let is_here = folder.as_os_str().is_empty();
    File::open(if is_here { Path::new(".") } else { folder })?.sync_all()
}
