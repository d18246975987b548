//! The order of measurements: every target with every scenario, once per round.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use super::comparison::{Outcome, TargetResult};
use super::measure::{Measured, measure};
use super::scenario::Scenario;
use super::target::Target;
use crate::bench::Bench;

/// The measurement plan.
pub(crate) struct Rounds<'a> {
    pub(crate) bench: &'a Bench,
    pub(crate) count: u32,
    pub(crate) seconds: u32,
    /// The directory for the load generator's reports.
    pub(crate) raw: &'a Path,
}

/// A scenario and a target, with their results so far.
struct Case<'a> {
    scenario: &'a Scenario,
    target: &'a Target,
    rounds: Vec<Measured>,
    /// The reason to skip further rounds.
    skipped: Option<Outcome>,
}

impl Rounds<'_> {
    /// Returns a result for every scenario and target, and whether the run was interrupted.
    pub(crate) fn run(
        &self,
        scenarios: &[Scenario],
        targets: &[Target],
    ) -> (Vec<TargetResult>, bool) {
        let mut cases = Vec::new();
        for scenario in scenarios {
            cases.extend(targets.iter().map(|target| Case::new(scenario, target)));
        }
        let result = (1..=self.count)
            .try_for_each(|round| cases.iter_mut().try_for_each(|it| self.measure(it, round)));
        let results = cases.into_iter().map(Case::result).collect();
        (results, result.is_err())
    }

    /// Records one measurement or its failure. Only an interrupt is an error.
    fn measure(&self, case: &mut Case<'_>, round: u32) -> Result<()> {
        let (bench, scenario, target) = (self.bench, case.scenario, case.target.name());
        if case.skipped.is_some() || scenario.rounds_max.is_some_and(|max| round > max) {
            return Ok(());
        }
        bench.interrupt.check()?;
        let (name, figure) = (&scenario.name, scenario.figures[0]);
        eprint!("round {round}/{}, {name}, {target}: ", self.count);
        let prefix = self.raw.join(format!("{name}-{target}-{round}"));
        match measure(bench, case.target, scenario, self.seconds, Some(&prefix)) {
            Ok(measured) => {
                let value = measured.figures.get(&figure).copied();
                eprintln!("{} {}", figure.unit().format_option(value), figure.title());
                case.rounds.push(measured);
            }
            Err(error) => {
                let reason = format!("{error:#}");
                eprintln!("failed: {reason}");
                // An interrupt may have caused the failure.
                bench.interrupt.check()?;
                case.skipped = Some(Outcome::Failed { reason });
            }
        }
        Ok(())
    }
}

impl<'a> Case<'a> {
    fn new(scenario: &'a Scenario, target: &'a Target) -> Self {
        let skipped = match (target.absence(), target.unsupported_reason(scenario)) {
            (Some(reason), _) => Some(Outcome::Absent { reason }),
            (None, reason) => reason.map(|reason| Outcome::Unsupported { reason }),
        };
        Self {
            scenario,
            target,
            rounds: Vec::new(),
            skipped,
        }
    }

    fn result(self) -> TargetResult {
        let outcome = match self.skipped {
            Some(outcome) => outcome,
            None if self.rounds.is_empty() => Outcome::Unmeasured {
                reason: "interrupted before its first round".to_owned(),
            },
            None => measured(self.scenario, &self.rounds),
        };
        TargetResult {
            scenario: self.scenario.name.clone(),
            target: self.target.name().to_owned(),
            outcome,
        }
    }
}

/// Combines the rounds of one case.
fn measured(scenario: &Scenario, rounds: &[Measured]) -> Outcome {
    let mut values = BTreeMap::new();
    for figure in &scenario.figures {
        let by_round = rounds
            .iter()
            .map(|round| round.figures.get(figure).copied());
        values.insert(*figure, by_round.collect::<Vec<_>>());
    }
    // A median over only the successful rounds would hide the failures.
    let first = scenario.figures[0];
    let without = values[&first].iter().filter(|value| value.is_none());
    let without = without.count();
    if without > 0 {
        let (figure, all) = (first.title(), rounds.len());
        let reason = format!("{without} of {all} run(s) had no {figure}");
        return Outcome::Failed { reason };
    }
    let warnings = rounds.iter().map(|round| round.warnings.as_slice());
    let warnings = merge_warnings(warnings);
    Outcome::Measured { values, warnings }
}

/// Merges warnings that differ only in their numbers, keeping the first text and a round count.
fn merge_warnings<'a>(rounds: impl Iterator<Item = &'a [String]>) -> BTreeMap<String, u32> {
    // Keyed by the text without numbers: first text, last round and round count.
    let mut kinds: BTreeMap<String, (&String, usize, u32)> = BTreeMap::new();
    for (round, warnings) in rounds.enumerate() {
        for warning in warnings {
            let is_number = |c: char| c.is_ascii_digit() || c == '.' || c == ',';
            let words = warning.split(is_number).filter(|part| !part.is_empty());
            let kind = kinds
                .entry(words.collect())
                .or_insert((warning, usize::MAX, 0));
            if kind.1 != round {
                kind.1 = round;
                kind.2 += 1;
            }
        }
    }
    let texts = kinds.into_values();
    texts
        .map(|(text, _, rounds)| (text.clone(), rounds))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::figure::Figure;
    use super::*;

    #[test]
    fn warnings_that_differ_only_in_numbers_are_merged() {
        let rounds = [
            vec!["late by 1.5 ms".to_owned(), "late by 2 ms".to_owned()],
            vec!["stood still 3 times".to_owned()],
            vec!["late by 1,000 ms".to_owned()],
        ];
        let warnings = merge_warnings(rounds.iter().map(Vec::as_slice));
        let expected = [("late by 1.5 ms", 2), ("stood still 3 times", 1)];
        let expected = expected.map(|(text, rounds)| (text.to_owned(), rounds));
        assert_eq!(warnings, BTreeMap::from(expected));
    }

    #[test]
    fn a_round_without_the_first_figure_is_a_failure() {
        let scenario = "title = \"A\"\norder = 1\nsuites = []\narguments = []\n\
                        figures = [\"deliveries-per-second\", \"latency-p50\"]\n";
        let scenario: Scenario = toml::from_str(scenario).expect("it is one");
        let round = |figures: &[(Figure, f64)]| Measured {
            figures: figures.iter().copied().collect(),
            warnings: Vec::new(),
        };
        let whole = round(&[
            (Figure::DeliveriesPerSecond, 3.0),
            (Figure::LatencyP50, 1.0),
        ]);
        let without_latency = round(&[(Figure::DeliveriesPerSecond, 4.0)]);
        let outcome = measured(&scenario, &[whole.clone(), without_latency]);
        assert_eq!(outcome.values(Figure::LatencyP50), [Some(1.0), None]);
        let reason = "1 of 2 run(s) had no deliveries per second".to_owned();
        let outcome = measured(&scenario, &[whole, round(&[])]);
        assert_eq!(outcome, Outcome::Failed { reason });
    }
}
