//! Evaluates the goals of scenarios.

use super::cells::{Cell, cell, format_ratio};
use super::comparison::{Comparison, ScenarioDescription};
use super::goal::Goal;
use crate::statistics::ratio;

/// A goal and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) scenario: String,
    pub(crate) figure: &'static str,
    /// The bound in words.
    pub(crate) goal: String,
    /// What was measured, or why nothing was.
    pub(crate) found: String,
    /// Whether the bound holds; `None` without a measurement.
    pub(crate) reached: Option<bool>,
}

impl Verdict {
    /// The outcome in a word.
    pub(crate) fn word(&self) -> &'static str {
        match self.reached {
            Some(true) => "reached",
            Some(false) => "missed",
            None => "not measured",
        }
    }
}

/// All goals of the comparison's scenarios whose brokers were measured.
pub(crate) fn verdicts(comparison: &Comparison) -> Vec<Verdict> {
    let is_installed = |name: &str| {
        let mut targets = comparison.targets.iter();
        targets.any(|target| target.name == name && target.absent.is_none())
    };
    let was_run = |name: &str| {
        let mut scenarios = comparison.scenarios.iter();
        scenarios.any(|scenario| scenario.name == name)
    };
    let mut verdicts = Vec::new();
    for scenario in &comparison.scenarios {
        for goal in &scenario.goals {
            if !is_installed(goal.subject())
                || goal.to.as_deref().is_some_and(|to| !is_installed(to))
                || goal.beside.as_deref().is_some_and(|name| !was_run(name))
            {
                continue;
            }
            let (value, found) = find(comparison, scenario, goal);
            verdicts.push(Verdict {
                scenario: scenario.title.clone(),
                figure: goal.figure.title(),
                goal: goal.text(),
                found,
                reached: value.map(|value| goal.is_reached_by(value)),
            });
        }
    }
    verdicts
}

/// The figure or its ratio to the goal's reference, as a number and as text. The reference is
/// another broker (`to`) or another scenario (`beside`).
fn find(
    comparison: &Comparison,
    scenario: &ScenarioDescription,
    goal: &Goal,
) -> (Option<f64>, String) {
    let number = match cell(comparison, scenario, goal.figure, goal.subject()) {
        Cell::Reason(reason) => return (None, reason),
        Cell::Number(number) => number,
    };
    let (unit, outcome) = match (&goal.to, &goal.beside) {
        (None, None) => return (Some(number.median), number.text(goal.figure)),
        (Some(to), _) => (to, comparison.outcome(&scenario.name, to)),
        (None, Some(name)) => (name, comparison.outcome(name, goal.subject())),
    };
    let own = comparison.outcome(&scenario.name, goal.subject());
    let ratio = ratio(own.values(goal.figure), outcome.values(goal.figure));
    let absent = || format!("{unit} has no figure");
    (
        ratio,
        ratio.map_or_else(absent, |ratio| format_ratio(Some(ratio))),
    )
}

#[cfg(test)]
mod tests {
    use super::super::samples::comparison;
    use super::*;

    #[test]
    fn a_goal_is_reached_missed_or_not_measured() {
        let mut comparison = comparison();
        let found = |comparison: &Comparison| {
            let verdicts = verdicts(comparison).into_iter();
            verdicts
                .map(|verdict| (verdict.word(), verdict.found))
                .collect::<Vec<_>>()
        };
        let nothing = ("not measured", "mosquitto has no figure".to_owned());
        assert_eq!(
            found(&comparison),
            [("reached", "20.0x".to_owned()), nothing]
        );
        comparison.scenarios[0].goals[0].at_least = Some(21.0);
        assert_eq!(found(&comparison)[0].0, "missed");
        comparison
            .targets
            .retain(|target| target.name != "mosquitto");
        assert_eq!(found(&comparison), []);
    }

    #[test]
    fn a_goal_may_be_about_another_broker() {
        let mut comparison = comparison();
        comparison.scenarios[1].goals.clear();
        comparison.scenarios[0].goals[0].of = Some("mosquitto".to_owned());
        let found = &verdicts(&comparison)[0];
        assert_eq!(found.goal, "mosquitto: at least 15 times mosquitto");
        assert_eq!((found.word(), found.found.as_str()), ("missed", "1.00x"));
        comparison.scenarios[0].goals[0].of = Some("emqx".to_owned());
        assert_eq!(verdicts(&comparison), []);
    }

    #[test]
    fn a_goal_may_be_about_skein_in_another_scenario() {
        let mut comparison = comparison();
        let first = comparison.scenarios[0].name.clone();
        let mut goal = comparison.scenarios[0].goals[0].clone();
        (goal.to, goal.beside) = (None, Some(first.clone()));
        (goal.at_least, goal.at_most) = (None, Some(1.0));
        comparison.scenarios[0].goals = vec![goal];
        comparison.scenarios[1].goals.clear();
        let found = verdicts(&comparison);
        assert_eq!(found.len(), 1);
        assert_eq!(
            (found[0].word(), found[0].found.as_str()),
            ("reached", "1.00x")
        );
        assert_eq!(found[0].goal, format!("at most 1 times {first}"));
        comparison.scenarios[0].goals[0].beside = Some("none of them".to_owned());
        assert_eq!(verdicts(&comparison), []);
    }
}
