//! The whole report, and its JSON form.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::run::Run;
use crate::stage::Stage;

/// The schema that this crate writes and reads. Fields may be added to it, none changes its meaning.
pub const SCHEMA: &str = "skein.loadgen/1";

/// The results of a run.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Report {
    /// [`SCHEMA`].
    pub schema: String,
    /// What was run.
    pub run: Run,
    /// The stages in order.
    pub stages: Vec<Stage>,
    /// Delivery checks for the whole run.
    pub checks: Checks,
    /// Reasons why the measurements may be unreliable.
    pub warnings: Vec<String>,
    /// Whether the generator or its machine was the bottleneck.
    #[serde(default)]
    pub generator_limited: bool,
    /// How the run missed the user's latency bounds. They do not affect the verdict.
    #[serde(default)]
    pub missed_bounds: Vec<String>,
    /// The overall outcome.
    pub verdict: Verdict,
}

/// Delivery checks for the whole run.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Checks {
    /// Expected deliveries.
    pub expected: u64,
    /// Unique deliveries.
    pub delivered: u64,
    /// Missing deliveries.
    pub lost: u64,
    /// Duplicates that the QoS forbids.
    pub duplicates: u64,
    /// Duplicates that QoS 1 allows.
    pub duplicates_allowed: u64,
    /// Deliveries that came after a later message of the same publisher.
    pub reordered: u64,
    /// Deliveries whose checksum was wrong.
    pub corrupt: u64,
    /// Deliveries without a subscription, on the wrong topic, or from another run.
    pub stray: u64,
    /// Deliveries and subscriptions with an unexpected QoS.
    #[serde(default)]
    pub downgraded: u64,
    /// Unplanned disconnects.
    #[serde(default)]
    pub disconnected: u64,
    /// Subscriptions that the broker refused.
    #[serde(default)]
    pub refused: u64,
    /// Connections, subscriptions and messages that authentication or authorization refused. Not part of the JSON report.
    #[serde(skip)]
    pub denied: u64,
    /// Clients that never became ready.
    #[serde(default)]
    pub unready: u64,
    /// Will messages delivered.
    #[serde(default)]
    pub wills: u64,
    /// Will messages that online subscribers did not receive.
    #[serde(default)]
    pub wills_lost: u64,
    /// Descriptions of the violations, with the first examples.
    pub violations: Vec<String>,
}

/// The overall outcome.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Nothing is wrong with the run.
    #[default]
    Ok,
    /// The measurements may be unreliable, usually because the generator or machine was the
    /// bottleneck.
    Spoiled,
    /// The broker violated a guarantee.
    Violated,
}

/// An unreadable report.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Invalid JSON, or a missing or mistyped field.
    #[error("not a report of loadgen: {0}")]
    Json(#[from] serde_json::Error),
    /// An unsupported schema version.
    #[error("the report has schema {found:?}, this version reads {SCHEMA:?}")]
    Schema {
        /// The schema named in the report.
        found: String,
    },
}

impl Report {
    /// A report of `run` without stages, for the caller to fill in.
    #[must_use]
    pub fn new(run: Run) -> Self {
        Self {
            schema: SCHEMA.to_owned(),
            run,
            stages: Vec::new(),
            checks: Checks::default(),
            warnings: Vec::new(),
            generator_limited: false,
            missed_bounds: Vec::new(),
            verdict: Verdict::Ok,
        }
    }

    /// Parses a report, ignoring unknown fields.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if `text` is invalid or its schema is not [`SCHEMA`].
    pub fn from_json(text: &str) -> Result<Self, ReadError> {
        let schema = schema_of(text)?;
        if schema != SCHEMA {
            return Err(ReadError::Schema { found: schema });
        }
        Ok(serde_json::from_str(text)?)
    }

    /// The report as indented JSON with a line feed at the end.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "its types always serialize")]
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self)
            .expect("the report has only strings as keys and no failing serializer");
        text.push('\n');
        text
    }

    /// Whether the main finding is a missed latency bound.
    pub(crate) fn is_too_slow(&self) -> bool {
        !self.missed_bounds.is_empty() && self.verdict != Verdict::Violated
    }

    /// The main finding, in words.
    pub(crate) fn meaning(&self) -> &'static str {
        if self.is_too_slow() {
            return "a latency bound was missed";
        }
        self.verdict.meaning()
    }

    /// The measured stages.
    pub fn measured(&self) -> impl Iterator<Item = &Stage> {
        self.stages.iter().filter(|stage| stage.measured)
    }

    /// The measured stages, or all stages if none is measured.
    pub(crate) fn result_stages(&self) -> Vec<&Stage> {
        let all = self.measured().next().is_none();
        self.stages.iter().filter(|it| all || it.measured).collect()
    }
}

impl Checks {
    /// The number of leading [`Self::violation_counts`] that tables show even if they are zero.
    pub(crate) const COMMON_VIOLATIONS: usize = 5;

    /// The label and count of each kind of violation.
    #[must_use]
    pub fn violation_counts(&self) -> [(&'static str, u64); 10] {
        [
            ("lost", self.lost),
            ("duplicates", self.duplicates),
            ("reordered", self.reordered),
            ("corrupt", self.corrupt),
            ("stray", self.stray),
            ("wrong QoS", self.downgraded),
            ("connections lost", self.disconnected),
            ("refused", self.refused),
            ("never ready", self.unready),
            ("wills lost", self.wills_lost),
        ]
    }
}

impl Verdict {
    fn meaning(self) -> &'static str {
        match self {
            Self::Ok => "all checks passed, and the generator kept up",
            Self::Spoiled => "the measurements may be unreliable",
            Self::Violated => "the broker violated a guarantee",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "ok",
            Self::Spoiled => "spoiled",
            Self::Violated => "violated",
        })
    }
}

/// The schema that a JSON document names.
pub(crate) fn schema_of(text: &str) -> Result<String, ReadError> {
    #[derive(Deserialize)]
    struct Head {
        schema: String,
    }
    Ok(serde_json::from_str::<Head>(text)?.schema)
}
