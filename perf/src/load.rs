//! One run of the load generator.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use loadgen_report::{Checks, Report, Stage, Verdict};
use scripts_testkit::Port;
use shard_uring::available_cores;

use crate::adapter::Transport;
use crate::bench::{Bench, temp_dir};
use crate::build::GENERATOR;
use crate::memory::HoldMonitor;
use crate::process::{Group, Running};

/// Extra time for connecting, warm-up and draining. It exceeds the generator's own timeout of a
/// minute, so that the generator can report the failure.
const TIME_MARGIN: Duration = Duration::from_secs(90);

/// Exit code of a run that found violations but wrote a complete report.
const VIOLATIONS: i32 = 2;

/// The parameters of a run.
#[derive(Default)]
pub(crate) struct Load {
    pub(crate) arguments: Vec<String>,
    /// The planned duration, from which the timeout is derived.
    pub(crate) seconds: u32,
    /// The listeners, used round robin; by default the TCP listeners of all brokers.
    pub(crate) addresses: Vec<SocketAddr>,
    /// The contents of a scenario file, whose path becomes the last argument.
    pub(crate) scenario: Option<String>,
    /// Where to keep the report and, beside it, the log.
    pub(crate) report_path: Option<PathBuf>,
    /// Ends the hold stage as soon as the brokers' memory is stable.
    pub(crate) until_stable: bool,
    pub(crate) allow_violations: bool,
}

impl Load {
    /// A load from space-separated arguments.
    pub(crate) fn new(arguments: &str, seconds: u32) -> Self {
        let arguments = arguments.split_whitespace().map(str::to_owned).collect();
        Self {
            arguments,
            seconds,
            ..Self::default()
        }
    }

    /// Like [`Self::new`], and adds the duration and a matching warm-up.
    pub(crate) fn timed(arguments: &str, seconds: u32) -> Self {
        let arguments = format!("{arguments} -d {seconds}s --warm-up {}", warm_up(seconds));
        Self::new(&arguments, seconds)
    }

    /// A load from a scenario file. `rest` continues its `[run]` table.
    pub(crate) fn scenario(rest: &str, seconds: u32) -> Self {
        let text = format!("name = \"perf\"\n[run]\nduration = \"{seconds}s\"\n{rest}");
        Self {
            scenario: Some(text),
            ..Self::new("run", seconds)
        }
    }

    /// Connects to this listener.
    pub(crate) fn at(mut self, address: SocketAddr) -> Self {
        self.addresses.push(address);
        self
    }

    /// Connects to this transport's listener of every broker, once their startup work is done.
    pub(crate) fn over(
        mut self,
        transport: Option<Transport>,
        brokers: &[Running],
    ) -> Result<Self> {
        for broker in brokers {
            broker.settle();
            let listener = transport.map(|it| broker.listener(Some(it))).transpose()?;
            self = self.at(listener.unwrap_or(broker.mqtt5));
        }
        let flags = transport.into_iter().flat_map(Transport::arguments);
        self.arguments.extend(flags.copied().map(str::to_owned));
        Ok(self)
    }

    /// Pins the generator to the first of several CPUs, since wake-up cost depends on thread placement.
    pub(crate) fn pinned(mut self) -> Self {
        if let [first, _, ..] = available_cores()[..] {
            self.arguments.extend(["--cpus".into(), first.to_string()]);
        }
        self
    }

    /// Runs the load while monitoring `brokers`. Fails if one exits or violates a guarantee.
    pub(crate) fn run(&self, bench: &Bench, brokers: &mut [Running]) -> Result<Report> {
        self.run_observed(bench, brokers, |_| Ok(()))
    }

