//! `perf costs`: one table of the CPU time of every feature, at a usual size and at ten times that.
//!
//! `perf/costs.toml` has the rows. Each cell is a [`Trial`]: fresh brokers, on which the row's steps run.

mod device;
mod fixture;
mod row;
mod step;
mod trial;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::Unit;
use regex::Regex;

use crate::bench::{Bench, print_table};
use crate::build::{BROKER, GENERATOR};
use fixture::Fixture;
use row::{Catalogue, Template};
use trial::{Broker, Trial};

const HEADER: &str = "Feature|Interface|Per|Usual size|CPU time|Plain messages|At ten times|Growth|Mosquitto|FlashMQ";

/// The brokers of the last columns.
const PEERS: [&str; 2] = ["mosquitto", "flashmq"];

/// The first rows are the plain messages that all others are compared with: alone, and in bursts.
const PLAIN_ROWS: usize = 2;

/// Characters of an error that the table shows. Standard error has all of it.
const ERROR_SHOWN: usize = 160;

/// Measures the CPU time of every feature, at a usual size and at ten times that
///
/// The rows are in perf/costs.toml. The exit code is 1 if one of them fails.
#[derive(Clone, Debug, Args)]
pub(crate) struct CostsOptions {
    /// Measure only the rows whose line in --list matches, and the plain messages
    #[arg(long, value_name = "REGEX")]
    only: Option<Regex>,
    /// Name the rows, and measure nothing
    #[arg(long)]
    list: bool,
    /// Seed of the payloads, and of the choice of clients and topics
    #[arg(long, default_value_t = 1)]
    seed: u32,
    /// Percentage of each row's usual size
    #[arg(long, value_name = "PERCENT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    size: u32,
}

/// The result of one row on one broker.
#[derive(Clone, Debug)]
enum Outcome {
    /// CPU seconds per unit at the usual size, and at ten times that.
    Costs([f64; 2]),
    NotInstalled(String),
    Failed(String),
}

/// A measured row, with the outcomes of the peers that have its feature.
struct Line<'a> {
    template: &'a Template,
    size: u32,
    skein: Outcome,
    peers: BTreeMap<&'static str, Outcome>,
}

pub(crate) fn run(options: &CostsOptions) -> Result<ExitCode> {
    let catalogue = Catalogue::load()?;
    let is_wanted = |it: &&Template| {
        options
            .only
            .as_ref()
            .is_none_or(|only| only.is_match(&it.title()))
    };
    if options.list {
        let rows = catalogue.rows.iter().filter(is_wanted);
        rows.for_each(|it| println!("{}", it.title()));
        return Ok(ExitCode::SUCCESS);
    }
    ensure!(
        catalogue.rows.iter().any(|it| is_wanted(&it)),
        "no row matches; --list names them"
    );
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let mut run = Run {
        bench: &bench,
        catalogue: &catalogue,
        options,
        fixture: None,
    };
    let (plain, others) = catalogue.rows.split_at(PLAIN_ROWS);
    let mut lines = Vec::new();
    for template in plain.iter().chain(others.iter().filter(is_wanted)) {
        let line = run.line(template);
        if bench.interrupt.is_set() {
            break;
        }
        lines.push(line);
    }
    print_table(&table(&lines));
    bench.interrupt.check()?;
    let mut outcomes = lines
        .iter()
        .flat_map(|it| it.peers.values().chain([&it.skein]));
    let has_failed = outcomes.any(|it| matches!(it, Outcome::Failed(_)));
    Ok(ExitCode::from(u8::from(has_failed)))
}

/// What the rows of one run share.
struct Run<'a> {
    bench: &'a Bench,
    catalogue: &'a Catalogue,
    options: &'a CostsOptions,
    /// The server of the last row, which the next one may need too.
    fixture: Option<Fixture>,
}

