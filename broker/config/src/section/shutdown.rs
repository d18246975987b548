//! `shutdown`: how the broker stops.

use crate::field::section;
use crate::value::Interval;

section! {
    /// How the broker stops.
    pub struct ShutdownConfig {
        /// Time allowed for a graceful shutdown after SIGTERM or SIGINT. A second signal exits immediately.
        grace_period: Interval = "10s"; in "1s..10m",
    }
}
