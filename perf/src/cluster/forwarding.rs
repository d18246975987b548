//! The CPU time and the network traffic of a cluster's deliveries.

use anyhow::{Context, Result};
use loadgen_report::units::float;
use procfs_core::FromRead;
use procfs_core::net::InterfaceDeviceStatus;

use crate::bench::Bench;
use crate::compare::Figure;
use crate::load::Load;
use crate::process::Running;

/// The cost per delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// CPU time of all nodes.
    pub(crate) cpu_us: f64,
    /// Client and inter-node traffic, including all headers.
    pub(crate) network_bytes: f64,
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

/// Bytes on the loopback interface of this network namespace.
pub(crate) fn loopback_bytes() -> Result<f64> {
    let interfaces = InterfaceDeviceStatus::from_file("/proc/net/dev")?.0;
    let bytes = interfaces.get("lo").map(|it| float(it.recv_bytes));
    bytes.context("there is no loopback interface")
}
