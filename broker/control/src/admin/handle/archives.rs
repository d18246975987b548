//! Creating, reading and restoring archives.

use std::io::{self, Write};
use std::sync::Arc;

use tracing::info;

use super::BrokerHandle;
use crate::admin::state::Shared;
use crate::backup::{
    Archive, ArchiveError, RestartDelay, RestorePlanner, RestorePreview, RestoreRequest,
};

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

    /// Sets how [`Self::preview_restore`] learns of the configuration file. Only the first call counts.
    pub fn set_restore_planner(&self, planner: RestorePlanner) {
        _ = self.0.archives.planner.set(planner);
    }

    /// Verifies an archive, and finds out what its restore would return. Changes nothing.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn preview_restore(
        &self,
        name: String,
        request: RestoreRequest,
    ) -> Result<RestorePreview, ArchiveError> {
        let has_sessions = self.snapshot().await.gauges().sessions > 0;
        self.with_disk(move |shared| {
            let dynamic = &shared.access.dynamic;
            shared
                .archives
                .preview(&name, request, dynamic, has_sessions)
        })
        .await
    }

    /// Makes the broker restart, and restore an archive whose [preview](Self::preview_restore) the operator has accepted.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn restore(
        &self,
        name: String,
        request: RestoreRequest,
    ) -> Result<RestartDelay, ArchiveError> {
        self.with_disk(move |shared| {
            shared.archives.schedule_restore(&name, request)?;
            info!(
                code = "restore_confirmed",
                archive = name,
                "The broker restarts to restore an archive"
            );
            Ok(shared.archives.confirmation.confirm())
        })
        .await
    }

    /// Confirms that this copy is the real broker, which makes it restart. `None` if it is no unconfirmed copy.
    ///
    /// # Errors
    ///
    /// If the data directory can't be written.
    pub async fn confirm_copy(&self) -> Result<Option<RestartDelay>, ArchiveError> {
        if broker_net::check_outbound().is_ok() {
            return Ok(None);
        }
        self.with_disk(|shared| {
            let cleared = store_rocks::set_unconfirmed(shared.archives.data_dir()?, false);
            cleared.map_err(|error| ArchiveError::Failed(error.to_string()))?;
            info!(
                code = "copy_confirmed",
                "This copy is confirmed as the real broker, and restarts"
            );
            Ok(Some(shared.archives.confirmation.confirm()))
        })
        .await
    }
}
