//! Alarms on the share of failures of any operation, whatever their cause. It reads no clock and does no I/O.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use super::conditions::{Condition, State};

/// The period over which a share is computed.
const PERIOD: Duration = Duration::from_mins(1);

/// The period of a rare operation is extended until it has [`ATTEMPTS_MIN`] attempts, but no further than this.
const PERIOD_MAX: Duration = Duration::from_mins(15);
const ATTEMPTS_MIN: u64 = 20;

/// Fewer failures in a period raise no alarm.
const FAILURES_MIN: u64 = 10;

/// Bytes of an example. A longer one is truncated.
const EXAMPLE_BYTES_MAX: usize = 512;

/// The reason of failures that have no counter of their own.
const OTHER: &str = "other";

/// How often an operation has been tried, and has failed, since the start.
#[derive(Clone, Debug, Default)]
pub struct Outcomes {
    /// The name of its alarm.
    pub alarm: String,
    /// What is counted, in the plural, such as `connects`.
    pub what: String,
    /// Successes and failures.
    pub attempts: u64,
    /// Failures. This is needed only if `reasons` does not cover all.
    pub failed: u64,
    /// The part of `failed` that another alarm reports, and that does not count for this one.
    pub excluded: u64,
    /// Failures by reason.
    pub reasons: BTreeMap<&'static str, u64>,
    /// A recent failure of each reason, if one is at hand.
    pub examples: BTreeMap<&'static str, String>,
}

/// The attempts and failures in a period.
#[derive(Debug, Default)]
struct Counts {
    attempts: u64,
    reasons: BTreeMap<&'static str, u64>,
}

impl Counts {
    /// A counter that was reset counts as unchanged.
    fn between(before: &Outcomes, now: &Outcomes) -> Self {
        let mut counts = Self::default();
        for (reason, total) in &now.reasons {
            let earlier = before.reasons.get(reason).copied().unwrap_or(0);
            counts.add(reason, total.saturating_sub(earlier));
        }
        let excluded = now.excluded.saturating_sub(before.excluded);
        let failed = now.failed.saturating_sub(before.failed + excluded);
        counts.add(OTHER, failed.saturating_sub(counts.failed()));
        counts.attempts = now
            .attempts
            .saturating_sub(before.attempts)
            .max(counts.failed());
        counts
    }

    fn add(&mut self, reason: &'static str, count: u64) {
        if count > 0 {
            *self.reasons.entry(reason).or_default() += count;
        }
    }

    fn failed(&self) -> u64 {
        self.reasons.values().sum()
    }
}

/// The recent failures of one operation.
#[derive(Debug)]
pub(crate) struct FailureRate {
    pub(crate) alarm: String,
    what: String,
    counts: Counts,
    pub(crate) top_reason: &'static str,
    pub(crate) example: Option<String>,
}

impl FailureRate {
    /// Bad from `limit` percent on, and good below half of that.
    pub(super) fn condition(self, limit: u64) -> Condition {
        let (failed, attempts) = (self.counts.failed(), self.counts.attempts);
        let percent = failed * 100 / attempts;
        let state = if percent >= limit {
            State::Bad
        } else if failed * 200 < limit * attempts {
            State::Good
        } else {
            State::Neutral
        };
        let (what, reason) = (self.what, self.top_reason);
        let mut message = format!(
            "{failed} of {attempts} {what} failed ({percent}%), most often for the reason `{reason}`"
        );
        if let Some(example) = self.example {
            // Clients choose parts of it, and it is printed on terminals.
            let example = &example[..example.floor_char_boundary(EXAMPLE_BYTES_MAX)];
            message = format!("{message}: {}", example.replace(char::is_control, " "));
        }
        let totals = [
            ("attempts", attempts),
            ("failed", failed),
            ("percent", percent),
        ];
        let mut details = BTreeMap::from(totals.map(|(name, value)| (name.into(), value)));
        for (reason, count) in self.counts.reasons {
            details.insert(format!("failed.{reason}").into(), count);
        }
        Condition {
            name: self.alarm.into(),
            state,
            delay: Duration::ZERO,
            message,
            details,
        }
    }
}

/// The recent outcomes of all operations, by the names of their alarms.
#[derive(Debug, Default)]
pub(crate) struct FailureRates(BTreeMap<String, Series>);

