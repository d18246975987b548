//! What the brokers spend per message during the measured stage of a load.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;
use scripts_testkit::Port;

use super::system_calls::SystemCalls;
use super::threads::{SHARDS, Threads, wake_ups};
use crate::bench::Bench;
use crate::cluster::forwarding::loopback_bytes;
use crate::load::Load;
use crate::metrics::Metrics;
use crate::process::Running;

/// Costs of all nodes per delivered message. A figure that is not available is NaN.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) threads: Threads,
    /// Voluntary context switches.
    pub(crate) wake_ups: f64,
    pub(crate) system_calls: f64,
    pub(crate) syncs: f64,
    /// Client and cluster traffic, with all headers.
    pub(crate) network_bytes: f64,
    pub(crate) messages_per_s: f64,
    /// From the time that a message was due to its delivery.
    pub(crate) p50_ns: f64,
    pub(crate) p99_ns: f64,
    /// Whether the generator was late, which inflates the latency.
    pub(crate) is_spoiled: bool,
    /// Messages of the whole run.
    pub(crate) acknowledged: u64,
}

/// The counters at one end of the sample.
struct Reading {
    at: Instant,
    delivered: f64,
    wake_ups: f64,
    threads: Threads,
    network_bytes: f64,
    syncs: f64,
}

impl Sample {
    /// Runs the load, and samples its planned duration. Fails if a message is refused or missing.
    pub(crate) fn take(bench: &Bench, mut load: Load, nodes: &mut [Running]) -> Result<Self> {
        let (port, pids) = (
            Port::reserve(),
            nodes.iter().flat_map(Running::pids).collect::<Vec<_>>(),
        );
        let flags = [
            "--interval",
            "50ms",
            "--prometheus",
            &port.address().to_string(),
        ];
        load.arguments.extend(flags.map(str::to_owned));
        let (mut readings, mut counter, mut calls_per_s) = (Vec::<Reading>::new(), None, None);
        if load.addresses.is_empty() {
            load.addresses.extend(nodes.iter().map(|it| it.address));
        }
        // The generator is given no brokers to monitor: it would read all their threads in every interval.
        let report = load.run_observed(bench, &mut [], || {
            nodes.iter_mut().try_for_each(Running::ensure_alive)?;
            // The endpoint is not up at first.
            let Ok(live) = Metrics::scrape(port.address()) else {
                return Ok(());
            };
            let is_measuring = live.0.contains("stage=\"measure\"");
            if is_measuring && readings.is_empty() {
                readings.push(Reading::take(&live, &pids, nodes)?);
                counter = SystemCalls::start(&pids);
            } else if let [first] = &readings[..]
                && (!is_measuring || first.at.elapsed().as_secs() >= load.seconds.into())
            {
                ensure!(
                    !live.0.contains("stage=\"disconnect\""),
                    "the sample ended too late"
                );
                readings.push(Reading::take(&live, &pids, nodes)?);
                calls_per_s = counter.take().and_then(|it| it.finish(&bench.interrupt));
            }
            Ok(())
        })?;
        let refused: u64 = report.stages.iter().map(|it| it.messages.refused).sum();
        ensure!(refused == 0, "the broker refused {refused} messages");
        let (last, first) = readings
            .pop()
            .zip(readings.pop())
            .context("the measured stage was missed")?;
        let count = last.delivered - first.delivered;
        ensure!(count > 0.0, "nothing was delivered");
        let stage = report.measured().next().context("no measured stage")?;
        let latency = stage.primary_latency().context("no latency")?;
        let messages_per_s = count / last.at.duration_since(first.at).as_secs_f64();
        Ok(Self {
            threads: last.threads.minus(&first.threads).per(count),
            wake_ups: (last.wake_ups - first.wake_ups) / count,
            system_calls: calls_per_s.unwrap_or(f64::NAN) / messages_per_s,
            syncs: (last.syncs - first.syncs) / count,
            network_bytes: (last.network_bytes - first.network_bytes) / count,
            messages_per_s,
            p50_ns: float(latency.p50_ns),
            p99_ns: float(latency.p99_ns),
            is_spoiled: report.generator_limited,
            acknowledged: report
                .stages
                .iter()
                .map(|it| it.messages.acknowledged)
                .sum(),
        })
    }
}

impl Reading {
    fn take(live: &Metrics, pids: &[u32], nodes: &[Running]) -> Result<Self> {
        let (at, threads, network_bytes) = (Instant::now(), Threads::read(pids), loopback_bytes()?);
        let syncs = nodes
            .iter()
            .map(|it| it.metric("skein_store_syncs_total").unwrap_or(f64::NAN));
        let is_skein = threads.pools().contains(SHARDS);
        Ok(Self {
            at,
            delivered: live.value("loadgen_messages_delivered_total")?,
            wake_ups: wake_ups(pids),
            threads,
            network_bytes,
            syncs: if is_skein { syncs.sum() } else { f64::NAN },
        })
    }
}
