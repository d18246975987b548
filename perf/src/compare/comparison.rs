//! The data model of `report.json`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::figure::Figure;
use super::goal::Goal;
use crate::machine::Machine;

/// The schema of `report.json`. Fields may be added but never change their meaning.
pub(crate) const SCHEMA: &str = "skein.perf/1";

/// The results of a comparison.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Comparison {
    pub(crate) schema: String,
    pub(crate) started_unix_s: u64,
    pub(crate) took_s: u64,
    /// The command line of the comparison.
    pub(crate) command: Vec<String>,
    /// The git revision, if run from a checkout.
    pub(crate) revision: Option<String>,
    pub(crate) machine: Machine,
    pub(crate) rounds: u32,
    /// Seconds per measurement.
    pub(crate) seconds: u32,
    /// Whether the comparison was interrupted.
    #[serde(default)]
    pub(crate) interrupted: bool,
    pub(crate) generator_version: String,
    /// The broker that others are compared with.
    pub(crate) baseline: Option<String>,
    pub(crate) targets: Vec<TargetDescription>,
    pub(crate) scenarios: Vec<ScenarioDescription>,
    /// One for each scenario and target, scenarios first.
    pub(crate) results: Vec<TargetResult>,
}

/// A measured target.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct TargetDescription {
    pub(crate) name: String,
    pub(crate) title: String,
    pub(crate) home: Option<String>,
    pub(crate) version: Option<String>,
    pub(crate) program: Option<String>,
    /// The reason why the target is unavailable, if it is.
    pub(crate) absent: Option<String>,
    /// A warning if the adapter is untested.
    pub(crate) untried: Option<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) command: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) files: BTreeMap<String, String>,
}

/// A measured scenario.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct ScenarioDescription {
    pub(crate) name: String,
    pub(crate) title: String,
    /// The load generator's command line, without address and pids.
    pub(crate) command: Vec<String>,
    pub(crate) figures: Vec<Figure>,
    pub(crate) goals: Vec<Goal>,
}

/// The result of one target in one scenario.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct TargetResult {
    pub(crate) scenario: String,
    pub(crate) target: String,
    pub(crate) outcome: Outcome,
}

/// Figures, or the reason why there are none.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case", tag = "is")]
pub(crate) enum Outcome {
    /// A round failed.
    Failed { reason: String },
    /// The target is not installed.
    Absent { reason: String },
    /// Rounds were measured: all of them, unless the comparison was interrupted.
    Measured {
        /// Values of each figure, by round; null where a run did not have it.
        values: BTreeMap<Figure, Vec<Option<f64>>>,
        /// Warnings, each with the number of rounds that produced it.
        warnings: BTreeMap<String, u32>,
    },
    /// The comparison ended before its first round.
    Unmeasured { reason: String },
    /// The target lacks a required feature.
    Unsupported { reason: String },
}

impl Comparison {
    /// The outcome of `target` in `scenario`.
    ///
    /// # Panics
    ///
    /// If there is no such result: there is one for each scenario and target.
    pub(crate) fn outcome(&self, scenario: &str, target: &str) -> &Outcome {
        let wanted =
            |result: &&TargetResult| result.scenario == scenario && result.target == target;
        let result = self.results.iter().find(wanted);
        &result
            .expect("there is a result for each scenario and target")
            .outcome
    }

    /// Whether any measurement succeeded or failed.
    pub(crate) fn has_results(&self) -> bool {
        let found = |result: &TargetResult| {
            matches!(
                result.outcome,
                Outcome::Failed { .. } | Outcome::Measured { .. }
            )
        };
        self.results.iter().any(found)
    }

    /// Number of failed results.
    pub(crate) fn failures(&self) -> usize {
        let failed = |result: &&TargetResult| matches!(result.outcome, Outcome::Failed { .. });
        self.results.iter().filter(failed).count()
    }
}

impl Outcome {
    /// Values of this figure by round; none if it was not measured.
    pub(crate) fn values(&self, figure: Figure) -> &[Option<f64>] {
        match self {
            Self::Measured { values, .. } => values.get(&figure).map_or(&[], Vec::as_slice),
            Self::Absent { .. }
            | Self::Failed { .. }
            | Self::Unmeasured { .. }
            | Self::Unsupported { .. } => &[],
        }
    }
}
