//! `perf scale`: projects the resources of a large fleet from unit costs measured on this machine.

mod measured;
mod model;
mod page;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;

use crate::machine::Machine;

use measured::Measured;
use model::Fleet;

/// Projects the machines that a large fleet needs
///
/// Measures the memory of a device, and the CPU time of every thread of three multi-shard nodes under
/// the load of `perf fleet`. From those it projects the nodes, and names the resource that limits them.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScaleOptions {
    /// Devices, each with a connection, a wildcard subscription and a retained status
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    devices: u32,
    /// Messages per second: telemetry for a shared subscription, and commands for devices
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    messages: u32,
    /// Cores of a machine
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1024))]
    cores: u32,
    /// Memory of a machine in GiB
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    memory: u32,
    /// Shards of each measured node; they may outnumber this machine's cores
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(2..=64))]
    shards: u32,
    /// Messages per second in the measurement; this machine must sustain them
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(100..))]
    rate: u32,
    /// Output file [default: standard output]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Measures, and writes the page.
pub(crate) fn run(options: &ScaleOptions) -> Result<()> {
    let fleet = Fleet {
        devices: options.devices.into(),
        messages_per_s: options.messages.into(),
        cores: options.cores,
        memory_bytes: f64::from(options.memory) * f64::from(1 << 30),
    };
    let machine = Machine::describe();
    let measured = Measured::take(options.shards, options.rate)?;
    let page = page::write(fleet, &measured, &machine);
    match &options.out {
        Some(path) => {
            fs::write(path, page).with_context(|| format!("write {}", path.display()))?;
        }
        None => print!("{page}"),
    }
    Ok(())
}
