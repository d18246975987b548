//! `perf compare`: brokers and the bare relay under the same loads, in interleaved rounds.

mod cells;
mod comparison;
mod figure;
mod goal;
mod measure;
mod report;
mod rounds;
#[cfg(test)]
mod samples;
mod scenario;
mod target;
mod verdicts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use clap::Args;

use crate::adapter::{self, find};
use crate::bench::Bench;
use crate::build::{GENERATOR, release_folder, target_folder};
use crate::interrupt::INTERRUPTED;
use crate::machine::Machine;

use comparison::{Comparison, SCHEMA};
pub(crate) use figure::Figure;
pub(crate) use measure::measure_once;
use rounds::Rounds;
use target::Target;

/// Compares brokers with each other and with a bare relay
///
/// Each measurement starts a fresh broker and runs the load generator once. Rounds are interleaved,
/// so that drift in machine speed affects all brokers alike. Writes a summary to `report.md`, and
/// all results to `report.html` and `report.json`.
///
/// Exit codes: 0 success, 1 a measurement failed, 2 usage error, 130 interrupted; the reports
/// then contain the completed measurements.
#[derive(Clone, Debug, Args)]
pub(crate) struct CompareOptions {
    /// Names of brokers, see `perf brokers`
    #[arg(long, value_delimiter = ',', required = true)]
    brokers: Vec<String>,
    /// Comma-separated suites (smoke, standard, shards, sweep, fixed, full) and scenario names
    #[arg(long, default_value = "standard")]
    scenarios: String,
    /// Number of rounds [default: 1 for smoke, 5 for full, otherwise 3]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: Option<u32>,
    /// Seconds per measurement [default: 2 for smoke, 10 for full, otherwise 3]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: Option<u32>,
    /// Output directory, created if missing [default: target/perf]
    #[arg(long)]
    out: Option<PathBuf>,
    /// The broker to which ratios refer [default: mosquitto if it is measured]
    #[arg(long)]
    baseline: Option<String>,
    /// The load generator [default: the one of the release build]
    #[arg(long)]
    loadgen: Option<PathBuf>,
    /// Measure without the relay
    #[arg(long)]
    no_relay: bool,
    /// Run the relay even in a debug build
    #[arg(long, hide = true)]
    unoptimised: bool,
}

pub(crate) fn run(options: &CompareOptions) -> Result<ExitCode> {
    if cfg!(debug_assertions) && !options.unoptimised && !options.no_relay {
        bail!("this is a debug build, whose relay is slow; use a release build or --no-relay");
    }
    let out = options.out.clone().unwrap_or(target_folder()?.join("perf"));
    let comparison = compare(options, &out.join("raw"))?;
    if comparison.interrupted && !comparison.has_results() {
        bail!("interrupted before anything was measured");
    }
    for (name, text) in [
        ("json", serde_json::to_string_pretty(&comparison)? + "\n"),
        ("md", report::short(&comparison).markdown()),
        ("html", report::full(&comparison).html()),
    ] {
        let path = out.join("report").with_extension(name);
        fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    }
    println!("{}", report::terminal(&comparison).markdown());
    println!("reports: {}", out.join("report.{md,json,html}").display());
    Ok(if comparison.interrupted {
        ExitCode::from(INTERRUPTED)
    } else if comparison.failures() > 0 {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Runs all measurements, keeping the load generator's reports in `raw`.
fn compare(options: &CompareOptions, raw: &Path) -> Result<Comparison> {
    let targets = targets(options)?;
    let baseline = baseline(options, &targets)?;
    let (scenarios, suite) = scenario::choose(&options.scenarios)?;
    let (mut bench, default) = (Bench::new(&[])?, release_folder()?.join("loadgen"));
    let generator = options.loadgen.clone().unwrap_or(default);
    bench.programs.insert(GENERATOR, generator);
    let version = bench.output(GENERATOR, &["--version"], Duration::from_secs(30))?;
    fs::create_dir_all(raw).with_context(|| format!("create {}", raw.display()))?;
    let (count, seconds) = suite.default_rounds_and_seconds();
    let seconds = options.seconds.unwrap_or(seconds);
    let rounds = Rounds {
        bench: &bench,
        count: options.rounds.unwrap_or(count),
        seconds,
        raw,
    };
    let (machine, started) = (Machine::describe(), SystemTime::now());
    let (results, interrupted) = rounds.run(&scenarios, &targets);
    Ok(Comparison {
        schema: SCHEMA.to_owned(),
        started_unix_s: started.duration_since(UNIX_EPOCH)?.as_secs(),
        took_s: started.elapsed().unwrap_or_default().as_secs(),
        command: command(),
        revision: revision(),
        machine,
        rounds: rounds.count,
        seconds,
        interrupted,
        generator_version: version.trim().to_owned(),
        baseline,
        targets: targets.iter().map(Target::describe).collect(),
        scenarios: scenarios.iter().map(|it| it.describe(seconds)).collect(),
        results,
    })
}

/// The command line, without the machine-specific directory of the program.
fn command() -> Vec<String> {
    let mut words = std::env::args();
    let program = words.next().unwrap_or_default();
    let name = program.rsplit('/').next().unwrap_or_default().to_owned();
    core::iter::once(name).chain(words).collect()
}

/// The relay and the requested brokers, installed or not.
fn targets(options: &CompareOptions) -> Result<Vec<Target>> {
    let mut targets = Vec::new();
    if !options.no_relay {
        targets.push(Target::Relay);
    }
    for (place, name) in options.brokers.iter().enumerate() {
        if options.brokers[..place].contains(name) {
            bail!("{name} is named twice");
        }
        let adapter = adapter::load(name)?;
        let found = find(&adapter)?;
        targets.push(Target::Broker(Box::new(adapter), found));
    }
    if !targets
        .iter()
        .any(|target| matches!(target, Target::Broker(_, Some(_))))
    {
        bail!("none of these brokers is installed, see: perf brokers");
    }
    Ok(targets)
}

/// The broker that others are compared with, if there is to be one.
fn baseline(options: &CompareOptions, targets: &[Target]) -> Result<Option<String>> {
    let is_there = |name: &str| targets.iter().any(|target| target.name() == name);
    match &options.baseline {
        Some(name) if is_there(name) => Ok(Some(name.clone())),
        Some(name) => bail!("the baseline {name} is not among the brokers"),
        None => Ok(Some("mosquitto".to_owned()).filter(|name| is_there(name))),
    }
}

/// The checkout's git revision. The programs may have been built from another.
fn revision() -> Option<String> {
    let mut git = Command::new("git");
    git.args(["-C", env!("CARGO_MANIFEST_DIR")]);
    git.args(["describe", "--always", "--dirty", "--abbrev=12"]);
    let output = git.output().ok().filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
