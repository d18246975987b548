//! `perf fleet`: brokers under thousands of devices that each send one message at a time.

pub(crate) mod case;
pub(crate) mod comparison;
mod emqx;
pub(crate) mod flashmq;
mod mosquitto;
pub(crate) mod sample;
mod system_calls;
pub(crate) mod threads;
pub(crate) mod workload;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, value_parser};

use crate::adapter;
use crate::bench::Bench;
use crate::build::{BROKER, GENERATOR};
use case::{Bridge, Case, Listener, Server};
use comparison::Comparison;
use sample::SystemCalls;
use workload::{Sessions, Variant, Workload};

/// Compares brokers under a fleet of devices
///
/// Devices publish telemetry at Poisson times to a shared subscription, receive commands, and
/// sometimes reconnect. Every combination of the comma-separated lists is measured. Clusters and
/// bridges are measured on Skein only. The exit code is 1 if a measurement fails or a message is missing.
#[derive(Clone, Debug, Args)]
pub(crate) struct FleetOptions {
    /// Names from `perf brokers`, and `relay` for the floor; those that are not installed are skipped
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "skein,flashmq,emqx,mosquitto,relay"
    )]
    brokers: Vec<String>,
    /// Sessions of devices and consumers
    #[arg(long, value_delimiter = ',', default_value = "clean,persistent")]
    sessions: Vec<Sessions>,
    /// Transports of all clients
    #[arg(long, value_delimiter = ',', default_value = "tcp,tls")]
    transports: Vec<Listener>,
    /// Bridges that a rule sends every message to
    #[arg(long, value_delimiter = ',', default_value = "none,http")]
    bridges: Vec<Bridge>,
    /// Numbers of nodes
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_parser = value_parser!(u8).range(1..=9))]
    nodes: Vec<u8>,
    /// Messages per second of the whole fleet
    #[arg(long, value_delimiter = ',', default_value = "1000,5000", value_parser = value_parser!(u32).range(100..))]
    rates: Vec<u32>,
    /// Variants of the traffic
    #[arg(long, value_delimiter = ',', default_value = "base")]
    variants: Vec<Variant>,
    /// Shards of each Skein node, threads of `flashmq`, and schedulers of `emqx`
    #[arg(long, value_delimiter = ',', default_value = "2", value_parser = value_parser!(u32).range(1..=128))]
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
    /// Number of devices
    #[arg(long, default_value_t = 3_000, value_parser = value_parser!(u32).range(10..))]
    devices: u32,
    /// Members of the shared subscription
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..))]
    consumers: u32,
    /// Number of rounds
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds per measurement
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
}

pub(crate) fn run(options: &FleetOptions) -> Result<()> {
    let bench = Bench::new(&[BROKER, GENERATOR])?;
    let mut servers = Vec::new();
    for name in &options.brokers {
        match name.as_str() {
            "skein" => servers.extend(options.skeins()?),
            "relay" => servers.push(Server::Relay),
            flashmq::NAME => {
                for &threads in &options.shards {
                    servers.extend(Server::find(flashmq::with_threads(threads)?)?);
                }
            }
            emqx::NAME => {
                for &schedulers in &options.shards {
                    servers.extend(Server::find(emqx::with_schedulers(schedulers)?)?);
                }
            }
            mosquitto::NAME => servers.extend(Server::find(mosquitto::without_websockets()?)?),
            _ => servers.extend(Server::find(adapter::load(name)?)?),
        }
    }
    let calls = if options.system_calls {
        SystemCalls::Count
    } else {
        SystemCalls::Skip
    };
    let mut comparison = Comparison::new(&bench, options.rounds, calls);
    let cases = options.cases();
    let outcome = cases.iter().try_for_each(|it| comparison.add(it, &servers));
    comparison.finish(outcome)
}

impl FleetOptions {
    fn skeins(&self) -> Result<Vec<Server>> {
        let others = self.also_program.iter().map(|it| Some(it.as_path()));
        let programs: Vec<_> = [None].into_iter().chain(others).collect();
        let builds = pairs(&programs, &self.shards).into_iter();
        let builds = builds.map(|(program, shards)| Server::skein(program, shards, ""));
        let configured = |config: &String| Server::skein(None, self.shards[0], config);
        builds
            .chain(self.also_config.iter().map(configured))
            .collect()
    }

    fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for (nodes, (bridge, variant)) in pairs(&self.nodes, &pairs(&self.bridges, &self.variants))
        {
            for (listener, (sessions, rate)) in
                pairs(&self.transports, &pairs(&self.sessions, &self.rates))
            {
                let workload = Workload {
                    devices: self.devices,
                    consumers: self.consumers,
                    sessions,
                    variant,
                    rate,
                    seconds: self.seconds,
                };
                cases.push(Case {
                    workload,
                    listener,
                    bridge,
                    nodes,
                    is_pinned: self.pin,
                });
            }
        }
        cases
    }
}

/// The Cartesian product.
fn pairs<A: Copy, B: Copy>(left: &[A], right: &[B]) -> Vec<(A, B)> {
    let with = |first: A| right.iter().map(move |second| (first, *second));
    left.iter().copied().flat_map(with).collect()
}
