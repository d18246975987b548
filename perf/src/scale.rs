//! `perf scale`: projects the resources of a large fleet from unit costs measured on this machine.

mod access;
mod compaction;
mod logs;
mod measured;
mod model;
mod page;
mod series;
mod state;
mod workloads;
mod writer;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::bench::Bench;
use crate::build::{BROKER, GENERATOR};
use crate::machine::Machine;

use measured::{Measured, Sizes};
use model::{Costs, Fleet};

/// Projects the machines that a large fleet needs
///
/// Measures the memory of a device, and the CPU time of a few shards at several message rates. From those it
/// projects the nodes for EMQ's published test, and for a fleet with replicated sessions. If EMQX is
/// installed, its costs check the model against that test. `SKEIN_PERF_PROGRAMS` names a directory
/// with prebuilt programs, and `SKEIN_PERF_EMQX` names EMQX's program.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScaleOptions {
    /// Connected devices
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    devices: u32,
    /// Messages that they publish per second
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    messages: u32,
    /// Cores of a machine
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=1024))]
    cores: u32,
    /// Memory of a machine in GiB
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    memory: u32,
    #[command(flatten)]
    sizes: Sizes,
    /// Run only the replicated fleet's messages, for a profiler, and project nothing
    #[arg(long, conflicts_with = "out")]
    fleet_load: bool,
    /// Measure and project only the store's writer of the replicated fleet
    #[arg(long, conflicts_with_all = ["out", "fleet_load"])]
    writer: bool,
    /// Output file [default: standard output]
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Measures, and writes the page. After a failure, the page has the columns that were completed.
pub(crate) fn run(options: &ScaleOptions) -> Result<()> {
    if options.fleet_load {
        return measured::run_fleet_load(&options.sizes);
    }
    let fleet = Fleet {
        devices: options.devices.into(),
        messages_per_s: options.messages.into(),
        cores: options.cores,
        memory_bytes: f64::from(options.memory) * f64::from(1 << 30),
    };
    if options.writer {
        let points = options.sizes.writer(&Bench::new(&[BROKER, GENERATOR])?)?;
        let costs = Costs {
            is_replicated: true,
            serial: vec![(writer::WRITER.to_owned(), writer::line(&points)?)],
            ..Costs::default()
        };
        print!("{}", page::writer_only(fleet, &costs, &points));
        return Ok(());
    }
    let machine = Machine::describe();
    let measured = Measured::take(&options.sizes)?;
    let page = page::write(fleet, &measured, &machine);
    match &options.out {
        Some(path) => {
            fs::write(path, page).with_context(|| format!("write {}", path.display()))?;
        }
        None => print!("{page}"),
    }
    let failures = measured.failures.join("\n");
    ensure!(failures.is_empty(), "the page is incomplete:\n{failures}");
    Ok(())
}
