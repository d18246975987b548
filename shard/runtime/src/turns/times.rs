//! The histogram of turn durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use shard_engine::Histogram;

use super::add;

/// Upper bounds of the buckets.
const BOUNDS_MS: [u64; 10] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000];

/// The distribution of turn durations, excluding sleep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TurnTimes {
    /// Cumulative counts by upper bound, in ascending order.
    pub up_to: Vec<(Duration, u64)>,
    /// The number of turns.
    pub count: u64,
    /// Their total duration.
    pub sum: Duration,
    /// The same distribution with finer buckets.
    pub steps: Histogram,
}

/// The counters behind [`TurnTimes`]. They are not cumulative, and the last bucket has no upper bound.
#[derive(Debug, Default)]
pub(super) struct TimeCounters {
    counts: [AtomicU64; BOUNDS_MS.len() + 1],
    sum_ns: AtomicU64,
    steps: BucketCounters,
}

/// One counter per bucket of [`Histogram`].
#[derive(Debug)]
struct BucketCounters(Box<[AtomicU64]>);

impl BucketCounters {
    fn read(&self) -> Histogram {
        let counters = self.0.iter();
        counters
            .map(|counter| counter.load(Ordering::Relaxed))
            .collect()
    }
}

impl Default for BucketCounters {
    fn default() -> Self {
        let buckets = 0..Histogram::BUCKETS;
        Self(buckets.map(|_| AtomicU64::new(0)).collect())
    }
}

impl TimeCounters {
    pub(super) fn count(&self, took: Duration) {
        let within = |bound: &u64| took <= Duration::from_millis(*bound);
        let bucket = BOUNDS_MS.iter().position(within);
        add(&self.counts[bucket.unwrap_or(BOUNDS_MS.len())], 1);
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        add(&self.sum_ns, nanos);
        add(&self.steps.0[Histogram::bucket(took)], 1);
    }

    pub(super) fn read(&self) -> TurnTimes {
        let mut count = 0;
        let mut counts = self.counts.iter().map(|counter| {
            count += counter.load(Ordering::Relaxed);
            count
        });
        let bounds = BOUNDS_MS.map(Duration::from_millis);
        let up_to = bounds.into_iter().zip(counts.by_ref()).collect();
        let count = counts.next().unwrap_or_default();
        TurnTimes {
            up_to,
            count,
            sum: Duration::from_nanos(self.sum_ns.load(Ordering::Relaxed)),
            steps: self.steps.read(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_bucketed_by_duration() {
        let counters = TimeCounters::default();
        for took_us in [0, 1000, 1001, 1_000_001] {
            counters.count(Duration::from_micros(took_us));
        }
        let times = counters.read();
        let counts: Vec<_> = times.up_to.iter().map(|(_, count)| *count).collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 3, 3, 3, 3, 3]);
        assert_eq!(
            (times.count, times.sum),
            (4, Duration::from_micros(1_002_002))
        );
        assert_eq!((times.steps.least(), times.steps.total()), (1, 4));
    }
}
