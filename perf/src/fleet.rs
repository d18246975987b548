//! `perf fleet`: brokers under thousands of devices that each send one message at a time.

mod case;
pub(crate) mod sample;
mod system_calls;
pub(crate) mod threads;
pub(crate) mod workload;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};
use loadgen_report::document::Table;
use loadgen_report::units::Unit;

use crate::bench::{Bench, print_table};
use crate::build::{BROKER, GENERATOR};
use crate::statistics::{median_of, ratio_of};
use case::{Bridge, Case, Listener, Server};
use sample::Sample;
use workload::{Sessions, Topics, Workload};

/// Compares brokers under a fleet of devices
///
/// Devices publish QoS 1 telemetry at Poisson times to a shared subscription, receive commands, and
/// sometimes reconnect. Every combination of the comma-separated lists is measured. Clusters and
/// bridges are measured on Skein only. The exit code is 1 if a measurement fails or a message is missing.
#[derive(Clone, Debug, Args)]
pub(crate) struct FleetOptions {
    /// Names from `perf brokers`, and `relay`; those that are not installed are skipped
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "skein,flashmq,mosquitto,relay"
    )]
    brokers: Vec<String>,
    /// Sessions of devices and consumers
    #[arg(long, value_delimiter = ',', default_value = "clean,persistent")]
    sessions: Vec<Sessions>,
    /// Transports of all clients
    #[arg(long, value_delimiter = ',', default_value = "tcp,tls")]
    transports: Vec<Listener>,
    /// Bridges that a rule sends every message to
    #[arg(long, value_delimiter = ',', default_value = "none,http")]
    bridges: Vec<Bridge>,
    /// Numbers of nodes
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = value_parser!(u8).range(1..=9))]
    nodes: Vec<u8>,
    /// Messages per second of the whole fleet
    #[arg(long, value_delimiter = ',', default_value = "1000,5000", value_parser = value_parser!(u32).range(100..))]
    rates: Vec<u32>,
    /// Shards of each Skein node
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=128))]
    shards: u32,
    /// Number of devices
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u32).range(10..))]
    devices: u32,
    /// Members of the shared subscription
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..))]
    consumers: u32,
    /// Topics of the messages
    #[arg(long, default_value = "fixed")]
    topics: Topics,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
}

pub(crate) fn run(options: &FleetOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let mut servers = Vec::new();
    for name in &options.brokers {
        servers.extend(Server::find(name, options.shards)?);
    }
    let mut table = Table::new(
        "Load|Broker|Messages|CPU per message|To the first|By thread, µs|\
         Busiest thread to median shard|Wake-ups|System calls|Syncs|p50|p99",
    )
    .text_columns(&[0, 1, 5]);
    // The measurements are slow, so keep the completed rows after an interrupt.
    let compare = |case: &Case| compare(&bench, case, &servers, options.rounds, &mut table);
    let failures: Result<u32> = options.cases().iter().map(compare).sum();
    print_table(&table);
    ensure!(failures? == 0, "some measurements failed");
    Ok(())
}

impl FleetOptions {
    fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for (nodes, bridge) in pairs(&self.nodes, &self.bridges) {
            for (listener, (sessions, rate)) in
                pairs(&self.transports, &pairs(&self.sessions, &self.rates))
            {
                let workload = Workload {
                    devices: self.devices,
                    consumers: self.consumers,
                    sessions,
                    topics: self.topics,
                    rate,
                    seconds: self.seconds,
                };
                cases.push(Case {
                    workload,
                    listener,
                    bridge,
                    nodes,
                });
            }
        }
        cases
    }
}

/// The Cartesian product.
fn pairs<A: Copy, B: Copy>(left: &[A], right: &[B]) -> Vec<(A, B)> {
    let with = |first: A| right.iter().map(move |second| (first, *second));
    left.iter().copied().flat_map(with).collect()
}

/// Adds a row for each server that supports the case, and returns the number that failed.
fn compare(
    bench: &Bench,
    case: &Case,
    servers: &[Server],
    rounds: u32,
    table: &mut Table,
) -> Result<u32> {
    eprintln!("{case}");
    let servers: Vec<_> = servers.iter().filter(|it| it.supports(case)).collect();
    let results = bench.interleave(rounds, &servers, |it| Ok(it.measure(bench, case)))?;
    let results: Vec<Result<Vec<Sample>>> = results.into_iter().map(Result::from_iter).collect();
    let mut failures = 0;
    for (server, result) in servers.iter().zip(&results) {
        let mut name = server.title().to_owned();
        if let Err(error) = result {
            eprintln!("{case}: {name} failed: {error:#}");
            name.push_str(" (failed)");
            failures += 1;
        }
        let [samples, first] = [result, &results[0]].map(|it| it.as_deref().unwrap_or_default());
        table.row(
            case.to_string(),
            [name].into_iter().chain(cells(samples, first)),
        );
    }
    Ok(failures)
}

/// The medians of a broker's rounds. `first` has the rounds of the first broker.
fn cells(rounds: &[Sample], first: &[Sample]) -> [String; 10] {
    let median = |figure: fn(&Sample) -> f64| median_of(rounds, figure);
    let count = |value: f64| {
        if value.is_nan() {
            "-".to_owned()
        } else {
            format!("{value:.2}")
        }
    };
    let pools: BTreeSet<_> = rounds.iter().flat_map(|it| it.threads.pools()).collect();
    let by_pool = pools.into_iter().filter_map(|name| {
        let time = median_of(rounds, |it| it.threads.pool(name).total);
        (time >= 1.0).then(|| format!("{name} {time:.0}"))
    });
    let mark = if rounds.iter().any(|it| it.is_spoiled) {
        "*"
    } else {
        ""
    };
    [
        Unit::PerSecond.format(median(|it| it.messages_per_s)),
        Unit::Microseconds.format(median(|it| it.threads.total())),
        Unit::Ratio.format(ratio_of(rounds, first, |it| it.threads.total())),
        by_pool.collect::<Vec<_>>().join(", "),
        Unit::Ratio.format(median(|it| it.threads.imbalance())),
        count(median(|it| it.wake_ups)),
        count(median(|it| it.system_calls)),
        count(median(|it| it.syncs)),
        Unit::Nanoseconds.format(median(|it| it.p50_ns)) + mark,
        Unit::Nanoseconds.format(median(|it| it.p99_ns)) + mark,
    ]
}
