//! The CPU time of flushes and compactions, once the replication log is full.

use anyhow::{Result, ensure};
use loadgen_report::units::float;
use procfs_core::FromRead;
use procfs_core::process::Stat;

use super::series::sample;
use crate::bench::Bench;
use crate::fleet::threads::Threads;
use crate::load::Load;
use crate::process::Running;
use crate::replication::written::{COMPACTION, FLUSH};

/// Their payloads alone exceed the log that a node keeps while all replicas are in sync.
const FILLING_MESSAGES: u64 = 50_000;
const FILLING_STEP_S: u32 = 10;

/// The unit of the times in `/proc/PID/stat`.
const TICK_US: f64 = 10_000.0;

/// The time of flushes and of compactions per message, summed over the nodes. `load` gives a closed loop of some seconds.
pub(super) fn table_us(
    bench: &Bench,
    nodes: &mut [Running],
    seconds: u32,
    load: impl Fn(u32) -> Result<Load>,
) -> Result<[f64; 2]> {
    let mut messages = 0;
    while messages < FILLING_MESSAGES {
        messages += sample(bench, "Filling the log", load(FILLING_STEP_S)?, nodes)?.acknowledged;
    }
    let before = totals_us(nodes)?;
    let messages = sample(bench, "Full log", load(seconds)?, nodes)?.acknowledged;
    let after = totals_us(nodes)?;
    let times = [0, 1].map(|at| (after[at] - before[at]).max(0.0) / float(messages));
    ensure!(
        times[0] > 0.0,
        "the store did not flush; raise --compaction-seconds"
    );
    Ok(times)
}

/// The time of flushes and of compactions since the nodes started.
fn totals_us(nodes: &[Running]) -> Result<[f64; 2]> {
    let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
    let threads = Threads::read(&pids);
    let process = |pid| {
        let stat = Stat::from_file(format!("/proc/{pid}/stat"))?;
        Ok(float(stat.utime + stat.stime) * TICK_US)
    };
    // Each subcompaction has a thread that exits with it, and only the process keeps its time.
    let exited = pids.iter().map(process).sum::<Result<f64>>()? - threads.total();
    let live: f64 = COMPACTION.iter().map(|it| threads.pool(it).total).sum();
    Ok([threads.pool(FLUSH).total, live + exited])
}
