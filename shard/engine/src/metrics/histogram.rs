//! A latency histogram with eight buckets per doubling.

use core::f64::consts::SQRT_2;
use core::time::Duration;

/// The bucket bounds within one doubling, as factors.
const BOUNDS: [f64; Histogram::PER_DOUBLING] = [
    1.0,
    1.090_507_732_665_257_7,
    1.189_207_115_002_721,
    1.296_839_554_651_009_6,
    SQRT_2,
    1.542_210_825_407_940_7,
    1.681_792_830_507_429,
    1.834_008_086_409_342_4,
];

/// The mantissa mask of an `f64`.
const FRACTION: u64 = (1 << 52) - 1;

/// The biased exponent of [`Histogram::LEAST_S`].
const LEAST_EXPONENT: usize = 1023 - 20;

/// A latency histogram with buckets 9 % apart, matching Prometheus native histograms with schema 3.
/// Bucket `n` has the inclusive upper bound 2^(n/8) seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram(Box<[u64]>);

impl Histogram {
    /// The number of buckets per doubling.
    pub const PER_DOUBLING: usize = 8;

    /// The upper bound of the zero bucket in seconds: about a microsecond.
    pub const LEAST_S: f64 = 1.0 / 1_048_576.0;

    /// The number of buckets, from the zero bucket up to twelve days. Longer durations fall in the
    /// last.
    pub const BUCKETS: usize = 1 + 40 * Self::PER_DOUBLING;

    /// The bucket index of a duration.
    #[must_use]
    pub fn bucket(duration: Duration) -> usize {
        // `LEAST_S` lies between 953 and 954 ns.
        if duration <= Duration::from_nanos(953) {
            return 0;
        }
        let bits = duration.as_secs_f64().to_bits();
        // Positive numbers are ordered like their bits. Comparing those needs no table in memory.
        let part = bits & FRACTION | 1.0_f64.to_bits();
        let step = BOUNDS.iter().filter(|bound| bound.to_bits() < part).count();
        let exponent = usize::try_from(bits >> 52).unwrap_or(usize::MAX);
        let doublings = exponent.saturating_sub(LEAST_EXPONENT);
        (doublings.saturating_mul(Self::PER_DOUBLING) + step).clamp(1, Self::BUCKETS - 1)
    }

    /// Records a duration `times` times.
    pub fn count(&mut self, duration: Duration, times: u64) {
        self.count_at(Self::bucket(duration), times);
    }

    pub(super) fn count_at(&mut self, bucket: usize, times: u64) {
        self.0[bucket] += times;
    }

    /// The count of the zero bucket, up to [`Self::LEAST_S`].
    #[must_use]
    pub fn least(&self) -> u64 {
        self.0[0]
    }

    /// The Prometheus index and count of each non-empty bucket.
    pub fn counts(&self) -> impl Iterator<Item = (i32, u64)> + '_ {
        // The zero bucket ends at 2^-20 seconds.
        let numbers = 1 - 20 * 8..;
        let counts = numbers.zip(self.0[1..].iter().copied());
        counts.filter(|(_, count)| *count > 0)
    }

    /// The number of samples.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (count, more) in self.0.iter_mut().zip(&other.0) {
            *count += more;
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        core::iter::empty().collect()
    }
}

/// Collects counts by bucket index. Missing ones are zero.
impl FromIterator<u64> for Histogram {
    fn from_iter<T: IntoIterator<Item = u64>>(counts: T) -> Self {
        let counts = counts.into_iter().chain(core::iter::repeat(0));
        Self(counts.take(Self::BUCKETS).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Prometheus bucket index of a duration.
    fn step(duration: Duration) -> Option<i32> {
        let mut steps = Histogram::default();
        steps.count(duration, 1);
        assert_eq!(steps.total(), 1);
        steps.counts().next().map(|(number, _)| number)
    }

    #[test]
    fn a_step_ends_with_its_bound() {
        assert_eq!(step(Duration::ZERO), None);
        assert_eq!(step(Duration::from_nanos(953)), None);
        assert_eq!(step(Duration::from_nanos(954)), Some(-159));
        // Powers of two are exact.
        assert_eq!(step(Duration::from_secs(1)), Some(0));
        assert_eq!(step(Duration::from_nanos(1_000_000_001)), Some(1));
        assert_eq!(step(Duration::from_millis(500)), Some(-8));
        assert_eq!(step(Duration::from_secs(8)), Some(24));
        assert_eq!(step(Duration::from_secs(1 << 20)), Some(160));
        assert_eq!(step(Duration::MAX), Some(160));
    }

    #[test]
    fn every_time_is_within_its_step() {
        let mut duration = Duration::from_micros(1);
        while duration < Duration::from_hours(24) {
            let number = step(duration).expect("it is more than the least");
            let end = |number: i32| (f64::from(number) / 8.0).exp2();
            let seconds = duration.as_secs_f64();
            assert!(
                end(number - 1) < seconds && seconds <= end(number),
                "{duration:?}"
            );
            duration += duration / 100;
        }
    }
}
