//! The coordinator, which takes the workers through the stages of a run.

mod recorder;
mod stage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use loadgen_plan::{Audience, Plan, RunId, Verb};
use loadgen_report::{Checks, Report, Run, Stage, Tally};
use loadgen_work::{Progress, Totals, Uncertain};
use wire_message::Instant;

use crate::capacity;
use crate::clock;
use crate::error_counts::ErrorCounts;
use crate::execution::{Controls, Execution, IntervalUpdate};
use crate::limits::{REPLY_TIMEOUT, START_DELAY, TIMEOUT_PER_CLIENT};
use crate::message::{Command, Notice, Setup};
use crate::monitor::{Memory, ProcessMonitor, Usage};
use crate::packet_drops::packet_drops;
use crate::parts::RemoteParts;
use crate::run_error::RunError;
use crate::worker_set::WorkerSet;

/// Executes a validated plan and returns its report.
///
/// `observe` is called after each interval. [`Report::judge`] adds the warnings
/// derived from the measurements.
///
/// # Errors
///
/// [`RunError`] if there is nothing to report. All workers have ended by then.
pub fn execute(
    plan: Plan,
    id: RunId,
    run: Run,
    execution: &Execution,
    parts: &mut RemoteParts,
    controls: &Controls,
    observe: &mut dyn FnMut(&IntervalUpdate<'_>),
) -> Result<Report, RunError> {
    let remote_parts = parts.count();
    let setup = Setup::new(plan, id, execution, 0, remote_parts + 1)?;
    let (plan, processes) = (Arc::clone(&setup.plan), setup.workers / setup.threads);
    capacity::check(&plan, execution.processes, remote_parts + 1)?;
    let audience = Arc::new(Audience::new(&plan, id)?);
    audience.check_loops(&plan, execution.threads, processes)?;
    let monitor = ProcessMonitor::new(&execution.broker_pids)
        .map_err(|(pid, error)| RunError::Monitor { pid, error })?;
    let worker_set = WorkerSet::start(&setup, &audience, execution.processes, parts)?;
    let mut coordinator = Coordinator {
        plan,
        audience,
        worker_set,
        monitor,
        execution,
        controls,
        observe,
        start: clock::now() + START_DELAY,
        usage: Usage::default(),
        settled: 0,
        interrupted: None,
        stalls: 0,
        warnings: Vec::new(),
        ended: BTreeSet::new(),
        drops: packet_drops(),
        late: BTreeMap::new(),
        cpu_ns: 0,
    };
    let report = coordinator.run_stages(run);
    // A search continues after a step in which the broker was unreachable.
    if !matches!(report, Ok(_) | Err(RunError::NoConnection { .. })) {
        coordinator.worker_set.abort();
        return report;
    }
    let remote = coordinator.worker_set.end()?;
    let mut report = report?;
    report.run.clock_error_ns = remote.clock_error_ns;
    warn_of_drops(&mut report, "another part", remote.drops);
    Ok(report)
}

fn warn_of_drops(report: &mut Report, machine: &str, drops: u64) {
    if drops > 0 {
        report.generator_limited = true;
        report.warnings.push(format!(
            "{machine} dropped {drops} packets from its input backlog, which stops connections for \
             200 ms or more: raise net.core.netdev_max_backlog"
        ));
    }
}

/// State of a run in progress.
struct Coordinator<'a> {
    plan: Arc<Plan>,
    audience: Arc<Audience>,
    worker_set: WorkerSet<'a>,
    monitor: ProcessMonitor,
    execution: &'a Execution,
    controls: &'a Controls,
    observe: &'a mut dyn FnMut(&IntervalUpdate<'_>),
    start: Instant,
    /// The broker's resource usage at the last reading.
    usage: Usage,
    /// Number of workers without pending operations in this stage.
    settled: u16,
    /// When the run was interrupted.
    interrupted: Option<Instant>,
    /// Number of closed-loop stalls.
    stalls: u64,
    /// Warnings about stages that timed out and broker processes that exited.
    warnings: Vec<String>,
    /// Broker processes whose exit has been reported.
    ended: BTreeSet<u32>,
    /// Packets that the machine had dropped when the run began.
    drops: u64,
    /// Latencies of messages that arrived after the stage in which they were due, by stage index.
    late: BTreeMap<u16, Tally>,
    /// CPU time that all workers have used.
    cpu_ns: u64,
}

/// The merged final results of all workers.
#[derive(Debug, Default)]
struct FinalResults {
    totals: Totals,
    uncertain: Arc<Uncertain>,
    errors: ErrorCounts,
    /// Transport connections established, regardless of the MQTT outcome.
    opened: u64,
}

