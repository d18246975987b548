//! `perf cluster`: the overhead of spreading clients over several nodes.
//!
//! All nodes run locally with one shard each, so CPU time is realistic, but there is no physical network.

pub(crate) mod forwarding;
pub(crate) mod nodes;
mod propagation;

use anyhow::Result;
use clap::Args;
use loadgen_report::document::Table;
use loadgen_report::units::Unit;

use crate::bench::{Bench, print_table};
use crate::build::{BROKER, GENERATOR};
use crate::statistics::median_of;
use forwarding::{Forwarding, Traffic, UNBATCHED};
use nodes::LinkOptions;

/// Measures the cost of forwarding messages and subscriptions between nodes
///
/// Compares local with remote delivery on two nodes. Then measures subscription propagation
/// latency, and the time that a joining node needs to learn all filters.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterOptions {
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Number of filters that a joining node must learn
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    routes: u32,
    /// Use TLS between nodes
    #[arg(long)]
    tls: bool,
    /// Compress traffic between nodes
    #[arg(long)]
    compress: bool,
}

/// The batched loads saturate the CPUs.
const LOADS: [(&str, Traffic); 4] = [
    ("Single, QoS 0", (2_000, "-q 0 --rate 8000")),
    ("Single, QoS 1", UNBATCHED),
    ("Batched, QoS 0", (50, "-q 0 -w 100")),
    ("Batched, QoS 1", (50, "-q 1 -w 100")),
];

pub(crate) fn run(options: &ClusterOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let links = LinkOptions {
        tls: options.tls,
        compress: options.compress,
    };
    let samples = bench.interleave(options.rounds, &LOADS, |(_, traffic)| {
        Forwarding::measure(&bench, links, *traffic, options.seconds)
    })?;
    print_table(&table(&samples));

    let (mut rounds, filters) = (Vec::new(), options.routes);
    for _ in 0..options.rounds {
        let [p50, p99] = propagation::latency(&bench, links, options.seconds)?;
        rounds.push([p50, p99, propagation::join_time(&bench, links, filters)?]);
    }
    let [p50, p99, join] =
        [0, 1, 2].map(|at| Unit::Seconds.format(median_of(&rounds, |it| it[at])));
    println!("\nA subscription reaches the other node in {p50} (p99 {p99}).");
    println!("A joining node learns {filters} filters in {join}.");
    Ok(())
}

fn table(samples: &[Vec<Forwarding>]) -> Table {
    let mut table = Table::new("CPU per message|Same node|Other node|Ratio|Bytes between nodes");
    for ((title, _), rounds) in LOADS.iter().zip(samples) {
        let cells = [
            Unit::Microseconds.format(median_of(rounds, |it| it.local.cpu_us)),
            Unit::Microseconds.format(median_of(rounds, |it| it.remote.cpu_us)),
            Unit::Ratio.format(median_of(rounds, |it| it.remote.cpu_us / it.local.cpu_us)),
            Unit::Bytes.format(median_of(rounds, Forwarding::link_bytes)),
        ];
        table.row(*title, cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::forwarding::Cost;
    use super::*;

    #[test]
    fn a_row_has_medians_and_the_bytes_that_forwarding_adds() {
        let cost = |cpu_us, network_bytes| Cost {
            cpu_us,
            network_bytes,
        };
        let round = |cpu_us| Forwarding {
            local: cost(1.0, 400.0),
            remote: cost(cpu_us, 690.0),
        };
        let text = table(&[[1.5, 9.0, 1.6].map(round).to_vec()]).markdown();
        assert!(text.contains("| 1.60 µs | 1.60x | 290 B |"), "{text}");
    }
}
