//! What the brokers spend per message during the measured stage of a load.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use loadgen_report::Report;
use loadgen_report::units::float;
use nix::sys::signal::Signal;
use procfs_core::FromRead;
use procfs_core::process::Io;
use scripts_testkit::Port;

use super::system_calls;
use super::threads::{SHARDS, Switches, Threads};
use crate::bench::Bench;
use crate::cluster::forwarding::loopback_bytes;
use crate::load::Load;
use crate::metrics::Metrics;
use crate::process::Running;

/// Costs of all nodes per delivered message. A figure that is not available is NaN.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) threads: Threads,
    pub(crate) switches: Switches,
    pub(crate) system_calls: f64,
    pub(crate) syncs: f64,
    /// What the kernel has to write for them, in whole pages.
    pub(crate) disk_bytes: f64,
    /// Client and cluster traffic, with all headers.
    pub(crate) network_bytes: f64,
    pub(crate) messages_per_s: f64,
    /// From the time that a message was due to its delivery.
    pub(crate) p50_ns: f64,
    pub(crate) p99_ns: f64,
    /// From the time that a message was sent to its acknowledgement.
    pub(crate) acknowledged_p99_ns: f64,
    /// Whether the generator was late, which inflates the latency.
    pub(crate) is_spoiled: bool,
    /// Messages of the whole run.
    pub(crate) acknowledged: u64,
    /// When the sample ended, and the messages that were acknowledged by then.
    pub(crate) end: Option<(Instant, u64)>,
}

/// The counters at one end of the sample.
struct Reading {
    at: Instant,
    switches: Switches,
    threads: Threads,
    disk_bytes: f64,
    network_bytes: f64,
}

/// An end of the sample.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Edge {
    Start,
    End,
}

/// Whether to count system calls, which takes another second after the measured stage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SystemCalls {
    Count,
    Skip,
}

impl Sample {
    /// Runs the load of a workload, and samples its measured stage. Fails if a message is refused or missing.
    pub(crate) fn take(
        bench: &Bench,
        load: Load,
        nodes: &mut [Running],
        calls: SystemCalls,
    ) -> Result<Self> {
        Self::take_observed(bench, load, nodes, calls, |_, _| Ok(()))
    }

    /// Like [`Self::take`], and calls `observe` just outside each end of the sample, while the load runs.
    pub(super) fn take_observed(
        bench: &Bench,
        mut load: Load,
        nodes: &mut [Running],
        calls: SystemCalls,
        mut observe: impl FnMut(Edge, &[Running]) -> Result<()>,
    ) -> Result<Self> {
        let port = Port::reserve();
        let pids: Vec<_> = nodes.iter().flat_map(Running::pids).collect();
        // Sampling delays the generator. With this interval, its metrics name the last completed stage.
        let flags = format!("--interval 1h --prometheus {}", port.address());
        load.arguments.extend(flags.split(' ').map(str::to_owned));
        let has_completed = |stage: &str| {
            Metrics::scrape(port.address())
                .is_ok_and(|it| it.0.contains(&format!("stage=\"{stage}")))
        };
        if load.addresses.is_empty() {
            load.addresses.extend(nodes.iter().map(|it| it.address));
        }
        let (mut readings, mut syncs, mut calls_per_s) = (Vec::<Reading>::new(), 0.0, None);
        let report = load.run_observed(bench, &mut [], |generator| {
            nodes.iter_mut().try_for_each(Running::ensure_alive)?;
            // A scrape costs the broker CPU time, so both are outside the readings.
            if readings.is_empty() && has_completed("warm-up") {
                observe(Edge::Start, nodes)?;
                syncs -= total_syncs(nodes, &pids);
                readings.push(Reading::take(&pids)?);
            } else if let [first] = &readings[..]
                && first.at.elapsed().as_secs() >= load.seconds.into()
                && has_completed("measure")
            {
                readings.push(Reading::take(&pids)?);
                syncs += total_syncs(nodes, &pids);
                if calls == SystemCalls::Count {
                    calls_per_s = system_calls::count(&pids, &bench.interrupt);
                }
                observe(Edge::End, nodes)?;
                generator.signal(Signal::SIGUSR1);
            }
            Ok(())
        })?;
        let refused: u64 = report.stages.iter().map(|it| it.messages.refused).sum();
        ensure!(refused == 0, "the broker refused {refused} messages");
        let (last, first) = readings
            .pop()
            .zip(readings.pop())
            .context("the measured stage was missed")?;
        Self::between(&first, last, &report, syncs, calls_per_s)
    }

    fn between(
        first: &Reading,
        last: Reading,
        report: &Report,
        syncs: f64,
        calls_per_s: Option<f64>,
    ) -> Result<Self> {
        let stage = report.measured().next().context("no measured stage")?;
        let messages_per_s = float(stage.messages.delivered) / stage.seconds;
        let count = messages_per_s * last.at.duration_since(first.at).as_secs_f64();
        ensure!(count > 0.0, "nothing was delivered");
        let latency = stage.primary_latency().context("no latency")?;
        let acknowledged = stage.latency.acknowledged.as_ref();
        let earlier = report.stages.iter().take_while(|it| !it.measured);
        let due = earlier.chain([stage]).map(|it| it.messages.acknowledged);
        Ok(Self {
            threads: last.threads.minus(&first.threads).per(count),
            switches: last.switches.since(first.switches, count),
            system_calls: calls_per_s.unwrap_or(f64::NAN) / messages_per_s,
            syncs: syncs / count,
            disk_bytes: (last.disk_bytes - first.disk_bytes) / count,
            network_bytes: (last.network_bytes - first.network_bytes) / count,
            messages_per_s,
            p50_ns: float(latency.p50_ns),
            p99_ns: float(latency.p99_ns),
            acknowledged_p99_ns: acknowledged.map_or(f64::NAN, |it| float(it.p99_ns)),
            is_spoiled: report.generator_limited,
            acknowledged: report
                .stages
                .iter()
                .map(|it| it.messages.acknowledged)
                .sum(),
            end: Some((last.at, due.sum())),
        })
    }
}

impl Reading {
    fn take(pids: &[u32]) -> Result<Self> {
        let io = pids
            .iter()
            .map(|pid| Io::from_file(format!("/proc/{pid}/io")));
        Ok(Self {
            at: Instant::now(),
            threads: Threads::read(pids),
            switches: Switches::read(pids),
            disk_bytes: io
                .map(|it| it.map_or(f64::NAN, |it| float(it.write_bytes)))
                .sum(),
            network_bytes: loopback_bytes()?,
        })
    }
}

/// NaN unless the nodes are Skein's.
fn total_syncs(nodes: &[Running], pids: &[u32]) -> f64 {
    if !Threads::read(pids).pools().contains(SHARDS) {
        return f64::NAN;
    }
    let syncs = nodes.iter().map(|it| it.metric("skein_store_syncs_total"));
    syncs.map(|it| it.unwrap_or(f64::NAN)).sum()
}
