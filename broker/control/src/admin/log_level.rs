//! The log level, changed while the broker runs.

use std::sync::Arc;

/// Sets the log level, or returns an error message.
pub(crate) type Change = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// Callbacks into the logger, provided by the binary that owns it.
#[derive(Clone)]
pub struct LogLevels {
    /// Returns the current level, as `log.level` names it.
    pub current: Arc<dyn Fn() -> String + Send + Sync>,
    /// Sets the level. Returns an error message if it is unknown.
    pub change: Arc<Change>,
    /// Returns the number of log records that throttling has dropped since startup.
    pub dropped_records: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl core::fmt::Debug for LogLevels {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("LogLevels")
            .field("current", &(self.current)())
            .finish_non_exhaustive()
    }
}
