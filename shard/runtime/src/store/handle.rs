//! Access to the running store from outside the shards.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use store_model::{BufferKey, DiskPressure, Number, StoreState, VisitBuffer};
use store_rocks::{AppendListener, Store, VerifyCursor};

use super::metrics::metrics;
use super::opening::error_chain;
use super::{Offers, StoreMetrics};

/// The running store, or `None` once it is closed. Closing waits for current readers.
pub(crate) type SharedStore = Arc<RwLock<Option<Store>>>;

/// A thread-safe handle for store metrics, checkpoints and action buffers.
#[derive(Clone, Debug)]
pub struct StoreHandle(pub(crate) SharedStore, pub(crate) Arc<Offers>);

/// Why a checkpoint failed. No partial copy remains.
#[derive(Debug, thiserror::Error)]
pub enum StoreCopyError {
    /// The process is shutting down.
    #[error("the store is being closed")]
    Closed,
    /// The disk is full or reported an error. The store keeps running.
    #[error("{0}")]
    Store(String),
}

impl StoreHandle {
    /// Returns the current metrics, or `None` once the store is closing. May block on disk I/O.
    #[must_use]
    pub fn metrics(&self) -> Option<StoreMetrics> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store.as_ref()?;
        Some(metrics(&store.stats(), store.space().ok().as_ref()))
    }

    /// How much of the disk budget is used.
    #[must_use]
    pub fn pressure(&self) -> DiskPressure {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        store
            .as_ref()
            .map_or(DiskPressure::Normal, |it| it.stats().space.pressure)
    }

    /// Calls `visit` for each entry of an action buffer, beginning at `start`. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the store is closing or cannot be read.
    pub fn walk_buffer(
        &self,
        start: BufferKey<'_>,
        visit: &mut VisitBuffer<'_>,
    ) -> Result<(), String> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store.as_ref().ok_or("the store is being closed")?;
        store
            .walk_buffer(start, visit)
            .map_err(|error| error.to_string())
    }

    /// Calls `visit` with the key and output size of each buffer entry in a partition. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be read. A closed store has no entries.
    pub fn measure_buffers(
        &self,
        partition: u16,
        visit: &mut dyn FnMut(BufferKey<'_>, usize),
    ) -> Result<(), String> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        store
            .as_ref()
            .map_or(Ok(()), |store| store.measure_buffers(partition, visit))
            .map_err(|error| error.to_string())
    }

    /// Moves a buffer entry that cannot be decoded into quarantine, in the background.
    pub fn quarantine_buffer_entry(&self, key: BufferKey<'_>) {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(store) = store.as_ref() {
            store.quarantine_buffer_entry(key);
        }
    }

    /// Sets the listener for new buffer entries, and returns the first position that this process will write.
    #[must_use]
    pub fn on_append(&self, listener: AppendListener) -> Number {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        store.as_ref().map_or(Number(0), |store| {
            store.on_append(listener);
            store.first_position()
        })
    }

    /// The new buffer entries that come straight from the shards.
    #[must_use]
    pub fn offers(&self) -> &Offers {
        &self.1
    }

    /// Whether the store holds replicated partitions. May block on disk I/O.
    #[must_use]
    pub fn has_partitions(&self) -> bool {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        store.as_ref().is_some_and(Store::has_partitions)
    }

    /// Copies all partitions, which belong to `map`, into an import source in `data_dir`. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the store is closing, or the disk reports an error.
    pub fn copy_partitions(&self, map: &[u8], data_dir: &Path) -> io::Result<()> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store
            .as_ref()
            .ok_or_else(|| io::Error::other(StoreCopyError::Closed))?;
        store.copy_partitions(map, data_dir)
    }

    /// See [`Store::verify`]. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the store is closing or damaged.
    pub fn verify(&self, from: &VerifyCursor) -> io::Result<Option<VerifyCursor>> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store
            .as_ref()
            .ok_or_else(|| io::Error::other(StoreCopyError::Closed))?;
        store.verify(from).map_err(io::Error::other)
    }

    /// See [`Store::set_has_other_copies`].
    pub fn set_has_other_copies(&self, has_other_copies: bool) {
        if let Ok(Some(store)) = self.0.try_read().as_deref() {
            store.set_has_other_copies(has_other_copies);
        }
    }

    /// Whether the store is kept in memory.
    #[must_use]
    pub fn is_volatile(&self) -> bool {
        let store = self.0.try_read();
        store.is_ok_and(|store| store.as_ref().is_some_and(Store::is_volatile))
    }

    /// Whether the store has failed. Never waits for the disk.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let store = self.0.try_read();
        store.is_ok_and(|store| store.as_ref().map(Store::state) == Some(StoreState::Failed))
    }

    /// Whether the store has failed or is full. Never waits for the disk.
    #[must_use]
    pub fn refuses_writes(&self) -> bool {
        let store = self.0.try_read();
        store.is_ok_and(|store| {
            store
                .as_ref()
                .is_some_and(|it| it.state() != StoreState::Healthy)
        })
    }

    /// Copies the running store to the new directory `to`, whose parent must exist, and returns the estimated record
    /// count. Blocks until it is done, and delays closing the store.
    ///
    /// # Errors
    ///
    /// See [`StoreCopyError`].
    pub fn checkpoint(&self, to: &Path) -> Result<u64, StoreCopyError> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store.as_ref().ok_or(StoreCopyError::Closed)?;
        let failed = |error: &dyn Error| StoreCopyError::Store(error_chain(error));
        store.checkpoint(to).map_err(|error| failed(&error))?;
        let space = store.space().map_err(|error| failed(&error))?;
        Ok(space.records.iter().sum())
    }
}
