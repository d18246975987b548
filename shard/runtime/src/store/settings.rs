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
    /// The limit on the size of the tables. At the limit, new messages are refused.
    pub bytes_max: u64,
    /// Minimum free disk space. Below it new messages are refused, and below half of it writes pause.
    pub reserve_bytes: u64,
    /// The database's memory budget.
    pub memory_bytes: usize,
    /// The number of threads that read queued messages.
    pub readers: NonZeroUsize,
    /// The number of threads that write a large group commit.
    pub writers: NonZeroUsize,
}
