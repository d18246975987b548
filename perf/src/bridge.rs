//! `perf bridge`: the throughput of durable actions, and the cost of an outage of their target.
//!
//! The servers are the caller's. Throughput is compared with stored sessions in the same round.

mod outage;
mod target;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::Args;
use loadgen_report::units::{Unit, float};
use loadgen_report::{Report, Verdict};
use tempfile::TempDir;
use wire_message::Qos;

use crate::adapter::{Folder, Found};
use crate::build::{BROKER, GENERATOR, Programs};
use crate::client::Client;
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::machine::Machine;
use crate::process::Running;
use crate::statistics::median_of;
use target::Target;

const CONFIG: &str = r#"
node.data_dir = "{data}"
listeners.tcp.default.bind = "127.0.0.1:{port}"
api { bind = "127.0.0.1:{port2}", metrics_without_key = "127.0.0.1" }
log.level = warning
"#;

const PUBLISHERS: u32 = 16;

/// Measures durable actions to PostgreSQL and Kafka beside stored sessions, and an outage of PostgreSQL
///
/// 16 clients publish 256 bytes at QoS 1, with 512 messages unacknowledged. The time ends when the target has confirmed all of them.
#[derive(Clone, Debug, Args)]
#[expect(clippy::doc_markdown, reason = "the comments are the help text")]
pub(crate) struct BridgeOptions {
    /// Address of a PostgreSQL server. PGUSER, PGPASSWORD and PGDATABASE give the login; `psql` replaces the table skein_perf
    #[arg(long, required_unless_present = "kafka")]
    postgresql: Option<SocketAddr>,
    /// Address of a Kafka broker. Records go to the topic skein-perf
    #[arg(long)]
    kafka: Option<SocketAddr>,
    /// How often throughput is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Seconds of the outage; 0 leaves it out
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(..=600))]
    outage_seconds: u32,
    /// Messages per second during the outage
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    outage_rate: u32,
    /// A folder with the programs skein and loadgen, instead of building them
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
}

/// The programs of a run.
struct Bench {
    broker: PathBuf,
    generator: Generator,
    interrupt: Interrupt,
}

/// Measures, and prints the results.
///
/// # Errors
///
/// If something cannot be built or measured, or a message is lost.
pub(crate) fn run(options: &BridgeOptions) -> Result<ExitCode> {
    let interrupt = Interrupt::watch()?;
    let (broker, generator) = if let Some(folder) = &options.programs {
        (folder.join("skein"), folder.join("loadgen"))
    } else {
        let built = Programs::of([BROKER, GENERATOR], &interrupt)?;
        (built.path(BROKER)?.into(), built.path(GENERATOR)?.into())
    };
    let bench = Bench {
        broker,
        generator: Generator::at(generator)?,
        interrupt,
    };
    let mut targets = vec![None];
    targets.extend(options.postgresql.map(Target::PostgreSql).map(Some));
    targets.extend(options.kafka.map(Target::Kafka).map(Some));
    let mut rounds = Vec::new();
    for round in 1..=options.rounds {
        eprintln!("round {round} of {}", options.rounds);
        let rates = targets
            .iter()
            .map(|&target| bench.throughput(target, options.seconds));
        rounds.push(rates.collect::<Result<Vec<_>>>()?);
    }
    println!("| Target | Messages per second | Of stored sessions |\n| --- | ---: | ---: |");
    for (column, target) in targets.iter().enumerate() {
        println!(
            "| {} | {} | {:.0} % |",
            target.map_or("stored sessions", Target::title),
            Unit::Count.format(median_of(&rounds, |round| round[column])),
            median_of(&rounds, |round| round[column] / round[0]) * 100.0,
        );
    }
    if let Some(server) = options.postgresql.filter(|_| options.outage_seconds > 0) {
        println!("\n{}", outage::measure(&bench, server, options)?);
    }
    print!("\n{}", Machine::footer());
    Ok(ExitCode::SUCCESS)
}

impl Bench {
    fn start(&self, more: &str) -> Result<Running> {
        let mut adapter = Folder::default().load("skein")?;
        adapter.files = [("skein.conf".to_owned(), format!("{CONFIG}{more}"))].into();
        let broker = Running::broker(&adapter, &Found::at(&self.broker), &self.interrupt);
        broker.context("start the broker")
    }

    /// Messages per second to `target`, or to offline sessions, on a fresh broker.
    fn throughput(&self, target: Option<Target>, seconds: u32) -> Result<f64> {
        let config = target.map(Target::config).unwrap_or_default();
        target.map(Target::clear).transpose()?;
        let broker = self.start(&config)?;
        if let Some(target) = target {
            target.await_connection(&broker, &self.interrupt)?;
        } else {
            for number in 0..PUBLISHERS {
                let (name, filter) = (format!("away-{number}"), format!("out/{number}"));
                Client::create_offline_session(broker.address, &name, &filter, Qos::AtLeastOnce)?;
            }
        }
        let started = Instant::now();
        let count = self.publish(broker.address, seconds, "unacknowledged = 32")?;
        if let Some(target) = target {
            target.await_confirmation(&broker, count, &self.interrupt)?;
        }
        let elapsed = started.elapsed();
        let lost = target.map_or(Ok(0), |target| target.lost(count))?;
        ensure!(lost == 0, "{lost} of {count} messages are lost");
        Ok(float(count) / elapsed.as_secs_f64())
    }

    /// Publishes to `out/+` at the given `pace`, and returns the number of acknowledged messages.
    fn publish(&self, address: SocketAddr, seconds: u32, pace: &str) -> Result<u64> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let path = folder.path().join("plan.toml");
        let plan = format!(
            "name = \"bridge\"\n[run]\nversion = 5\nwarm_up = \"0s\"\nduration = \"{seconds}s\"\n\
             [[group]]\nname = \"publishers\"\nclients = {PUBLISHERS}\n\
             publish = {{ topic = \"out/${{i}}\", qos = 1, size = 256, {pace} }}\n"
        );
        fs::write(&path, plan).context("write the load")?;
        let load = ["run".to_owned(), path.display().to_string()];
        let report = self.load(&load, &mut [], address, seconds)?;
        let stages = || report.stages.iter().map(|stage| &stage.messages);
        ensure!(
            stages().all(|it| it.refused == 0),
            "the broker refused messages"
        );
        Ok(stages().map(|it| it.acknowledged).sum())
    }

    fn load(
        &self,
        load: &[String],
        brokers: &mut [Running],
        address: SocketAddr,
        seconds: u32,
    ) -> Result<Report> {
        let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let mut run_target = RunTarget {
            brokers,
            addresses: &[address],
            seconds,
            json: &folder.path().join("report.json"),
        };
        let report = self.generator.run(load, &mut run_target, &self.interrupt)?;
        ensure!(
            report.verdict != Verdict::Violated,
            "violations: {:?}",
            report.checks.violations
        );
        Ok(report)
    }
}
