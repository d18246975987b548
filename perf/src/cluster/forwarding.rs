//! The cost of forwarded messages compared with local ones.

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;
use procfs_core::FromRead;
use procfs_core::net::InterfaceDeviceStatus;

use super::nodes::{LinkOptions, Nodes};
use crate::bench::Bench;
use crate::compare::Figure;
use crate::load::Load;
use crate::process::Running;

/// An even number of publisher and subscriber pairs, and further load generator arguments.
pub(crate) type Traffic = (u32, &'static str);

/// A rate per client that is too low for batching.
pub(crate) const UNBATCHED: Traffic = (2_000, "-q 1 --rate 8000");

/// The cost per delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// CPU time of all nodes.
    pub(crate) cpu_us: f64,
    /// Client and inter-node traffic, including all headers.
    pub(crate) network_bytes: f64,
}

/// The costs of local and remote delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forwarding {
    pub(crate) local: Cost,
    pub(crate) remote: Cost,
}

impl Cost {
    pub(crate) fn measure(bench: &Bench, load: &Load, nodes: &mut [Running]) -> Result<Self> {
        let before = loopback_bytes()?;
        let report = load.run(bench, nodes)?;
        let cpu_us = Figure::CpuPerDelivery.read(&report);
        Ok(Self {
            cpu_us: cpu_us.context("nothing was delivered")?,
            network_bytes: (loopback_bytes()? - before) / float(report.checks.delivered),
        })
    }
}

impl Forwarding {
    /// Measures local and then remote delivery on two fresh nodes.
    pub(crate) fn measure(
        bench: &Bench,
        links: LinkOptions,
        (pairs, options): Traffic,
        seconds: u32,
    ) -> Result<Self> {
        let mut nodes = Nodes::form(bench, links, 2)?;
        let mut measure = |is_remote: bool| -> Result<Cost> {
            // Clients are assigned round robin, subscribers first, so an odd count splits each pair.
            let pairs = pairs + u32::from(is_remote);
            let load = Load::timed(&format!("p2p -V 4 --pairs {pairs} {options}"), seconds);
            let cost = Cost::measure(bench, &load, &mut nodes.running)?;
            let received = |node: &Running| node.metric("mqtt_messages_nodes_received_total");
            let count: f64 = nodes.running.iter().map(received).sum::<Result<_>>()?;
            ensure!((count > 0.0) == is_remote, "{count} messages crossed nodes");
            Ok(cost)
        };
        let (local, remote) = (measure(false)?, measure(true)?);
        Ok(Self { local, remote })
    }

    /// Inter-node bytes per message.
    pub(crate) fn link_bytes(&self) -> f64 {
        self.remote.network_bytes - self.local.network_bytes
    }
}

/// Bytes on the loopback interface of this network namespace.
pub(crate) fn loopback_bytes() -> Result<f64> {
    let interfaces = InterfaceDeviceStatus::from_file("/proc/net/dev")?.0;
    let bytes = interfaces.get("lo").map(|it| float(it.recv_bytes));
    bytes.context("there is no loopback interface")
}
