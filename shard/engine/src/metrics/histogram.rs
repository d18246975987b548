//! A latency histogram with eight buckets per doubling.

use core::f64::consts::SQRT_2;
use core::time::Duration;

/// Bounds of the steps between a number and its double, as parts of the number.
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

/// The bits of a number that say which part of the way to the next power of two it is.
const FRACTION: u64 = (1 << 52) - 1;

/// The exponent of [`Histogram::LEAST_S`] as numbers have it.
const LEAST_EXPONENT: usize = 1023 - 20;

/// A latency histogram with buckets 9 % apart. They are those of Prometheus' native histograms with schema 3: the step `n` ends
/// at 2^(n/8) seconds, which belong to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram(Box<[u64]>);

impl Histogram {
    /// Steps from a number to its double.
    pub const PER_DOUBLING: usize = 8;

    /// Seconds up to which nothing is told apart: a microsecond.
    pub const LEAST_S: f64 = 1.0 / 1_048_576.0;

    /// Places for counts: one for all up to [`Self::LEAST_S`], and the steps from there to twelve days. What takes longer counts as
    /// that.
    pub const PLACES: usize = 1 + 40 * Self::PER_DOUBLING;

    /// The place where something is counted that took so long.
    #[must_use]
    pub fn place(took: Duration) -> usize {
        // Nanoseconds are whole: 953 are not more than the least, and 954 are.
        if took <= Duration::from_nanos(953) {
            return 0;
        }
        let bits = took.as_secs_f64().to_bits();
        let part = f64::from_bits(bits & FRACTION | 1.0_f64.to_bits());
        let step = BOUNDS.partition_point(|bound| *bound < part);
        let exponent = usize::try_from(bits >> 52).unwrap_or(usize::MAX);
        let doublings = exponent.saturating_sub(LEAST_EXPONENT);
        (doublings.saturating_mul(Self::PER_DOUBLING) + step).clamp(1, Self::PLACES - 1)
    }

    /// Counts something that took so long, and happened so many `times`.
    pub fn count(&mut self, took: Duration, times: u64) {
        self.count_at(Self::place(took), times);
    }

    pub(super) fn count_at(&mut self, place: usize, times: u64) {
        self.0[place] += times;
    }

    /// How many took no more than [`Self::LEAST_S`].
    #[must_use]
    pub fn least(&self) -> u64 {
        self.0[0]
    }

    /// The steps in which there is something, by their numbers, and how much.
    pub fn counts(&self) -> impl Iterator<Item = (i32, u64)> + '_ {
        // The least ends 20 doublings below a second.
        let numbers = 1 - 20 * 8..;
        let counts = numbers.zip(self.0[1..].iter().copied());
        counts.filter(|(_, count)| *count > 0)
    }

    /// How many there are in all.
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

/// Counts by their places; missing ones are zero.
impl FromIterator<u64> for Histogram {
    fn from_iter<T: IntoIterator<Item = u64>>(counts: T) -> Self {
        let counts = counts.into_iter().chain(core::iter::repeat(0));
        Self(counts.take(Self::PLACES).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the step in which something is counted.
    fn step(took: Duration) -> Option<i32> {
        let mut steps = Histogram::default();
        steps.count(took, 1);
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
        let mut took = Duration::from_micros(1);
        while took < Duration::from_hours(24) {
            let number = step(took).expect("it is more than the least");
            let end = |number: i32| (f64::from(number) / 8.0).exp2();
            let seconds = took.as_secs_f64();
            assert!(
                end(number - 1) < seconds && seconds <= end(number),
                "{took:?}"
            );
            took += took / 100;
        }
    }
}
