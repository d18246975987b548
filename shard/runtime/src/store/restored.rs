//! The summary of a restore.

use std::time::Duration;

use tracing::{info, warn};

/// The number of records loaded, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RestoreCounts {
    pub(crate) sessions: u64,
    pub(crate) subscriptions: u64,
    pub(crate) retained: u64,
    pub(crate) delayed: u64,
    /// Corrupt records. The store quarantines them once it is running.
    pub(crate) damaged: u64,
}

impl RestoreCounts {
    /// Logs the counts, and warns about corrupt records.
    pub(crate) fn log(self, took: Duration) {
        let Self {
            sessions,
            subscriptions,
            retained,
            delayed,
            damaged,
        } = self;
        let took_s = took.as_secs_f64();
        info!(
            code = "store_read",
            sessions, subscriptions, retained, delayed, took_s, "Store loaded"
        );
        if damaged > 0 {
            warn!(
                code = "records_quarantined",
                records = damaged,
                "Damaged records in the store are quarantined; their data is not delivered"
            );
        }
    }
}
