//! Request counters and the latency histogram of a backend.

use core::time::Duration;
use std::sync::atomic::{AtomicU64, Ordering};

/// Upper bounds of the latency buckets, in milliseconds.
const BOUNDS_MS: [u64; 10] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000];

/// Request metrics of a backend since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendMetrics {
    /// Requests that got a usable answer.
    pub answered: u64,
    /// Requests that got no answer or an unusable one.
    pub failed: u64,
    /// Requests answered from the cache.
    pub cache_hits: u64,
    /// Requests not sent because the circuit breaker was open, the queue was full or the deadline had passed.
    pub skipped: u64,
    /// Sum of the latencies of sent requests.
    pub time: Duration,
    /// Cumulative request counts for the latency bounds of [`Self::up_to`].
    pub cumulative: [u64; BOUNDS_MS.len()],
    /// Whether the circuit breaker is closed.
    pub is_up: bool,
}

impl BackendMetrics {
    /// The latency histogram: ascending upper bounds with cumulative counts.
    #[must_use]
    pub fn up_to(&self) -> [(Duration, u64); BOUNDS_MS.len()] {
        core::array::from_fn(|bucket| {
            (
                Duration::from_millis(BOUNDS_MS[bucket]),
                self.cumulative[bucket],
            )
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    answered: AtomicU64,
    failed: AtomicU64,
    cache_hits: AtomicU64,
    skipped: AtomicU64,
    micros: AtomicU64,
    /// Requests per latency bucket, not cumulative.
    buckets: [AtomicU64; BOUNDS_MS.len()],
}

fn add(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Ordering::Relaxed);
}

impl Counters {
    pub(crate) fn record_sent(&self, time: Duration, is_answered: bool) {
        add(
            if is_answered {
                &self.answered
            } else {
                &self.failed
            },
            1,
        );
        let micros = u64::try_from(time.as_micros());
        add(&self.micros, micros.unwrap_or(u64::MAX));
        let mut bounds = BOUNDS_MS.iter();
        if let Some(bucket) = bounds.position(|bound| time <= Duration::from_millis(*bound)) {
            add(&self.buckets[bucket], 1);
        }
    }

    pub(crate) fn record_cache_hit(&self) {
        add(&self.cache_hits, 1);
    }

    pub(crate) fn record_skipped(&self) {
        add(&self.skipped, 1);
    }

    pub(crate) fn metrics(&self, is_up: bool) -> BackendMetrics {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let mut count = 0;
        let cumulative = core::array::from_fn(|bucket| {
            count += read(&self.buckets[bucket]);
            count
        });
        BackendMetrics {
            answered: read(&self.answered),
            failed: read(&self.failed),
            cache_hits: read(&self.cache_hits),
            skipped: read(&self.skipped),
            time: Duration::from_micros(read(&self.micros)),
            cumulative,
            is_up,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_counted_in_cumulative_buckets() {
        let counters = Counters::default();
        for (millis, is_answered) in [(0, true), (2, true), (3, false), (2000, false)] {
            counters.record_sent(Duration::from_millis(millis), is_answered);
        }
        let metrics = counters.metrics(true);
        assert_eq!(metrics.cumulative, [1, 2, 3, 3, 3, 3, 3, 3, 3, 3]);
        assert_eq!(metrics.up_to()[2], (Duration::from_millis(5), 3));
        assert_eq!((metrics.answered, metrics.failed), (2, 2));
    }
}
