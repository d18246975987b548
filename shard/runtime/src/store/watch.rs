//! The running store, for those beside the shards.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use store_model::{BufferKey, Number, StoreState, VisitBuffer};
use store_rocks::{AppendListener, Store};

use super::StoreFigures;
use super::figures::figures;
use super::opening::whole_reason;

/// A store that runs, shared with those who watch it; empty once it is closed. Closing waits for those
/// who read.
pub(crate) type SharedStore = Arc<RwLock<Option<Store>>>;

/// Tells what the store does and copies it; may go to any thread.
#[derive(Clone, Debug)]
pub struct StoreWatch(pub(crate) SharedStore);

/// Why there is no copy of the store; nothing of it is left.
#[derive(Debug, thiserror::Error)]
pub enum StoreCopyError {
    /// The process ends.
    #[error("the store is being closed")]
    Closed,
    /// The disk has no room or an error. The store goes on.
    #[error("{0}")]
    Store(String),
}

impl StoreWatch {
    /// What the store did so far; `None` once it is being closed. Asks the disk, so it may take a
    /// while.
    #[must_use]
    pub fn figures(&self) -> Option<StoreFigures> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store.as_ref()?;
        Some(figures(&store.stats(), store.space().ok().as_ref()))
    }

    /// Shows `visit` the entries of an action's buffer from `start` on. It reads the disk.
    ///
    /// # Errors
    ///
    /// Why the store can't be read.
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

    /// Sets the listener for new buffer entries, and returns the position from which they are of this run.
    #[must_use]
    pub fn on_append(&self, listener: AppendListener) -> Number {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        store.as_ref().map_or(Number(0), |store| {
            store.on_append(listener);
            store.first_position()
        })
    }

    /// Whether the store has failed. Never waits for the disk.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let store = self.0.try_read();
        store.is_ok_and(|store| store.as_ref().map(Store::state) == Some(StoreState::Failed))
    }

    /// Copies everything that is stored by now into the new folder `to`, whose parent is there, while
    /// the shards go on; how many records that are, estimated. Takes its time, and the store is not
    /// closed before it is done.
    ///
    /// # Errors
    ///
    /// [`StoreCopyError`].
    pub fn checkpoint(&self, to: &Path) -> Result<u64, StoreCopyError> {
        let store = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let store = store.as_ref().ok_or(StoreCopyError::Closed)?;
        let failed = |error: &dyn Error| StoreCopyError::Store(whole_reason(error));
        store.checkpoint(to).map_err(|error| failed(&error))?;
        let space = store.space().map_err(|error| failed(&error))?;
        Ok(space.records.iter().sum())
    }
}
