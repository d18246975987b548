//! The `perf` binary: broker comparisons, benchmarks and the regression gate.
//!
//! `perf fleet` measures brokers under the production workload, or under simpler fleets of devices.
//! `perf compare` runs the load generator against brokers in rounds and writes reports.
//! `perf costs` times every feature. `perf relay` is a bare byte relay that shows the machine's limit.
//! `perf shards` measures the cost of more shards, `perf replication` that of replicated sessions,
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
mod brokers;
mod build;
mod client;
mod cluster;
mod command;
mod compare;
mod costs;
mod fleet;
mod gate;
mod http_server;
mod interrupt;
mod load;
mod machine;
mod memory;
mod metrics;
mod process;
mod relay;
mod replication;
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
    /// Lists brokers, with version where they are installed
    Brokers,
    Compare(compare::CompareOptions),
    Costs(costs::CostsOptions),
    Fleet(fleet::FleetOptions),
    Gate(gate::GateOptions),
    /// Describes this machine as reports do
    Machine,
    Relay(relay::RelayOptions),
    Replication(replication::ReplicationOptions),
    Scale(scale::ScaleOptions),
    Shards(shards::ShardsOptions),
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
        Command::Costs(options) => return costs::run(options),
        Command::Gate(options) => return gate::run(options),
        Command::Fleet(options) => fleet::run(options)?,
        Command::Relay(options) => relay::run(options)?,
        Command::Replication(options) => replication::run(options)?,
        Command::Scale(options) => scale::run(options)?,
        Command::Shards(options) => shards::run(options)?,
        Command::Brokers => brokers::list()?,
        Command::Start(options) => brokers::start(options)?,
        Command::Machine => machine::print(),
    }
    Ok(ExitCode::SUCCESS)
}
