//! `perf fleet`: brokers under thousands of devices that each send one message at a time.

pub(crate) mod case;
pub(crate) mod comparison;
mod emqx;
pub(crate) mod flashmq;
mod mosquitto;
mod production;
pub(crate) mod sample;
mod system_calls;
pub(crate) mod threads;
pub(crate) mod workload;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Args, value_parser};

use crate::adapter;
use crate::bench::Bench;
use crate::build::{BROKER, GENERATOR};
use case::{Bridge, Case, Listener, Server, Traffic};
use comparison::Comparison;
use production::Production;
use sample::SystemCalls;
use workload::{Sessions, Variant, Workload};

/// The devices and seconds of a variant, unless they are given.
const VARIANT_DEVICES: u32 = 3_000;
const VARIANT_SECONDS: u32 = 3;

/// Compares brokers under a fleet of devices
///
/// Runs the production workload of `perf/production` on Skein and `flashmq`, or with `--variants` a simpler
/// load on any broker. Every combination of the comma-separated lists is measured. The exit code is 1 if a
/// measurement or one of its checks fails.
#[derive(Clone, Debug, Args)]
pub(crate) struct FleetOptions {
    /// Names from `perf brokers`, and `relay` for the floor; those that are not installed are skipped
    #[arg(long, value_delimiter = ',', default_value = "skein,flashmq")]
    brokers: Vec<String>,
    /// Numbers of Skein nodes
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = value_parser!(u8).range(1..=9))]
    nodes: Vec<u8>,
    /// Messages per second of the whole fleet
    #[arg(long, value_delimiter = ',', default_value = "1000,4000", value_parser = value_parser!(u32).range(100..))]
    rates: Vec<u32>,
    /// Shards of each Skein node, threads of `flashmq`, and schedulers of `emqx` [default: each broker's own, or one with --pin]
    #[arg(long, value_delimiter = ',', default_value_if("pin", "true", "1"), value_parser = value_parser!(u32).range(1..=128))]
    shards: Vec<u32>,
    /// Another build of Skein to measure in the same rounds; repeatable
    #[arg(long, value_name = "PATH")]
    also_program: Vec<PathBuf>,
    /// Other settings of Skein to measure in the same rounds, as in its configuration file; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    also_config: Vec<String>,
    /// Run the broker on the last CPU only, and the generator on the first
    #[arg(long)]
    pin: bool,
    /// Also count system calls, with Linux's `perf stat`
    #[arg(long)]
    system_calls: bool,
    /// Number of devices [default: 2008, or 3000 for a variant]
    #[arg(long, value_parser = value_parser!(u32).range(10..))]
    devices: Option<u32>,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement [default: 5, or 3 for a variant]
    #[arg(long, value_parser = value_parser!(u32).range(1..=600))]
    seconds: Option<u32>,
    /// Simpler loads to measure instead of the production workload
    #[arg(long, value_delimiter = ',')]
    variants: Vec<Variant>,
    /// Sessions of a variant's devices and consumers
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "clean,persistent",
        requires = "variants"
    )]
    sessions: Vec<Sessions>,
    /// Transports of a variant's clients
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "tcp",
        requires = "variants"
    )]
    transports: Vec<Listener>,
    /// Bridges that a rule sends every message of a variant to; only Skein has them
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "none",
        requires = "variants"
    )]
    bridges: Vec<Bridge>,
    /// Members of a variant's shared subscription
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..), requires = "variants")]
    consumers: u32,
}

pub(crate) fn run(options: &FleetOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let mut servers = Vec::new();
    for name in &options.brokers {
        ensure!(
            !options.variants.is_empty() || ["skein", flashmq::NAME].contains(&name.as_str()),
            "the production workload has no settings for {name}; choose a load with --variants"
        );
        match name.as_str() {
            "skein" => servers.extend(options.skeins()?),
            "relay" => servers.push(Server::Relay),
            flashmq::NAME if !options.shards.is_empty() => {
                for &threads in &options.shards {
                    servers.extend(Server::find(flashmq::with_threads(threads)?)?);
                }
            }
            emqx::NAME if !options.shards.is_empty() => {
                for &schedulers in &options.shards {
                    servers.extend(Server::find(emqx::with_schedulers(schedulers)?)?);
                }
            }
            mosquitto::NAME => servers.extend(Server::find(mosquitto::without_websockets()?)?),
            _ => servers.extend(Server::find(adapter::load(name)?)?),
        }
    }
    ensure!(!servers.is_empty(), "none of the brokers is installed");
    let calls = if options.system_calls {
        SystemCalls::Count
    } else {
        SystemCalls::Skip
    };
    let mut comparison = Comparison::new(&bench, options.rounds, calls);
    let cases = options.cases();
    let outcome = cases.iter().try_for_each(|it| comparison.add(it, &servers));
    if options.variants.is_empty() && servers.iter().any(Server::is_flashmq) {
        println!("{}\n", production::FLASHMQ_NOTE);
    }
    comparison.finish(outcome)
}

impl FleetOptions {
    fn skeins(&self) -> Result<Vec<Server>> {
        let others = self.also_program.iter().map(|it| Some(it.as_path()));
        let programs: Vec<_> = [None].into_iter().chain(others).collect();
        let mut shards: Vec<_> = self.shards.iter().copied().map(Some).collect();
        shards.resize(shards.len().max(1), None);
        let builds = pairs(&programs, &shards).into_iter();
        let builds = builds.map(|(program, shards)| (program, shards, ""));
        let configured = self
            .also_config
            .iter()
            .map(|it| (None, shards[0], it.as_str()));
        let all = pairs(&self.nodes, &builds.chain(configured).collect::<Vec<_>>());
        all.into_iter()
            .map(|(nodes, (program, shards, config))| Server::skein(program, nodes, shards, config))
            .collect()
    }

    fn cases(&self) -> Vec<Case> {
        let mut loads = Vec::new();
        if self.variants.is_empty() {
            let (devices, seconds) = (self.devices, self.seconds);
            let production = |&rate| Production {
                devices,
                rate,
                seconds,
            };
            loads.extend(self.rates.iter().map(production).map(Traffic::Production));
        }
        for (bridge, variant) in pairs(&self.bridges, &self.variants) {
            for (listener, (sessions, rate)) in
                pairs(&self.transports, &pairs(&self.sessions, &self.rates))
            {
                let workload = Workload {
                    devices: self.devices.unwrap_or(VARIANT_DEVICES),
                    consumers: self.consumers,
                    sessions,
                    variant,
                    rate,
                    seconds: self.seconds.unwrap_or(VARIANT_SECONDS),
                };
                loads.push(Traffic::Simple(workload, listener, bridge));
            }
        }
        let is_pinned = self.pin;
        let case = |traffic| Case { traffic, is_pinned };
        loads.into_iter().map(case).collect()
    }
}

/// The Cartesian product.
fn pairs<A: Copy, B: Copy>(left: &[A], right: &[B]) -> Vec<(A, B)> {
    let with = |first: A| right.iter().map(move |second| (first, *second));
    left.iter().copied().flat_map(with).collect()
}
