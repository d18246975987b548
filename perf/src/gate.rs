//! `perf gate`: compares noise-resistant figures with the baseline in `perf/baseline.toml`.
//!
//! Counts, not times: they are the same on a busy machine. `catalogue.rs` lists what is measured,
//! `allocated.rs`, `callgrind.rs`, `cluster.rs`, `consumed.rs`, `memory.rs`, `stored.rs` and `system_calls.rs` measure it,
//! `judge.rs` compares.

mod allocated;
mod baseline;
mod callgrind;
mod catalogue;
mod cluster;
mod consumed;
mod figure;
mod idle_clients;
mod judge;
mod memory;
mod pairs;
mod server;
mod source;
mod stored;
mod system_calls;
mod table;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use regex::Regex;
use serde::Serialize;

use crate::bench::Bench;
use crate::build::{self, Profile, Program, Programs};
use crate::interrupt::Interrupt;

pub(crate) use memory::connection;

use baseline::Baseline;
use figure::{Figure, Kind};
use judge::{Judgement, Row};
use source::{InjectedCost, Source};

/// Exit code for a regression; 2 is a usage error.
const WORSE: u8 = 3;

/// How often a figure of a running broker is measured before it fails.
const ATTEMPTS: usize = 3;

/// Compares instruction, allocation, system call and memory counts with the baseline
///
/// Builds the mixes, the benchmarks and the broker. Exit codes: 0 passed, 1 a measurement failed, 2 usage
/// error, 3 a figure regressed, exceeds its limit or has no baseline.
#[derive(Clone, Debug, Args)]
pub(crate) struct GateOptions {
    /// Measure only figures that match this regular expression; repeatable
    #[arg(long, value_name = "PATTERN")]
    only: Vec<Regex>,
    /// Write the measured values to the baseline, except instruction counts, and print the changes
    #[arg(long)]
    update: bool,
    /// Update only the instruction counts, as those of this release
    #[arg(long, requires = "update", value_name = "VERSION")]
    release: Option<String>,
    /// Print this above the changes, for the commit message
    #[arg(long, requires = "update", value_name = "TEXT")]
    reason: Option<String>,
    /// Also write the results to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// The baseline, if not perf/baseline.toml
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Watch this broker, such as an earlier release, instead of building one
    #[arg(long, value_name = "FILE")]
    broker: Option<PathBuf>,
    /// Count this build of broker/mixes, such as that of an earlier release, instead of building one
    #[arg(long, value_name = "FILE")]
    mixes: Option<PathBuf>,
    /// Only list the figures
    #[arg(long)]
    list: bool,
    /// Only build the mixes
    #[arg(long, conflicts_with = "update")]
    build: bool,
    /// Inject a regression, to test the gate
    #[arg(long, hide = true, conflicts_with = "update")]
    plant: Option<InjectedCost>,
}

/// What `--json` writes.
#[derive(Debug, Serialize)]
struct Document<'a> {
    schema: &'static str,
    compiler: &'a str,
    passed: bool,
    figures: &'a [Row],
}

/// Measures, compares, prints, and updates the baseline if asked to.
///
/// # Errors
///
/// If the baseline is unreadable or has unknown figures, nothing is selected, a build fails, or an
/// update is refused.
pub(crate) fn run(options: &GateOptions) -> Result<ExitCode> {
    let sources = catalogue::sources();
    let all: Vec<Figure> = sources.iter().flat_map(Source::figures).collect();
    let chosen = |name: &str| {
        (options.only.is_empty() || options.only.iter().any(|only| only.is_match(name)))
            && (options.release.is_none() || name.ends_with(Kind::Instructions.word()))
    };
    if options.list {
        for figure in all.iter().filter(|figure| chosen(&figure.name)) {
            println!("{:44} {}", figure.name, figure.unit);
        }
        return Ok(ExitCode::SUCCESS);
    }
    if options.build {
        Programs::default().add([build::MIXES], Profile::Dist, &Interrupt::watch()?)?;
        return Ok(ExitCode::SUCCESS);
    }
    ensure!(
        all.iter().any(|figure| chosen(&figure.name)),
        "no figure matches; `perf gate --list` names all"
    );
    let path = options.baseline.clone().unwrap_or_else(default_baseline);
    let mut baseline = Baseline::load(&path)?;
    let stale = baseline.stale(&all);
    if (!options.update || options.release.is_some()) && !stale.is_empty() {
        bail!(
            "{} has figures that do not exist: {}; perf gate --update removes them",
            path.display(),
            stale.join(", ")
        );
    }
    let compiler = build::compiler()?;
    let mut rows = rows(&sources, &chosen, options, &baseline)?;
    let passed = rows.iter().all(Row::passes);
    if let Some(json) = &options.json {
        write_json(json, &compiler, passed, &rows)?;
    }
    print!("{}", table::render(&rows));
    if options.update {
        let changes = match &options.release {
            Some(release) => baseline.set_release(&rows, release, &compiler)?,
            None => baseline.update(&rows, &stale)?,
        };
        baseline.save(&path)?;
        println!("{} changes in {}", changes.len(), path.display());
        for line in options.reason.iter().chain(&changes) {
            println!("{line}");
        }
        // What the update has left as it was can still fail.
        rows.retain(|row| options.release.is_none() && row.kind == Kind::Instructions);
        if rows.iter().all(Row::passes) {
            return Ok(ExitCode::SUCCESS);
        }
    }
    print!("{}", table::conclusion(&rows, &baseline, &compiler));
    let has_unmeasured = rows.iter().any(|row| row.judgement == Judgement::Failed);
    Ok(match (passed, has_unmeasured) {
        (true, _) => ExitCode::SUCCESS,
        (false, true) => ExitCode::FAILURE,
        (false, false) => ExitCode::from(WORSE),
    })
}

