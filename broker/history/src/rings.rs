//! Ring buffers of samples at five resolutions, from one second to ten minutes.

use core::time::Duration;

use crate::series::{COUNT, Sample, merge};

/// Step in seconds and number of slots of each ring. Full: the oldest row is overwritten.
pub(crate) const RINGS: [(u64, usize); 5] =
    [(1, 60), (10, 360), (60, 1440), (300, 864), (600, 1008)];

/// The step's start in Unix seconds (0 if the row is empty), then one value per series.
pub(crate) type Row = [u64; COUNT + 1];

/// Where a row is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) ring: usize,
    pub(crate) slot: usize,
}

/// The metrics of one time step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataPoint {
    /// The start, in Unix seconds.
    pub start_s: u64,
    /// The aggregated values.
    pub sample: Sample,
}

/// A time series with a fixed step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeSeries {
    /// Seconds of a step.
    pub step_s: u64,
    /// The data points in time order. Steps without data are omitted.
    pub steps: Vec<DataPoint>,
}

/// All ring buffers. A timestamp always maps to the same slot, even if the clock jumps.
#[derive(Clone, Debug)]
pub(crate) struct Rings([Vec<Row>; RINGS.len()]);

impl Default for Rings {
    fn default() -> Self {
        // Zeroed memory costs nothing before it is used.
        Self(RINGS.map(|(_, slots)| vec![Row::default(); slots]))
    }
}

/// The slot of a timestamp in a ring, and the start of its step.
fn position(ring: usize, time_s: u64) -> (Position, u64) {
    let (step_s, slots) = RINGS[ring];
    let step = time_s / step_s;
    // Less than `slots`.
    let slot = usize::try_from(step % slots as u64).unwrap_or_default();
    (Position { ring, slot }, step * step_s)
}

impl Rings {
    /// Merges a sample for the interval `covers` that ends at `end`. Returns the modified rows.
    pub(crate) fn record(
        &mut self,
        end: Duration,
        covers: Duration,
        sample: &Sample,
    ) -> Vec<Position> {
        // Use the midpoint to tolerate sampling jitter.
        let middle = end.saturating_sub(covers / 2).as_secs();
        // Skip rings whose step is much shorter than the sample.
        let fits = |(step_s, _): (u64, usize)| covers < 2 * Duration::from_secs(step_s);
        let rings = (0..RINGS.len()).filter(|ring| fits(RINGS[*ring]));
        let positions = rings.map(|ring| {
            let (position, start_s) = position(ring, middle);
            let row = self.row_mut(position);
            if row[0] != start_s {
                *row = Row::default();
                row[0] = start_s;
            }
            merge(&mut row[1..], &sample.values());
            position
        });
        positions.collect()
    }

    /// The `span` before `now`, from the finest ring that covers it. Falls back to the ten-second
    /// ring if there are no one-second samples.
    pub(crate) fn last(&self, span: Duration, now: Duration) -> TimeSeries {
        let holds = |(step_s, slots): &(u64, usize)| span.as_secs() <= step_s * *slots as u64;
        let ring = RINGS.iter().position(holds).unwrap_or(RINGS.len() - 1);
        let series = self.read_ring(ring, span, now);
        if ring == 0 && series.steps.is_empty() {
            return self.read_ring(1, span, now);
        }
        series
    }

    fn read_ring(&self, ring: usize, span: Duration, now: Duration) -> TimeSeries {
        let (step_s, slots) = RINGS[ring];
        let newest = now.as_secs() / step_s;
        let wanted = span.as_secs().div_ceil(step_s).clamp(1, slots as u64);
        let all = (newest + 1).saturating_sub(wanted)..=newest;
        let point = all.filter_map(|step| {
            let (position, start_s) = position(ring, step * step_s);
            let [found_s, values @ ..] = self.row(position);
            let sample = Sample::of(*values);
            // A start of zero marks an empty row.
            (*found_s == start_s && start_s > 0).then_some(DataPoint { start_s, sample })
        });
        TimeSeries {
            step_s,
            steps: point.collect(),
        }
    }

    pub(crate) fn row(&self, position: Position) -> &Row {
        &self.0[position.ring][position.slot]
    }

    pub(crate) fn row_mut(&mut self, position: Position) -> &mut Row {
        &mut self.0[position.ring][position.slot]
    }

