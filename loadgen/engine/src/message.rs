//! Messages between the coordinator and its workers, sent over channels or pipes.

use std::sync::Arc;

use loadgen_plan::{Partition, Plan, RunId};
use loadgen_work::{Progress, Sample, Totals, Uncertain};
use serde::{Deserialize, Serialize};

use crate::execution::Execution;
use crate::run_error::RunError;

/// A command to a worker. Times are nanoseconds of the coordinator's clock; a past time means immediately.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum Command {
    /// Requests [`Notice::WorkerTotals`], given the uncertain messages of all workers.
    Totals(Arc<Uncertain>),
    /// Begin a stage.
    Begin { stage: u16, at_ns: u64 },
    /// Close all connections and exit.
    End,
    /// Answer with [`Notice::Progressed`].
    Progress,
    /// Requests [`Notice::Sampled`] for the interval that ends at `at_ns`.
    Sample { at_ns: u64 },
    /// Requests [`Notice::Uncertain`]: the messages whose delivery is optional, because the broker
    /// rejected them or they were in flight at a disconnect.
    Uncertain,
}

/// A reply or event from a worker.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum Notice {
    /// The answer to [`Command::Totals`].
    WorkerTotals(Box<WorkerTotals>),
    /// A fatal error.
    Failed(String),
    /// The answer to [`Command::Progress`].
    Progressed(Progress),
    /// The worker is ready for commands.
    Ready,
    /// The answer to [`Command::Sample`].
    Sampled(Box<Sampled>),
    /// The worker has no pending operations; sent once per stage.
    Settled { stage: u16 },
    /// The reply to [`Command::Uncertain`].
    Uncertain(Uncertain),
}

/// One worker's measurements for an interval.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Sampled {
    pub(crate) worker: u16,
    pub(crate) sample: Sample,
    /// CPU time of the worker's thread.
    pub(crate) cpu_ns: u64,
    /// Run queue wait of the worker's thread.
    pub(crate) waited_ns: u64,
}

/// One worker's final results.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct WorkerTotals {
    pub(crate) totals: Totals,
    /// Connection errors and their counts.
    pub(crate) errors: Vec<(String, u64)>,
    /// Transport connections established, regardless of the MQTT outcome.
    pub(crate) opened: u64,
}

/// Configuration for the workers of one process.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Setup {
    pub(crate) plan: Arc<Plan>,
    pub(crate) run: RunId,
    /// Workers of this process.
    pub(crate) threads: u16,
    /// Global index of its first worker.
    pub(crate) first: u16,
    /// Workers of all processes.
    pub(crate) workers: u16,
    /// CPUs to pin workers to, round-robin; empty disables pinning.
    pub(crate) cpus: Vec<usize>,
    pub(crate) io: crate::Io,
    /// The coordinator's clock minus this machine's.
    pub(crate) clock_offset_ns: i64,
}

impl Setup {
    /// The setup of the first process of `part`, which is one of `parts`.
    pub(crate) fn new(
        mut plan: Plan,
        run: RunId,
        execution: &Execution,
        part: u16,
        parts: u16,
    ) -> Result<Self, RunError> {
        let workers_per_part = execution.threads * execution.processes;
        let too_many =
            || RunError::Parts(format!("all parts together may have {} threads", u16::MAX));
        let workers = workers_per_part.checked_mul(parts).ok_or_else(too_many)?;
        plan.target.partition = (parts > 1).then_some(Partition {
            parts,
            workers_per_part,
        });
        Ok(Self {
            plan: Arc::new(plan),
            run,
            threads: execution.threads,
            first: part * workers_per_part,
            workers,
            cpus: execution.cpus.clone(),
            io: execution.io,
            clock_offset_ns: 0,
        })
    }
}
