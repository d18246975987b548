//! Counts in a cluster of multi-shard nodes, which show work that grows with the shards or gathers on a few of them.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use loadgen_report::units::float;
use wire_message::Qos;

use super::figure::{Figure, Kind};
use crate::bench::{Bench, skein};
use crate::client::{Client, PUBACK, publish};
use crate::cluster::nodes::Nodes;
use crate::metrics::Metrics;
use crate::process::Running;

const NODES: usize = 3;

/// A multiple of the nodes, so that leaders in plain rotation would miss shards.
const SHARDS: usize = 6;

/// Few, so that the cluster is balanced soon.
const PARTITIONS: usize = 3 * NODES * SHARDS;

/// A busy machine refuses no clients.
const CONFIG: &str = "
overload_protection.enable = false
";

/// Enough to reach every shard that leads its share.
const SESSIONS: usize = 300;

/// A rate is the lowest of these rounds, because warm-up, retries and background work only add to it.
const ROUNDS: usize = 5;
const OPERATIONS_PER_ROUND: usize = SESSIONS / ROUNDS;

/// Time allowed for the metrics to include the last packet.
const METRICS_TIMEOUT: Duration = Duration::from_secs(30);

const LINK_FRAMES: &str = "skein_cluster_frames_sent_total";
const ROUTE_QUERIES: &str = "mqtt_route_cache_miss_total";

/// The figures of [`measure`], in its order.
pub(super) fn figures(source: &str) -> Vec<Figure> {
    let figure = |part, kind, item| Figure::new(&format!("{source}{part}"), kind, item);
    vec![
        figure("", Kind::Connections, "cluster"),
        figure("", Kind::UnusedShards, "cluster"),
        figure("-subscribe", Kind::LinkFrames, "subscription"),
        figure("-repeated-subscribe", Kind::LinkFrames, "subscription"),
    ]
}

/// Forms the cluster, and counts.
pub(super) fn measure(bench: &Bench) -> Result<Vec<f64>> {
    let config = format!("node.shards = {SHARDS}\ncluster.partitions = {PARTITIONS}{CONFIG}");
    let nodes = Nodes::form_from(bench, skein(&config)?, NODES)?;
    let address = |number: usize| nodes.running[number % NODES].address;
    let mut counter = Counter {
        bench,
        nodes: &nodes.running,
        packets: 0,
    };
    let mut clients = Vec::new();
    for number in 0..SESSIONS {
        bench.interrupt.check()?;
        let mut client = Client::resume(address(number), &format!("device-{number}"))?;
        client.request(&publish("hello", b"", Qos::AtLeastOnce)?, &PUBACK)?;
        counter.packets += 1;
        clients.push(client);
    }
    let unused = counter.unused_shards()?;
    let connections = connections(&nodes)?;

    let mut subscribe =
        |number: usize| clients[number].subscribe(&format!("commands/{number}"), Qos::AtLeastOnce);
    let first = counter.rate(LINK_FRAMES, &mut subscribe)?;
    ensure!(first > 0.0, "subscriptions did not reach the other nodes");
    let repeated = counter.rate(LINK_FRAMES, &mut subscribe)?;
    Ok(vec![connections, unused, first, repeated])
}

/// Route queries per new topic below a wildcard filter, on a standalone broker. One shard would answer them all.
pub(super) fn route_queries(bench: &Bench) -> Result<f64> {
    let nodes = [bench.start(&skein(&format!("node.shards = {SHARDS}{CONFIG}"))?)?];
    let connect = |number| Client::connect(nodes[0].address, &format!("device-{number}"));
    let mut clients: Vec<_> = (0..SHARDS).map(connect).collect::<Result<_>>()?;
    clients[0].subscribe("fleet/+/alarm", Qos::AtLeastOnce)?;
    let mut counter = Counter {
        bench,
        nodes: &nodes,
        packets: 1,
    };
    counter.rate(ROUTE_QUERIES, |number| {
        let packet = publish(&format!("fleet/{number}/state"), b"", Qos::AtLeastOnce)?;
        clients[number % SHARDS].request(&packet, &PUBACK)
    })
}

/// Reads the counters of all nodes.
struct Counter<'a> {
    bench: &'a Bench,
    nodes: &'a [Running],
    /// The PUBLISH and SUBSCRIBE packets that were sent so far.
    packets: u32,
}

impl Counter<'_> {
    /// The metrics of each node, once they include all packets. A busy shard may report late.
    fn scrape(&self) -> Result<Vec<Metrics>> {
        self.bench
            .interrupt
            .wait_for("current metrics", METRICS_TIMEOUT, || {
                let nodes = self.nodes.iter();
                // The API opens after the MQTT listeners.
                let Ok(pages) = nodes
                    .map(|it| Metrics::scrape(it.others[0]))
                    .collect::<Result<Vec<_>>>()
                else {
                    return Ok(None);
                };
                let counted = total(&pages, "mqtt_packets_publish_received_total")?
                    + total(&pages, "mqtt_packets_subscribe_received_total")?;
                Ok((counted >= f64::from(self.packets)).then_some(pages))
            })
    }

    /// The shards on which no session has published, so that they lead little or nothing.
    fn unused_shards(&self) -> Result<f64> {
        let mut unused = 0;
        for page in self.scrape()? {
            for shard in 0..SHARDS {
                let name = format!("skein_shard_messages_received_total{{shard=\"{shard}\"}}");
                unused += u32::from(page.value(&name)? < 1.0);
            }
        }
        Ok(unused.into())
    }

    /// The increase of a metric per call of `operation`, which sends one packet and awaits its acknowledgement.
    fn rate(
        &mut self,
        metric: &str,
        mut operation: impl FnMut(usize) -> Result<()>,
    ) -> Result<f64> {
        let (mut before, mut lowest) = (total(&self.scrape()?, metric)?, f64::INFINITY);
        for round in 0..ROUNDS {
            for index in 0..OPERATIONS_PER_ROUND {
                operation(round * OPERATIONS_PER_ROUND + index)?;
                self.packets += 1;
            }
            let after = total(&self.scrape()?, metric)?;
            (before, lowest) = (after, lowest.min(after - before));
        }
        Ok(lowest / float(OPERATIONS_PER_ROUND as u64))
    }
}

fn total(pages: &[Metrics], name: &str) -> Result<f64> {
    pages.iter().map(|it| it.value(name)).sum()
}

/// The established TCP connections to the nodes' cluster ports.
fn connections(nodes: &Nodes<'_>) -> Result<f64> {
    const ESTABLISHED: &str = "01";
    let table = fs::read_to_string("/proc/net/tcp").context("read /proc/net/tcp")?;
    let loopback = u32::from_ne_bytes([127, 0, 0, 1]);
    let ports = nodes.running.iter().map(|it| it.others[1].port());
    let listeners: Vec<_> = ports
        .map(|port| format!("{loopback:08X}:{port:04X}"))
        .collect();
    // The table can repeat a line while other sockets open.
    let mut accepted = BTreeSet::new();
    for line in table.lines() {
        let fields: Vec<_> = line.split_whitespace().collect();
        if let [_, local, remote, ESTABLISHED, ..] = fields[..]
            && listeners.iter().any(|it| it == local)
        {
            accepted.insert((local, remote));
        }
    }
    ensure!(!accepted.is_empty(), "/proc/net/tcp lacks the connections");
    Ok(float(accepted.len() as u64))
}
