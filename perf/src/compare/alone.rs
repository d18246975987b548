//! A single measurement of Skein in a comparison scenario.

use std::path::Path;

use anyhow::{Context, Result};

use super::figure::Figure;
use super::measure::Bench;
use super::scenario;
use super::target::Target;
use crate::adapter::{Folder, Found};
use crate::generator::Generator;
use crate::interrupt::Interrupt;

/// Seconds that a scenario measures, if it does not end by itself.
const SECONDS: u32 = 3;

/// A scenario's first figure, measured once with this program as the `broker` of that name.
///
/// # Errors
///
/// If there is no such scenario, or something fails.
pub(crate) fn measure_alone(
    (broker, program): (&str, &Path),
    generator: &Generator,
    name: &str,
    interrupt: &Interrupt,
) -> Result<f64> {
    let (scenarios, _) = scenario::choose(name)?;
    let scenario = scenarios.first().context("a scenario has a name")?;
    let found = Found::at(program);
    let mut adapter = Folder::default().load(broker)?;
    if scenario.counts.is_some() {
        // Connections would reuse the freed pages that the allocator keeps, and seem to take no memory.
        let purge = ("MIMALLOC_PURGE_DELAY".to_owned(), "0".to_owned());
        adapter.start.environment.extend([purge]);
    }
    let target = Target::Broker(Box::new(adapter), Some(found));
    let raw = tempfile::TempDir::with_prefix("skein-perf-").context("make a folder")?;
    let bench = Bench {
        generator,
        interrupt,
        seconds: SECONDS,
        raw: raw.path(),
    };
    let measured = bench.measure(&target, scenario, &scenario.arguments, name)?;
    let figure: Option<&Figure> = scenario.figures.first();
    let value = figure.and_then(|figure| measured.figures.get(figure));
    let value = value.with_context(|| format!("{name} has no result"))?;
    eprintln!("{name}: {value:.0}");
    Ok(*value)
}
