//! The key metrics of a benchmark, commit by commit.
//!
//! A benchmark is a set of runs and searches. Their scenario identifies the load, and their name
//! the broker. Only ratios within a benchmark are compared over time, because its machine varies.

mod page;

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::report::{Report, Verdict};
use crate::run::Run;
use crate::search::{Limit, Search};
use crate::stage::Stage;
use crate::units::float;

/// The benchmarks of recent commits.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct History {
    schema: Schema,
    /// Oldest first.
    commits: Vec<Commit>,
}

/// Fields may be added to a schema, but none changes its meaning.
#[derive(Debug, Default, Deserialize, Serialize)]
enum Schema {
    #[default]
    #[serde(rename = "skein.loadgen.history/1")]
    First,
}

/// The results for one commit. The broker of the first run is compared with the others.
#[derive(Debug, Default)]
pub struct Benchmark {
    /// Runs at a fixed rate. Those with the same scenario and name are rounds.
    pub reports: Vec<Report>,
    /// Searches, one for each scenario and name.
    pub searches: Vec<Search>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Commit {
    id: String,
    started_unix_ms: u64,
    results: Vec<Metrics>,
}

/// One broker in one scenario: its capacity, and the medians of its rounds.
#[derive(Debug, Deserialize, Serialize)]
struct Metrics {
    scenario: String,
    broker: String,
    cpu_us_per_message: Option<f64>,
    p50_ns: Option<f64>,
    p99_ns: Option<f64>,
    /// `None` unless the broker was the limit.
    capacity_per_s: Option<f64>,
}

impl History {
    /// Parses a history, ignoring unknown fields.
    ///
    /// # Errors
    ///
    /// If `text` is invalid or has another schema.
    pub fn from_json(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// The history as JSON with a line feed at the end.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "its types always serialize")]
    pub fn to_json(&self) -> String {
        let json = serde_json::to_string(self).expect("the history has only strings as keys");
        json + "\n"
    }

    /// Appends the metrics of a commit, and removes any that it had before.
    pub fn record(&mut self, commit: &str, benchmark: &Benchmark) {
        let keys = distinct(benchmark.runs().map(key)).into_iter();
        self.commits.retain(|it| it.id != commit);
        self.commits.push(Commit {
            id: commit.to_owned(),
            started_unix_ms: benchmark
                .runs()
                .map(|it| it.started_unix_ms)
                .min()
                .unwrap_or(0),
            results: keys
                .map(|(scenario, broker)| benchmark.metrics(scenario, broker))
                .collect(),
        });
        let excess = self.commits.len().saturating_sub(limits::COMMITS);
        self.commits.drain(..excess);
    }
}

impl Benchmark {
    fn runs(&self) -> impl Iterator<Item = &Run> {
        let searches = self.searches.iter().map(|it| &it.run);
        self.reports.iter().map(|it| &it.run).chain(searches)
    }

    /// The last measured stage of each round. A broker that loses messages would look fast, so
    /// rounds with violations do not count.
    fn rounds(&self, scenario: &str, broker: &str) -> Vec<&Stage> {
        let reports = self
            .reports
            .iter()
            .filter(|it| key(&it.run) == (scenario, broker));
        let valid = reports.filter(|it| it.verdict != Verdict::Violated);
        valid.filter_map(|it| it.measured().last()).collect()
    }

    fn search(&self, scenario: &str, broker: &str) -> Option<&Search> {
        self.searches
            .iter()
            .find(|it| key(&it.run) == (scenario, broker))
    }

    fn metrics(&self, scenario: &str, broker: &str) -> Metrics {
        let rounds = self.rounds(scenario, broker);
        let median = |metric: fn(&Stage) -> Option<f64>| {
            let mut values: Vec<_> = rounds.iter().copied().filter_map(metric).collect();
            values.sort_by(f64::total_cmp);
            let lower = values[values.len().checked_sub(1)? / 2];
            Some(lower.midpoint(values[values.len() / 2]))
        };
        let search = self
            .search(scenario, broker)
            .filter(|it| it.limit == Limit::Broker);
        Metrics {
            scenario: scenario.to_owned(),
            broker: broker.to_owned(),
            cpu_us_per_message: median(|it| it.broker.as_ref()?.cpu_us_per_message),
            p50_ns: median(|it| Some(float(it.primary_latency()?.p50_ns))),
            p99_ns: median(|it| Some(float(it.primary_latency()?.p99_ns))),
            capacity_per_s: search.and_then(|it| it.capacity_per_s),
        }
    }
}

fn key(run: &Run) -> (&str, &str) {
    (&run.scenario, &run.name)
}

/// The different items, in the order of their first appearance.
fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for item in items {
        if !seen.contains(&item) {
            seen.push(item);
        }
    }
    seen
}

#[cfg(test)]
mod tests;