impl Coordinator<'_> {
    fn run_stages(&mut self, run: Run) -> Result<Report, RunError> {
        let mut report = Report::new(run);
        let mut begin = self.start;
        self.usage = self.monitor.read(Memory::Exact);
        let mut indices = Vec::new();
        for index in 0..self.plan.stages.len() {
            if self.interrupted.is_some()
                && !self.stops_publishing(index)
                && !self.has_stopped_publishing(index)
            {
                continue;
            }
            let (stage, end) = self.run_stage(index, begin)?;
            report.stages.push(stage);
            indices.push(index);
            begin = end;
            self.check_connections(&report)?;
        }
        for (stage, index) in report.stages.iter_mut().zip(indices) {
            let index = u16::try_from(index).expect("plans have few stages");
            if let Some(late) = self.late.get(&index) {
                let added = stage.add_late(late);
                added.expect("the stage's own histograms can be read");
            }
        }
        let FinalResults {
            mut totals,
            uncertain,
            errors,
            ..
        } = self.totals()?;
        if self.interrupted.is_some() {
            totals.mark_interrupted();
        }
        report.checks = totals.evaluate(&self.plan, &self.audience, &uncertain);
        self.add_warnings(&mut report, &errors);
        Ok(report)
    }

    /// Whether this stage stops publishing. An interrupted run skips ahead to it.
    fn stops_publishing(&self, index: usize) -> bool {
        let mut actions = self.plan.stages[index].actions.iter();
        actions.any(|action| matches!(action.verb, Verb::Stop))
    }

    /// Whether an earlier stage stops publishing.
    fn has_stopped_publishing(&self, index: usize) -> bool {
        (0..index).any(|before| self.stops_publishing(before))
    }

    /// Checks the stop flag. Returns true only the first time that it is found set.
    fn poll_interrupt(&mut self) -> bool {
        let stopped = self.interrupted.is_none() && self.controls.stop.load(Ordering::Relaxed);
        if stopped {
            self.interrupted = Some(clock::now());
        }
        stopped
    }

    /// Fails with the most frequent error if every connection attempt failed.
    fn check_connections(&mut self, report: &Report) -> Result<(), RunError> {
        let sum = |of: fn(&Stage) -> u64| report.stages.iter().map(of).sum::<u64>();
        let attempted = sum(|stage| stage.connections.attempted);
        if attempted == 0 || sum(|stage| stage.connections.connected) > 0 {
            return Ok(());
        }
        let FinalResults { errors, opened, .. } = self.totals()?;
        let reason = if let Some(most_frequent) = errors.most_frequent() {
            most_frequent.to_owned()
        } else {
            let seconds = report.stages.iter().map(|stage| stage.seconds).sum::<f64>();
            format!(
                "no answer in {seconds:.1} s to {attempted} attempts, {opened} of which TCP opened"
            )
        };
        let dropped = match self.dropped() {
            0 => String::new(),
            drops => format!(", while this machine dropped {drops} packets from its input backlog"),
        };
        let broker = self.plan.target.brokers.first();
        Err(RunError::NoConnection {
            broker: broker.map_or_else(String::new, ToString::to_string),
            reason: reason + &dropped,
        })
    }

    /// Packets that the machine has dropped since the run began.
    fn dropped(&self) -> u64 {
        packet_drops().saturating_sub(self.drops)
    }

    /// Collects and merges the final results of all workers. The workers first exchange the *uncertain*
    /// messages, which may not have reached the broker and so do not count as lost.
    fn totals(&mut self) -> Result<FinalResults, RunError> {
        let replies = self.query(&Command::Uncertain, |notice| {
            if let Notice::Uncertain(uncertain) = notice {
                return Ok(uncertain);
            }
            Err(notice)
        })?;
        let mut uncertain = Uncertain::default();
        for reply in &replies {
            uncertain.merge(reply);
        }
        let uncertain = Arc::new(uncertain);
        let replies = self.query(&Command::Totals(Arc::clone(&uncertain)), |notice| {
            if let Notice::WorkerTotals(worker_totals) = notice {
                return Ok(*worker_totals);
            }
            Err(notice)
        })?;
        let mut sum = FinalResults {
            uncertain,
            ..FinalResults::default()
        };
        for reply in replies {
            sum.totals.merge(&reply.totals);
            for (text, times) in reply.errors {
                sum.errors.add(text, times);
            }
            sum.opened += reply.opened;
        }
        Ok(sum)
    }

    fn progress(&mut self) -> Result<Progress, RunError> {
        let replies = self.query(&Command::Progress, |notice| {
            if let Notice::Progressed(progress) = notice {
                return Ok(progress);
            }
            Err(notice)
        })?;
        let mut sum = Progress::default();
        for progress in replies {
            sum.add(progress);
        }
        Ok(sum)
    }

    /// Broadcasts a command and collects one reply per worker.
    fn query<T>(
        &mut self,
        command: &Command,
        pick: impl Fn(Notice) -> Result<T, Notice>,
    ) -> Result<Vec<T>, RunError> {
        self.worker_set.broadcast(command)?;
        let timeout = REPLY_TIMEOUT + TIMEOUT_PER_CLIENT * self.plan.clients();
        let deadline = clock::now() + timeout;
        let mut replies = Vec::new();
        while replies.len() < usize::from(self.worker_set.workers()) {
            let Some((worker, notice)) = self.worker_set.next_notice(deadline)? else {
                let missing = format!("no answer to {command:?} in {timeout:?}");
                return Err(RunError::Worker(missing));
            };
            match pick(notice) {
                Ok(reply) => replies.push(reply),
                Err(Notice::Settled { .. }) => self.settled += 1,
                Err(other) => {
                    let unexpected = format!("worker {worker} replied {other:?} to {command:?}");
                    return Err(RunError::Worker(unexpected));
                }
            }
        }
        Ok(replies)
    }

    /// Adds the warnings that cannot be derived from the report's figures.
    fn add_warnings(&self, report: &mut Report, errors: &ErrorCounts) {
        let Checks { lost, .. } = report.checks;
        report.warnings.extend(self.warnings.iter().cloned());
        warn_of_drops(report, "this machine", self.dropped());
        for (text, times) in errors.list() {
            report.warnings.push(format!("{text} ({times} times)"));
        }
        if self.stalls > 0 {
            report.warnings.push(format!(
                "a closed loop stalled for a second {} times, {lost} deliveries were lost",
                self.stalls
            ));
        }
        if let Some(at) = self.interrupted {
            let after = at.since(self.start).as_secs_f64();
            report
                .warnings
                .push(format!("interrupted after {after:.1} s"));
        }
    }
}
