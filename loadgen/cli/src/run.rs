//! A run from start to end.

mod describe;

use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use loadgen_engine::{Execution, Glance};
use loadgen_plan::RunId;
use loadgen_report::{HdrLogs, Live, Report, Run, Tally, Verdict};

use crate::command_line::{Asked, GeneratorOptions, OutputOptions, Scenario};
use crate::live_metrics::LiveMetrics;
use crate::log_folder::LogFolder;
use crate::output;
use crate::progress::Progress;
use crate::relay;
use crate::scenario;
use crate::signals;

/// The broker broke a promise.
const VIOLATED: u8 = 2;

/// The generator was the limit, and the user is strict.
const LIMITED: u8 = 3;

/// Runs a scenario and hands out what was found.
pub(crate) fn run(chosen: &Scenario) -> anyhow::Result<ExitCode> {
    let asked = chosen.asked();
    let mut plan = scenario::plan(chosen)?;
    if let Some(name) = &asked.output.name {
        plan.name.clone_from(name);
    }
    output::prepare(asked.output)?;
    let _relays = relay::below(&mut plan, &asked.broker.link)?;
    let started = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let started_ns = u64::try_from(started.as_nanos()).unwrap_or(u64::MAX);
    let id = run_id(started_ns);
    let run = describe::run(&plan, id, started_ns / 1_000_000, asked.generator);
    let comment = format!("loadgen {}, run {}", run.scenario, run.id);
    let logs = HdrLogs::new(run.started_unix_ms, &comment);
    let mut logs = asked.output.hdr.as_ref().map(|of| LogFolder::new(of, logs));
    let progress = Progress::new(asked.output.quiet);
    let mut metrics = Metrics::serve(asked.output, &run)?;
    let stop = signals::stop_flag()?;
    let mut observe = |glance: &Glance<'_>| {
        progress.show(glance);
        if let Some(logs) = &mut logs {
            logs.add(glance);
        }
        if let Some(metrics) = &mut metrics {
            metrics.update(glance);
        }
    };
    let execution = execution(asked);
    let report = loadgen_engine::carry_out(plan, id, run, &execution, &stop, &mut observe);
    progress.clear();
    let mut report = report?;
    report.judge();
    output::write(asked.output, &report)?;
    logs.map_or(Ok(()), LogFolder::finish)?;
    Ok(exit_code(&report, asked.check.strict))
}

fn exit_code(report: &Report, strict: bool) -> ExitCode {
    match report.verdict {
        Verdict::Violated => VIOLATED.into(),
        Verdict::Ok | Verdict::Spoiled if strict && report.generator_limited => LIMITED.into(),
        Verdict::Ok | Verdict::Spoiled => ExitCode::SUCCESS,
    }
}

fn execution(asked: Asked<'_>) -> Execution {
    let GeneratorOptions {
        threads,
        processes,
        ref cpus,
        io,
    } = *asked.generator;
    Execution {
        threads,
        processes,
        cpus: cpus.clone(),
        io,
        interval: asked.output.interval,
        broker_pids: asked.broker.broker_pid.clone(),
    }
}

/// A number that runs against the same broker hardly share.
fn run_id(started_ns: u64) -> RunId {
    let mixed =
        (started_ns ^ u64::from(std::process::id()) << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    RunId(u32::try_from(mixed >> 32).expect("the upper half has 32 bits"))
}

/// What scrapes see.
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

    fn update(&mut self, glance: &Glance<'_>) {
        self.total.add(glance.tally);
        for (_, late) in glance.late {
            self.total.add(late);
        }
        let text = loadgen_report::prometheus(&Live {
            run: &self.run,
            stage: glance.stage,
            connected: glance.interval.connected,
            total: &self.total,
            generator_cpu_s: glance.generator_cpu_s,
            broker_cpu_s: glance.broker_cpu_s,
            broker_resident_bytes: glance.broker_resident_bytes,
        });
        self.page.update(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_limits_of_the_generator_end_with_a_code_of_their_own() {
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
