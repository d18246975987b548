//! `perf cluster`: the overhead of spreading clients over several nodes.
//!
//! All nodes run locally with one shard each, so counts and CPU time are realistic but there is no
//! physical network. Compared values come from the same round.

mod forwarding;
mod joining;
mod nodes;
mod table;
mod visibility;

use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use shard_uring::raise_open_files;
use tempfile::TempDir;

use crate::build::{BROKER, GENERATOR, Programs};
use crate::generator::Generator;
use crate::interrupt::Interrupt;

pub(crate) use forwarding::{Bench, Cost, Forwarding, Load, loopback_bytes};
pub(crate) use nodes::{Kind, Nodes};

use joining::Joining;
use visibility::Visibility;

/// Measures what it costs that clients are on several nodes
///
/// Builds what it measures. Messages whose publishers and subscribers are on the same node are compared
/// with messages that go from node to node. Then it measures when subscriptions are known to the other
/// node, and how long a node that joins takes to know them all.
#[derive(Clone, Debug, Args)]
pub(crate) struct ClusterOptions {
    /// How often everything is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Subscriptions that a node has when another one joins
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    routes: u32,
    /// Have nodes speak TLS with each other, to be compared with a measurement without
    #[arg(long)]
    tls: bool,
    /// Have nodes compress what they send each other, to be compared in the same way
    #[arg(long)]
    compress: bool,
}

/// A low rate per client, so that messages are not batched.
pub(crate) const SPARSE: Load = Load {
    name: "that comes alone, QoS 1",
    pairs: 2_000,
    arguments: &["-q", "1", "--rate", "8000", "-s", "256"],
};

/// The batched loads saturate the processors and send packets by the hundred.
const LOADS: [Load; 4] = [
    Load {
        name: "that comes alone, QoS 0",
        arguments: &["-q", "0", "--rate", "8000", "-s", "256"],
        ..SPARSE
    },
    SPARSE,
    Load {
        name: "among many, QoS 0",
        pairs: 50,
        arguments: &["-q", "0", "-w", "100"],
    },
    Load {
        name: "among many, QoS 1",
        pairs: 50,
        arguments: &["-q", "1", "-w", "100"],
    },
];

/// The results of one round.
#[derive(Clone, Copy, Debug)]
struct Round {
    forwarding: [Forwarding; LOADS.len()],
    visibility: Visibility,
    joining: Joining,
}

/// Measures, and prints a table.
///
/// # Errors
///
/// If something cannot be built or measured.
pub(crate) fn run(options: &ClusterOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER, GENERATOR], &interrupt)?;
    let kind = Kind {
        program: programs.path(BROKER)?,
        has_tls: options.tls,
        compresses: options.compress,
    };
    let raw = TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let generator = Generator::at(programs.path(GENERATOR)?.to_owned())?;
    let bench = Bench {
        kind,
        generator: &generator,
        seconds: options.seconds,
        raw: raw.path(),
        interrupt: &interrupt,
    };
    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        eprintln!("round {number} of {}", options.rounds);
        let mut forwarding = [Forwarding::default(); LOADS.len()];
        for (found, load) in forwarding.iter_mut().zip(LOADS) {
            *found = bench.forward(load)?;
        }
        rounds.push(Round {
            forwarding,
            visibility: visibility::measure(kind, options.seconds, &interrupt)?,
            joining: joining::measure(kind, options.routes, &interrupt)?,
        });
    }
    print!("{}", table::render(&rounds));
    Ok(ExitCode::SUCCESS)
}
