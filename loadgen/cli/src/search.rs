//! The command `search`, which runs a scenario at one rate after another.
//!
//! Each step is a run with its own ID, and so by default its own client IDs and topics. It
//! drains its backlog, and its sessions are deleted. After a failure, a probe must pass before the
//! next step begins.

mod watchdog;

use std::cell::RefCell;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use loadgen_engine::{Controls, Execution, IntervalUpdate, RemoteParts, RunError};
use loadgen_plan::search::{Bisection, RateKind, SearchPlans, Trial};
use loadgen_plan::{Plan, RunId};
use loadgen_report::units::Unit;
use loadgen_report::{Group, LatencyBound, Limit, Outcome, RateUnit, Report, Search, Stage, Step};

use crate::command_line::{SearchArguments, SharedOptions};
use crate::exit_code::{LIMITED, THRESHOLD_MISSED, VIOLATED};
use crate::progress::Progress;
use crate::run::{self, describe};
use crate::{output, parts, relay, scenario, signals};
use watchdog::Watchdog;

const DEFAULT_BOUND: LatencyBound = LatencyBound {
    percentile: 99.0,
    max_ns: 20_000_000,
};

/// How long a stage waits for a silent broker; longer than the drain waits for lost messages.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest sampling interval, because the watchdog acts between intervals.
const INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The pause between attempts to reach a broker that has not recovered.
const RECOVERY_PAUSE: Duration = Duration::from_millis(500);

/// How much longer than planned the load of a step may take: a factor, and the time to notice the end of a stage.
const OVERRUN_FACTOR: f64 = 1.05;
const OVERRUN_SLACK_S: f64 = 0.1;

/// A search in progress.
struct Searcher<'a> {
    plans: SearchPlans,
    parts: RefCell<RemoteParts>,
    search: Search,
    options: SharedOptions<'a>,
    recovery_timeout: Duration,
    controls: Arc<Controls>,
    progress: Progress,
}

/// Why a search ends before its bisection does.
enum Abort {
    Interrupted,
    BrokerFailed(String),
    Error(anyhow::Error),
}

/// Searches for the capacity of a broker and writes the results.
pub(crate) fn search(of: &SearchArguments) -> anyhow::Result<ExitCode> {
    let options = of.scenario.run_options();
    ensure!(
        of.min_capacity
            .zip(of.max_rate)
            .is_none_or(|(min, max)| min <= max),
        "--min-capacity is above --max-rate"
    );
    let mut plan = scenario::plan(&of.scenario)?;
    let brokers = plan
        .target
        .brokers
        .iter()
        .map(ToString::to_string)
        .collect();
    let _relays = relay::insert_relays(&mut plan, &options.broker.link)?;
    let run = describe::run(&plan, run::new_id(), options.generator);
    let plans = SearchPlans::new(plan.clone())?;
    let Some(parts) = parts::join(&plan, options)? else {
        return Ok(ExitCode::SUCCESS);
    };
    drop(plan);
    let unit = match plans.kind() {
        RateKind::Messages => RateUnit::Messages,
        RateKind::Connections => RateUnit::Connections,
    };
    let mut search = Search::new(run, unit, options.check.max_latency.clone());
    if search.bounds.is_empty() {
        search.bounds.push(DEFAULT_BOUND);
    }
    (search.brokers, search.min_capacity_per_s) = (brokers, of.min_capacity);
    let mut searcher = Searcher {
        plans,
        parts: RefCell::new(parts),
        search,
        options,
        recovery_timeout: of.recovery_timeout,
        controls: signals::controls()?,
        progress: Progress::new(options.output.quiet),
    };
    let ended = searcher.bisect(of);
    searcher.progress.clear();
    let (mut search, mut result) = (searcher.search, Ok(()));
    match ended {
        Ok(()) => {}
        Err(Abort::Error(error)) if search.steps.is_empty() => return Err(error),
        Err(Abort::Error(error)) => {
            (search.limit, search.reason) = (Limit::Interrupted, format!("{error:#}"));
            result = Err(error);
        }
        Err(Abort::Interrupted) => {
            (search.limit, search.reason) = (Limit::Interrupted, "interrupted".to_owned());
        }
        Err(Abort::BrokerFailed(reason)) => {
            (search.limit, search.reason) = (Limit::BrokerFailed, reason);
        }
    }
    output::write_search(options.output, &search)?;
    result.map(|()| exit_code(&search, options.check.strict))
}

