//! The load generator as a program that is run once for each measurement.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use loadgen_report::Report;

use crate::interrupt::Interrupt;
use crate::process::{Group, Running};
use crate::rest::Hold;

/// Extra time for connecting, warm-up and draining.
///
/// Exceeds the generator's own one-minute timeout, so that it can report the failure.
const TIME_MARGIN: Duration = Duration::from_secs(90);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Exit code of a run that found violations but wrote a complete report.
const VIOLATIONS: i32 = 2;

/// The load generator.
#[derive(Clone, Debug)]
pub(crate) struct Generator {
    program: PathBuf,
    pub(crate) version: String,
}

/// The brokers, duration and report path of a run.
pub(crate) struct RunTarget<'a> {
    /// The monitored processes.
    pub(crate) brokers: &'a mut [Running],
    /// Listener addresses, used round robin.
    pub(crate) addresses: &'a [SocketAddr],
    pub(crate) seconds: u32,
    /// Where its report goes.
    pub(crate) json: &'a Path,
}

impl Generator {
    /// The load generator at this path.
    ///
    /// # Errors
    ///
    /// If it is missing or reports no version.
    pub(crate) fn at(program: PathBuf) -> Result<Self> {
        let output = Command::new(&program).arg("--version").output();
        let output = output.with_context(|| {
            let path = program.display();
            format!("run {path}, which cargo build --release -p loadgen-cli makes")
        })?;
        let version = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        if !output.status.success() || version.is_empty() {
            bail!("{} does not tell its version", program.display());
        }
        Ok(Self { program, version })
    }

    /// Runs one load and reads its report.
    ///
    /// # Errors
    ///
    /// If the run fails, times out or is interrupted, or the broker exits.
    pub(crate) fn run(
        &self,
        load: &[String],
        run_target: &mut RunTarget<'_>,
        interrupt: &Interrupt,
    ) -> Result<Report> {
        self.run_until(load, run_target, interrupt, None)
    }

    /// Like [`Self::run`], but ends early once the brokers' memory is stable.
    ///
    /// # Errors
    ///
    /// Those of [`Self::run`].
    pub(crate) fn hold(
        &self,
        load: &[String],
        run_target: &mut RunTarget<'_>,
        interrupt: &Interrupt,
    ) -> Result<Report> {
        let listener = TcpListener::bind("127.0.0.1:0").context("find a free port")?;
        let metrics = listener.local_addr().context("find a free port")?;
        drop(listener);
        let metrics_words = ["--interval", "200ms", "--prometheus", &metrics.to_string()];
        let mut load = load.to_vec();
        load.extend(metrics_words.map(str::to_owned));
        let mut report = self.run_until(&load, run_target, interrupt, Some(Hold::new(metrics)))?;
        // The interrupt was deliberate.
        let is_expected = |warning: &String| warning.starts_with("interrupted after");
        report.warnings.retain(|warning| !is_expected(warning));
        Ok(report)
    }

    fn run_until(
        &self,
        load: &[String],
        run_target: &mut RunTarget<'_>,
        interrupt: &Interrupt,
        mut hold: Option<Hold>,
    ) -> Result<Report> {
        let log_path = run_target.json.with_extension("log");
        let log =
            File::create(&log_path).with_context(|| format!("make {}", log_path.display()))?;
        _ = fs::remove_file(run_target.json);
        let mut command = self.command(load, run_target);
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("make a log")?)
            .stderr(log);
        let mut child = Group::start(&mut command).context("run the load generator")?;
        let deadline =
            Instant::now() + Duration::from_secs(run_target.seconds.into()) + TIME_MARGIN;
        let status = loop {
            if let Some(status) = child.status().context("wait for the load generator")? {
                break status;
            }
            let stop = if interrupt.is_set() {
                Some("interrupted".to_owned())
            } else if Instant::now() > deadline {
                Some("the load generator does not come to an end".to_owned())
            } else {
                let mut brokers = run_target.brokers.iter_mut();
                brokers.find_map(|broker| {
                    let end = broker.ended()?;
                    Some(format!("it {end} under load:\n{}", broker.log_tail()))
                })
            };
            if let Some(reason) = stop {
                bail!(reason);
            }
            if hold
                .as_mut()
                .is_some_and(|hold| hold.is_over(run_target.brokers))
            {
                child.request_exit();
                hold = None;
            }
            thread::sleep(POLL_INTERVAL);
        };
        if !(status.success() || status.code() == Some(VIOLATIONS)) {
            bail!("the load generator {status}: {}", last_line(&log_path));
        }
        let text =
            fs::read_to_string(run_target.json).context("read the load generator's report")?;
        Report::from_json(&text).context("read the load generator's report")
    }

    fn command(&self, load: &[String], run_target: &RunTarget<'_>) -> Command {
        let addresses = run_target.addresses.iter().map(SocketAddr::to_string);
        let mut command = Command::new(&self.program);
        command
            .args(load)
            .arg("--host")
            .arg(addresses.collect::<Vec<_>>().join(","))
            .arg("--quiet")
            .arg("--json")
            .arg(run_target.json);
        for pid in run_target.brokers.iter().flat_map(Running::pids) {
            command.arg("--broker-pid").arg(pid.to_string());
        }
        command
    }
}

/// The last non-empty line.
fn last_line(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let line = text.lines().rev().find(|line| !line.trim().is_empty());
    line.map_or_else(
        || "it has said nothing".to_owned(),
        |line| line.trim().to_owned(),
    )
}
