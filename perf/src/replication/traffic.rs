//! QoS 1 messages of 256 bytes between persistent clients that are spread over all nodes.

use std::fs;

use anyhow::{Context, Result, ensure};
use loadgen_report::Verdict;
use loadgen_report::units::float;

use crate::cluster::{Bench, Cost, loopback_bytes};
use crate::compare::Figure;
use crate::generator::RunTarget;
use crate::process::Running;

/// The result of one run.
pub(crate) struct Traffic {
    pub(crate) cost: Cost,
    pub(crate) puback_p99_ns: f64,
}

/// Runs `pairs` publishers with a subscriber each. `pace` is their `rate` or `window`, as in a scenario file.
///
/// # Errors
///
/// If a node or the generator fails, or a message is lost.
pub(crate) fn measure(
    bench: &Bench<'_>,
    nodes: &mut [Running],
    pairs: u32,
    pace: &str,
) -> Result<Traffic> {
    let (seconds, path) = (bench.seconds, bench.raw.join("plan.toml"));
    let group = format!("[[group]]\nclients = {pairs}\nclean_start = false");
    let plan = format!(
        "name = \"replicated\"\n[run]\nversion = 4\nduration = \"{seconds}s\"\ndrain = \"30s\"\n\
         {group}\nname = \"subscribers\"\nsubscribe = [{{ filter = \"m/${{i}}\", qos = 1 }}]\n\
         {group}\nname = \"publishers\"\npublish = {{ topic = \"m/${{i}}\", qos = 1, size = 256, {pace} }}\n"
    );
    fs::write(&path, plan).context("write the load")?;
    let addresses: Vec<_> = nodes.iter().map(|node| node.address).collect();
    let mut target = RunTarget {
        brokers: nodes,
        addresses: &addresses,
        seconds,
        json: &bench.raw.join("report.json"),
    };
    let (arguments, before) = (
        ["run".to_owned(), path.display().to_string()],
        loopback_bytes()?,
    );
    let report = bench
        .generator
        .run(&arguments, &mut target, bench.interrupt)?;
    let network_bytes = (loopback_bytes()? - before) / float(report.checks.delivered);
    ensure!(
        report.verdict != Verdict::Violated,
        "violations: {:?}",
        report.checks.violations
    );
    let cpu_us = Figure::CpuPerDelivery
        .read(&report)
        .context("nothing was delivered")?;
    let latency = report
        .measured()
        .find_map(|stage| stage.latency.acknowledged.as_ref());
    let puback_p99_ns = float(latency.context("nothing was acknowledged")?.p99_ns);
    eprintln!(
        "{} nodes, {pace}: {cpu_us:.1} us per message, PUBACK p99 {:.2} ms",
        addresses.len(),
        puback_p99_ns / 1e6
    );
    Ok(Traffic {
        cost: Cost {
            cpu_us,
            network_bytes,
        },
        puback_p99_ns,
    })
}
