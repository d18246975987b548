//! `perf scale`: how many machines a very large fleet needs, from what was measured on this one.
//!
//! What one machine can show is run for real: connections, messages between nodes, the filters of a hundred
//! million devices, the gossip of a hundred nodes. `model.rs` puts the figures together.

mod measured;
mod model;
mod page;

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use shard_uring::raise_open_files;

use crate::interrupt::Interrupt;
use crate::machine::Machine;

use measured::Measured;
use model::Fleet;

/// Says how many machines a very large fleet needs
///
/// Builds what it measures, and measures what a connection, a message and a filter take, with clean and with replicated sessions. From that it projects
/// nodes, memory, processors and bandwidth. The page says of each figure whether it was measured or projected.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScaleOptions {
    /// Devices, each with a connection and a subscription
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    devices: u32,
    /// Messages in a second, each for another device, which may be on any node
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    messages: u32,
    /// Cores of a machine
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1024))]
    cores: u32,
    /// Memory of a machine in GiB
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    memory: u32,
    /// Where the page goes [default: standard output]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Measures, and writes the page.
///
/// # Errors
///
/// If something cannot be built or measured.
pub(crate) fn run(options: &ScaleOptions) -> Result<ExitCode> {
    raise_open_files().context("raise the limit of open files")?;
    let fleet = Fleet {
        devices: options.devices.into(),
        messages_per_s: options.messages.into(),
        is_replicated: false,
        cores: options.cores.into(),
        memory_bytes: f64::from(options.memory) * f64::from(1 << 30),
    };
    let machine = Machine::describe();
    let measured = Measured::take(options.devices, options.cores, &Interrupt::watch()?)?;
    let page = page::write(fleet, &measured, &machine);
    match &options.out {
        Some(path) => {
            fs::write(path, page).with_context(|| format!("write {}", path.display()))?;
        }
        None => print!("{page}"),
    }
    Ok(ExitCode::SUCCESS)
}
