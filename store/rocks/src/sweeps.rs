//! Rate limit for an idle store's sweeps for unreferenced bodies.

use std::time::{Duration, Instant};

/// The pause after a sweep, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 20;

/// Enforces a pause between sweeps to keep the writer thread available. Otherwise every release could trigger a scan
/// of all shared bodies.
#[derive(Debug)]
pub(crate) struct SweepThrottle {
    /// When the current sweep began.
    since: Option<Instant>,
    /// The earliest start of the next sweep.
    from: Option<Instant>,
}

impl SweepThrottle {
    pub(crate) const fn new() -> Self {
        let (since, from) = (None, None);
        Self { since, from }
    }

    /// Whether an idle sweep may begin.
    pub(crate) fn may_begin(&mut self, now: Instant) -> bool {
        if self.from.is_some_and(|from| from <= now) {
            self.from = None;
        }
        self.from.is_none()
    }

    /// Records a sweep step from `begun` to `now`. The last step starts the pause.
    pub(crate) fn record_step(&mut self, begun: Instant, now: Instant, has_more: bool) {
        let since = *self.since.get_or_insert(begun);
        if !has_more {
            self.since = None;
            self.from = Some(now + (now - since) * PAUSE_FACTOR);
        }
    }

    /// The remaining pause, if any.
    pub(crate) fn pause(&self, now: Instant) -> Option<Duration> {
        let left = self.from?.saturating_duration_since(now);
        // Never zero, because the caller sleeps this long and checks again.
        Some(left.max(Duration::from_millis(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_is_twenty_times_the_sweep() {
        const SECOND: Duration = Duration::from_secs(1);
        let (mut sweeps, start) = (SweepThrottle::new(), Instant::now());
        assert!(sweeps.may_begin(start) && sweeps.pause(start).is_none());
        sweeps.record_step(start, start + SECOND, true);
        assert!(sweeps.may_begin(start + SECOND));
        sweeps.record_step(start + SECOND, start + 2 * SECOND, false);
        assert!(!sweeps.may_begin(start + 41 * SECOND));
        assert_eq!(sweeps.pause(start + 41 * SECOND), Some(SECOND));
        assert!(sweeps.may_begin(start + 42 * SECOND));
        assert!(sweeps.pause(start + 42 * SECOND).is_none());
    }
}
