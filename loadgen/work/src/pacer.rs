//! When the messages of an open loop are due.

use loadgen_plan::{Schedule, random};
use wire_message::Instant;

const NANOS: f64 = 1e9;

/// An endless sequence of event times.
///
/// The k-th time is computed from k rather than from its predecessor, so errors do not accumulate.
/// Poisson times are necessarily a running sum, kept in units of the mean interval.
#[derive(Clone, Debug)]
pub struct Pacer {
    start: Instant,
    distribution: Distribution,
    /// Number of events consumed.
    taken: u64,
    next: Instant,
}

#[derive(Clone, Debug)]
enum Distribution {
    Constant {
        per_s: f64,
        phase: f64,
    },
    Poisson {
        per_s: f64,
        sum: f64,
        state: u64,
    },
    Ramp {
        per_s: f64,
        to_per_s: f64,
        over_s: f64,
        phase: f64,
    },
}

impl Pacer {
    /// Creates a sequence that begins at `start` with `per_s` events per second.
    ///
    /// `phase`, in `0..1`, shifts regular times by that fraction of an interval so that workers
    /// interleave. `seed` is for Poisson times. A ramp's final rate applies to this sequence alone.
    #[must_use]
    pub fn new(start: Instant, per_s: f64, schedule: Schedule, phase: f64, seed: u64) -> Self {
        let distribution = match schedule {
            Schedule::Constant => Distribution::Constant { per_s, phase },
            Schedule::Poisson => Distribution::Poisson {
                per_s,
                sum: 0.0,
                state: seed,
            },
            Schedule::Ramp { to_per_s, over } => {
                let over_s = over.as_secs_f64();
                Distribution::Ramp {
                    per_s,
                    to_per_s,
                    over_s,
                    phase,
                }
            }
        };
        let mut pacer = Self {
            start,
            distribution,
            taken: 0,
            next: start,
        };
        pacer.next = pacer.at(0);
        pacer
    }

    /// The next event time, which may be in the past.
    #[must_use]
    pub fn next(&self) -> Instant {
        self.next
    }

    /// Takes the next time.
    pub fn take(&mut self) -> Instant {
        let due = self.next;
        self.taken += 1;
        self.next = self.at(self.taken);
        due
    }

    /// Takes the next time if it is due at `now`.
    pub fn take_due(&mut self, now: Instant) -> Option<Instant> {
        (self.next <= now).then(|| self.take())
    }

    /// Number of unconsumed events due by `now`; the expected value for a Poisson schedule.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "counts are above zero, far below 2^53, and the cast saturates"
    )]
    pub fn overdue(&self, now: Instant) -> u64 {
        if self.next > now {
            return 0;
        }
        let seconds = now.since(self.start).as_secs_f64();
        let due = match &self.distribution {
            Distribution::Constant { per_s, phase } => seconds * per_s - phase + 1.0,
            // The next event is due; estimate the rest from the rate.
            Distribution::Poisson { per_s, sum, .. } => {
                self.taken as f64 + seconds * per_s - sum + 1.0
            }
            Distribution::Ramp {
                per_s,
                to_per_s,
                over_s,
                phase,
            } => {
                let within = seconds.min(*over_s);
                let grown = (to_per_s - per_s) / (2.0 * over_s) * within * within;
                per_s * within + grown + to_per_s * (seconds - within) - phase + 1.0
            }
        };
        (due as u64).saturating_sub(self.taken)
    }

    /// The time of event `k`. For a Poisson schedule, each call draws the next interval.
    #[expect(clippy::cast_precision_loss, reason = "2^53 events take centuries")]
    fn at(&mut self, k: u64) -> Instant {
        let k = k as f64;
        let seconds = match &mut self.distribution {
            Distribution::Constant { per_s, phase } => (k + *phase) / *per_s,
            Distribution::Poisson { per_s, sum, state } => {
                *sum -= random::unit(random::next(state)).ln();
                *sum / *per_s
            }
            Distribution::Ramp {
                per_s,
                to_per_s,
                over_s,
                phase,
            } => ramp(k + *phase, *per_s, *to_per_s, *over_s),
        };
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "times are above zero, and the cast saturates"
        )]
        let nanos = (seconds * NANOS) as u64;
        Instant::from_nanos(self.start.as_nanos().saturating_add(nanos))
    }
}

/// Time of event `k` in seconds, when the rate ramps from `from` to `to` in `over` seconds.
///
/// During the ramp, `from * t + (to - from) / (2 * over) * t^2` events occur in `t` seconds.
fn ramp(k: f64, from: f64, to: f64, over: f64) -> f64 {
    let whole = f64::midpoint(from, to) * over;
    if k >= whole {
        return over + (k - whole) / to;
    }
    let slope = (to - from) / over;
    // This form of the quadratic formula is numerically stable for a small or zero slope.
    2.0 * k / (from + (from * from + 2.0 * slope * k).max(0.0).sqrt())
}

