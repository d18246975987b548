//! Write and sync, the two fallible operations of the writer threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rocksdb::{WriteBatch, WriteOptions};
use thiserror::Error;

use crate::limits::SPACE_CHECK_INTERVAL;
use crate::wal::AFTER_UNSYNCED;
use crate::{Database, Group};

/// A failed write or sync, with the database's error text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DiskError {
    /// The state on disk is unknown. Permanent until the store is reopened.
    #[error("write or sync failed: {0}")]
    Failed(String),
    /// The disk is full. Nothing was written, and the same batch may be retried.
    #[error("no room: {0}")]
    Full(String),
}

/// When a write becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteSync {
    /// With the next sync.
    Later,
    /// Before the call returns, along with all earlier writes.
    Now,
}

/// The target of the store's writes: the database, which tests wrap to inject faults. Each writer thread has a clone.
pub trait Disk: Clone + Send + 'static {
    /// Writes a serialized batch atomically: a group, or a part of one.
    ///
    /// # Errors
    ///
    /// [`DiskError`].
    fn write(&mut self, batch: &[u8], sync: WriteSync) -> Result<(), DiskError>;

    /// Syncs everything that was written.
    ///
    /// # Errors
    ///
    /// [`DiskError::Failed`].
    fn sync(&mut self) -> Result<(), DiskError>;
}

impl Disk for Arc<Database> {
    fn write(&mut self, batch: &[u8], sync: WriteSync) -> Result<(), DiskError> {
        self.check_space()?;
        self.write_serialized(batch, sync)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        // `RocksDB` refuses to sync a WAL that is in memory.
        let synced = self.rocks().flush_wal(!self.is_volatile);
        self.has_unsynced
            .fetch_and(synced.is_err(), Ordering::Relaxed);
        synced.map_err(|error| {
            let text = error.into_string();
            self.note_damage(&text);
            // Whatever the cause, the state on disk is unknown after a failed sync.
            DiskError::Failed(text)
        })
    }
}

impl Database {
    /// Writes a group and syncs the WAL, ignoring the space reserve.
    pub(crate) fn write_synced(&self, group: &Group<'_>) -> Result<(), DiskError> {
        self.write_serialized(group.as_bytes(), WriteSync::Now)
    }

    /// Writes a group without syncing, ignoring the space reserve.
    pub(crate) fn write_unsynced(&self, group: &Group<'_>) -> Result<(), DiskError> {
        self.write_serialized(group.as_bytes(), WriteSync::Later)
    }

    /// Every write goes through here, so that the log shows which batches follow unsynced ones.
    pub(crate) fn write_batch(
        &self,
        mut batch: WriteBatch,
        sync: WriteSync,
    ) -> Result<(), rocksdb::Error> {
        // Set before the write, because the next part of a group starts before this one returns.
        if self.has_unsynced.swap(true, Ordering::Relaxed) {
            batch.put_log_data(AFTER_UNSYNCED);
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync == WriteSync::Now && !self.is_volatile);
        let rocks = self.rocks();
        if let Some(pending) = &self.pending_writes {
            pending.write(rocks, batch, &options)?;
        } else {
            rocks.write_opt(batch, &options)?;
        }
        if sync == WriteSync::Now {
            self.has_unsynced.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    fn write_serialized(&self, batch: &[u8], sync: WriteSync) -> Result<(), DiskError> {
        let written = self.write_batch(WriteBatch::from_data(batch), sync);
        written.map_err(|error| {
            let text = error.into_string();
            self.note_damage(&text);
            disk_error(text)
        })
    }

    /// Fails if free space is below half of the reserve. `RocksDB` needs space to compact, and may need reopening after it
    /// runs out.
    ///
    /// Success is cached for [`SPACE_CHECK_INTERVAL`], because groups are much more frequent.
    fn check_space(&self) -> Result<(), DiskError> {
        let now = self.uptime();
        let seen = Duration::from_millis(self.space_checked_ms.load(Ordering::Relaxed));
        if !seen.is_zero() && now < seen + SPACE_CHECK_INTERVAL {
            return Ok(());
        }
        self.require_free(self.floor_bytes())?;
        let seen_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        self.space_checked_ms.store(seen_ms, Ordering::Relaxed);
        Ok(())
    }

    /// Fails if the free space is known to be less than `reserve`.
    pub(crate) fn require_free(&self, reserve: u64) -> Result<(), DiskError> {
        match self.free_bytes() {
            Some(free) if free < reserve => Err(DiskError::Full(format!(
                "{free} bytes are free, {reserve} are kept in reserve"
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

/// Classifies a write error by its text, which is all that the C API exposes.
pub(crate) fn is_out_of_space(text: &str) -> bool {
    text.contains("No space left on device")
}

fn disk_error(text: String) -> DiskError {
    if is_out_of_space(&text) {
        return DiskError::Full(text);
    }
    DiskError::Failed(text)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;
    use std::time::Instant;

    use store_model::{Family, Sink};
    use wire_message::Seed;

    use super::*;
    use crate::Options;

    #[test]
    fn retries_do_not_keep_several_writers_from_resuming_after_a_full_device() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let options = Options {
            writers: NonZeroUsize::new(4).expect("not zero"),
            ..Options::default()
        };
        let (database, _) = Database::open(folder.path(), options, Seed(5)).expect("it is new");
        let mut group = database.group();
        group.put(Family::Queue, b"key", &vec![7; 100_000]);
        database.write_synced(&group).expect("there is room");
        let tables = (0..100).map(|number| database.path().join(format!("{number:06}.sst")));
        for table in tables.clone() {
            std::os::unix::fs::symlink("/dev/full", table).expect("there is no table yet");
        }
        assert!(
            database
                .rocks()
                .flush_cf(database.family(Family::Queue))
                .is_err()
        );
        assert!(matches!(
            database.write_synced(&group),
            Err(DiskError::Full(_))
        ));
        for table in tables.filter(|it| it.is_symlink()) {
            // `RocksDB` deletes some itself.
            _ = std::fs::remove_file(table);
        }
        let deadline = Instant::now() + Duration::from_mins(1);
        while let Err(error) = database.write_synced(&group) {
            assert!(
                matches!(error, DiskError::Full(_)) && Instant::now() < deadline,
                "{error}"
            );
            std::thread::park_timeout(Duration::from_micros(200));
        }
    }

    #[test]
    fn only_a_full_device_is_no_failure() {
        let full = "IO error: No space left on device: While appending to file: /x/000004.log";
        assert!(matches!(disk_error(full.into()), DiskError::Full(_)));
        for text in [
            "IO error: Input/output error: While fdatasync: /x/000004.log",
            "IO error: Disk quota exceeded: While appending to file: /x/000004.log",
            "IO error: Writer has previous error.",
            "Corruption: block checksum mismatch",
        ] {
            assert!(matches!(disk_error(text.into()), DiskError::Failed(_)));
        }
    }
}
