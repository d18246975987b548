//! `perf disk`: durable acknowledgements compared with the disk's limit.
//!
//! The release broker receives QoS 1 messages for offline sessions and syncs before acknowledging.
//! A bare loop then writes and syncs groups of the same size with `RocksDB`. Both alternate on one
//! disk, so their ratio is meaningful even if the absolute values are not.

mod bound;
mod stored;
mod table;

use std::env;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Args;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use shard_uring::raise_open_files;

use crate::build::{BROKER, GENERATOR, Program, Programs, Target};
use crate::generator::Generator;
use crate::interrupt::Interrupt;

use bound::Bound;
use stored::{Load, Stored};

/// The bare loop is a mode of the store's benchmark.
const LOOP: Program = Program {
    package: "store-rocks",
    target: Target::Bench("group_commit"),
};

/// Measures acknowledgements that wait for the disk next to what the disk allows
///
/// Builds what it measures. The broker has sessions whose clients are away, and publishers that keep
/// so many messages unacknowledged. The bound is a loop that writes groups of as many messages and
/// bytes as the broker's came to have, and syncs each. Both are on the disk of the temporary folder:
/// set TMPDIR to measure another one.
#[derive(Clone, Debug, Args)]
pub(crate) struct DiskOptions {
    /// How often everything is measured
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: u32,
    /// Bytes of payload
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(32..=1_000_000))]
    size: u32,
    /// Messages that publishers have unacknowledged, all together
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "1,16,128,512,1024,2048",
        value_parser = clap::value_parser!(u32).range(1..=65_535)
    )]
    windows: Vec<u32>,
}

/// The broker's and the loop's results in one round.
#[derive(Clone, Copy, Debug)]
struct Pair {
    stored: Stored,
    bound: Bound,
}

/// Measures, and prints a table.
///
/// # Errors
///
/// If something cannot be built or measured, or the temporary folder is on no disk.
pub(crate) fn run(options: &DiskOptions) -> Result<ExitCode> {
    let folder = env::temp_dir();
    let system = statfs(&folder).with_context(|| format!("look at {}", folder.display()))?;
    ensure!(
        system.filesystem_type() != TMPFS_MAGIC,
        "{} is in memory: set TMPDIR to a folder on a disk",
        folder.display()
    );
    raise_open_files().context("raise the limit of open files")?;
    let interrupt = Interrupt::watch()?;
    let programs = Programs::of([BROKER, GENERATOR, LOOP], &interrupt)?;
    let generator = Generator::at(programs.path(GENERATOR)?.to_owned())?;
    let mut rows = vec![Vec::new(); options.windows.len()];
    for round in 1..=options.rounds {
        for (pairs, window) in rows.iter_mut().zip(&options.windows) {
            eprint!("round {round} of {}, window {window}: ", options.rounds);
            let load = Load {
                window: *window,
                size: options.size,
                seconds: options.seconds,
            };
            let stored = stored::measure(programs.path(BROKER)?, &generator, load, &interrupt)?;
            let bound = bound::measure(programs.path(LOOP)?, &stored, options.seconds, &interrupt)?;
            let pair = Pair { stored, bound };
            eprintln!("{:.0} % of the bound", pair.share() * 100.0);
            pairs.push(pair);
        }
    }
    let rows = options.windows.iter().copied().zip(rows);
    print!("{}", table::render(&rows.collect::<Vec<_>>()));
    Ok(ExitCode::SUCCESS)
}

impl Pair {
    /// The broker's throughput as a fraction of the disk's.
    fn share(&self) -> f64 {
        self.stored.per_s / self.bound.per_s
    }

    /// The ratio of acknowledgement p99 to sync p99.
    fn delay(&self) -> f64 {
        self.stored.p99_ns / self.bound.p99_ns
    }
}