#[cfg(test)]
#[expect(
    clippy::cast_precision_loss,
    reason = "the numbers are small, or rounding is allowed for"
)]
mod tests {
    use core::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn times(schedule: Schedule, per_s: f64, seed: u64, count: usize) -> Vec<u64> {
        let mut pacer = Pacer::new(Instant::ZERO, per_s, schedule, 0.0, seed);
        (0..count).map(|_| pacer.take().as_nanos()).collect()
    }

    proptest! {
        #[test]
        fn a_constant_schedule_has_equal_intervals(
            per_s in 0.001..2e6_f64,
            start in 0..1_u64 << 60,
            phase in 0.0..1.0_f64,
            k in 0..2000_usize,
        ) {
            let from = Instant::from_nanos(start);
            let mut pacer = Pacer::new(from, per_s, Schedule::Constant, phase, 0);
            let taken = (0..=k).map(|_| pacer.take()).last().expect("one at least");
            let expected = (k as f64 + phase) / per_s * 1e9;
            let off = (taken.as_nanos() - start) as f64 - expected;
            prop_assert!(off.abs() <= 1.0 + expected * 1e-12, "{off}");
        }

        #[test]
        fn times_never_go_back(
            schedule in prop_oneof![
                Just(Schedule::Constant),
                Just(Schedule::Poisson),
                (0.1..1e5_f64, 1..10_000_u64).prop_map(|(to_per_s, millis)| Schedule::Ramp {
                    to_per_s,
                    over: Duration::from_millis(millis),
                }),
            ],
            per_s in 0.1..1e5_f64,
            seed in any::<u64>(),
        ) {
            let times = times(schedule, per_s, seed, 500);
            prop_assert!(times.is_sorted());
        }
    }

    #[test]
    fn a_day_of_messages_has_not_drifted() {
        let mut pacer = Pacer::new(Instant::ZERO, 3.0, Schedule::Constant, 0.0, 0);
        pacer.taken = 3 * 86_400 - 1;
        pacer.take();
        assert_eq!(pacer.next(), Instant::from_secs(86_400));
    }

    #[test]
    fn a_poisson_schedule_has_the_expected_mean_and_variance() {
        let count = 100_000;
        let times = times(Schedule::Poisson, 1000.0, 42, count);
        let seconds = times[count - 1] as f64 / 1e9;
        assert!((99.0..101.0).contains(&seconds), "{seconds}");
        // For a Poisson process, the variance of the count per interval equals its mean.
        let mut per_interval = vec![0.0_f64; 10_000];
        for time in times {
            if let Some(count) = per_interval.get_mut((time / 10_000_000) as usize) {
                *count += 1.0;
            }
        }
        let mean = per_interval.iter().sum::<f64>() / 10_000.0;
        let variance = per_interval
            .iter()
            .map(|count| (count - mean).powi(2))
            .sum::<f64>();
        let ratio = variance / 10_000.0 / mean;
        assert!((0.95..1.05).contains(&ratio), "{ratio}");
    }

    #[test]
    fn equal_seeds_give_equal_times() {
        let draw = |seed| times(Schedule::Poisson, 10.0, seed, 50);
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn a_ramp_has_the_mean_rate_in_its_time_and_the_last_one_after_it() {
        for (from, to) in [(100.0, 300.0), (300.0, 100.0), (200.0, 200.0)] {
            let over = Duration::from_secs(10);
            let times = times(Schedule::Ramp { to_per_s: to, over }, from, 0, 5000);
            let within = times.iter().filter(|&&time| time < 10_000_000_000).count();
            assert!((1999..=2001).contains(&within), "{within}");
            let first = times.iter().filter(|&&time| time < 1_000_000_000).count() as f64;
            let middle = from + (to - from) / 20.0;
            assert!((first - middle).abs() < 2.0, "{first} {middle}");
            let after = (times[4000] - times[3999]) as f64;
            assert!((after - 1e9 / to).abs() < 2.0, "{after}");
        }
    }

    #[test]
    fn overdue_counts_the_due_events() {
        let over = Duration::from_secs(2);
        let schedules = [
            Schedule::Constant,
            Schedule::Poisson,
            Schedule::Ramp {
                to_per_s: 900.0,
                over,
            },
        ];
        for schedule in schedules {
            let mut pacer = Pacer::new(Instant::from_secs(1), 300.0, schedule, 0.25, 9);
            assert_eq!(pacer.overdue(Instant::from_secs(1)), 0);
            for _ in 0..100 {
                pacer.take();
            }
            let now = Instant::from_millis(4_321);
            let overdue = pacer.overdue(now);
            let taken = std::iter::from_fn(|| pacer.take_due(now)).count() as u64;
            let spread = if schedule == Schedule::Poisson {
                150
            } else {
                1
            };
            assert!(overdue.abs_diff(taken) <= spread, "{overdue} {taken}");
            assert_eq!(pacer.overdue(now), 0);
        }
    }

    #[test]
    fn only_what_is_due_is_taken() {
        let mut pacer = Pacer::new(Instant::from_secs(1), 1.0, Schedule::Constant, 0.5, 0);
        assert_eq!(pacer.take_due(Instant::from_millis(1499)), None);
        let due = Instant::from_millis(1500);
        assert_eq!(pacer.take_due(due), Some(due));
        assert_eq!(pacer.take_due(due), None);
    }
}
