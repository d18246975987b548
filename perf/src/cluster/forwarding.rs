//! The cost of forwarded messages compared with local ones.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use loadgen_report::Verdict;
use loadgen_report::units::float;

use super::nodes::{Kind, Nodes};
use crate::compare::Figure;
use crate::generator::{Generator, RunTarget};
use crate::interrupt::Interrupt;
use crate::metrics::Metrics;

/// Counts messages that came from another node.
const FORWARDED: &str = "mqtt_messages_nodes_received_total";

/// The context shared by measurements.
pub(crate) struct Bench<'a> {
    pub(crate) kind: Kind<'a>,
    pub(crate) generator: &'a Generator,
    pub(crate) seconds: u32,
    /// The load generator's reports go here.
    pub(crate) raw: &'a Path,
    pub(crate) interrupt: &'a Interrupt,
}

/// Publisher and subscriber pairs, with additional load generator arguments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The label in reports.
    pub(crate) name: &'static str,
    /// An even number.
    pub(crate) pairs: u32,
    pub(crate) arguments: &'static [&'static str],
}

/// The cost per message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    /// Processor time of both nodes, in microseconds.
    pub(crate) cpu_us: f64,
    /// Bytes on the network with all headers, between clients and nodes and between nodes.
    pub(crate) network_bytes: f64,
}

/// The costs of local and remote delivery.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Forwarding {
    pub(crate) local: Cost,
    pub(crate) remote: Cost,
}

impl Bench<'_> {
    /// Measures two nodes with pairs of clients on the same one, and two with pairs across.
    ///
    /// # Errors
    ///
    /// If something fails, or messages did not go where they should.
    pub(crate) fn forward(&self, load: Load) -> Result<Forwarding> {
        // Clients are assigned round robin, subscribers first. An even pair count puts both ends on
        // one node, an odd count on different nodes.
        let (local, stayed) = self.run(load.pairs, load)?;
        let (remote, went) = self.run(load.pairs + 1, load)?;
        if stayed > 0.0 || went == 0.0 {
            bail!("{stayed} messages left their node, and {went} did");
        }
        let forwarding = Forwarding { local, remote };
        eprintln!(
            "a message {}: {:.2} us near, {:.2} us far, {:.2} times",
            load.name,
            local.cpu_us,
            remote.cpu_us,
            forwarding.ratio()
        );
        Ok(forwarding)
    }

    /// Returns the cost per message and the number of forwarded messages.
    fn run(&self, pairs: u32, load: Load) -> Result<(Cost, f64)> {
        let mut nodes = Nodes::form(self.kind, 2, self.interrupt)?;
        let mut arguments = vec!["p2p".to_owned(), "-V".to_owned(), "4".to_owned()];
        arguments.extend(["--pairs".to_owned(), pairs.to_string()]);
        arguments.extend(["-d".to_owned(), format!("{}s", self.seconds)]);
        arguments.extend(load.arguments.iter().map(|word| (*word).to_owned()));
        let addresses = nodes.addresses();
        let mut run_target = RunTarget {
            brokers: &mut nodes.running,
            addresses: &addresses,
            seconds: self.seconds,
            json: &self.raw.join("report.json"),
        };
        let before = loopback_bytes()?;
        let report = self
            .generator
            .run(&arguments, &mut run_target, self.interrupt)?;
        let bytes = loopback_bytes()? - before;
        if report.verdict == Verdict::Violated {
            bail!("promises were broken: {:?}", report.checks.violations);
        }
        let delivered = float(report.checks.delivered);
        let cpu = Figure::CpuPerDelivery.read(&report);
        let mut forwarded = 0.0;
        for node in &nodes.running {
            forwarded += Metrics::ask(node.others[0])?.value(FORWARDED)?;
        }
        let cost = Cost {
            cpu_us: cpu.context("nothing was delivered")?,
            network_bytes: bytes / delivered,
        };
        Ok((cost, forwarded))
    }
}

impl Forwarding {
    /// The ratio of remote to local CPU time.
    pub(crate) fn ratio(&self) -> f64 {
        self.remote.cpu_us / self.local.cpu_us
    }

    /// Inter-node bytes per message.
    pub(crate) fn link_bytes(&self) -> f64 {
        self.remote.network_bytes - self.local.network_bytes
    }
}

/// Bytes sent on the loopback interface.
pub(crate) fn loopback_bytes() -> Result<f64> {
    let path = "/sys/class/net/lo/statistics/tx_bytes";
    let text = fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    text.trim().parse().with_context(|| format!("read {path}"))
}