    /// All positions, in file order.
    pub(crate) fn positions() -> impl Iterator<Item = Position> {
        let rings = RINGS.iter().enumerate();
        rings.flat_map(|(ring, (_, slots))| (0..*slots).map(move |slot| Position { ring, slot }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: Duration = Duration::from_secs(1_700_000_000);
    const TEN: Duration = Duration::from_secs(10);

    fn sample(received: u64, live_connections: u64) -> Sample {
        Sample {
            received,
            live_connections,
            ..Sample::default()
        }
    }

    /// A sample each ten seconds until `now`, `count` of them.
    fn filled(count: u32) -> Rings {
        let mut rings = Rings::default();
        for before in (0..count).rev() {
            rings.record(
                NOW.saturating_sub(before * TEN),
                TEN,
                &sample(1, before.into()),
            );
        }
        rings
    }

    #[test]
    fn the_resolution_depends_on_the_span() {
        let rings = filled(7 * 8640);
        let hour = 3600;
        for (span_s, step_s, steps, each) in [
            (600, 10, 60, 1),
            (hour, 10, 360, 1),
            (24 * hour, 60, 1440, 6),
            (72 * hour, 300, 864, 30),
            (168 * hour, 600, 1008, 60),
            (9999 * hour, 600, 1008, 60),
        ] {
            let found = rings.last(Duration::from_secs(span_s), NOW);
            // The step that has just begun is still empty.
            let full = found
                .steps
                .iter()
                .filter(|point| point.sample.received == each);
            assert_eq!(
                (found.step_s, full.count()),
                (step_s, steps - 1),
                "{span_s}"
            );
            assert!(found.steps.is_sorted_by_key(|point| point.start_s));
        }
        let minute = Duration::from_mins(1);
        let found = rings.last(minute, NOW);
        assert_eq!((found.step_s, found.steps.len()), (10, 5));
        let mut rings = rings;
        rings.record(NOW, Duration::from_secs(1), &sample(1, 1));
        let found = rings.last(minute, NOW);
        assert_eq!((found.step_s, found.steps.len()), (1, 1));
    }

    #[test]
    fn coarser_steps_hold_the_sum_or_the_maximum() {
        let mut rings = Rings::default();
        for (received, live) in [(3, 5), (4, 9), (5, 1)] {
            rings.record(NOW, TEN, &sample(received, live));
        }
        let found = rings.last(Duration::from_hours(24), NOW);
        let Some(point) = found.steps.last() else {
            unreachable!("something was recorded")
        };
        assert_eq!(point.sample, sample(12, 9));
    }

    #[test]
    fn a_long_sample_skips_the_finer_rings() {
        let mut rings = Rings::default();
        let positions = rings.record(NOW, Duration::from_secs(45), &sample(1, 1));
        let rings: Vec<_> = positions.iter().map(|position| position.ring).collect();
        assert_eq!(rings, [2, 3, 4]);
    }

    #[test]
    fn future_rows_are_hidden_after_the_clock_goes_back() {
        let mut rings = filled(100);
        let earlier = NOW.saturating_sub(Duration::from_mins(5));
        let before = rings.last(Duration::from_hours(1), earlier).steps.len();
        rings.record(earlier, TEN, &sample(7, 7));
        let found = rings.last(Duration::from_hours(1), earlier);
        assert!(
            found
                .steps
                .iter()
                .all(|point| point.start_s <= earlier.as_secs())
        );
        assert_eq!(found.steps.len(), before);
    }

    proptest! {
        #[test]
        fn nothing_is_lost_or_counted_twice(ages_s in proptest::collection::vec(600_u64..600_000, 0..50)) {
            let mut rings = Rings::default();
            let mut ages_s = ages_s;
            ages_s.sort_unstable_by(|one, other| other.cmp(one));
            for age_s in &ages_s {
                let at = NOW.saturating_sub(Duration::from_secs(*age_s));
                rings.record(at, TEN, &sample(1, 0));
            }
            let found = rings.last(Duration::from_hours(168), NOW);
            let sum: u64 = found.steps.iter().map(|point| point.sample.received).sum();
            prop_assert_eq!(sum, ages_s.len() as u64);
        }
    }
}
