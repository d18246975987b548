//! Shows one search, or several side by side.

use super::{Limit, Outcome, RateUnit, Search, Step};
use crate::chart::{Chart, throughput};
use crate::comparison::{differences, names};
use crate::document::{Block, Cell, Document, Style, Table};
use crate::report::Verdict;
use crate::run::Group;
use crate::units::{Unit, float};
use crate::verdict::clock_error;

/// The summary and the HTML report of searches, with the first as the baseline.
#[derive(Debug)]
pub struct SearchPage<'a> {
    searches: &'a [Search],
    names: Vec<String>,
}

impl<'a> SearchPage<'a> {
    /// Searches with the same name are told apart by a letter.
    #[must_use]
    pub fn of(searches: &'a [Search]) -> Self {
        let names = names(&searches.iter().map(|it| &it.run).collect::<Vec<_>>());
        Self { searches, names }
    }

    /// The capacity and the steps of each search as plain text.
    #[must_use]
    pub fn text(&self) -> String {
        let mut document = self.comparison();
        for (name, search) in self.names.iter().zip(self.searches) {
            search.push_result(name, &mut document);
            document.table(search.table());
        }
        document.text()
    }

    /// The same as a self-contained page, with one line per search in each chart.
    #[must_use]
    pub fn html(&self) -> String {
        let mut document = self.comparison();
        if let [search] = self.searches {
            document.push(Block::Tiles(vec![("capacity", search.capacity())]));
        }
        document.push(Block::Charts(self.charts()));
        for (name, search) in self.names.iter().zip(self.searches) {
            search.push_result(name, &mut document);
            document.table(search.table());
            document.code(search.run.shell_command());
            document.list(search.run.details());
        }
        document.html()
    }

    /// A document that begins with the capacities, if there are several.
    fn comparison(&self) -> Document {
        let mut document = Document::new(&self.names.join(" vs. "));
        let [baseline, _, ..] = self.searches else {
            return document;
        };
        let mut caveats = Vec::new();
        let mut table = Table::new("search|broker|capacity|ratio").text_columns(&[1]);
        for (name, search) in self.names.iter().zip(self.searches) {
            caveats.extend(differences(name, &search.run, &baseline.run));
            if search.bounds != baseline.bounds {
                let (own, base) = (search.conditions(), baseline.conditions());
                caveats.push(format!("{name}: requires {own} instead of {base}"));
            }
            let both = search.capacity_per_s.zip(baseline.capacity_per_s);
            let ratio = Unit::Ratio.format_option(both.map(|(own, base)| own / base));
            table.row(name, [search.brokers.join(", "), search.capacity(), ratio]);
        }
        document.push(Block::Problems(Verdict::Spoiled, "CAVEAT", caveats));
        document.table(table);
        document
    }

    pub(crate) fn charts(&self) -> Vec<Chart> {
        let Some(baseline) = self.searches.first() else {
            return Vec::new();
        };
        let curves = |value: &dyn Fn(&Step) -> Option<f64>| {
            let curves = self.names.iter().zip(self.searches).map(|(name, search)| {
                let steps = search.curve().into_iter();
                let points = steps.filter_map(|step| Some((step.rate_per_s, value(step)?)));
                (name.as_str(), points.collect::<Vec<_>>())
            });
            curves.collect::<Vec<_>>()
        };
        let (bound, unit) = (baseline.shown_bound(), baseline.unit);
        let latencies = curves(&|step| Some(float(bound.value_of(step.latency.as_ref()?))));
        let achieved = curves(&|step| Some(step.achieved_per_s));
        let charts = [
            throughput::latency(unit, bound, latencies),
            throughput::achieved(unit, achieved),
        ];
        charts.into_iter().flatten().collect()
    }
}