#[derive(Debug, Default)]
struct Series {
    totals: Outcomes,
    /// The samples with attempts, newest first. Those before the period are removed.
    samples: VecDeque<(Duration, Counts)>,
}

impl FailureRates {
    /// Takes the totals at the monotonic time `now`, and returns the operations with enough failures for an alarm.
    pub(crate) fn update(&mut self, all: Vec<Outcomes>, now: Duration) -> Vec<FailureRate> {
        let (mut before, mut rates) = (core::mem::take(&mut self.0), Vec::new());
        for totals in all {
            let mut series = before.remove(&totals.alarm).unwrap_or_default();
            let counts = Counts::between(&series.totals, &totals);
            if counts.attempts > 0 {
                series.samples.push_front((now, counts));
            }
            series.totals = totals;
            rates.extend(series.rate(now));
            self.0.insert(series.totals.alarm.clone(), series);
        }
        rates
    }
}

impl Series {
    fn rate(&mut self, now: Duration) -> Option<FailureRate> {
        let mut counts = Counts::default();
        self.samples.retain(|(at, sample)| {
            // A burst must not outlast its minute just because little has followed it.
            let is_rare = counts.attempts < ATTEMPTS_MIN && sample.failed() < FAILURES_MIN;
            let is_kept = now < *at + if is_rare { PERIOD_MAX } else { PERIOD };
            if is_kept {
                counts.attempts += sample.attempts;
                for (reason, count) in &sample.reasons {
                    counts.add(reason, *count);
                }
            }
            is_kept
        });
        let (&top_reason, _) = counts.reasons.iter().max_by_key(|it| it.1)?;
        (counts.failed() >= FAILURES_MIN).then(|| FailureRate {
            alarm: self.totals.alarm.clone(),
            what: self.totals.what.clone(),
            counts,
            top_reason,
            example: self.totals.examples.get(top_reason).cloned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state at a limit of 5% after each step of attempts and failures: bad (`!`), neutral (`?`) or good (`.`).
    fn states(interval_s: u64, steps: &[(u64, u64)]) -> String {
        let (mut rates, mut totals) = (FailureRates::default(), Outcomes::default());
        let state = |(step, (attempts, failed)): (u64, &(u64, u64))| {
            totals.attempts += attempts;
            totals.failed += failed;
            let rate = rates
                .update(vec![totals.clone()], Duration::from_secs(step * interval_s))
                .pop();
            match rate.map(|it| it.condition(5).state) {
                Some(State::Bad) => '!',
                Some(State::Neutral) => '?',
                Some(State::Good) | None => '.',
            }
        };
        (0..).zip(steps).map(state).collect()
    }

    #[test]
    fn an_alarm_needs_both_a_share_and_a_number_of_failures() {
        assert_eq!(
            states(60, &[(1000, 50), (1000, 49), (1000, 24), (9, 9)]),
            "!?.."
        );
    }

    #[test]
    fn a_burst_counts_for_a_minute() {
        assert_eq!(states(20, &[(50, 50), (0, 0), (0, 0), (0, 0)]), "!!!.");
    }

    #[test]
    fn a_rare_operation_is_judged_over_a_longer_period() {
        assert_eq!(states(60, &[(1, 1); 11]), ".........!!");
        assert_eq!(states(120, &[(1, 1); 11]), "...........");
    }

    #[test]
    fn the_message_has_the_top_reason_of_the_period_and_its_example() {
        let totals = |attempts, old, new| Outcomes {
            what: "connects".to_owned(),
            attempts,
            reasons: [("old", old), ("new", new)].into(),
            examples: [("new", "a\nb".to_owned())].into(),
            ..Outcomes::default()
        };
        let mut rates = FailureRates::default();
        rates.update(vec![totals(900, 900, 0)], Duration::ZERO);
        let rate = rates.update(vec![totals(1000, 905, 20)], PERIOD).remove(0);
        let expected = "25 of 100 connects failed (25%), most often for the reason `new`: a b";
        assert_eq!(rate.condition(5).message, expected);
        assert!(
            rates.update(vec![totals(0, 0, 0)], 2 * PERIOD).is_empty(),
            "a reset"
        );
    }
}
