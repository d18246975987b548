//! Unit costs measured on this machine.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::build::{BROKER, GENERATOR, Program, Programs, Target};
use crate::client::Client;
use crate::cluster::{Bench, Cost, Forwarding, Kind, Nodes, SPARSE};
use crate::compare::measure_alone;
use crate::gate::{Connection, ENGINE, connection};
use crate::generator::Generator;
use crate::interrupt::Interrupt;
use crate::replication::sessions::{self, DeviceCost};
use crate::replication::{NODES, traffic};
use crate::{shards, watched};

/// The state that a node keeps about its peers.
const CLUSTER: Program = Program {
    package: "cluster-link",
    target: Target::Bench("scale"),
};

/// Shards up to which instructions are counted: nearly every message crosses shards by then.
const SHARDS_COUNTED_MAX: u32 = 64;

/// Seconds of traffic.
const SECONDS: u32 = 5;

/// Timeout of the benchmark, sized for 100 million filters.
const CLUSTER_TIME: Duration = Duration::from_mins(10);

/// Everything that the model needs.
#[derive(Clone, Debug)]
pub(super) struct Measured {
    /// An idle TCP connection with one subscription.
    pub(super) connection: Connection,
    /// Resident bytes that TLS adds.
    pub(super) tls_bytes: f64,
    /// Resident bytes that QUIC adds.
    pub(super) quic_bytes: f64,
    pub(super) connects_per_cpu_s: f64,
    pub(super) tls_connects_per_cpu_s: f64,
    pub(super) quic_connects_per_cpu_s: f64,
    /// An unbatched message.
    pub(super) forwarding: Forwarding,
    /// A device on three nodes, with a clean and with a replicated session.
    pub(super) clean: DeviceCost,
    pub(super) replicated: DeviceCost,
    /// An unbatched message between replicated sessions on three nodes.
    pub(super) replicated_message: Cost,
    /// CPU time with two shards relative to one.
    pub(super) two_shards: f64,
    /// Instructions with one shard per core relative to two shards.
    pub(super) all_shards: f64,
    pub(super) cluster: Cluster,
}

/// Cluster state costs, from the benchmark `scale` of `cluster-link`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cluster {
    /// The number of remote exact filters on one node, and of their source nodes.
    pub(super) filters: f64,
    pub(super) filters_nodes: f64,
    pub(super) filter_bytes: f64,
    pub(super) look_up_ns: f64,
    pub(super) change_ns: f64,
    /// Simulated nodes, with 1 % datagram loss.
    pub(super) gossip_nodes: f64,
    pub(super) gossip_bytes_per_s: f64,
    pub(super) gossip_death_s: f64,
    pub(super) gossip_wrong_deaths: f64,
}

impl Measured {
    /// Builds and runs everything.
    ///
    /// # Errors
    ///
    /// If something cannot be built or measured.
    pub(super) fn take(filters: u32, cores: u32, interrupt: &Interrupt) -> Result<Self> {
        let programs = Programs::of([BROKER, GENERATOR, CLUSTER, ENGINE], interrupt)?;
        let broker = programs.path(BROKER)?;
        let generator = Generator::at(programs.path(GENERATOR)?.to_owned())?;
        let with =
            |adapter, name: &str| measure_alone((adapter, broker), &generator, name, interrupt);
        let alone = |name: &str| with("skein", name);
        let connection = connection(broker, interrupt)?;
        let idle = alone("idle")?;
        let raw = TempDir::with_prefix("skein-perf-").context("make a folder")?;
        let bench = Bench {
            kind: Kind {
                program: broker,
                has_tls: false,
                compresses: false,
            },
            generator: &generator,
            seconds: SECONDS,
            raw: raw.path(),
            interrupt,
        };
        let nodes = || Nodes::form(bench.kind, NODES, interrupt);
        let clean = sessions::connected(&nodes()?.running, Client::connect, interrupt)?;
        let replicated = sessions::connected(&nodes()?.running, Client::resume, interrupt)?;
        let replicated_message =
            traffic::measure(&bench, &mut nodes()?.running, SPARSE.pairs, "rate = 4000")?.cost;
        Ok(Self {
            connection,
            clean,
            replicated,
            replicated_message,
            tls_bytes: alone("idle-ssl")? - idle,
            quic_bytes: alone("idle-quic")? - idle,
            connects_per_cpu_s: alone("connect")?,
            tls_connects_per_cpu_s: alone("connect-ssl")?,
            quic_connects_per_cpu_s: alone("connect-quic")?,
            forwarding: bench.forward(SPARSE)?,
            two_shards: with("skein-two-shards", "rate-10k")?
                / with("skein-one-shard", "rate-10k")?,
            all_shards: shards::growth(
                programs.path(ENGINE)?,
                cores.min(SHARDS_COUNTED_MAX),
                interrupt,
            )?,
            cluster: Cluster::take(programs.path(CLUSTER)?, filters, interrupt)?,
        })
    }
}

impl Cluster {
    fn take(program: &Path, filters: u32, interrupt: &Interrupt) -> Result<Self> {
        eprintln!("the filters of {filters} devices, the gossip of 100 nodes");
        let mut command = Command::new(program);
        let printed = watched::run(command.arg(filters.to_string()), CLUSTER_TIME, interrupt)?;
        Self::read(&printed)
    }

    /// Reads lines of a name and a number.
    fn read(printed: &str) -> Result<Self> {
        let of = |name| shards::value(printed, name);
        Ok(Self {
            filters: of("filters")?,
            filters_nodes: of("filters_nodes")?,
            filter_bytes: of("filter_bytes")?,
            look_up_ns: of("look_up_ns")?,
            change_ns: of("change_ns")?,
            gossip_nodes: of("gossip_nodes")?,
            gossip_bytes_per_s: of("gossip_bytes_per_s")?,
            gossip_death_s: of("gossip_death_s")?,
            gossip_wrong_deaths: of("gossip_wrong_deaths")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_that_is_missing_is_named() {
        let error = Cluster::read("filters 10\nfilters_nodes x\n").unwrap_err();
        assert!(
            error.to_string().contains("does not say filters_nodes"),
            "{error}"
        );
    }
}
