//! Latency metrics of messages and clients, by what they waited for.

use core::time::Duration;

use super::counters::Counters;
use super::histogram::Histogram;

/// The upper bounds of the classic buckets, in microseconds.
const BOUNDS_US: [u64; 15] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000,
];

/// A latency distribution.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// Non-cumulative counts. The last is the overflow bucket.
    counts: [u64; BOUNDS_US.len() + 1],
    steps: Histogram,
    sum: Duration,
}

/// A duration and its bucket indices.
#[derive(Clone, Copy)]
struct Sample {
    duration: Duration,
    bound: usize,
    step: usize,
}

impl Sample {
    fn of(duration: Duration) -> Self {
        let duration_us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self {
            duration,
            bound: BOUNDS_US.partition_point(|bound| *bound < duration_us),
            step: Histogram::bucket(duration),
        }
    }
}

impl Durations {
    /// Records a duration `times` times.
    pub(crate) fn count(&mut self, duration: Duration, times: u64) {
        self.count_at(Sample::of(duration), times);
    }

    fn count_at(&mut self, sample: Sample, times: u64) {
        self.counts[sample.bound] += times;
        self.steps.count_at(sample.step, times);
        self.sum += sample.duration * u32::try_from(times).unwrap_or(u32::MAX);
    }

    /// The cumulative count for each upper bound, in ascending order.
    #[must_use]
    pub fn up_to(&self) -> Vec<(Duration, u64)> {
        let mut count = 0;
        let bounds = BOUNDS_US.iter().zip(&self.counts);
        let bounds = bounds.map(|(bound, more)| {
            count += more;
            (Duration::from_micros(*bound), count)
        });
        bounds.collect()
    }

    /// The high-resolution histogram.
    #[must_use]
    pub const fn steps(&self) -> &Histogram {
        &self.steps
    }

    /// The number of samples.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of all samples.
    #[must_use]
    pub const fn sum(&self) -> Duration {
        self.sum
    }

    fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
        self.steps.add(&other.steps);
        self.sum += other.sum;
    }
}

/// A shard's latency histograms since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Latencies {
    /// From accepting a connection to admitting its client.
    pub connect: Durations,
    /// From a message's arrival to its handoff to a subscriber's connection, excluding time
    /// offline.
    pub delivery: Durations,
    /// From the arrival of a ring entry's first message at the broker to its arrival on this shard.
    pub ring: Durations,
    /// From announcing interest to the last node's confirmation.
    pub interest_ack: Durations,
    /// From a membership change until this shard knows the other nodes' interest.
    pub interest_sync: Durations,
}

impl Latencies {
    /// Records a ring entry that was delivered immediately to `receivers` clients.
    pub(crate) fn count_ring_delivery(&mut self, duration: Duration, receivers: u64) {
        let sample = Sample::of(duration);
        self.ring.count_at(sample, 1);
        self.delivery.count_at(sample, receivers);
    }

    /// A copy that includes the immediate deliveries, which are not recorded as they are sent.
    pub(crate) fn completed(&self, counters: &Counters) -> Self {
        let mut all = self.clone();
        let waited = all.delivery.total();
        let rest = counters.messages_sent.saturating_sub(waited);
        all.delivery.count(Duration::ZERO, rest);
        all
    }

    /// Adds those of another shard.
    pub fn add(&mut self, other: &Self) {
        self.connect.add(&other.connect);
        self.delivery.add(&other.delivery);
        self.ring.add(&other.ring);
        self.interest_ack.add(&other.interest_ack);
        self.interest_sync.add(&other.interest_sync);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_counted_up_to_their_bounds() {
        let mut times = Durations::default();
        for duration_us in [0, 100, 101, 1_000_000] {
            times.count(Duration::from_micros(duration_us), 2);
        }
        times.count(Duration::from_mins(1), 1);
        let up_to = times.up_to();
        assert_eq!(up_to[0], (Duration::from_micros(100), 4));
        assert_eq!(up_to[1].1, 6);
        assert_eq!(up_to[12], (Duration::from_secs(1), 8));
        assert_eq!((up_to[14].1, times.total()), (8, 9));
        assert_eq!((times.steps().least(), times.steps().total()), (2, 9));
        assert_eq!(times.sum(), Duration::from_micros(62_000_402));
    }

    #[test]
    fn what_waits_for_nothing_is_counted_with_the_rest() {
        let mut delays = Latencies::default();
        delays.count_ring_delivery(Duration::from_millis(3), 2);
        let counters = Counters {
            messages_sent: 10,
            ..Counters::default()
        };
        let all = delays.completed(&counters);
        assert_eq!((all.delivery.total(), all.ring.total()), (10, 1));
        assert_eq!(all.delivery.up_to()[0].1, 8);
    }
}
