//! Gives the reference broker the same threads and CPUs as Skein's shards.

use std::fmt::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use shard_uring::available_cores;

use super::threads::Threads;
use crate::adapter::{self, Adapter};
use crate::command;
use crate::interrupt::Interrupt;
use crate::process::Running;

pub(crate) const NAME: &str = "flashmq";
const WORKERS: &str = "FlashMQ T";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Its adapter with a fixed number of threads instead of one per core.
pub(super) fn with_threads(threads: u32) -> Result<Adapter> {
    let mut adapter = adapter::load(NAME)?;
    let config = adapter.files.entry("flashmq.conf".to_owned()).or_default();
    writeln!(config, "thread_count {threads}")?;
    let plural = if threads == 1 { "" } else { "s" };
    write!(adapter.title, ", {threads} thread{plural}")?;
    Ok(adapter)
}

/// Pins each of several workers to its own CPU. A worker wakes another while it holds a lock that
/// the other one polls, so on a shared CPU the other one spins until its time slice ends.
pub(crate) fn pin(broker: &Running, interrupt: &Interrupt) -> Result<()> {
    broker.settle();
    let threads = Threads::read(&broker.pids());
    let workers = threads.ids(WORKERS);
    if workers.len() > 1 {
        for (id, cpu) in workers.into_iter().zip(available_cores()) {
            let mut taskset = Command::new("taskset");
            taskset.args(["-pc", &cpu.to_string()]).arg(id);
            command::run(&mut taskset, TIMEOUT, interrupt)?;
        }
    }
    Ok(())
}
