//! How long turns take.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use shard_engine::Histogram;

use super::add;

/// The times that are told apart, milliseconds.
const BOUNDS_MS: [u64; 10] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000];

/// How long turns took, sleep left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TurnTimes {
    /// How many took up to so long, in ascending order.
    pub up_to: Vec<(Duration, u64)>,
    /// How many there were.
    pub count: u64,
    /// What they took together.
    pub sum: Duration,
    /// How many took how long, told apart more finely.
    pub steps: Histogram,
}

/// The same as it is counted: each turn once, the last place is for those above all bounds.
#[derive(Debug, Default)]
pub(super) struct Tallies {
    counts: [AtomicU64; BOUNDS_MS.len() + 1],
    sum_ns: AtomicU64,
    steps: StepTallies,
}

/// By the places of [`Histogram`].
#[derive(Debug)]
struct StepTallies(Box<[AtomicU64]>);

impl StepTallies {
    fn read(&self) -> Histogram {
        let tallies = self.0.iter();
        tallies.map(|tally| tally.load(Ordering::Relaxed)).collect()
    }
}

impl Default for StepTallies {
    fn default() -> Self {
        let places = 0..Histogram::PLACES;
        Self(places.map(|_| AtomicU64::new(0)).collect())
    }
}

impl Tallies {
    pub(super) fn count(&self, took: Duration) {
        let within = |bound: &u64| took <= Duration::from_millis(*bound);
        let place = BOUNDS_MS.iter().position(within);
        add(&self.counts[place.unwrap_or(BOUNDS_MS.len())], 1);
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        add(&self.sum_ns, nanos);
        add(&self.steps.0[Histogram::place(took)], 1);
    }

    pub(super) fn read(&self) -> TurnTimes {
        let mut count = 0;
        let mut counts = self.counts.iter().map(|tally| {
            count += tally.load(Ordering::Relaxed);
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
    fn turns_are_counted_by_the_time_that_they_took() {
        let tallies = Tallies::default();
        for took_us in [0, 1000, 1001, 1_000_001] {
            tallies.count(Duration::from_micros(took_us));
        }
        let times = tallies.read();
        let counts: Vec<_> = times.up_to.iter().map(|(_, count)| *count).collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 3, 3, 3, 3, 3]);
        assert_eq!(
            (times.count, times.sum),
            (4, Duration::from_micros(1_002_002))
        );
        assert_eq!((times.steps.least(), times.steps.total()), (1, 4));
    }
}
