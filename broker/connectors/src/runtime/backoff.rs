//! Pauses between attempts, and time limits.

use core::time::Duration;

use crate::limits::{PAUSE_FIRST, PAUSE_MAX};
use crate::plan::HealthOptions;
use crate::setting::Interval;

/// Pauses that double, up to a maximum.
pub(super) struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    pub(super) fn new(options: HealthOptions) -> Self {
        let max = pause_max(options);
        let next = PAUSE_FIRST.min(max);
        Self { next, max }
    }

    pub(super) async fn pause(&mut self) {
        tokio::time::sleep(self.next).await;
        self.next = (self.next * 2).min(self.max);
    }
}

/// The longest pause between attempts.
pub(super) fn pause_max(options: HealthOptions) -> Duration {
    options.health_check_interval.0.min(PAUSE_MAX)
}

/// The result of `work`, or an error after `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(limit, work).await;
    result.unwrap_or_else(|_| Err(timed_out(limit)))
}

pub(crate) fn timed_out(limit: Duration) -> String {
    format!("no response within {}", Interval(limit))
}
