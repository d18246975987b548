//! `shutdown`: how the broker stops.

use crate::field::section;
use crate::value::Interval;

section! {
    /// How the broker stops.
    pub struct ShutdownConfig {
        /// How long a graceful shutdown after SIGTERM or SIGINT may go without progress. A second signal exits immediately.
        grace_period: Interval = "10s"; in "1s..10m",
    }
}