/// The chosen figures beside their baselines. Those of a running broker depend a little on the machine's load, so one that
/// fails is measured again: a regression shows every time.
fn rows(
    sources: &[Source],
    chosen: &dyn Fn(&str) -> bool,
    options: &GateOptions,
    baseline: &Baseline,
) -> Result<Vec<Row>> {
    let judge = |(figure, value)| judge::judge(figure, value, baseline);
    let measured = measure(sources, chosen, options)?;
    let mut rows: Vec<Row> = measured.into_iter().map(judge).collect();
    let of_broker = sources.iter().filter(|it| it.program == build::BROKER);
    let noisy: Vec<_> = of_broker.flat_map(Source::figures).collect();
    for _ in 1..ATTEMPTS {
        let has_failed = |name: &str| {
            noisy.iter().any(|figure| figure.name == name)
                && rows.iter().any(|row| row.name == name && !row.passes())
        };
        if !noisy.iter().any(|figure| has_failed(&figure.name)) {
            break;
        }
        for again in measure(sources, &has_failed, options)?
            .into_iter()
            .map(judge)
        {
            if let Some(row) = rows.iter_mut().find(|row| row.name == again.name) {
                *row = again;
            }
        }
    }
    Ok(rows)
}

/// Values of the chosen figures, or why there is none, in the order of the catalogue.
fn measure(
    sources: &[Source],
    chosen: &dyn Fn(&str) -> bool,
    options: &GateOptions,
) -> Result<Vec<(Figure, Result<f64>)>> {
    let mut bench = Bench::new(&[])?;
    let needed = |source: &&Source| source.figures().iter().any(|figure| chosen(&figure.name));
    let sources: Vec<&Source> = sources.iter().filter(needed).collect();
    let wanted = sources.iter().map(|source| source.program);
    bench.programs = programs(wanted.collect(), options, &bench.interrupt)?;
    let started = Instant::now();
    let results = measure_sources(&sources, |source| {
        bench.interrupt.check()?;
        eprintln!("perf: measuring {}", source.name);
        source.measure(&bench, options.plant)
    });
    bench.interrupt.check()?;
    let mut measured = Vec::new();
    for (source, result) in sources.iter().zip(results) {
        for (index, figure) in source.figures().into_iter().enumerate() {
            let value = result.as_ref().map(|values| values[index]);
            measured.push((figure, value.map_err(|error| anyhow!("{error:#}"))));
        }
    }
    measured.retain(|(figure, _)| chosen(&figure.name));
    eprintln!("perf: measured in {} s", started.elapsed().as_secs());
    Ok(measured)
}

/// Builds the `wanted` programs that the options do not supply. Only instruction counts depend on optimisation, so the others
/// share the build of the tests.
fn programs(
    mut wanted: BTreeSet<Program>,
    options: &GateOptions,
    interrupt: &Interrupt,
) -> Result<Programs> {
    let mut programs = Programs::default();
    for (program, path) in [
        (build::BROKER, &options.broker),
        (build::MIXES, &options.mixes),
    ] {
        if let Some(path) = path {
            ensure!(path.is_file(), "{} is missing", path.display());
            programs.insert(program, absolute(path)?);
            wanted.remove(&program);
        }
    }
    programs.add(wanted.take(&build::MIXES), Profile::Dist, interrupt)?;
    programs.add(wanted, Profile::Dev, interrupt)?;
    Ok(programs)
}

/// The result of each source, in their order. Counts do not depend on load, so those are measured on all cores; the
/// sources that watch a running broker follow, one at a time.
fn measure_sources<T: Send + Sync>(
    sources: &[&Source],
    measure: impl Fn(&Source) -> T + Sync,
) -> Vec<T> {
    let results: Vec<OnceLock<T>> = sources.iter().map(|_| OnceLock::new()).collect();
    let next = AtomicUsize::new(0);
    let count = || {
        let indices = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for index in indices.take_while(|index| *index < sources.len()) {
            if sources[index].program != build::BROKER {
                results[index].get_or_init(|| measure(sources[index]));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(count);
        }
    });
    let finish = |(result, source): (OnceLock<T>, &&Source)| {
        result.into_inner().unwrap_or_else(|| measure(source))
    };
    results.into_iter().zip(sources).map(finish).collect()
}

fn default_baseline() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("baseline.toml")
}

fn write_json(path: &Path, compiler: &str, passed: bool, figures: &[Row]) -> Result<()> {
    let document = Document {
        schema: "skein.perf-gate/1",
        compiler,
        passed,
        figures,
    };
    let text = serde_json::to_string_pretty(&document).context("write JSON")?;
    fs::write(path, text + "\n").with_context(|| format!("write {}", path.display()))
}
