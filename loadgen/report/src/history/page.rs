//! The page of a benchmark: percentile plots, capacity curves, and ratios by commit.

use super::{Benchmark, Commit, History, Metrics, distinct};
use crate::chart::{Chart, Stroke, percentiles, ratios};
use crate::document::{Block, Document, Table};
use crate::histogram;
use crate::latency::Latency;
use crate::report::Verdict;
use crate::run::Group;
use crate::search::{Limit, Search, SearchPage};
use crate::units::{Unit, utc};

type Metric = fn(&Metrics) -> Option<f64>;

/// The metrics with a history: name, which ratios are better, and value.
const METRICS: [(&str, &str, Metric); 4] = [
    ("CPU per message", "lower", |it| it.cpu_us_per_message),
    ("Median latency", "lower", |it| it.p50_ns),
    ("p99 latency", "lower", |it| it.p99_ns),
    ("Capacity", "higher", |it| it.capacity_per_s),
];

impl History {
    /// Shows `latest`, which was recorded last, and the ratios of all commits, after the `notes`.
    #[must_use]
    pub fn page(&self, latest: &Benchmark, notes: &[String]) -> Document {
        let Some((commit, run)) = self.commits.last().zip(latest.runs().next()) else {
            return Document::default();
        };
        let mut document = Document::new(&format!("{} benchmark at {}", run.name, commit.id));
        let [_, generator, machine] = run.details();
        let started = utc(commit.started_unix_ms);
        document.paragraph(format!("{started}. Generator: {generator}; {machine}."));
        document.list(notes);
        let scenarios = distinct(commit.results.iter().map(|it| it.scenario.as_str()));
        for (index, scenario) in scenarios.into_iter().enumerate() {
            let results = commit.results.iter().filter(|it| it.scenario == scenario);
            let results: Vec<_> = results.collect();
            document.heading(scenario);
            let run = latest.runs().find(|it| it.scenario == scenario);
            document.list(run.iter().flat_map(|it| &it.groups).map(Group::describe));
            latest.push_problems(scenario, &mut document);
            document.table(latest.table(&results));
            document.push(Block::Charts(latest.charts(index, &results)));
        }
        self.push_ratios(&run.name, commit, &mut document);
        document
    }

    fn push_ratios(&self, subject: &str, latest: &Commit, document: &mut Document) {
        let peers: Vec<_> = latest
            .results
            .iter()
            .filter(|it| it.broker != subject)
            .collect();
        if peers.is_empty() {
            return;
        }
        document.heading("Ratios by commit");
        document.paragraph(format!(
            "Each ratio is the metric of {subject} divided by that of another broker in the same \
             benchmark. A capacity counts only if the broker was the limit."
        ));
        let label = |peer: &Metrics| format!("{}, {}", peer.broker, peer.scenario);
        let mut current = Table::new("latest, relative to").columns(METRICS.map(|it| it.0));
        for peer in &peers {
            let values = METRICS.map(|(.., metric)| latest.ratio(subject, peer, metric));
            current.row(label(peer), values.map(|it| Unit::Ratio.format_option(it)));
        }
        document.table(current);
        let (mut charts, mut tables) = (Vec::new(), Vec::new());
        for (index, (name, better, metric)) in METRICS.into_iter().enumerate() {
            let curves = peers.iter().map(|peer| {
                let values = self
                    .commits
                    .iter()
                    .map(|it| it.ratio(subject, peer, metric));
                (label(peer), values.collect())
            });
            let title = format!("{name}, relative to other brokers; {better} is better");
            charts.extend(ratios::chart(format!("ratios-{index}"), title, curves));
            let mut table =
                Table::new("number|commit|measured").columns(peers.iter().copied().map(label));
            for (at, commit) in self.commits.iter().enumerate().rev() {
                let values = peers.iter().map(|peer| commit.ratio(subject, peer, metric));
                let cells = [commit.id.clone(), utc(commit.started_unix_ms)].into_iter();
                table.row(
                    (at + 1).to_string(),
                    cells.chain(values.map(|it| Unit::Ratio.format_option(it))),
                );
            }
            tables.push(Block::Details(format!("{name} by commit"), table));
        }
        document.push(Block::Charts(charts));
        for table in tables {
            document.push(table);
        }
    }
}

impl Commit {
    /// The ratio of `subject` to the broker of `peer`, in its scenario.
    fn ratio(&self, subject: &str, peer: &Metrics, metric: Metric) -> Option<f64> {
        let of = |broker: &str| {
            let mut results = self.results.iter();
            metric(results.find(|it| it.scenario == peer.scenario && it.broker == broker)?)
        };
        Some(of(subject)? / of(&peer.broker)?).filter(|it| it.is_finite())
    }
}

impl Benchmark {
    fn push_problems(&self, scenario: &str, document: &mut Document) {
        let (mut failures, mut warnings) = (Vec::new(), Vec::new());
        for report in self.reports.iter().filter(|it| it.run.scenario == scenario) {
            let named = |text| format!("{}: {text}", report.run.name);
            failures.extend(report.checks.violations.first().map(named));
            warnings.extend(report.warnings.first().map(named));
        }
        for search in self
            .searches
            .iter()
            .filter(|it| it.run.scenario == scenario)
        {
            let named = |text| format!("{}, search: {text}", search.run.name);
            match search.limit {
                Limit::BrokerFailed => failures.push(named(&search.reason)),
                Limit::Generator | Limit::Interrupted => warnings.push(named(&search.reason)),
                Limit::Broker | Limit::MaxRate => {}
            }
            warnings.extend(search.warnings.iter().map(named));
        }
        document.push(Block::Problems(Verdict::Violated, "VIOLATION", failures));
        document.push(Block::Problems(Verdict::Spoiled, "WARNING", warnings));
    }

    fn table(&self, results: &[&Metrics]) -> Table {
        let mut table = Table::new("broker|rounds|CPU per message|p50|p99|capacity");
        for it in results {
            let search = self.search(&it.scenario, &it.broker);
            let cells = [
                self.rounds(&it.scenario, &it.broker).len().to_string(),
                Unit::Microseconds.format_option(it.cpu_us_per_message),
                Unit::Nanoseconds.format_option(it.p50_ns),
                Unit::Nanoseconds.format_option(it.p99_ns),
                search.map_or_else(|| "-".to_owned(), Search::capacity),
            ];
            table.row(&it.broker, cells);
        }
        table
    }

    /// The percentile plot and the curve of the scenario with this `index` on the page.
    fn charts(&self, index: usize, results: &[&Metrics]) -> Vec<Chart> {
        let lines = results.iter().enumerate().filter_map(|(colour, it)| {
            let mut sum = histogram::empty();
            for stage in self.rounds(&it.scenario, &it.broker) {
                histogram::add(&mut sum, &stage.primary_latency()?.to_histogram().ok()?);
            }
            percentiles::line(
                &it.broker,
                colour,
                Stroke::Solid,
                &Latency::from_histogram(&sum)?,
            )
        });
        let title = "Latency by percentile, over all rounds";
        let plot = percentiles::chart(format!("percentiles-{index}"), title, lines.collect());
        let searches = results
            .iter()
            .filter_map(|it| self.search(&it.scenario, &it.broker));
        let searches: Vec<_> = searches.cloned().collect();
        let curve = SearchPage::of(&searches).charts().into_iter().next();
        let curve = curve.map(|it| it.with_id(format!("curve-{index}")));
        plot.into_iter().chain(curve).collect()
    }
}