impl Run<'_> {
    fn line<'t>(&mut self, template: &'t Template) -> Line<'t> {
        let size = (template.head.size * self.options.size).div_ceil(100);
        let mut outcome = |broker: &str| {
            let started = Instant::now();
            let outcome = self
                .measure(template, size, broker)
                .unwrap_or_else(|error| {
                    let text = format!("{error:#}");
                    eprintln!("{text}");
                    // The server may be the cause.
                    self.fixture = None;
                    Outcome::Failed(text.chars().take(ERROR_SHOWN).collect())
                });
            let (title, time) = (template.title(), started.elapsed());
            eprintln!("{title}, {broker}: {} ({time:.1?})", outcome.text());
            outcome
        };
        let skein = outcome("skein");
        let peers = PEERS.into_iter();
        let peers = peers.filter(|it| template.head.peers.contains_key(*it));
        Line {
            template,
            size,
            skein,
            peers: peers.map(|it| (it, outcome(it))).collect(),
        }
    }

    fn measure(&mut self, template: &Template, size: u32, broker: &str) -> Result<Outcome> {
        let Some(broker) = Broker::find(self.bench, self.catalogue, broker)? else {
            return Ok(Outcome::NotInstalled(broker.to_owned()));
        };
        let kind = template.head.server.as_ref();
        self.fixture.take_if(|it| Some(&it.kind) != kind);
        if let Some(kind) = kind.filter(|_| self.fixture.is_none()) {
            self.fixture = Fixture::start(kind, &self.bench.interrupt)?;
            if self.fixture.is_none() {
                return Ok(Outcome::NotInstalled(kind.clone()));
            }
        }
        let (fixture, seed) = (self.fixture.as_ref(), self.options.seed);
        let cost = |size| Trial::cost(self.bench, &broker, fixture, template, size, seed);
        Ok(Outcome::Costs([cost(size)?, cost(size * 10)?]))
    }
}

impl Outcome {
    const fn costs(&self) -> Option<[f64; 2]> {
        match self {
            Self::Costs(costs) => Some(*costs),
            Self::NotInstalled(_) | Self::Failed(_) => None,
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Costs(costs) => costs.map(|it| Unit::Seconds.format(it)).join(", "),
            Self::NotInstalled(what) => format!("{what} is not installed"),
            Self::Failed(error) => format!("failed: {error}"),
        }
    }
}

fn table(lines: &[Line<'_>]) -> Table {
    let mut table = Table::new(HEADER).text_columns(&[0, 1, 2]);
    for line in lines {
        let row = &line.template.head;
        let plain = lines.get(usize::from(row.load.is_in_bursts()));
        let plain = plain.and_then(|it| it.skein.costs());
        let figures = match line.skein.costs() {
            Some([usual, large]) => [
                Unit::Seconds.format(usual),
                Unit::Ratio.format_option(plain.map(|it| usual / it[0])),
                Unit::Seconds.format(large),
                Unit::Ratio.format(large / usual),
            ],
            None => [
                line.skein.text(),
                String::new(),
                String::new(),
                String::new(),
            ],
        };
        let size = format!("{} {}", Unit::Count.format(line.size.into()), row.of);
        let peers = PEERS.map(|it| line.peers.get(it).map_or_default(Outcome::text));
        let cells = [row.via.clone(), row.per.clone(), size].into_iter();
        table.row(row.name.as_str(), cells.chain(figures).chain(peers));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_its_ratios_or_the_reason_why_it_has_none() {
        let catalogue = Catalogue::load().unwrap();
        let line = |index: usize, skein, peer| Line {
            template: &catalogue.rows[index],
            size: 1000,
            skein,
            peers: BTreeMap::from([("flashmq", peer)]),
        };
        let missing = || Outcome::NotInstalled("flashmq".to_owned());
        let lines = [
            line(0, Outcome::Costs([2e-5, 2e-5]), missing()),
            line(1, Outcome::Costs([1e-6, 1e-6]), missing()),
            line(
                0,
                Outcome::Costs([6e-5, 3e-4]),
                Outcome::Costs([1e-5, 2e-5]),
            ),
            line(1, Outcome::Costs([4e-6, 2e-6]), missing()),
            line(0, Outcome::Failed("3 lost".to_owned()), missing()),
        ];
        let text = table(&lines).markdown();
        for expected in [
            "| 60.0 µs | 3.00x | 300 µs | 5.00x |  | 10.0 µs, 20.0 µs |",
            "| 4.00 µs | 4.00x | 2.00 µs | 0.50x |  | flashmq is not installed |",
            "| failed: 3 lost |  |",
        ] {
            assert!(text.contains(expected), "{expected}\n{text}");
        }
    }
}
