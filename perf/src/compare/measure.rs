//! One measurement: a fresh target, one load, and the resulting figures.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};

use super::figure::{Figure, bytes_per_connection};
use super::scenario::{self, Scenario};
use super::target::Target;
use crate::adapter::{self, Feature, Found, Transport};
use crate::bench::Bench;
use crate::build::BROKER;

/// The result of one measurement.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measured {
    pub(crate) figures: BTreeMap<Figure, f64>,
    /// The load generator's warnings.
    pub(crate) warnings: Vec<String>,
}

/// Measures a scenario. The load generator's reports are kept under the path `prefix`, if given.
pub(super) fn measure(
    bench: &Bench,
    target: &Target,
    scenario: &Scenario,
    seconds: u32,
    prefix: Option<&Path>,
) -> Result<Measured> {
    let mut running = target.start(scenario, &bench.interrupt)?;
    running.settle();
    let address = match scenario.transport {
        None if scenario.needs.contains(&Feature::Mqtt5) => running.mqtt5,
        transport => running.listener(transport)?,
    };
    let mut run = |count: Option<u32>| {
        let mut load = scenario.load(target.is_raw(), seconds, count).at(address);
        if let Some(rate) = target.connects_per_s().filter(|_| count.is_some()) {
            limit_connect_rate(&mut load.arguments, rate);
        }
        let suffix = count.map_or_else(String::new, |count| format!("-{count}"));
        load.report_path = prefix.map(|it| format!("{}{suffix}.json", it.display()).into());
        // An interrupted generator sends no close, and for QUIC the kernel sends none either.
        load.until_stable = count.is_some() && scenario.transport != Some(Transport::Quic);
        let report = load.run(bench, core::slice::from_mut(&mut running));
        report.with_context(|| format!("loadgen {}", load.arguments.join(" ")))
    };
    let mut measured = Measured::default();
    if let Some([few, many]) = scenario.counts {
        // Warm up: a broker may release its startup memory only once it is active again.
        run(Some(few.div_ceil(10)))?;
        // Use one process, because base memory varies too much between processes.
        let (low, high) = (run(Some(few))?, run(Some(many))?);
        let slope = bytes_per_connection((few, &low), (many, &high))?;
        measured.figures.insert(Figure::BytesPerConnection, slope);
        measured.warnings = [low.warnings, high.warnings].concat();
    } else {
        let report = run(None)?;
        let read = |figure: &Figure| Some((*figure, figure.read(&report)?));
        measured.figures = scenario.figures.iter().filter_map(read).collect();
        measured.warnings = report.warnings;
    }
    // Its data is discarded, so a graceful shutdown would only take time.
    running.kill();
    Ok(measured)
}

/// The primary figure of the scenario `name`, measured once on Skein with the adapter `broker`.
pub(crate) fn measure_once(bench: &Bench, broker: &str, name: &str, seconds: u32) -> Result<f64> {
    eprintln!("{name}, {broker}");
    let scenario = scenario::choose(name)?.0.pop().context("no scenario")?;
    let adapter = adapter::load(broker)?;
    let found = Found {
        program: bench.programs.path(BROKER)?.to_owned(),
        version: String::new(),
    };
    let target = Target::Broker(Box::new(adapter), Some(found));
    let measured = measure(bench, &target, &scenario, seconds, None)?;
    let value = measured.figures.get(&scenario.figures[0]).copied();
    value.with_context(|| format!("{name} has no result"))
}

/// Caps the connect rate at `rate_max` per second.
fn limit_connect_rate(load: &mut Vec<String>, rate_max: u32) {
    let rate = load.iter().position(|word| word == "-R");
    if let Some(rate) = rate.and_then(|at| load.get_mut(at + 1)) {
        let least = rate
            .parse()
            .map_or(rate_max, |rate: u32| rate.min(rate_max));
        *rate = least.to_string();
    } else {
        load.extend(["-R".to_owned(), rate_max.to_string()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
