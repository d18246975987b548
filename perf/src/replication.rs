//! `perf replication`: persistent sessions on three nodes, compared with one node and with `RabbitMQ`.

mod aged;
mod rabbitmq;
pub(crate) mod sessions;
pub(crate) mod written;

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use crate::bench::{Bench, print_table, skein};
use crate::build::{BROKER, GENERATOR};
use crate::cluster::forwarding::Cost;
use crate::cluster::nodes::Nodes;
use crate::load::{Load, publishers, warm_up};
use crate::process::Running;
use crate::statistics::{median, median_of};
use aged::AgedOptions;
use rabbitmq::RabbitMq;

const NODES: usize = 3;
const PAIRS: u32 = 50;

/// Labels and units of the figures of offline sessions.
const SESSION_FIGURES: [(&str, Unit); 3] = [
    ("Memory of all nodes", Unit::Bytes),
    ("Memory added", Unit::Bytes),
    ("Failover", Unit::Seconds),
];

/// Measures replicated sessions on three nodes: CPU time, latency, memory and failover
///
/// Data is stored in TMPDIR, which should be on a disk.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReplicationOptions {
    /// Installation to compare with: a folder with bin/rabbitmq-server (version 4) and bin/epmd
    #[arg(long)]
    rabbitmq: Option<PathBuf>,
    /// Number of CPU time and latency rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(0..=100))]
    rounds: u32,
    /// Seconds per measurement in those rounds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Offline sessions for comparing memory and failover; 0 skips that
    #[arg(long, default_value_t = 10_000)]
    sessions: u32,
    /// Offline sessions for a failover of Skein alone; 0 skips that
    #[arg(long, default_value_t = 1_000_000)]
    many_sessions: u32,
    #[command(flatten)]
    store: AgedOptions,
}

pub(crate) fn run(options: &ReplicationOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    if options.store.aged {
        return aged::run(&bench, &options.store, options.rabbitmq.as_deref());
    }
    let mut table = Table::new("Figure|Skein|RabbitMQ|Ratio");
    // The measurements are slow, so keep the completed rows if one fails.
    let result = compare_traffic(&bench, options, &mut table)
        .and_then(|()| compare_sessions(&bench, options, &mut table));
    print_table(&table);
    result
}

/// Starts a cluster in which every node has a replica of every session.
fn cluster(bench: &Bench) -> Result<Nodes<'_>> {
    Nodes::form(bench, NODES)
}

/// QoS 1 messages of 256 bytes between pairs of persistent clients. `pace` is a TOML key and value.
fn traffic(pairs: u32, pace: &str, seconds: u32) -> Load {
    let (publishers, warm_up) = (publishers(pairs, 256, pace), warm_up(seconds));
    let scenario = format!(
        "version = 4\nwarm_up = \"{warm_up}\"\ndrain = \"30s\"\n\
         [[group]]\nname = \"subscribers\"\nclients = {pairs}\nclean_start = false\n\
         subscribe = [{{ filter = \"out/${{i}}\", qos = 1 }}]\n{publishers}clean_start = false\n"
    );
    Load::scenario(&scenario, seconds)
}

fn compare_traffic(bench: &Bench, options: &ReplicationOptions, table: &mut Table) -> Result<()> {
    let throughput = |nodes: &mut [Running]| {
        let load = traffic(PAIRS, "window = 32", options.seconds);
        Cost::measure(bench, &load, nodes).map(|cost| 1e6 / cost.cpu_us)
    };
    let puback_p99 = |nodes: &mut [Running]| {
        let stage = traffic(PAIRS, "rate = 200", options.seconds).measure(bench, nodes)?;
        let latency = stage.latency.acknowledged.context("no PUBACK");
        latency.map(|it| float(it.p99_ns))
    };
    let (mut own, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        eprintln!("round {round}/{}", options.rounds);
        let single = puback_p99(&mut [bench.start(&skein("node.shards = 1\n")?)?])?;
        let replicated = puback_p99(&mut cluster(bench)?.running)?;
        let rate = throughput(&mut cluster(bench)?.running)?;
        own.push([rate, replicated, single]);
        if let Some(prefix) = &options.rabbitmq {
            let mut nodes = RabbitMq::form(prefix, &bench.interrupt)?;
            theirs.push(throughput(&mut nodes.running)?);
        }
    }
    if !own.is_empty() {
        let [rate, replicated, single] = [0, 1, 2].map(|at| median_of(&own, |round| round[at]));
        let rates = cells(Unit::Count, rate, median(&theirs));
        table.row("QoS 1 messages per CPU-second", rates);
        for (nodes, p99) in [("three nodes", replicated), ("one node", single)] {
            let label = format!("PUBACK p99 at 200 messages per second, {nodes}");
            table.row(label, cells(Unit::Nanoseconds, p99, None));
        }
    }
    Ok(())
}

fn compare_sessions(bench: &Bench, options: &ReplicationOptions, table: &mut Table) -> Result<()> {
    let (interrupt, installation) = (&bench.interrupt, options.rabbitmq.as_ref());
    let cases = [
        (options.sessions, installation),
        (options.many_sessions, None),
    ];
    for (count, prefix) in cases.into_iter().filter(|case| case.0 > 0) {
        let mut nodes = cluster(bench)?;
        let memory = sessions::store(&nodes.running, count, sessions::CONCURRENCY, interrupt)?;
        nodes.await_balance()?;
        let failover = sessions::fail_over(&mut nodes.running, count, interrupt)?;
        drop(nodes);
        let (own, mut theirs) = ([memory.0, memory.1, failover], [None; 3]);
        if let Some(prefix) = prefix {
            let mut nodes = RabbitMq::form(prefix, interrupt)?;
            let memory = sessions::store(&nodes.running, count, rabbitmq::CONCURRENCY, interrupt)?;
            let failover = sessions::fail_over(&mut nodes.running, count, interrupt)?;
            theirs = [memory.0, memory.1, failover].map(Some);
        }
        for (at, (name, unit)) in SESSION_FIGURES.into_iter().enumerate() {
            let label = format!("{name}, {count} sessions");
            table.row(label, cells(unit, own[at], theirs[at]));
        }
    }
    Ok(())
}

/// The table cells of one figure: Skein's value, `RabbitMQ`'s value and their ratio.
fn cells(unit: Unit, own: f64, theirs: Option<f64>) -> [String; 3] {
    let ratio = Unit::Ratio.format_option(theirs.map(|it| own / it));
    [unit.format(own), unit.format_option(theirs), ratio]
}
