//! The set-up that all measuring commands share.

use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use loadgen_report::document::Table;
use shard_uring::{available_cores, raise_open_files, set_affinity};
use tempfile::TempDir;

use crate::adapter::{self, Adapter};
use crate::build::{BROKER, Program, Programs};
use crate::command;
use crate::interrupt::Interrupt;
use crate::machine::Machine;
use crate::process::Running;

/// Skein's defaults, with a TCP listener and metrics on loopback.
const CONFIG: &str = r#"
node.data_dir = "{data}"
listeners.tcp.default.bind = "127.0.0.1:{port}"
api.bind = "127.0.0.1:{port2}"
api.metrics_without_key = "127.0.0.1"
log.level = warning
"#;

/// The programs under test, and the signal state that cancels every wait.
pub(crate) struct Bench {
    pub(crate) programs: Programs,
    pub(crate) interrupt: Interrupt,
}

impl Bench {
    /// Builds the programs, unless `SKEIN_PERF_PROGRAMS` names a directory that has them.
    pub(crate) fn new(programs: &[Program]) -> Result<Self> {
        raise_open_files().context("raise the open file limit")?;
        let interrupt = Interrupt::watch()?;
        let programs = Programs::of(programs, &interrupt)?;
        Ok(Self {
            programs,
            interrupt,
        })
    }

    /// Starts a fresh Skein with the adapter's configuration.
    pub(crate) fn start(&self, adapter: &Adapter) -> Result<Running> {
        let program = self.programs.path(BROKER)?;
        Running::broker(adapter, program, &self.interrupt).context("start the broker")
    }

    /// Runs a program to completion and returns its standard output.
    pub(crate) fn output(
        &self,
        program: Program,
        arguments: &[&str],
        timeout: Duration,
    ) -> Result<String> {
        let mut command = Command::new(self.programs.path(program)?);
        command::run(command.args(arguments), timeout, &self.interrupt)
    }

    /// Measures every case once per round, and returns the samples of each case.
    pub(crate) fn interleave<C, T>(
        &self,
        rounds: u32,
        cases: &[C],
        mut measure: impl FnMut(&C) -> Result<T>,
    ) -> Result<Vec<Vec<T>>> {
        let mut samples: Vec<Vec<T>> = cases.iter().map(|_| Vec::new()).collect();
        for round in 1..=rounds {
            for (index, case) in cases.iter().enumerate() {
                self.interrupt.check()?;
                eprintln!("round {round}/{rounds}, case {}/{}", index + 1, cases.len());
                samples[index].push(measure(case)?);
            }
        }
        Ok(samples)
    }
}

/// Describes how to launch Skein with a minimal configuration, followed by `config`.
pub(crate) fn skein(config: &str) -> Result<Adapter> {
    let mut adapter = adapter::load("skein")?;
    adapter.set_file("skein.conf", format!("{CONFIG}{config}"));
    Ok(adapter)
}

/// Runs `start`, pinning its child processes to the last CPU. The load uses the first.
pub(crate) fn on_last_cpu<T: Send>(start: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let last = available_cores().pop().context("no CPU is available")?;
    let pinned = || {
        set_affinity(&[last]).context("set the CPU affinity")?;
        start()
    };
    Ok(concurrently(pinned, || Ok(()))?.0)
}

/// Runs `background` on another thread while `foreground` runs on this one.
pub(crate) fn concurrently<B: Send, F>(
    background: impl FnOnce() -> Result<B> + Send,
    foreground: impl FnOnce() -> Result<F>,
) -> Result<(B, F)> {
    thread::scope(|scope| {
        let (thread, result) = (scope.spawn(background), foreground());
        let joined = thread.join().map_err(|_| anyhow!("a thread panicked"))?;
        Ok((joined?, result?))
    })
}

/// A temporary directory, removed on drop.
pub(crate) fn temp_dir() -> Result<TempDir> {
    TempDir::with_prefix("skein-perf-").context("create a temporary directory")
}

/// Prints a result table as Markdown, followed by a description of the machine.
pub(crate) fn print_table(table: &Table) {
    println!("{}\n{}", table.markdown(), Machine::describe().summary());
}
