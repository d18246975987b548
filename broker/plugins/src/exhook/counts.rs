//! The metrics of one hook of a server.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};
use core::time::Duration;

/// Calls of a hook, or of all hooks of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallCounts {
    /// Successful calls.
    pub succeed: u64,
    /// Calls that failed, timed out or were dropped.
    pub failed: u64,
    /// Calls per second in the last sample.
    pub rate: u64,
    /// The highest rate so far.
    pub max_rate: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    succeed: AtomicU64,
    failed: AtomicU64,
    /// The total number of calls at the last sample.
    sampled: AtomicU64,
    rate: AtomicU64,
    max_rate: AtomicU64,
}

impl Counters {
    pub(super) fn count(&self, has_succeeded: bool) {
        let counter = if has_succeeded {
            &self.succeed
        } else {
            &self.failed
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Updates the rate. `span` is the time since the last sample.
    pub(super) fn sample(&self, span: Duration) {
        let total = self.succeed.load(Relaxed) + self.failed.load(Relaxed);
        let calls = total.saturating_sub(self.sampled.swap(total, Relaxed));
        let rate = u128::from(calls) * 1000 / span.as_millis().max(1);
        let rate = u64::try_from(rate).unwrap_or(u64::MAX);
        self.rate.store(rate, Relaxed);
        self.max_rate.fetch_max(rate, Relaxed);
    }

    pub(super) fn read(&self) -> CallCounts {
        CallCounts {
            succeed: self.succeed.load(Relaxed),
            failed: self.failed.load(Relaxed),
            rate: self.rate.load(Relaxed),
            max_rate: self.max_rate.load(Relaxed),
        }
    }
}
