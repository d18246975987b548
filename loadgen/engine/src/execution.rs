//! Execution settings and live results of a run.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use loadgen_report::{Interval, Tally};

use crate::Io;

/// Execution settings of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Execution {
    /// Threads of each process.
    pub threads: u16,
    /// Processes; with more than one they are children of this one.
    pub processes: u16,
    /// CPUs to pin workers to, round-robin; empty disables pinning.
    pub cpus: Vec<usize>,
    /// The I/O backend.
    pub io: Io,
    /// The reporting interval.
    pub interval: Duration,
    /// Broker processes to monitor through `/proc`.
    pub broker_pids: Vec<u32>,
}

impl Default for Execution {
    /// One unpinned thread, one-second intervals and no broker monitoring.
    fn default() -> Self {
        Self {
            threads: 1,
            processes: 1,
            cpus: Vec::new(),
            io: Io::Auto,
            interval: Duration::from_secs(1),
            broker_pids: Vec::new(),
        }
    }
}

/// Flags by which another thread steers a run.
#[derive(Debug, Default)]
pub struct Controls {
    /// Ends the run early. In-flight messages may still arrive, and the report notes the interruption.
    pub stop: AtomicBool,
    /// Ends the current stage, and is then cleared.
    pub next_stage: AtomicBool,
}

/// Results of the interval that has just ended.
#[derive(Clone, Copy, Debug)]
pub struct IntervalUpdate<'a> {
    /// Name of the stage.
    pub stage: &'a str,
    /// Whether the stage counts towards the results.
    pub measured: bool,
    /// Seconds since the stage began.
    pub elapsed_s: f64,
    /// Seconds that the stage lasts at most.
    pub at_most_s: f64,
    /// Summary of the interval.
    pub interval: &'a Interval,
    /// Counters and histograms of the interval.
    pub tally: &'a Tally,
    /// Latencies of messages due in earlier stages, by stage name; not included in `tally`.
    pub late: &'a [(&'a str, &'a Tally)],
    /// CPU seconds of all workers since the run began.
    pub generator_cpu_s: f64,
    /// CPU seconds of the broker since the run began; `None` if it is not monitored.
    pub broker_cpu_s: Option<f64>,
    /// The broker's resident memory; `None` if it is not monitored.
    pub broker_resident_bytes: Option<u64>,
}
