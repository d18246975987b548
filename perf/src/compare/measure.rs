//! One measurement: a fresh target, one load, the figures.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use loadgen_report::{Report, Verdict};

use super::figure::{Figure, bytes_per_connection};
use super::scenario::{Scenario, load_arguments};
use super::target::Target;
use crate::adapter::{Feature, Transport};
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::process::Running;

/// The result of one measurement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measured {
    pub(crate) figures: BTreeMap<Figure, f64>,
    /// The load generator's warnings.
    pub(crate) warnings: Vec<String>,
}

/// The context shared by measurements.
pub(crate) struct Bench<'a> {
    pub(crate) generator: &'a Generator,
    pub(crate) interrupt: &'a Interrupt,
    pub(crate) seconds: u32,
    /// The load generator's reports go here.
    pub(crate) raw: &'a Path,
}

impl Bench<'_> {
    /// Measures one scenario; `label` names its output files.
    ///
    /// # Errors
    ///
    /// If the target or the generator fails, or the target violates a delivery guarantee.
    pub(crate) fn measure(
        &self,
        target: &Target,
        scenario: &Scenario,
        arguments: &[String],
        label: &str,
    ) -> Result<Measured> {
        let mut measured = Measured::default();
        let mut running = target.start(self.interrupt)?;
        let mut run = |count| self.run(target, &mut running, scenario, arguments, count, label);
        if let Some([few, many]) = scenario.counts {
            // Warm up: a broker may release its startup memory only once it is active again.
            run(Some(few.div_ceil(10)))?;
            // Use one process, because base memory varies too much between processes.
            let (few_report, many_report) = (run(Some(few))?, run(Some(many))?);
            let slope = bytes_per_connection((few, &few_report), (many, &many_report))?;
            measured.figures.insert(Figure::BytesPerConnection, slope);
            measured
                .warnings
                .extend(few_report.warnings.into_iter().chain(many_report.warnings));
        } else {
            let report = run(None)?;
            for figure in &scenario.figures {
                measured
                    .figures
                    .extend(figure.read(&report).map(|value| (*figure, value)));
            }
            measured.warnings.extend(report.warnings);
        }
        Ok(measured)
    }

    /// Runs one load. With `count`, holds that many connections until memory is stable.
    fn run(
        &self,
        target: &Target,
        running: &mut Running,
        scenario: &Scenario,
        arguments: &[String],
        count: Option<u32>,
        label: &str,
    ) -> Result<Report> {
        let through = scenario.transport.map(|transport| {
            let address = running.transports.get(&transport).copied();
            address.with_context(|| format!("{} has no {transport:?} listener", target.name()))
        });
        let address = match through {
            Some(address) => address?,
            None if scenario.needs.contains(&Feature::Mqtt5) => running.mqtt5,
            None => running.address,
        };
        let suffix = count.map_or_else(String::new, |count| format!("-{count}"));
        let json = self.raw.join(format!("{label}{suffix}.json"));
        let mut load = load_arguments(arguments, self.seconds, count);
        if let Some(pace) = target.connects_per_s().filter(|_| count.is_some()) {
            limit_connect_rate(&mut load, pace);
        }
        let mut run_target = RunTarget {
            brokers: core::slice::from_mut(running),
            addresses: &[address],
            seconds: self.seconds,
            json: &json,
        };
        // An interrupted generator sends no close, and for QUIC the kernel sends none either.
        let is_held = count.is_some() && scenario.transport != Some(Transport::Quic);
        let report = if is_held {
            self.generator.hold(&load, &mut run_target, self.interrupt)
        } else {
            self.generator.run(&load, &mut run_target, self.interrupt)
        };
        let report = report.with_context(|| format!("loadgen {}", load.join(" ")))?;
        match report.verdict {
            Verdict::Ok | Verdict::Spoiled => Ok(report),
            Verdict::Violated => anyhow::bail!(violation(&report)),
        }
    }
}

/// Caps the connect rate at `pace` per second.
fn limit_connect_rate(load: &mut Vec<String>, pace: u32) {
    let rate = load.iter().position(|word| word == "-R");
    if let Some(rate) = rate.and_then(|at| load.get_mut(at + 1)) {
        let least = rate.parse().map_or(pace, |rate: u32| rate.min(pace));
        *rate = least.to_string();
    } else {
        load.extend(["-R".to_owned(), pace.to_string()]);
    }
}

/// A one-line summary of the violations.
fn violation(report: &Report) -> String {
    let checks = &report.checks;
    let counts = [
        (checks.lost, "lost"),
        (checks.duplicates, "duplicated"),
        (checks.reordered, "reordered"),
        (checks.corrupt, "corrupt"),
        (checks.stray, "stray"),
    ];
    let counted = counts.iter().filter(|(count, _)| *count > 0);
    let counted = counted.map(|(count, what)| format!("{count} {what}"));
    let counted = counted.collect::<Vec<_>>().join(", ");
    if counted.is_empty() {
        let first = report.checks.violations.first();
        return first.map_or_else(|| "a promise was broken".to_owned(), Clone::clone);
    }
    format!("of {} messages, {counted}", checks.expected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use loadgen_report::Run;

    #[test]
    fn the_connect_rate_is_capped() {
        let slowed = |load: &str| {
            let mut load = load.split(' ').map(str::to_owned).collect::<Vec<_>>();
            limit_connect_rate(&mut load, 800);
            load.join(" ")
        };
        assert_eq!(slowed("idle -c 5"), "idle -c 5 -R 800");
        assert_eq!(slowed("idle -R 500 -c 5"), "idle -R 500 -c 5");
        assert_eq!(slowed("idle -R 5000 -c 5"), "idle -R 800 -c 5");
    }

    #[test]
    fn violations_are_counted_in_one_line() {
        let mut report = Report::new(Run::default());
        report.checks.expected = 100;
        report.checks.lost = 3;
        report.checks.reordered = 1;
        assert_eq!(violation(&report), "of 100 messages, 3 lost, 1 reordered");
    }
}
