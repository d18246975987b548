//! Store settings.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

/// Settings of the store for sessions, queues, and retained and delayed messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreSettings {
    /// The store's directory, created if missing. Only one process may use it at a time.
    pub folder: PathBuf,
    /// Whether the store is kept in memory instead, and is empty at each start.
    pub is_volatile: bool,
    /// Maximum delay before an unawaited write is synced.
    pub sync_interval: Duration,
    /// Minimum free disk space. Writes pause below it.
    pub reserve_bytes: u64,
    /// The database's memory budget.
    pub memory_bytes: usize,
    /// The number of threads that read queued messages.
    pub readers: NonZeroUsize,
}
