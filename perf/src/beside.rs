//! `perf beside`: the effect of background work on the latency of connected clients.

mod api_client;
mod background;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use loadgen_report::Latency;
use loadgen_report::document::Table;
use loadgen_report::units::{Unit, float};

use crate::bench::{Bench, concurrently, print_table};
use crate::build::{BROKER, GENERATOR};
use crate::http_server::HttpServer;
use crate::load::Load;
use crate::statistics::{median_of, ratio_of};
use api_client::ApiClient;
use background::{Background, Throughput};

/// The traffic whose latency is measured.
pub(crate) const TRAFFIC: &str = "p2p --pairs 20 -q 1 -s 256 -r 2000 -V 4";

/// Measures how background work affects message latency
///
/// 20 pairs of clients exchange 2,000 messages per second, alone and with each background load.
#[derive(Clone, Debug, Args)]
pub(crate) struct BesideOptions {
    /// Number of rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(2..=3600))]
    seconds: u32,
    /// Shards of the broker
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=128))]
    shards: u32,
    /// Measure only these background loads, and the idle baseline
    #[arg(long, value_name = "LOAD", value_delimiter = ',')]
    only: Vec<Background>,
}

struct Sample {
    latency: Latency,
    background: Throughput,
}

pub(crate) fn run(options: &BesideOptions) -> Result<()> {
    let (bench, only) = (Bench::new(&[BROKER, GENERATOR])?, &options.only);
    let mut cases = Background::value_variants().to_vec();
    cases.retain(|case| {
        let is_control = *case == Background::Anonymous && only.contains(&Background::Passwords);
        only.is_empty() || only.contains(case) || is_control
    });
    cases.insert(0, Background::Idle);
    let samples = bench.interleave(options.rounds, &cases, |case| {
        measure(&bench, *case, options.shards, options.seconds)
    })?;
    print_table(&table(&cases, &samples));
    Ok(())
}

/// Measures the traffic on a fresh broker, while the background load runs throughout.
fn measure(bench: &Bench, case: Background, shards: u32, seconds: u32) -> Result<Sample> {
    let backend = HttpServer::at_idle_priority().context("start the authentication backend")?;
    let mut brokers = [bench.start(&background::adapter(backend.address, shards)?)?];
    let (address, others) = (brokers[0].address, brokers[0].others);
    if case == Background::Monitoring {
        ApiClient::new(others[0]).start_trace()?;
    }
    let (background, stage) = concurrently(
        || case.run(bench, address, others, seconds),
        || Load::timed(TRAFFIC, seconds).measure(bench, &mut brokers),
    )?;
    let latency = stage.latency.intended.context("nothing was delivered")?;
    Ok(Sample {
        latency,
        background,
    })
}

/// One row per background load; the first is the baseline.
fn table(cases: &[Background], samples: &[Vec<Sample>]) -> Table {
    let mut table = Table::new("Background load|Per second|Failed|p50|p99|p99 relative to idle");
    let p99 = |sample: &Sample| float(sample.latency.p99_ns);
    for (case, rounds) in cases.iter().zip(samples) {
        let failed: u64 = rounds.iter().map(|it| it.background.failed).sum();
        let cells = [
            Unit::Count.format(median_of(rounds, |it| it.background.per_s)),
            failed.to_string(),
            Unit::Nanoseconds.format(median_of(rounds, |it| float(it.latency.p50_ns))),
            Unit::Nanoseconds.format(median_of(rounds, p99)),
            Unit::Ratio.format(ratio_of(rounds, &samples[0], p99)),
        ];
        table.row(case.title(), cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_within_rounds_and_failures_are_summed() {
        let sample = |p99_ns| Sample {
            latency: Latency {
                p99_ns,
                ..Latency::default()
            },
            background: Throughput {
                per_s: 5.0,
                failed: 1,
            },
        };
        let samples = [[10, 90, 10], [20, 90, 30]].map(|rounds| Vec::from(rounds.map(sample)));
        let text = table(&[Background::Idle, Background::HttpLogins], &samples).markdown();
        assert!(
            text.ends_with("| 5 | 3 | 0 ns | 30 ns | 2.00x |\n"),
            "{text}"
        );
    }
}
