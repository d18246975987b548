//! The `perf` binary: broker comparisons, benchmarks and the regression gate.
//!
//! `perf fleet` measures brokers under thousands of devices that send one message at a time.
//! `perf compare` runs the load generator against brokers in rounds and writes reports.
//! `perf relay` is a bare byte relay that shows the machine's limit; `perf disk` and
//! `perf handshakes` compare with the limits of the disk and of signing. `perf beside` measures the
//! effect of background work, `perf cluster` and `perf shards` the cost of more nodes and shards,
//! `perf replication` that of replicated sessions,
//! and `perf scale` projects a large fleet. `perf brokers` lists installed brokers, and
//! `perf start` runs one for manual use.
//!
//! Figures come from the load generator's report and from `/proc`. The program stops every process
//! that it starts, and no other.
//!
//! Start with `compare.rs`.
#![allow(clippy::disallowed_methods, reason = "drives processes")]
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line program"
)]

mod adapter;
mod bench;
mod beside;
mod bridge;
mod brokers;
mod build;
mod client;
mod cluster;
mod command;
mod compare;
mod disk;
mod fleet;
mod gate;
mod gateways;
mod handshakes;
mod http_server;
mod interrupt;
mod load;
mod machine;
mod memory;
mod metrics;
mod million;
mod process;
mod relay;
mod replication;
mod rules;
mod scale;
mod shards;
mod statistics;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Benchmarks MQTT brokers, and checks Skein for performance regressions.
#[derive(Debug, Parser)]
#[command(name = "perf", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Beside(beside::BesideOptions),
    Bridge(bridge::BridgeOptions),
    /// Lists brokers, with version where they are installed
    Brokers,
    Cluster(cluster::ClusterOptions),
    Compare(compare::CompareOptions),
    Disk(disk::DiskOptions),
    Fleet(fleet::FleetOptions),
    Gate(gate::GateOptions),
    Gateways(gateways::GatewaysOptions),
    Handshakes(handshakes::HandshakesOptions),
    /// Describes this machine as reports do
    Machine,
    Million(million::MillionOptions),
    Relay(relay::RelayOptions),
    Replication(replication::ReplicationOptions),
    Rules(rules::RulesOptions),
    Scale(scale::ScaleOptions),
    /// Counts instructions, ring entries and wakes per message with 1 to 64 shards
    Shards,
    Start(brokers::StartOptions),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("perf: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: &Command) -> Result<ExitCode> {
    match command {
        Command::Compare(options) => return compare::run(options),
        Command::Gate(options) => return gate::run(options),
        Command::Beside(options) => beside::run(options)?,
        Command::Bridge(options) => bridge::run(options)?,
        Command::Cluster(options) => cluster::run(options)?,
        Command::Disk(options) => disk::run(options)?,
        Command::Fleet(options) => fleet::run(options)?,
        Command::Gateways(options) => gateways::run(options)?,
        Command::Handshakes(options) => handshakes::run(options)?,
        Command::Million(options) => million::run(options)?,
        Command::Relay(options) => relay::run(options)?,
        Command::Replication(options) => replication::run(options)?,
        Command::Rules(options) => rules::run(options)?,
        Command::Scale(options) => scale::run(options)?,
        Command::Shards => shards::run()?,
        Command::Brokers => brokers::list()?,
        Command::Start(options) => brokers::start(options)?,
        Command::Machine => machine::print(),
    }
    Ok(ExitCode::SUCCESS)
}
