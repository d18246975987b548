//! Handshake statistics for all transports.

use loadgen_report::{Histogram, Tally, histogram};
use wire_message::Instant;

/// Handshakes since the last sample.
pub(crate) struct Handshakes {
    took: Histogram,
    full: u64,
    resumed: u64,
}

impl Default for Handshakes {
    fn default() -> Self {
        Self {
            took: histogram::empty(),
            full: 0,
            resumed: 0,
        }
    }
}

impl Handshakes {
    /// Records a handshake; `is_resumed` is `None` without TLS.
    pub(crate) fn count(&mut self, began: Instant, now: Instant, is_resumed: Option<bool>) {
        let took = now.since(began).as_nanos();
        self.took
            .saturating_record(u64::try_from(took).unwrap_or(u64::MAX));
        self.full += u64::from(is_resumed == Some(false));
        self.resumed += u64::from(is_resumed == Some(true));
    }

    /// Moves the statistics since the last sample into `tally`.
    pub(crate) fn fill(&mut self, tally: &mut Tally) {
        core::mem::swap(&mut tally.handshake, &mut self.took);
        tally.connections.tls_full = core::mem::take(&mut self.full);
        tally.connections.tls_resumed = core::mem::take(&mut self.resumed);
    }
}
