//! Archives of what is stored.

use std::sync::Arc;

use super::BrokerHandle;
use crate::admin::state::Shared;
use crate::backup::{Archive, ArchiveError};

/// Each of these reads or writes the disk, and goes on to its end if whoever wants it goes away.
impl BrokerHandle {
    async fn with_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Shared) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let shared = Arc::clone(&self.0);
        let done = tokio::task::spawn_blocking(move || work(&shared)).await;
        done.map_err(|error| ArchiveError::Failed(error.to_string()))?
    }

    /// Writes all that is stored by now into one file of this name.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`]. The same for the others.
    pub async fn make_archive(&self, name: String) -> Result<Archive, ArchiveError> {
        self.with_disk(move |shared| shared.make_archive(&name))
            .await
    }

    /// All such files, the newest first.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn archives(&self) -> Result<Vec<Archive>, ArchiveError> {
        self.with_disk(|shared| shared.archives.list()).await
    }

    /// Bytes of one of them from `position` on, `bytes` at the most; none at its end.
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

    /// Deletes one of them.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn delete_archive(&self, name: String) -> Result<(), ArchiveError> {
        self.with_disk(move |shared| shared.archives.delete(&name))
            .await
    }

    /// Has the next start read one of them in, which is checked now. `replace`: its run-time settings replace the present ones
    /// instead of being merged with them.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn choose_archive(&self, name: String, replace: bool) -> Result<(), ArchiveError> {
        self.with_disk(move |shared| shared.archives.choose(&name, replace))
            .await
    }

    /// Has the next start read nothing in; false if it would not have.
    ///
    /// # Errors
    ///
    /// [`ArchiveError`].
    pub async fn forget_chosen_archive(&self) -> Result<bool, ArchiveError> {
        self.with_disk(|shared| shared.archives.forget_choice())
            .await
    }
}
