//! `perf replication`: persistent sessions on three nodes, beside one node and three of `RabbitMQ`.

mod rabbitmq;
pub(crate) mod sessions;
pub(crate) mod traffic;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use loadgen_report::units::Unit;
use shard_uring::raise_open_files;
use tempfile::TempDir;

use self::rabbitmq::RabbitMq;
use crate::adapter::{Folder, Found};
use crate::build::{BROKER, GENERATOR, Programs};
use crate::cluster::{Bench, Kind, Nodes};
use crate::generator::Generator;
use crate::interrupt::Interrupt;
use crate::machine::Machine;
use crate::process::Running;
use crate::statistics::{median, median_of};

/// The size of the measured clusters.
pub(crate) const NODES: usize = 3;

/// Publishers, each with one subscriber.
const PAIRS: u32 = 50;

/// Measures replicated sessions on three nodes: CPU time, latency, memory and failover
///
/// Builds what it measures. Data goes below TMPDIR, which should be on a disk.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReplicationOptions {
    /// Installation to compare with: a folder with bin/rabbitmq-server (version 4) and bin/epmd
    #[arg(long)]
    rabbitmq: Option<PathBuf>,
    /// How often CPU time and latency are measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(0..=100))]
    rounds: u32,
    /// Seconds of each of those measurements
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Offline sessions for comparing memory and failover; 0 skips that
    #[arg(long, default_value_t = 10_000)]
    sessions: u32,
    /// Offline sessions for a failover of Skein alone; 0 skips that
    #[arg(long, default_value_t = 1_000_000)]
    many_sessions: u32,
}

/// Measures, and prints a table row by row.
///
/// # Errors
///
/// If something cannot be built or measured.
pub(crate) fn run(options: &ReplicationOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER, GENERATOR], &interrupt)?;
    let raw = TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let bench = Bench {
        kind: Kind {
            program: programs.path(BROKER)?,
            has_tls: false,
            compresses: false,
        },
        generator: &Generator::at(programs.path(GENERATOR)?.to_owned())?,
        seconds: options.seconds,
        raw: raw.path(),
        interrupt: &interrupt,
    };
    println!("| Figure | Skein | Baseline | Ratio | Goal |\n| --- | ---: | ---: | ---: | --- |");
    if options.rounds > 0 {
        compare_traffic(options, &bench)?;
    }
    if options.sessions > 0 {
        compare_sessions(options, &bench)?;
    }
    if options.many_sessions > 0 {
        let [_, _, seconds] = offline_in_skein(options.many_sessions, &bench)?;
        let name = format!(
            "Kill to resumed session, {} sessions",
            options.many_sessions
        );
        row(&name, Unit::Seconds, seconds, None, "at most 10 s");
    }
    print!("\n{}", Machine::footer());
    Ok(ExitCode::SUCCESS)
}

fn compare_traffic(options: &ReplicationOptions, bench: &Bench<'_>) -> Result<()> {
    let throughput = |nodes: &mut [Running]| {
        traffic::measure(bench, nodes, PAIRS, "window = 32").map(|it| 1e6 / it.cost.cpu_us)
    };
    let latency = |nodes: &mut [Running]| {
        traffic::measure(bench, nodes, PAIRS, "rate = 200").map(|it| it.puback_p99_ns)
    };
    let cluster = || Nodes::form(bench.kind, NODES, bench.interrupt);
    let (adapter, found) = (
        Folder::default().load("skein-one-shard")?,
        Found::at(bench.kind.program),
    );
    let (mut own, mut theirs) = (Vec::new(), Vec::new());
    for number in 1..=options.rounds {
        eprintln!("round {number} of {}", options.rounds);
        let single = latency(&mut [Running::broker(&adapter, &found, bench.interrupt)?])?;
        let replicated = latency(&mut cluster()?.running)?;
        own.push([throughput(&mut cluster()?.running)?, replicated, single]);
        if let Some(prefix) = &options.rabbitmq {
            theirs.push(throughput(
                &mut RabbitMq::form(prefix, bench.interrupt)?.running,
            )?);
        }
    }
    let [rate, replicated, single] = [0, 1, 2].map(|at| median_of(&own, |round| round[at]));
    let (name, theirs) = ("QoS 1 messages per CPU-second", median(&theirs));
    row(
        name,
        Unit::Count,
        rate,
        theirs,
        "at least 10 times RabbitMQ",
    );
    let name = "PUBACK p99 at 200 messages per second";
    row(
        name,
        Unit::Nanoseconds,
        replicated,
        Some(single),
        "at most 3 times one node",
    );
    Ok(())
}

fn compare_sessions(options: &ReplicationOptions, bench: &Bench<'_>) -> Result<()> {
    let count = options.sessions;
    let own = offline_in_skein(count, bench)?;
    let theirs = options.rabbitmq.as_ref().map(|prefix| {
        let mut nodes = RabbitMq::form(prefix, bench.interrupt)?;
        let (all, added) = sessions::store(
            &nodes.running,
            count,
            rabbitmq::CONCURRENCY,
            bench.interrupt,
        )?;
        anyhow::Ok([
            all,
            added,
            sessions::fail_over(&mut nodes.running, count, bench.interrupt)?,
        ])
    });
    let theirs = theirs.transpose().context("measure RabbitMQ")?;
    let rows = [
        (
            "Memory of all nodes",
            Unit::Bytes,
            "at most 0.1 times RabbitMQ",
        ),
        ("Memory added", Unit::Bytes, "at most 0.1 times RabbitMQ"),
        (
            "Kill to resumed session",
            Unit::Seconds,
            "at most RabbitMQ's",
        ),
    ];
    for (at, (name, unit, goal)) in rows.into_iter().enumerate() {
        row(
            &format!("{name}, {count} sessions"),
            unit,
            own[at],
            theirs.map(|it| it[at]),
            goal,
        );
    }
    Ok(())
}

/// The memory of all nodes, the part of it that `count` sessions added, and the seconds of a failover.
fn offline_in_skein(count: u32, bench: &Bench<'_>) -> Result<[f64; 3]> {
    let mut nodes = Nodes::form(bench.kind, NODES, bench.interrupt)?;
    let (all, added) = sessions::store(
        &nodes.running,
        count,
        sessions::CONCURRENCY,
        bench.interrupt,
    )?;
    nodes.await_balance()?;
    Ok([
        all,
        added,
        sessions::fail_over(&mut nodes.running, count, bench.interrupt)?,
    ])
}

fn row(name: &str, unit: Unit, own: f64, baseline: Option<f64>, goal: &str) {
    let compared = baseline.map(|it| format!("{} | {:.2}", unit.format(it), own / it));
    println!(
        "| {name} | {} | {} | {goal} |",
        unit.format(own),
        compared.as_deref().unwrap_or("|")
    );
}
