//! A run from start to end.

pub(crate) mod describe;

use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use loadgen_engine::{Execution, IntervalUpdate};
use loadgen_plan::RunId;
use loadgen_report::{HdrLogs, Live, Report, Run, Tally, Verdict};

use crate::command_line::{GeneratorOptions, OutputOptions, Scenario, SharedOptions};
use crate::exit_code::{LIMITED, THRESHOLD_MISSED, VIOLATED};
use crate::live_metrics::LiveMetrics;
use crate::log_folder::LogFolder;
use crate::output;
use crate::parts;
use crate::progress::Progress;
use crate::relay;
use crate::scenario;
use crate::signals;

/// Runs a scenario and writes its results.
pub(crate) fn run(chosen: &Scenario) -> anyhow::Result<ExitCode> {
    let run_options = chosen.run_options();
    let mut plan = scenario::plan(chosen)?;
    let _relays = relay::insert_relays(&mut plan, &run_options.broker.link)?;
    let Some(mut parts) = parts::join(&plan, run_options)? else {
        return Ok(ExitCode::SUCCESS);
    };
    let id = new_id();
    let run = describe::run(&plan, id, run_options.generator);
    let comment = format!("loadgen {}, run {}", run.scenario, run.id);
    let logs = HdrLogs::new(run.started_unix_ms, &comment);
    let mut logs = run_options
        .output
        .hdr
        .as_ref()
        .map(|of| LogFolder::new(of, logs));
    let progress = Progress::new(run_options.output.quiet);
    let mut metrics = Metrics::serve(run_options.output, &run)?;
    let controls = signals::controls()?;
    let mut observe = |update: &IntervalUpdate<'_>| {
        progress.show("", update);
        if let Some(logs) = &mut logs {
            logs.add(update);
        }
        if let Some(metrics) = &mut metrics {
            metrics.update(update);
        }
    };
    let execution = execution(run_options);
    let report = loadgen_engine::execute(
        plan,
        id,
        run,
        &execution,
        &mut parts,
        &controls,
        &mut observe,
    );
    progress.clear();
    let mut report = report?;
    report.judge();
    report.check_latency(&run_options.check.max_latency);
    output::write(run_options.output, &report)?;
    logs.map_or(Ok(()), LogFolder::finish)?;
    Ok(exit_code(&report, run_options.check.strict))
}

fn exit_code(report: &Report, strict: bool) -> ExitCode {
    match report.verdict {
        Verdict::Violated => VIOLATED.into(),
        Verdict::Ok | Verdict::Spoiled if strict && report.generator_limited => LIMITED.into(),
        Verdict::Ok | Verdict::Spoiled if !report.missed_bounds.is_empty() => {
            THRESHOLD_MISSED.into()
        }
        Verdict::Ok | Verdict::Spoiled => ExitCode::SUCCESS,
    }
}

pub(crate) fn execution(run_options: SharedOptions<'_>) -> Execution {
    let GeneratorOptions {
        threads,
        processes,
        ref cpus,
        io,
        ..
    } = *run_options.generator;
    Execution {
        threads,
        processes,
        cpus: cpus.clone(),
        io,
        interval: run_options.output.interval,
        broker_pids: run_options.broker.broker_pid.clone(),
    }
}

/// Derives a run id from the time and process id, so that collisions are unlikely.
pub(crate) fn new_id() -> RunId {
    let mixed =
        (unix_ns() ^ u64::from(std::process::id()) << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    RunId(u32::try_from(mixed >> 32).expect("the upper half has 32 bits"))
}

/// The wall clock, in nanoseconds since 1970.
fn unix_ns() -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(time.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

/// Cumulative state for the Prometheus endpoint.
struct Metrics {
    page: LiveMetrics,
    run: Run,
    total: Tally,
}

impl Metrics {
    fn serve(of: &OutputOptions, run: &Run) -> anyhow::Result<Option<Self>> {
        let Some(address) = of.prometheus else {
            return Ok(None);
        };
        Ok(Some(Self {
            page: LiveMetrics::serve(address)?,
            run: run.clone(),
            total: Tally::default(),
        }))
    }

    fn update(&mut self, update: &IntervalUpdate<'_>) {
        self.total.add(update.tally);
        for (_, late) in update.late {
            self.total.add(late);
        }
        let text = loadgen_report::prometheus(&Live {
            run: &self.run,
            stage: update.stage,
            connected: update.interval.connected,
            total: &self.total,
            generator_cpu_s: update.generator_cpu_s,
            broker_cpu_s: update.broker_cpu_s,
            broker_resident_bytes: update.broker_resident_bytes,
        });
        self.page.update(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strict_mode_fails_only_if_the_generator_was_the_bottleneck() {
        let code = |verdict, generator_limited| {
            let report = Report {
                verdict,
                generator_limited,
                ..Report::new(Run::default())
            };
            [false, true].map(|strict| exit_code(&report, strict))
        };
        let (fine, limited) = (ExitCode::SUCCESS, ExitCode::from(3));
        assert_eq!(code(Verdict::Spoiled, false), [fine, fine]);
        assert_eq!(code(Verdict::Spoiled, true), [fine, limited]);
        assert_eq!(code(Verdict::Violated, true), [ExitCode::from(2); 2]);
    }
}
