//! Creating, reading and restoring archives.

use std::io::{self, Write};
use std::sync::Arc;

use super::BrokerHandle;
use crate::admin::state::Shared;
use crate::backup::{Archive, ArchiveError, PendingRestore};

/// These methods do disk I/O, which runs to completion even if the caller is cancelled.
impl BrokerHandle {
    /// Runs `work` on a blocking thread.
    async fn with_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let shared = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || work(&shared)).await;
        done.map_err(|error| ArchiveError::Failed(error.to_string()))?
    }

    /// Writes all stored data to the archive `name`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn create_archive(&self, name: String) -> Result<Archive, ArchiveError> {
        self.with_disk(move |shared| shared.create_archive(&name))
            .await
    }

    /// Stores what `receive` writes as the archive `name`, if it is a complete archive. `receive` may block.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn upload_archive(
        &self,
        name: String,
        receive: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Result<Archive, ArchiveError> {
        self.with_disk(move |shared| {
            let bytes_max = shared.archive_bytes_max()?;
            shared.archives.upload(&name, bytes_max, receive)
        })
        .await
    }

    /// Lists the archives, newest first.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn archives(&self) -> Result<Vec<Archive>, ArchiveError> {
        self.with_disk(|shared| shared.archives.list()).await
    }

    /// Reads up to `bytes` bytes of an archive from `position`. The result is empty at the end of the file.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn read_archive(
        &self,
        name: String,
        position: u64,
        bytes: u64,
    ) -> Result<Vec<u8>, ArchiveError> {
        self.with_disk(move |shared| shared.archives.read(&name, position, bytes))
            .await
    }

    /// Deletes an archive.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn delete_archive(&self, name: String) -> Result<(), ArchiveError> {
        self.with_disk(move |shared| shared.archives.delete(&name))
            .await
    }

    /// Verifies an archive and schedules its restore for the next start.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn schedule_restore(&self, restore: PendingRestore) -> Result<(), ArchiveError> {
        self.with_disk(move |shared| {
            let scheduled = shared.archives.schedule_restore(restore);
            shared.archives.schedule.watch(shared.store.as_ref());
            scheduled
        })
        .await
    }

    /// The restore that was chosen and has not run yet.
    #[must_use]
    pub fn pending_restore(&self) -> Option<PendingRestore> {
        self.0.archives.schedule.pending()
    }

    /// Puts an unconfirmed restore on hold. Call it before acknowledging a change outside the store that a restore could undo.
    pub async fn hold_restore(&self) {
        if self
            .pending_restore()
            .is_some_and(|it| it.yields_to_new_data())
        {
            let schedule = Arc::clone(&self.0.archives.schedule);
            // A failure is logged.
            _ = tokio::task::spawn_blocking(move || schedule.hold()).await;
        }
    }

    /// Cancels the scheduled restore, and returns whether there was one.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn cancel_restore(&self) -> Result<bool, ArchiveError> {
        self.with_disk(|shared| shared.archives.cancel_restore())
            .await
    }
}
