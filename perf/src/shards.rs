//! `perf shards`: what more shards cost at a fixed total rate.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, value_parser};

use crate::bench::Bench;
use crate::build::{BROKER, GENERATOR};
use crate::fleet::case::{Bridge, Case, Listener, Server, Traffic};
use crate::fleet::comparison::Comparison;
use crate::fleet::sample::SystemCalls;
use crate::fleet::workload::{Sessions, Variant, Workload};

const LOADS: [(Sessions, Variant); 4] = [
    (Sessions::Persistent, Variant::Group),
    (Sessions::Clean, Variant::Group),
    (Sessions::Clean, Variant::ManyTopics),
    (Sessions::Clean, Variant::Statuses),
];

/// Counts wake-ups, syncs and CPU time per message with more and more shards, at a fixed total rate
///
/// 5,000 devices send single QoS 1 messages to four consumers: a shared subscription with persistent
/// and with clean sessions, many topics, and retained statuses. Shards that share a CPU wait for it
/// and so batch more, which lowers their counts.
#[derive(Clone, Debug, Args)]
pub(crate) struct ShardsOptions {
    /// Numbers of shards; each build's ratios are to its first
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_parser = value_parser!(u32).range(1..=128))]
    shards: Vec<u32>,
    /// Messages per second of all devices
    #[arg(long, default_value_t = 4_000, value_parser = value_parser!(u32).range(100..))]
    rate: u32,
    /// Another build of Skein to measure; repeatable
    #[arg(long, value_name = "PATH")]
    also_program: Vec<PathBuf>,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
}

pub(crate) fn run(options: &ShardsOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let others = options.also_program.iter().map(|it| Some(it.as_path()));
    let mut builds = Vec::new();
    for program in [None].into_iter().chain(others) {
        let skein = |shards: &u32| Server::skein(program, 1, Some(*shards), "");
        builds.push(
            options
                .shards
                .iter()
                .map(skein)
                .collect::<Result<Vec<_>>>()?,
        );
    }
    let mut comparison = Comparison::new(&bench, options.rounds, SystemCalls::Skip);
    let outcome = LOADS.into_iter().try_for_each(|(sessions, variant)| {
        let workload = Workload {
            devices: 5_000,
            consumers: 4,
            sessions,
            variant,
            rate: options.rate,
            seconds: options.seconds,
        };
        let case = Case {
            traffic: Traffic::Simple(workload, Listener::Tcp, Bridge::None),
            is_pinned: false,
        };
        builds.iter().try_for_each(|it| comparison.add(&case, it))
    });
    comparison.finish(outcome)
}
