//! Unit costs measured on this machine.

use std::time::Duration;

use anyhow::Result;

use crate::adapter::Transport;
use crate::bench::Bench;
use crate::build::{BROKER, ENGINE, GENERATOR, Program};
use crate::client::Client;
use crate::cluster::forwarding::{Cost, Forwarding, UNBATCHED};
use crate::cluster::nodes::LinkOptions;
use crate::compare::measure_once;
use crate::gate::{Connection, connection};
use crate::load::Load;
use crate::metrics::Metrics;
use crate::replication::sessions::{self, DeviceCost};
use crate::replication::{cluster, traffic};
use crate::statistics::ratio_of;
use crate::{adapter, shards};

/// The benchmark of the state that a node keeps about its peers.
const CLUSTER: Program = Program::new("cluster-link", "--bench", "scale");

/// Shards up to which instructions are counted: nearly every message crosses shards by then.
const SHARDS_COUNTED_MAX: u32 = 64;

/// Duration of each traffic measurement.
const SECONDS: u32 = 3;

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
    /// CPU time that TLS and QUIC add to an unbatched message.
    pub(super) tls_message_us: f64,
    pub(super) quic_message_us: f64,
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
    pub(super) filter_update_ns: f64,
    /// Simulated nodes, with 1 % datagram loss.
    pub(super) gossip_nodes: f64,
    pub(super) gossip_bytes_per_s: f64,
    pub(super) failure_detection_s: f64,
    pub(super) false_detections: f64,
}

impl Measured {
    /// Runs all measurements.
    pub(super) fn take(filters: u32, cores: u32) -> Result<Self> {
        let bench = &Bench::new(&[BROKER, GENERATOR, CLUSTER, ENGINE])?;
        let (interrupt, filters) = (&bench.interrupt, filters.to_string());
        let scenario = |name| measure_once(bench, "skein", name, SECONDS);
        let connection = connection(bench.programs.path(BROKER)?, interrupt)?;
        let (idle, tcp_message_us) = (scenario("idle")?, message_us(bench, None)?);
        let clean = sessions::connected(&cluster(bench)?.running, Client::connect, interrupt)?;
        let replicated = sessions::connected(&cluster(bench)?.running, Client::resume, interrupt)?;
        let load = traffic(UNBATCHED.0, "rate = 4000", SECONDS);
        let replicated_message = Cost::measure(bench, &load, &mut cluster(bench)?.running)?;
        // The projection is sensitive to this ratio, so it is a median.
        let by_shards =
            bench.interleave(3, &["skein-one-shard", "skein-two-shards"], |broker| {
                measure_once(bench, broker, "rate-10k", 1)
            })?;
        Ok(Self {
            connection,
            clean,
            replicated,
            replicated_message,
            tls_bytes: scenario("idle-ssl")? - idle,
            quic_bytes: scenario("idle-quic")? - idle,
            connects_per_cpu_s: scenario("connect")?,
            tls_connects_per_cpu_s: scenario("connect-ssl")?,
            quic_connects_per_cpu_s: scenario("connect-quic")?,
            tls_message_us: (message_us(bench, Some(Transport::Ssl))? - tcp_message_us).max(0.0),
            quic_message_us: (message_us(bench, Some(Transport::Quic))? - tcp_message_us).max(0.0),
            forwarding: Forwarding::measure(bench, LinkOptions::default(), UNBATCHED, SECONDS)?,
            two_shards: ratio_of(&by_shards[1], &by_shards[0], |it| *it),
            all_shards: shards::growth(bench, cores.min(SHARDS_COUNTED_MAX))?,
            cluster: Cluster::read(&bench.output(CLUSTER, &[&filters], CLUSTER_TIME)?)?,
        })
    }
}

/// The CPU time of an unbatched QoS 1 message over a transport.
fn message_us(bench: &Bench, transport: Option<Transport>) -> Result<f64> {
    let broker = bench.start(&adapter::load("skein")?)?;
    let flags = transport.map_or(String::new(), |it| it.arguments().join(" "));
    let load = Load::timed(&format!("p2p -V 4 -q 1 -r 3000 {flags}"), SECONDS);
    let load = load.at(broker.listener(transport)?).pinned();
    Ok(Cost::measure(bench, &load, &mut [broker])?.cpu_us)
}

impl Cluster {
    /// Reads lines of a name and a number.
    fn read(stdout: &str) -> Result<Self> {
        let output = Metrics(stdout.to_owned());
        Ok(Self {
            filters: output.value("filters")?,
            filters_nodes: output.value("filters_nodes")?,
            filter_bytes: output.value("filter_bytes")?,
            look_up_ns: output.value("look_up_ns")?,
            filter_update_ns: output.value("change_ns")?,
            gossip_nodes: output.value("gossip_nodes")?,
            gossip_bytes_per_s: output.value("gossip_bytes_per_s")?,
            failure_detection_s: output.value("gossip_death_s")?,
            false_detections: output.value("gossip_wrong_deaths")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_that_is_missing_is_named() {
        let error = Cluster::read("filters 10\nfilters_nodes x\n").unwrap_err();
        assert!(error.to_string().contains("no filters_nodes"), "{error}");
    }
}
