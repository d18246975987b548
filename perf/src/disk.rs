//! `perf disk`: durable acknowledgements compared with the disk's limit.

use std::env;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde::Deserialize;

use crate::bench::{Bench, print_table, skein, temp_dir};
use crate::build::{BROKER, GENERATOR, Program};
use crate::client::Client;
use crate::load::{Load, publishers};
use crate::process::Running;
use crate::replication::written::WAL_BYTES;
use crate::statistics::median_of;

/// The store's benchmark, whose `raw` mode is the bare write-and-sync loop.
const BARE_LOOP: Program = Program::new("store-rocks", "--bench", "group_commit");

/// Number of publishers and offline sessions, capped by the window.
const PAIRS_MAX: u32 = 16;

/// Measures durable acknowledgements against the limit of the disk
///
/// Clients publish at QoS 1 to offline sessions. The limit is a bare loop that writes and syncs
/// commit groups of the same size as the broker's. TMPDIR selects the disk.
#[derive(Clone, Debug, Args)]
pub(crate) struct DiskOptions {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Payload size in bytes
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(32..=1_000_000))]
    size: u32,
    /// Numbers of unacknowledged messages, summed over all publishers
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "1,16,128,512,1024,2048",
        value_parser = clap::value_parser!(u32).range(1..=65_535)
    )]
    windows: Vec<u32>,
}

/// Throughput, and the latency of a PUBACK or a sync. Also the bare loop's JSON output.
#[derive(Deserialize)]
struct Commits {
    messages: f64,
    seconds: f64,
    p50_us: f64,
    p99_us: f64,
}

struct Sample {
    broker: Commits,
    bare: Commits,
    /// The mean number of messages per commit group.
    group_size: f64,
}

pub(crate) fn run(options: &DiskOptions) -> Result<()> {
    let system = statfs(&env::temp_dir()).context("inspect the temporary directory")?;
    let is_on_disk = system.filesystem_type() != TMPFS_MAGIC;
    ensure!(is_on_disk, "set TMPDIR to a directory that is not on tmpfs");
    let bench = Bench::new(&[BROKER, GENERATOR, BARE_LOOP])?;
    let samples = bench.interleave(options.rounds, &options.windows, |window| {
        measure(&bench, options, *window)
    })?;
    print_table(&table(&options.windows, &samples));
    Ok(())
}

fn measure(bench: &Bench, options: &DiskOptions, window: u32) -> Result<Sample> {
    let (mut brokers, pairs) = ([bench.start(&skein("")?)?], window.min(PAIRS_MAX));
    Client::create_offline_subscribers(brokers[0].address, pairs)?;
    let pace = format!("unacknowledged = {}", window.div_ceil(pairs));
    let group = publishers(pairs, options.size, &pace);
    let scenario = format!("version = 4\nwarm_up = \"1s\"\n{group}");
    let before = groups_and_bytes(&brokers[0])?;
    let report = Load::scenario(&scenario, options.seconds).run(bench, &mut brokers)?;
    let after = groups_and_bytes(&brokers[0])?;
    drop(brokers);

    let stages = report.stages.iter();
    let total = float(stages.map(|it| it.messages.acknowledged).sum());
    let (group_size, bytes) = (total / (after.0 - before.0), (after.1 - before.1) / total);
    ensure!(bytes >= f64::from(options.size), "messages were not stored");
    let stage = report.measured().next().context("no measured stage")?;
    let latency = stage.latency.acknowledged.as_ref().context("no PUBACK")?;
    Ok(Sample {
        broker: Commits {
            messages: float(stage.messages.acknowledged),
            seconds: stage.seconds,
            p50_us: float(latency.p50_ns) / 1e3,
            p99_us: float(latency.p99_ns) / 1e3,
        },
        bare: bare_loop(bench, options.seconds, group_size.max(1.0), bytes)?,
        group_size,
    })
}

/// The commit groups and log bytes written since startup.
fn groups_and_bytes(broker: &Running) -> Result<(f64, f64)> {
    let groups = broker.metric("skein_store_groups_total")?;
    Ok((groups, broker.metric(WAL_BYTES)?))
}

fn bare_loop(bench: &Bench, seconds: u32, group_size: f64, bytes: f64) -> Result<Commits> {
    let (folder, timeout) = (temp_dir()?, Duration::from_secs(u64::from(seconds) + 30));
    let path = folder.path().to_string_lossy();
    let [time, group, bytes] = [seconds.into(), group_size, bytes].map(|it| format!("{it:.0}"));
    let output = bench.output(BARE_LOOP, &["raw", &path, &time, &group, &bytes], timeout)?;
    let commits: Commits = serde_json::from_str(&output).context("parse the bare loop's output")?;
    ensure!(commits.messages > 0.0, "the bare loop synced nothing");
    Ok(commits)
}

fn table(windows: &[u32], samples: &[Vec<Sample>]) -> Table {
    let mut table = Table::new(
        "Unacknowledged|Group size|Messages per second|Bare loop|Of the bare loop|\
         PUBACK p50 / p99|fsync p50 / p99|Ratio of p99",
    );
    let rate = |commits: &Commits| commits.messages / commits.seconds;
    for (window, rounds) in windows.iter().zip(samples) {
        let time =
            |figure: fn(&Sample) -> f64| Unit::Microseconds.format(median_of(rounds, figure));
        let cells = [
            Unit::Count.format(median_of(rounds, |it| it.group_size)),
            Unit::Count.format(median_of(rounds, |it| rate(&it.broker))),
            Unit::Count.format(median_of(rounds, |it| rate(&it.bare))),
            Unit::Share.format(median_of(rounds, |it| rate(&it.broker) / rate(&it.bare))),
            [time(|it| it.broker.p50_us), time(|it| it.broker.p99_us)].join(" / "),
            [time(|it| it.bare.p50_us), time(|it| it.bare.p99_us)].join(" / "),
            Unit::Ratio.format(median_of(rounds, |it| it.broker.p99_us / it.bare.p99_us)),
        ];
        table.row(window.to_string(), cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_medians_of_its_window() {
        let commits = |messages| Commits {
            messages,
            seconds: 1.0,
            p50_us: 1.0,
            p99_us: 1.0,
        };
        let sample = |messages| Sample {
            broker: commits(messages),
            bare: commits(1000.0),
            group_size: 8.0,
        };
        let text = table(&[1], &[[600.0, 100.0, 700.0].map(sample).into()]).markdown();
        assert!(text.contains("| 1 | 8 | 600 | 1,000 | 60.0 % |"), "{text}");
    }
}
