//! Derives warnings and the verdict from the measurements.

use crate::report::{Report, Verdict};
use crate::run::Run;
use crate::stage::{Messages, Stage};
use crate::units::{self, Unit};

/// Fraction of scheduled messages that must be sent to avoid a warning.
const SENT_SHARE_MIN: f64 = 0.99;

/// A p99 send lag above this invalidates any latency measurement.
const LAG_NS: u64 = 1_000_000;

/// A clock error between parts above this makes latencies unreliable.
const CLOCK_ERROR_NS: u64 = 1_000_000;

/// Maximum send lag as a fraction of the latency at the same percentile.
const LAG_SHARE: f64 = 0.25;

/// Utilisation, including run queue wait, above which a worker is the bottleneck.
const BUSY_SHARE: f64 = 0.9;

impl Report {
    /// Adds warnings derived from the measurements and sets the verdict.
    ///
    /// Violations take precedence over warnings. Existing warnings are kept and affect the verdict.
    pub fn judge(&mut self) {
        let mut found = Vec::new();
        for stage in &self.stages {
            found.extend(connections(stage));
            if stage.measured {
                let limits = [unsent(stage), lag(stage), busy(stage)];
                let limits = limits.into_iter().flatten().collect::<Vec<_>>();
                self.generator_limited |= !limits.is_empty();
                found.extend(limits);
                found.extend(held(stage));
            }
        }
        found.extend(unanswered(&self.stages));
        found.extend(clock_error(&self.run));
        for warning in found {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        self.verdict = if !self.checks.violations.is_empty() {
            Verdict::Violated
        } else if !self.warnings.is_empty() {
            Verdict::Spoiled
        } else {
            Verdict::Ok
        };
    }
}

/// Warns if the clocks of the parts were far apart.
pub(crate) fn clock_error(run: &Run) -> Option<String> {
    (run.clock_error_ns > CLOCK_ERROR_NS).then(|| {
        let error = units::nanoseconds(run.clock_error_ns);
        format!("latencies between parts may be off by {error}: their clocks drift, or the network between them is slow")
    })
}

/// Warns about refused and failed connections.
fn connections(stage: &Stage) -> Option<String> {
    let counts = &stage.connections;
    (counts.refused + counts.failed > 0).then(|| {
        format!(
            "{}: {} of {} connections were accepted, {} refused, {} failed",
            stage.name,
            units::count(counts.connected),
            units::count(counts.attempted),
            units::count(counts.refused),
            units::count(counts.failed),
        )
    })
}

/// Warns about connects still pending at the end. Counted over all stages, since a connect may span
/// two.
fn unanswered(stages: &[Stage]) -> Option<String> {
    let mut waiting = 0_u64;
    for Stage { connections, .. } in stages {
        let counts = connections;
        waiting += counts.attempted;
        waiting = waiting.saturating_sub(counts.connected + counts.refused + counts.failed);
    }
    (waiting > 0).then(|| {
        let waiting = units::count(waiting);
        format!("{waiting} connections were neither accepted nor refused")
    })
}

/// Warns if the generator itself fell behind the schedule.
pub(crate) fn unsent(stage: &Stage) -> Option<String> {
    let counts = &stage.messages;
    let cause = "the generator fell behind";
    is_behind(counts, counts.sent + counts.held).then(|| shortfall(stage, cause))
}

/// Warns if backpressure from the broker prevented sending.
pub(crate) fn held(stage: &Stage) -> Option<String> {
    let counts = &stage.messages;
    let is_generator_behind = is_behind(counts, counts.sent + counts.held);
    let cause = "the broker applied backpressure";
    (!is_generator_behind && is_behind(counts, counts.sent)).then(|| shortfall(stage, cause))
}

fn is_behind(counts: &Messages, done: u64) -> bool {
    units::float(done) < SENT_SHARE_MIN * units::float(counts.scheduled)
}

fn shortfall(stage: &Stage, cause: &str) -> String {
    let counts = &stage.messages;
    format!(
        "{}: {} of {} scheduled messages were sent ({}): {cause}",
        stage.name,
        units::count(counts.sent),
        units::count(counts.scheduled),
        Unit::Share.format(units::float(counts.sent) / units::float(counts.scheduled)),
    )
}

/// Warns if the generator's own send delay distorts the measured latency.
fn lag(stage: &Stage) -> Option<String> {
    let lag = stage.generator.lag.as_ref()?;
    let total = stage.latency.intended.as_ref();
    let is_large = |lag: u64, total: u64| units::float(lag) > LAG_SHARE * units::float(total);
    let text = |lag: u64, percent: &str, total: Option<u64>| {
        let context = total.map_or(String::new(), |total| {
            format!(" of the latency's {}", units::nanoseconds(total))
        });
        let lag = units::nanoseconds(lag);
        format!(
            "{}: the generator itself sent late: {lag}{context} at {percent} %",
            stage.name
        )
    };
    match total {
        Some(total) if is_large(lag.p50_ns, total.p50_ns) => {
            Some(text(lag.p50_ns, "50", Some(total.p50_ns)))
        }
        Some(total) if lag.p99_ns > LAG_NS || is_large(lag.p99_ns, total.p99_ns) => {
            Some(text(lag.p99_ns, "99", Some(total.p99_ns)))
        }
        None if lag.p99_ns > LAG_NS => Some(text(lag.p99_ns, "99", None)),
        Some(_) | None => None,
    }
}

/// Warns if a generator thread was saturated.
pub(crate) fn busy(stage: &Stage) -> Option<String> {
    let counts = &stage.generator;
    let share = |time| Unit::Share.format(time / stage.seconds);
    let is_busy = counts.busiest_cpu_s + counts.busiest_waited_s > BUSY_SHARE * stage.seconds;
    (stage.seconds > 0.0 && is_busy).then(|| {
        format!(
            "{}: a generator thread was saturated: it ran for {} of the time and waited for a \
             processor for {}",
            stage.name,
            share(counts.busiest_cpu_s),
            share(counts.busiest_waited_s),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::Latency;
    use crate::run::Run;

    fn report(change: impl FnOnce(&mut Stage)) -> Report {
        let mut stage = Stage {
            name: "measure".to_owned(),
            measured: true,
            seconds: 10.0,
            ..Stage::default()
        };
        stage.messages.scheduled = 1000;
        stage.messages.sent = 1000;
        stage.generator.busiest_cpu_s = 5.0;
        let latency = |p50_ns, p99_ns| {
            Some(Latency {
                p50_ns,
                p99_ns,
                ..Latency::default()
            })
        };
        stage.latency.intended = latency(1_000_000, 2_000_000);
        stage.generator.lag = latency(1_000, 90_000);
        change(&mut stage);
        let mut report = Report::new(Run::default());
        report.stages.push(stage);
        report.judge();
        report
    }

    #[track_caller]
    fn assert_spoiled(report: &Report, warning: &str) {
        assert_eq!(report.verdict, Verdict::Spoiled);
        assert_eq!(report.warnings, [warning]);
    }

    #[test]
    fn a_good_run_has_no_warnings() {
        let report = report(|_| ());
        assert_eq!((report.verdict, report.warnings.len()), (Verdict::Ok, 0));
    }

    #[test]
    fn a_sender_behind_its_schedule_spoils_the_run() {
        let warning = "measure: 989 of 1,000 scheduled messages were sent (98.9 %): \
                       the generator fell behind";
        let behind = report(|stage| stage.messages.sent = 989);
        assert_spoiled(&behind, warning);
        assert!(behind.generator_limited);
        assert_eq!(
            report(|stage| stage.messages.sent = 990).verdict,
            Verdict::Ok
        );
    }

    #[test]
    fn backpressure_is_attributed_to_the_broker() {
        let warning = "measure: 700 of 1,000 scheduled messages were sent (70.0 %): \
                       the broker applied backpressure";
        let held = report(|stage| (stage.messages.sent, stage.messages.held) = (700, 290));
        assert_spoiled(&held, warning);
        assert!(!held.generator_limited);
        let late = report(|stage| stage.messages.held = 500);
        assert_eq!(late.verdict, Verdict::Ok);
    }

    #[test]
    fn lag_that_makes_up_the_latency_or_a_millisecond_spoils_the_run() {
        let lag = |p50_ns, p99_ns| {
            move |stage: &mut Stage| {
                let lag = stage.generator.lag.as_mut().unwrap();
                (lag.p50_ns, lag.p99_ns) = (p50_ns, p99_ns);
            }
        };
        let warning = "measure: the generator itself sent late: 251 µs of the latency's 1.00 ms \
                       at 50 %";
        assert_spoiled(&report(lag(251_000, 260_000)), warning);
        let warning = "measure: the generator itself sent late: 501 µs of the latency's 2.00 ms \
                       at 99 %";
        assert_spoiled(&report(lag(1_000, 501_000)), warning);
        assert_eq!(report(lag(250_000, 500_000)).verdict, Verdict::Ok);
        let slow = |stage: &mut Stage| {
            let total = stage.latency.intended.as_mut().unwrap();
            (total.p50_ns, total.p99_ns) = (1_000_000_000, 2_000_000_000);
            lag(1_000, 1_100_000)(stage);
        };
        assert_eq!(report(slow).verdict, Verdict::Spoiled);
        let undelivered = |stage: &mut Stage| {
            stage.latency.intended = None;
            lag(1_000, 1_100_000)(stage);
        };
        let warning = "measure: the generator itself sent late: 1.10 ms at 99 %";
        assert_spoiled(&report(undelivered), warning);
    }

    #[test]
    fn only_connects_pending_after_the_last_stage_spoil_the_run() {
        let stages = |accepted_later| {
            let mut report = report(|stage| stage.connections.attempted = 7);
            let mut next = report.stages[0].clone();
            next.connections.attempted = 1;
            next.connections.connected = accepted_later;
            report.stages.push(next);
            report.warnings.clear();
            report.judge();
            report
        };
        assert_eq!(stages(8).verdict, Verdict::Ok);
        let warning = "2 connections were neither accepted nor refused";
        assert_spoiled(&stages(6), warning);
    }

    #[test]
    fn a_busy_generator_spoils_the_run() {
        // Three others had little to do.
        let busy = |stage: &mut Stage| {
            let counts = &mut stage.generator;
            (counts.cpu_s, counts.busiest_cpu_s, counts.busiest_waited_s) = (9.0, 8.7, 0.5);
        };
        let warning = "measure: a generator thread was saturated: it ran for 87.0 % of the time \
                       and waited for a processor for 5.00 %";
        let busy = report(busy);
        assert_spoiled(&busy, warning);
        assert!(busy.generator_limited);
    }

    #[test]
    fn missing_connections_spoil_the_run_even_before_the_measured_stage() {
        let warning = "measure: 8 of 10 connections were accepted, 1 refused, 1 failed";
        let missing = |stage: &mut Stage| {
            stage.measured = false;
            let counts = &mut stage.connections;
            (
                counts.attempted,
                counts.connected,
                counts.refused,
                counts.failed,
            ) = (10, 8, 1, 1);
        };
        assert_spoiled(&report(missing), warning);
    }

    #[test]
    fn a_violation_outweighs_warnings_and_judging_twice_adds_nothing() {
        let mut report = report(|stage| stage.messages.sent = 5);
        report
            .checks
            .violations
            .push("lost 995 messages".to_owned());
        report.judge();
        assert_eq!(
            (report.verdict, report.warnings.len()),
            (Verdict::Violated, 1)
        );
    }
}