impl Search {
    fn push_result(&self, name: &str, document: &mut Document) {
        let (capacity, conditions) = (self.capacity(), self.conditions());
        document.heading(match (self.limit, self.capacity_per_s) {
            (Limit::BrokerFailed, None) => format!("{name}: FAILED, no rate passed"),
            (Limit::BrokerFailed, Some(_)) => format!("{name}: FAILED after passing {capacity}"),
            (_, None) => format!("{name}: NO RATE passed with {conditions}"),
            (_, Some(_)) => format!("{name}: capacity {capacity} with {conditions}"),
        });
        let (mut reason, mut problem) = (self.reason.clone(), None);
        match self.limit {
            Limit::Broker | Limit::MaxRate => document.paragraph(&reason),
            Limit::Generator => {
                reason += "; give the generator more --threads, or its own machine";
                problem = Some((Verdict::Spoiled, "THE GENERATOR WAS THE LIMIT"));
            }
            Limit::BrokerFailed => problem = Some((Verdict::Violated, "BROKER FAILURE")),
            Limit::Interrupted => problem = Some((Verdict::Spoiled, "INCOMPLETE")),
        }
        if let Some((severity, label)) = problem {
            document.push(Block::Problems(severity, label, vec![reason]));
        }
        if let Some(minimum) = self.min_capacity_per_s.filter(|_| !self.meets_minimum()) {
            let text = format!("{} is required", Unit::PerSecond.format(minimum));
            document.push(Block::Problems(Verdict::Violated, "TOO LOW", vec![text]));
        }
        let mut warnings = self.warnings.clone();
        warnings.extend(clock_error(&self.run));
        document.push(Block::Problems(Verdict::Spoiled, "WARNING", warnings));
        if !self.run.transport.is_empty() {
            document.paragraph(format!("over {}", self.run.transport));
        }
        document.paragraph(self.run.describe_parts());
        // The groups at the capacity, rather than at the starting rate.
        let mut steps = self.curve().into_iter();
        let best = steps.rfind(|step| step.outcome == Outcome::Passed);
        let report = best.and_then(|step| step.report.as_ref());
        let run = report.map_or(&self.run, |report| &report.run);
        document.list(run.groups.iter().map(Group::describe));
    }

    pub(crate) fn capacity(&self) -> String {
        let Some(rate) = self.capacity_per_s else {
            return "none".to_owned();
        };
        let unit = match self.unit {
            RateUnit::Messages => "messages",
            RateUnit::Connections => "connections",
        };
        let qualifier = match self.limit {
            Limit::Broker | Limit::BrokerFailed => "",
            Limit::Generator | Limit::MaxRate | Limit::Interrupted => "at least ",
        };
        format!("{qualifier}{} {unit}/s", Unit::Count.format(rate))
    }

    fn conditions(&self) -> String {
        let bounds = self.bounds.iter().map(ToString::to_string);
        bounds.collect::<Vec<_>>().join(" and ")
    }

    fn table(&self) -> Table {
        let bound = self.shown_bound();
        let header = match self.unit {
            RateUnit::Messages => "offered|delivered|p50",
            RateUnit::Connections => "offered|accepted|p50",
        };
        let table = Table::new(header).columns([bound.label(), "result".to_owned()]);
        let mut table = table.text_columns(&[4]);
        for step in self.curve() {
            let latency = step.latency.as_ref();
            let times = [
                latency.map(|it| it.p50_ns),
                latency.map(|it| bound.value_of(it)),
            ];
            let [median, bounded] = times.map(|it| Unit::Nanoseconds.format_option(it.map(float)));
            let is_missed = latency.is_some_and(|it| bound.miss(it).is_some());
            let style = if is_missed {
                Style::Error
            } else {
                Style::Plain
            };
            let cells = [
                Unit::PerSecond.format(step.achieved_per_s).into(),
                median.into(),
                Cell::new(bounded, style),
                step.result().into(),
            ];
            table.row(Unit::PerSecond.format(step.rate_per_s), cells);
        }
        table
    }
}