fn exit_code(search: &Search, strict: bool) -> ExitCode {
    if search.limit == Limit::BrokerFailed {
        VIOLATED.into()
    } else if strict && search.limit == Limit::Generator {
        LIMITED.into()
    } else if search.meets_minimum() {
        ExitCode::SUCCESS
    } else {
        THRESHOLD_MISSED.into()
    }
}

impl Searcher<'_> {
    fn bisect(&mut self, of: &SearchArguments) -> Result<(), Abort> {
        let bounds = self.search.bounds.iter().map(|bound| bound.max_ns);
        let bound = Duration::from_nanos(bounds.min().unwrap_or(DEFAULT_BOUND.max_ns));
        if self.plans.is_too_short_for(bound) {
            let warning = "the capacity may be too high: a step should last ten times as long as \
                           the latency bound, so raise --duration";
            self.search.warnings.push(warning.to_owned());
        }
        let range = self.plans.range(bound, of.max_rate);
        let is_capped = of.max_rate.is_none_or(|rate| *range.end() < rate);
        let mut bisection = Bisection::new(self.plans.rate(), range, of.precision);
        while let Some(rate) = bisection.next_rate() {
            bisection.record(self.try_rate(rate)?);
        }
        // The required rate may lie between the last two steps.
        if let Some(required) = of.min_capacity.filter(|it| bisection.is_undecided(*it))
            && self.try_rate(required)? == Trial::Inconclusive
        {
            self.try_rate(required)?;
        }
        if self.search.limit == Limit::MaxRate && is_capped {
            self.search.reason += ": a faster step would be too short, so give the scenario more \
                                   messages or clients";
        }
        Ok(())
    }

    /// Runs and records a step, and leaves the broker ready for the next.
    fn try_rate(&mut self, rate: f64) -> Result<Trial, Abort> {
        let (id, number) = (run::new_id(), self.search.steps.len() + 1);
        if let Some(cleanup) = self.plans.cleanup().filter(|_| number == 1) {
            // With fixed client IDs, an earlier run may have left sessions.
            self.execute("cleanup", cleanup, id)?;
        }
        let label = format!("step {number}, {}", Unit::PerSecond.format(rate));
        let executed = self.execute(&label, self.plans.step(rate, self.recovery_timeout), id);
        let mut denial = None;
        let step = match executed {
            _ if self.is_interrupted() => return Err(self.abandon(id)),
            Ok((report, watchdog)) => {
                denial = self.denial(&report).filter(|_| watchdog.reason.is_none());
                if watchdog.has_left_backlog && self.plans.can_drain() {
                    self.search.warnings.push(format!(
                        "{label} left a backlog, which may have slowed the next steps: start at a \
                         lower rate, or raise --recovery-timeout"
                    ));
                }
                let overrun = self.overrun(rate, &report, &watchdog);
                self.search.judge(rate, report, watchdog.reason.or(overrun))
            }
            Err(error @ RunError::NoConnection { .. }) if number > 1 => {
                Some(Step::unreachable(rate, error.to_string()))
            }
            Err(error) => return Err(error.into()),
        };
        if let Some(denial) = denial {
            if let Some(step) = step {
                self.search.push(step);
            }
            // The denial is the result, whether or not the sessions can be deleted.
            _ = self.delete_sessions(id);
            return Err(Abort::Error(anyhow!(denial)));
        }
        let untimed = "no latency was measured: a search needs subscribers that receive the \
                       messages as they are published, or --qos 1";
        let step = step.context(untimed).map_err(Abort::Error)?;
        let line = self.search.describe(&step);
        self.progress.note(&format!("step {number}: {line}"));
        let trial = match step.outcome {
            Outcome::Passed => Trial::Passed,
            Outcome::Slow | Outcome::Generator => Trial::Inconclusive,
            Outcome::Failed => Trial::Failed,
        };
        let fatal = step.report.as_ref().and_then(|it| self.fatal_violation(it));
        self.search.push(step);
        if let Some(reason) = fatal {
            // The violation is the result, whether or not the sessions can be deleted.
            _ = self.delete_sessions(id);
            return Err(Abort::BrokerFailed(reason));
        }
        self.recover(id, trial != Trial::Passed)?;
        Ok(trial)
    }

    /// Describes a step with a fixed number of messages or connections that took too long for its rate. Its latencies do not
    /// show that, because they count from the actual send.
    fn overrun(&self, rate: f64, report: &Report, watchdog: &Watchdog) -> Option<String> {
        let planned_s = self.plans.events()? / rate;
        let loaded = report.measured().filter(|stage| {
            let events = match self.search.unit {
                RateUnit::Messages => stage.messages.scheduled,
                RateUnit::Connections => stage.connections.attempted,
            };
            events > 0 && !watchdog.timed.contains(&stage.name)
        });
        let took_s = loaded.map(|stage| stage.seconds).fold(0.0, f64::max);
        let bound_ns = self.search.bounds.iter().map(|bound| bound.max_ns).max()?;
        let allowed_s = planned_s * OVERRUN_FACTOR + Duration::from_nanos(bound_ns).as_secs_f64();
        (took_s > allowed_s + OVERRUN_SLACK_S)
            .then(|| format!("the load took {took_s:.1} s instead of {planned_s:.1} s"))
    }

    /// Whether every client of this step must be served. Later steps connect as fast as the first, so their refusals come from overload.
    fn needs_all_clients(&self) -> bool {
        self.search.steps.is_empty()
            && self.search.unit == RateUnit::Messages
            && !self.plans.allows().refusals
    }

    /// Describes a first step in which authentication or authorization refused a client, a subscription or all messages, and nothing worse
    /// happened. That is the broker's policy, and no failure.
    fn denial(&self, report: &Report) -> Option<String> {
        let sum = |of: fn(&Stage) -> u64| report.stages.iter().map(of).sum::<u64>();
        let (clients, messages) = (
            sum(|it| it.connections.refused),
            sum(|it| it.messages.refused),
        );
        let checks = &report.checks;
        if checks.denied < clients + messages || checks.corrupt + checks.downgraded > 0 {
            return None;
        }
        let what = if checks.refused > 0 {
            format!("the subscriptions of {} clients", checks.refused)
        } else if clients > 0 {
            format!("{clients} connections")
        } else if messages > 0 && sum(|it| it.messages.acknowledged) == 0 {
            format!("all {messages} messages")
        } else {
            return None;
        };
        let groups = report.run.groups.iter().map(Group::describe);
        let details: Vec<_> = report.warnings.iter().cloned().chain(groups).collect();
        self.needs_all_clients().then(|| {
            format!(
                "the broker refused {what}; check that its authentication and ACL admit this scenario\n  {}",
                details.join("\n  ")
            )
        })
    }

    /// Describes a violation that a lower rate would not cure.
    fn fatal_violation(&self, report: &Report) -> Option<String> {
        let checks = &report.checks;
        let is_refused = self.needs_all_clients() && checks.unready + checks.refused > 0;
        (is_refused || checks.corrupt + checks.downgraded > 0).then(|| {
            let lines = checks
                .violations
                .iter()
                .take(2)
                .chain(report.warnings.first());
            lines.cloned().collect::<Vec<_>>().join("; ")
        })
    }

    /// Deletes the sessions of the step `id`. If it `has_failed`, also waits for its backlog to pass.
    fn recover(&self, id: RunId, has_failed: bool) -> Result<(), Abort> {
        let began = Instant::now();
        let mut is_first = true;
        loop {
            let mut problem = self.delete_sessions(id)?;
            if problem.is_none() && has_failed {
                problem = self.check("probe", self.plans.probe(), run::new_id())?;
            }
            if self.is_interrupted() {
                return Err(self.abandon(id));
            }
            let Some(problem) = problem else {
                return Ok(());
            };
            if began.elapsed() >= self.recovery_timeout {
                let time = Unit::Seconds.format(self.recovery_timeout.as_secs_f64());
                let reason = format!("no recovery within {time} of the last step: {problem}");
                return Err(Abort::BrokerFailed(reason));
            }
            if std::mem::take(&mut is_first) {
                let line = format!("waiting for the broker to recover: {problem}");
                self.progress.note(&line);
            }
            thread::sleep(RECOVERY_PAUSE);
        }
    }

    /// Cleans up after the interrupted step `id`. A second signal still exits at once.
    fn abandon(&self, id: RunId) -> Abort {
        self.controls.stop.store(false, Ordering::Relaxed);
        // Best effort, because the user wants to leave.
        _ = self.delete_sessions(id);
        Abort::Interrupted
    }

    fn delete_sessions(&self, id: RunId) -> Result<Option<String>, RunError> {
        let cleanup = self.plans.cleanup();
        cleanup.map_or(Ok(None), |plan| self.check("cleanup", plan, id))
    }

    /// Runs a cleanup or a probe, and returns what the broker failed to do.
    fn check(&self, label: &str, plan: Plan, id: RunId) -> Result<Option<String>, RunError> {
        let (report, watchdog) = match self.execute(label, plan, id) {
            Err(error @ RunError::NoConnection { .. }) => return Ok(Some(error.to_string())),
            executed => executed?,
        };
        let checks = &report.checks;
        let is_silent = checks.expected > 0 && checks.delivered == 0;
        let silence = is_silent.then(|| "no message was delivered".to_owned());
        let violation = checks.violations.first().cloned();
        Ok(watchdog
            .reason
            .or(violation)
            .or(silence)
            .or_else(|| report.unfinished()))
    }

    /// Runs a plan under the watchdog. Also returns that, with its findings.
    fn execute(&self, label: &str, plan: Plan, id: RunId) -> Result<(Report, Watchdog), RunError> {
        let stall_timeout = self.recovery_timeout.clamp(2 * INTERVAL_MAX, STALL_TIMEOUT);
        let mut watchdog = Watchdog::new(&plan, &self.search.bounds, stall_timeout);
        let controls = &self.controls;
        controls.next_stage.store(false, Ordering::Relaxed);
        let mut observe = |update: &IntervalUpdate<'_>| {
            self.progress.show(&format!("{label} | "), update);
            if watchdog.should_end_stage(update) {
                controls.next_stage.store(true, Ordering::Relaxed);
            }
        };
        let execution = Execution {
            interval: self.options.output.interval.min(INTERVAL_MAX),
            ..run::execution(self.options)
        };
        let run = describe::run(&plan, id, self.options.generator);
        let parts = &mut self.parts.borrow_mut();
        let mut report =
            loadgen_engine::execute(plan, id, run, &execution, parts, controls, &mut observe)?;
        report.judge();
        Ok((report, watchdog))
    }

    fn is_interrupted(&self) -> bool {
        self.controls.stop.load(Ordering::Relaxed)
    }
}

impl From<RunError> for Abort {
    fn from(error: RunError) -> Self {
        Self::Error(error.into())
    }
}

#[cfg(test)]
mod tests {
    use loadgen_report::Run;

    use super::*;

    #[test]
    fn the_exit_code_tells_a_failed_broker_from_a_slow_one_and_from_the_generator() {
        let codes = |limit, capacity_per_s| {
            let search = Search {
                limit,
                capacity_per_s,
                min_capacity_per_s: Some(100.0),
                ..Search::new(Run::default(), RateUnit::Messages, Vec::new())
            };
            [false, true].map(|strict| exit_code(&search, strict))
        };
        for (limit, capacity, expected) in [
            (Limit::Broker, Some(100.0), [0, 0]),
            (Limit::Broker, Some(99.0), [4, 4]),
            (Limit::Broker, None, [4, 4]),
            (Limit::Generator, Some(100.0), [0, 3]),
            (Limit::Generator, Some(99.0), [4, 3]),
            (Limit::BrokerFailed, Some(100.0), [2, 2]),
        ] {
            assert_eq!(codes(limit, capacity), expected.map(ExitCode::from));
        }
    }
}
