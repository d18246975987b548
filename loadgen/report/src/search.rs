//! The results of a rate search, and their JSON form.

mod page;
mod step;

use serde::{Deserialize, Serialize};

use crate::bound::LatencyBound;
use crate::report::{ReadError, schema_of};
use crate::run::Run;

pub use page::SearchPage;
pub use step::{Outcome, Step};

/// The schema of a search. Fields may be added to it, none changes its meaning.
pub const SEARCH_SCHEMA: &str = "skein.loadgen.search/1";

/// The results of a search for the highest rate that meets latency bounds without loss.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Search {
    /// [`SEARCH_SCHEMA`].
    pub schema: String,
    /// The scenario, at its starting rate.
    pub run: Run,
    /// The addresses of the broker.
    pub brokers: Vec<String>,
    /// What the rates count.
    pub unit: RateUnit,
    /// The bounds that a step must meet. Tables and charts show the percentile of the first.
    pub bounds: Vec<LatencyBound>,
    /// The capacity that the user requires.
    pub min_capacity_per_s: Option<f64>,
    /// The highest rate that passed.
    pub capacity_per_s: Option<f64>,
    /// What ended the search.
    pub limit: Limit,
    /// The details of that, as a sentence.
    pub reason: String,
    /// Reasons why the result may be unreliable.
    pub warnings: Vec<String>,
    /// The steps in the order in which they ran.
    pub steps: Vec<Step>,
}

/// What the rates of a search count.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RateUnit {
    /// Published messages.
    Messages,
    /// Connection attempts.
    Connections,
}

/// What ended a search. Unless it is [`Self::Broker`], the capacity is only a lower bound.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// The broker did not sustain the next rate.
    Broker,
    /// The generator did not sustain the next rate.
    Generator,
    /// The highest permitted rate passed.
    MaxRate,
    /// The broker died, hung, or violated a guarantee that does not depend on the rate.
    BrokerFailed,
    /// A signal, or an error of the generator.
    Interrupted,
}

impl Search {
    /// A search without steps.
    #[must_use]
    pub fn new(run: Run, unit: RateUnit, bounds: Vec<LatencyBound>) -> Self {
        Self {
            schema: SEARCH_SCHEMA.to_owned(),
            run,
            brokers: Vec::new(),
            unit,
            bounds,
            min_capacity_per_s: None,
            capacity_per_s: None,
            limit: Limit::Interrupted,
            reason: String::new(),
            warnings: Vec::new(),
            steps: Vec::new(),
        }
    }

    /// Parses a search, ignoring unknown fields; `None` if `text` has another schema.
    ///
    /// # Errors
    ///
    /// [`ReadError::Json`].
    pub fn from_json(text: &str) -> Result<Option<Self>, ReadError> {
        if schema_of(text)? != SEARCH_SCHEMA {
            return Ok(None);
        }
        Ok(Some(serde_json::from_str(text)?))
    }

    /// The search as indented JSON with a line feed at the end.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "its types always serialize")]
    pub fn to_json(&self) -> String {
        let text = serde_json::to_string_pretty(self)
            .expect("the search has only strings as keys and no failing serializer");
        text + "\n"
    }

    /// Adds a step, and updates the capacity and what limits it.
    pub fn push(&mut self, step: Step) {
        if let Some(report) = &step.report {
            self.run.clock_error_ns = self.run.clock_error_ns.max(report.run.clock_error_ns);
        }
        self.steps.push(step);
        let curve = self.curve();
        let passed = curve.iter().rposition(|it| it.outcome == Outcome::Passed);
        let capacity_per_s = passed.map(|at| curve[at].rate_per_s);
        let (limit, reason) = match curve.get(passed.map_or(0, |at| at + 1)) {
            None => (
                Limit::MaxRate,
                "the highest permitted rate passed".to_owned(),
            ),
            Some(step) if step.outcome == Outcome::Generator => (Limit::Generator, step.failure()),
            Some(step) => (Limit::Broker, step.failure()),
        };
        (self.capacity_per_s, self.limit, self.reason) = (capacity_per_s, limit, reason);
    }

    /// Whether a rate passed, and is at least the required capacity.
    #[must_use]
    pub fn meets_minimum(&self) -> bool {
        let minimum = self.min_capacity_per_s.unwrap_or(0.0);
        self.capacity_per_s.is_some_and(|rate| rate >= minimum)
    }

    /// The last step at each rate, by ascending rate.
    fn curve(&self) -> Vec<&Step> {
        let mut steps = self.steps.iter().rev().collect::<Vec<_>>();
        steps.sort_by(|a, b| a.rate_per_s.total_cmp(&b.rate_per_s));
        steps.dedup_by(|a, b| a.rate_per_s.total_cmp(&b.rate_per_s).is_eq());
        steps
    }
}

#[cfg(test)]
mod tests;
