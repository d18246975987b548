//! `perf fleet`: brokers under thousands of devices that each send one message at a time.

mod case;
mod emqx;
mod flashmq;
pub(crate) mod sample;
mod system_calls;
pub(crate) mod threads;
pub(crate) mod workload;

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use loadgen_report::document::Table;
use loadgen_report::units::Unit;

use crate::adapter;
use crate::bench::{Bench, print_table};
use crate::build::{BROKER, GENERATOR};
use crate::statistics::{median_of, ratio_of};
use case::{Bridge, Case, Listener, Server, Skein};
use sample::{Sample, SystemCalls};
use workload::{Sessions, Variant, Workload};

/// Compares brokers under a fleet of devices
///
/// Devices publish telemetry at Poisson times to a shared subscription, receive commands, and
/// sometimes reconnect. Every combination of the comma-separated lists is measured. Clusters and
/// bridges are measured on Skein only. The exit code is 1 if a measurement fails or a message is missing.
#[derive(Clone, Debug, Args)]
pub(crate) struct FleetOptions {
    /// Names from `perf brokers`, and `relay`; those that are not installed are skipped
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "skein,flashmq,emqx,mosquitto,relay"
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
    /// Variants of the traffic
    #[arg(long, value_delimiter = ',', default_value = "base")]
    variants: Vec<Variant>,
    /// Shards of each Skein node, threads of `flashmq`, and schedulers of `emqx`
    #[arg(long, value_delimiter = ',', default_value = "2", value_parser = value_parser!(u32).range(1..=128))]
    shards: Vec<u32>,
    /// Another build of Skein to measure in the same rounds; repeatable
    #[arg(long, value_name = "PATH")]
    also_program: Vec<PathBuf>,
    /// Other settings of Skein to measure in the same rounds, as in its configuration file; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    also_config: Vec<String>,
    /// Number of devices
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u32).range(10..))]
    devices: u32,
    /// Members of the shared subscription
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..))]
    consumers: u32,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
}

pub(crate) fn run(options: &FleetOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let mut servers = Vec::new();
    for name in &options.brokers {
        match name.as_str() {
            "skein" => servers.extend(options.skeins()?.into_iter().map(Server::Skein)),
            "relay" => servers.push(Server::Relay),
            flashmq::NAME => {
                for &threads in &options.shards {
                    servers.extend(Server::find(flashmq::with_threads(threads)?)?);
                }
            }
            emqx::NAME => {
                for &schedulers in &options.shards {
                    servers.extend(Server::find(emqx::with_schedulers(schedulers)?)?);
                }
            }
            _ => servers.extend(Server::find(adapter::load(name)?)?),
        }
    }
    let mut table = Table::new(
        "Load|Broker|Deliveries|CPU per delivery|CPU to the first|Efficiency to FlashMQ|By thread, µs|\
         Busiest thread to median shard|Wake-ups|System calls|Syncs|p50|p99",
    )
    .text_columns(&[0, 1, 6]);
    // The measurements are slow, so keep the completed rows after an interrupt.
    let compare = |case: &Case| compare(&bench, case, &servers, options.rounds, &mut table);
    let failures: Result<u32> = options.cases().iter().map(compare).sum();
    print_table(&table);
    ensure!(failures? == 0, "some measurements failed");
    Ok(())
}

impl FleetOptions {
    fn skeins(&self) -> Result<Vec<Skein>> {
        let skein = |label: &str, shards: u32, config: &str| Skein {
            title: format!("Skein, {label}"),
            program: None,
            config: format!("node.shards = {shards}\n{config}\n"),
        };
        let mut all = Vec::new();
        for &shards in &self.shards {
            let plural = if shards == 1 { "" } else { "s" };
            all.push(skein(&format!("{shards} shard{plural}"), shards, ""));
        }
        all.extend(
            self.also_config
                .iter()
                .map(|it| skein(it, self.shards[0], it)),
        );
        for path in &self.also_program {
            let label = path.display().to_string();
            all.push(Skein {
                program: Some(
                    path.canonicalize()
                        .with_context(|| format!("find {label}"))?,
                ),
                ..skein(&label, self.shards[0], "")
            });
        }
        Ok(all)
    }

    fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for (nodes, (bridge, variant)) in pairs(&self.nodes, &pairs(&self.bridges, &self.variants))
        {
            for (listener, (sessions, rate)) in
                pairs(&self.transports, &pairs(&self.sessions, &self.rates))
            {
                let workload = Workload {
                    devices: self.devices,
                    consumers: self.consumers,
                    sessions,
                    variant,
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
    let mut first_round = servers.iter().map(|_| SystemCalls::Count);
    let results = bench.interleave(rounds, &servers, |it| {
        let calls = first_round.next().unwrap_or(SystemCalls::Skip);
        Ok(it.measure(bench, case, calls))
    })?;
    let results: Vec<Result<Vec<Sample>>> = results.into_iter().map(Result::from_iter).collect();
    let flashmq = servers.iter().position(|it| it.is_flashmq());
    let flashmq = flashmq
        .and_then(|at| results[at].as_deref().ok())
        .unwrap_or_default();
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
            [name].into_iter().chain(cells(samples, first, flashmq)),
        );
    }
    Ok(failures)
}

/// The medians of a broker's rounds, and of its ratios to two other brokers within each round.
fn cells(rounds: &[Sample], first: &[Sample], flashmq: &[Sample]) -> [String; 11] {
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
        Unit::Ratio.format(ratio_of(flashmq, rounds, |it| it.threads.total())),
        by_pool.collect::<Vec<_>>().join(", "),
        Unit::Ratio.format(median(|it| it.threads.imbalance())),
        count(median(|it| it.wake_ups)),
        count(rounds.first().map_or(f64::NAN, |it| it.system_calls)),
        count(median(|it| it.syncs)),
        Unit::Nanoseconds.format(median(|it| it.p50_ns)) + mark,
        Unit::Nanoseconds.format(median(|it| it.p99_ns)) + mark,
    ]
}
