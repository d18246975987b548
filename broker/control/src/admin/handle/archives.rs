//! Creating, reading and restoring archives.

use std::io::{self, Write};
use std::sync::Arc;

use broker_config::RestorePlan;

use super::BrokerHandle;
use crate::admin::state::Shared;
use crate::backup::{Archive, ArchiveError, PendingRestore, RestartDelay, RestorePlanner};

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

    /// Sets how [`Self::schedule_restore`] finds out what a restore does to the settings. Only the first call counts.
    pub fn set_restore_planner(&self, planner: RestorePlanner) {
        _ = self.0.archives.planner.set(planner);
    }

    /// Verifies an archive and, unless this is a dry run, schedules its restore for the next start. Returns what that will do to
    /// the settings or why it can't restore them, and whether it makes this node an unconfirmed copy. A restore that
    /// ends access control is scheduled only if it `is_confirmed`.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn schedule_restore(
        &self,
        restore: PendingRestore,
        is_dry_run: bool,
        is_confirmed: bool,
    ) -> Result<(Result<RestorePlan, String>, bool), ArchiveError> {
        self.with_disk(move |shared| {
            let archives = &shared.archives;
            let found = archives.inspect(&restore.filename)?;
            let planner = archives.planner.get().ok_or(ArchiveError::NoStore)?;
            let plan = planner(found.file.as_deref(), &restore);
            let ends_protection = plan.as_ref().is_ok_and(|it| !it.ended.is_empty());
            if !is_dry_run && (is_confirmed || !ends_protection) {
                let scheduled = archives.schedule_restore(restore);
                archives.schedule.watch(shared.store.as_ref());
                scheduled?;
            }
            Ok((plan, found.is_foreign))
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
            Ok(Some(shared.archives.confirmation.confirm()))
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
