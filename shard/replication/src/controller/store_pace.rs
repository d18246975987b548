//! Tells a store that is slow all the time from one that is fast all the time. Most busy ones are neither.

use core::time::Duration;

use wire_message::Instant;

/// The failover timeouts for which a store must have been slow, or fast.
const SPAN_TIMEOUTS: u32 = 5;

/// The shortest stall that can count as slow: two of a shard's samples.
const SLOW_MIN: Duration = Duration::from_millis(400);

/// The recent stalls of one node's store.
#[derive(Debug)]
pub(super) struct StorePace {
    timeout: Duration,
    /// The first and the last of a series of slow reports, less than half a timeout apart.
    slow: Option<(Instant, Instant)>,
    /// Since when no stall was even half as long as a slow one.
    fast_since: Instant,
}

impl StorePace {
    pub(super) const fn new(timeout: Duration, now: Instant) -> Self {
        Self {
            timeout,
            slow: None,
            fast_since: now,
        }
    }

    pub(super) fn record(&mut self, stall: Duration, now: Instant) {
        let limit = SLOW_MIN.max(self.timeout / 8);
        self.slow
            .take_if(|(_, last)| now.since(*last) >= self.timeout / 2);
        if stall >= limit {
            self.slow = Some((self.slow.map_or(now, |(first, _)| first), now));
        }
        if stall >= limit / 2 {
            self.fast_since = now;
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow
            .is_some_and(|(first, last)| last.since(first) >= self.timeout * SPAN_TIMEOUTS)
    }

    pub(super) fn is_fast(&self, now: Instant) -> bool {
        now.since(self.fast_since) >= self.timeout * SPAN_TIMEOUTS
    }
}
