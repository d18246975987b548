//! The CPU time of flushes and compactions, once the replication log is full.

use std::fs;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;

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
    let process = |pid| process_us(&fs::read_to_string(format!("/proc/{pid}/stat"))?);
    // Each subcompaction has a thread that exits with it, and only the process keeps its time.
    let exited = pids.iter().map(process).sum::<Result<f64>>()? - threads.total();
    let live: f64 = COMPACTION.iter().map(|it| threads.pool(it).total).sum();
    Ok([threads.pool(FLUSH).total, live + exited])
}

/// The user and system time in a process's `stat` file.
fn process_us(stat: &str) -> Result<f64> {
    // The command name is in parentheses and may contain any character.
    let fields = stat.rsplit_once(") ").context("no command name")?.1;
    let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? * TICK_US)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_its_user_and_system_time() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 8 1 2 30 12 500 600 20 0 9";
        assert_eq!(process_us(stat).ok(), Some(420_000.0));
    }
}
