//! The broker's side: publishing to offline persistent sessions.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use loadgen_report::units::float;
use loadgen_report::{Report, Verdict};
use tempfile::TempDir;
use wire_message::Qos;

use crate::adapter::{Folder, Found};
use crate::client::Client;
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::process::Running;
use crate::written::WriteStats;

/// Number of publishers and offline sessions, capped by the window.
const PAIRS_MAX: u32 = 16;

/// The load parameters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    /// Messages unacknowledged, of all publishers.
    pub(super) window: u32,
    /// Bytes of payload.
    pub(super) size: u32,
    pub(super) seconds: u32,
}

/// The measured results.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    /// Messages acknowledged in a second.
    pub(super) per_s: f64,
    /// From PUBLISH to PUBACK.
    pub(super) p50_ns: f64,
    pub(super) p99_ns: f64,
    /// Messages in a group that the store wrote, on average.
    pub(super) group: f64,
    /// Bytes that a message added to the log, on average.
    pub(super) bytes: f64,
}

/// Runs the load against a fresh broker.
///
/// # Errors
///
/// If the broker or the generator fails, a guarantee is violated, or messages are not stored.
pub(super) fn measure(
    program: &Path,
    generator: &Generator,
    load: Load,
    interrupt: &Interrupt,
) -> Result<Stored> {
    let adapter = Folder::default().load("skein")?;
    let found = Found::at(program);
    let broker = Running::broker(&adapter, &found, interrupt).context("start the broker")?;
    let address = broker.address;
    let pairs = load.window.min(PAIRS_MAX);
    for number in 0..pairs {
        let (name, filter) = (format!("away-{number}"), format!("stored/{number}"));
        Client::create_offline_session(address, &name, &filter, Qos::AtLeastOnce)?;
    }
    let folder = TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let plan = folder.path().join("plan.toml");
    fs::write(&plan, load.plan(pairs)).context("write the load")?;
    let metrics = broker.others[0];
    let before = WriteStats::ask(metrics)?;
    let mut run_target = RunTarget {
        brokers: &mut [broker],
        addresses: &[address],
        seconds: load.seconds,
        json: &folder.path().join("report.json"),
    };
    let arguments = ["run".to_owned(), plan.display().to_string()];
    let report = generator.run(&arguments, &mut run_target, interrupt)?;
    let after = WriteStats::ask(metrics)?;
    if report.verdict == Verdict::Violated {
        bail!("promises were broken: {:?}", report.checks.violations);
    }
    figures(&report, load, before, after)
}

impl Load {
    /// The scenario for the load generator.
    fn plan(self, publishers: u32) -> String {
        let Self {
            window,
            size,
            seconds,
        } = self;
        let each = window.div_ceil(publishers);
        format!(
            "name = \"stored\"\n[run]\nversion = 4\nwarm_up = \"1s\"\nduration = \"{seconds}s\"\n\
             [[group]]\nname = \"publishers\"\nclients = {publishers}\n\
             publish = {{ topic = \"stored/${{i}}\", qos = 1, size = {size}, unacknowledged = {each} }}\n"
        )
    }
}

fn figures(report: &Report, load: Load, before: WriteStats, after: WriteStats) -> Result<Stored> {
    let measured = report.measured().next().context("nothing was measured")?;
    let latency = measured.latency.acknowledged.as_ref();
    let latency = latency.context("nothing was acknowledged")?;
    let all = report.stages.iter();
    let all = float(all.map(|stage| stage.messages.acknowledged).sum());
    let bytes = (after.bytes - before.bytes) / all;
    ensure!(
        bytes >= f64::from(load.size),
        "the broker wrote {bytes:.0} bytes for each message: it does not store them"
    );
    Ok(Stored {
        per_s: float(measured.messages.acknowledged) / measured.seconds,
        p50_ns: float(latency.p50_ns),
        p99_ns: float(latency.p99_ns),
        group: all / (after.groups - before.groups),
        bytes,
    })
}