    /// Like [`Self::run`], and calls `observe` with the generator every few milliseconds.
    pub(crate) fn run_observed(
        &self,
        bench: &Bench,
        brokers: &mut [Running],
        mut observe: impl FnMut(&Group) -> Result<()>,
    ) -> Result<Report> {
        let folder = temp_dir()?;
        let temporary = folder.path().join("report.json");
        let json = self.report_path.as_ref().unwrap_or(&temporary);
        let log_path = json.with_extension("log");
        let log = File::create(&log_path).context("create the load generator's log")?;
        _ = fs::remove_file(json);
        let mut command = self.command(bench, brokers, folder.path())?;
        command.args(["--quiet", "--json"]).arg(json);
        command.stdout(log.try_clone()?).stderr(log);
        let mut monitor = None;
        let port = self.until_stable.then(Port::reserve);
        if let Some(port) = &port {
            let metrics = port.address();
            command.args(["--interval", "200ms", "--prometheus", &metrics.to_string()]);
            monitor = Some(HoldMonitor::new(metrics));
        }
        let mut child = Group::start(&mut command).context("run the load generator")?;
        let timeout = Duration::from_secs(self.seconds.into()) + TIME_MARGIN;
        let status = bench.interrupt.wait_for("loadgen", timeout, || {
            brokers.iter_mut().try_for_each(Running::ensure_alive)?;
            observe(&child)?;
            if monitor.take_if(|it| it.is_stable(brokers)).is_some() {
                child.request_exit();
            }
            Ok(child.status()?)
        })?;
        if !status.success() && status.code() != Some(VIOLATIONS) {
            let log = fs::read_to_string(log_path).unwrap_or_default();
            let line = log.trim().lines().next_back().unwrap_or("no output");
            bail!("loadgen failed with {status}: {line}");
        }
        let text = fs::read_to_string(json).context("read the load generator's report")?;
        let mut report = Report::from_json(&text)?;
        if self.until_stable {
            report.warnings.retain(|it| !it.starts_with("interrupted"));
        }
        let is_valid = self.allow_violations || report.verdict != Verdict::Violated;
        let refused: u64 = report.stages.iter().map(|it| it.connections.refused).sum();
        let violations = describe_violations(&report.checks);
        // If a client is refused until the end, the messages in its queue count as lost.
        ensure!(
            is_valid || refused == 0,
            "{refused} connects were refused; {violations}"
        );
        ensure!(is_valid, violations);
        Ok(report)
    }

    /// Runs the load and returns its first measured stage.
    pub(crate) fn measure(&self, bench: &Bench, brokers: &mut [Running]) -> Result<Stage> {
        let mut stages = self.run(bench, brokers)?.stages.into_iter();
        stages.find(|it| it.measured).context("no measured stage")
    }

    fn command(&self, bench: &Bench, brokers: &[Running], folder: &Path) -> Result<Command> {
        let mut command = Command::new(bench.programs.path(GENERATOR)?);
        command.args(&self.arguments).stdin(Stdio::null());
        if let Some(scenario) = &self.scenario {
            let path = folder.join("scenario.toml");
            fs::write(&path, scenario).context("write the scenario file")?;
            command.arg(path);
        }
        let mut hosts: Vec<_> = self.addresses.iter().map(SocketAddr::to_string).collect();
        if hosts.is_empty() {
            hosts.extend(brokers.iter().map(|it| it.address.to_string()));
        }
        command.args(["--host", &hosts.join(",")]);
        for pid in brokers.iter().flat_map(Running::pids) {
            command.args(["--broker-pid", &pid.to_string()]);
        }
        Ok(command)
    }
}

/// The warm-up for a measurement of `seconds`: a quarter of it, up to one second.
pub(crate) fn warm_up(seconds: u32) -> String {
    format!("{}ms", seconds.min(4) * 250)
}

/// A scenario file's group of QoS 1 publishers to `out/NUMBER`. `pace` is a TOML key and value.
pub(crate) fn publishers(clients: u32, size: u32, pace: &str) -> String {
    format!(
        "[[group]]\nname = \"publishers\"\nclients = {clients}\n\
         publish = {{ topic = \"out/${{i}}\", qos = 1, size = {size}, {pace} }}\n"
    )
}

fn describe_violations(checks: &Checks) -> String {
    let counts = checks.violation_counts().into_iter().filter(|it| it.1 > 0);
    let counts: Vec<_> = counts.map(|(kind, n)| format!("{n} {kind}")).collect();
    if counts.is_empty() {
        return checks.violations.join("; ");
    }
    format!("of {} messages, {}", checks.expected, counts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violations_are_counted_in_one_line() {
        let checks = Checks {
            expected: 100,
            lost: 3,
            reordered: 1,
            ..Checks::default()
        };
        assert_eq!(
            describe_violations(&checks),
            "of 100 messages, 3 lost, 1 reordered"
        );
    }
}
