//! `perf bridge`: the throughput of durable actions, and the cost of an outage of their target.

mod outage;
mod target;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use crate::bench::{Bench, print_table, skein};
use crate::build::{BROKER, GENERATOR, Programs};
use crate::client::Client;
use crate::load::{Load, publishers};
use crate::statistics::{median_of, ratio_of};
use target::Target;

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
    /// Number of throughput rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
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

pub(crate) fn run(options: &BridgeOptions) -> Result<()> {
    let mut bench = Bench::new(&[])?;
    bench.programs = match &options.programs {
        Some(folder) => Programs::in_folder(&[BROKER, GENERATOR], folder)?,
        None => Programs::of(&[BROKER, GENERATOR], &bench.interrupt)?,
    };
    let mut targets = vec![None];
    targets.extend(options.postgresql.map(Target::PostgreSql).map(Some));
    targets.extend(options.kafka.map(Target::Kafka).map(Some));
    let samples = bench.interleave(options.rounds, &targets, |target| {
        throughput(&bench, *target, options.seconds)
    })?;
    let mut table = Table::new("Target|Messages per second|Of stored sessions");
    for (target, rounds) in targets.iter().zip(&samples) {
        let title = target.map_or("stored sessions", Target::title);
        let rate = Unit::Count.format(median_of(rounds, |it| *it));
        let share = Unit::Share.format(ratio_of(rounds, &samples[0], |it| *it));
        table.row(title, [rate, share]);
    }
    print_table(&table);
    if let Some(server) = options.postgresql.filter(|_| options.outage_seconds > 0) {
        println!("\n{}", outage::measure(&bench, server, options)?);
    }
    Ok(())
}

/// Messages per second to `target`, or to offline sessions, on a fresh broker.
fn throughput(bench: &Bench, target: Option<Target>, seconds: u32) -> Result<f64> {
    target.map(Target::clear).transpose()?;
    let broker = bench.start(&skein(&target.map_or_default(Target::config))?)?;
    match target {
        Some(target) => target.await_connection(&broker, &bench.interrupt)?,
        None => Client::create_offline_subscribers(broker.address, PUBLISHERS)?,
    }
    let started = Instant::now();
    let count = publish(bench, broker.address, seconds, "unacknowledged = 32")?;
    if let Some(target) = target {
        target.await_confirmation(&broker, count, &bench.interrupt)?;
    }
    let elapsed = started.elapsed();
    let lost = target.map_or(Ok(0), |target| target.lost(count))?;
    ensure!(lost == 0, "{lost} of {count} messages are lost");
    Ok(float(count) / elapsed.as_secs_f64())
}

/// Publishes, and returns the number of acknowledged messages. `pace` is the rate or window, as TOML.
fn publish(bench: &Bench, address: SocketAddr, seconds: u32, pace: &str) -> Result<u64> {
    let group = publishers(PUBLISHERS, 256, pace);
    let load = Load::scenario(&format!("version = 5\nwarm_up = \"0s\"\n{group}"), seconds);
    let stages = load.at(address).run(bench, &mut [])?.stages;
    let refused: u64 = stages.iter().map(|it| it.messages.refused).sum();
    ensure!(refused == 0, "the broker refused {refused} messages");
    Ok(stages.iter().map(|it| it.messages.acknowledged).sum())
}
