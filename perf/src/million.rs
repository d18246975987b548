//! `perf million`: builds what the scripts in `perf/million` need, and runs them.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::{Args, value_parser};

use crate::build::{self, BROKER, GENERATOR, Programs};
use crate::interrupt::Interrupt;

/// Holds a million TCP connections on the Debian package in a virtual machine, and checks a broadcast, the client list and all wills
#[derive(Debug, Args)]
pub(crate) struct MillionOptions {
    /// Number of clients; each needs 12 KiB of memory
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(10..=4_000_000))]
    clients: u32,
    /// Number of virtual CPUs
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    cpus: u8,
    /// The Debian package to install [default: one is made from this workspace]
    #[arg(long, value_name = "FILE")]
    package: Option<PathBuf>,
}

/// Replaces this process with the script, and so returns only an error.
pub(crate) fn run(options: &MillionOptions) -> Result<()> {
    let (root, interrupt) = (build::root(), Interrupt::default());
    let mut command = Command::new("python3");
    command.arg("-B").arg(root.join("perf/million/host.py"));
    command.env("PYTHONPATH", root.join("scripts/guest"));
    command.arg(format!("--clients={}", options.clients));
    command.arg(format!("--cpus={}", options.cpus));
    let programs = Programs::of(&[GENERATOR], &interrupt)?;
    command.arg("--loadgen").arg(programs.path(GENERATOR)?);
    if let Some(package) = &options.package {
        command.arg("--package").arg(package);
    } else {
        let programs = Programs::of(&[BROKER], &interrupt)?;
        command.arg("--skein").arg(programs.path(BROKER)?);
    }
    Err(command.exec()).context("run python3")
}
