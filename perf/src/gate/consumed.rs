//! What the store writes for messages that their persistent sessions consume at once.
//!
//! A client publishes to itself, and acknowledges a message only after its PUBACK. So every message is written, and the
//! broker sees the same order of packets on any machine.

use std::time::Duration;

use anyhow::{Result, ensure};
use wire_message::Qos;

use crate::bench::{Bench, skein};
use crate::client::{Client, PUBACK, publish};
use crate::cluster::nodes::Nodes;
use crate::metrics::Metrics;
use crate::process::Running;
use crate::replication::written;

const PAYLOAD_BYTES: u16 = 256;

/// A busy machine refuses no clients, and elects no other leaders.
const CONFIG: &str = "node.shards = 1\noverload_protection.enable = false\n";
const CLUSTER_CONFIG: &str = "cluster.partitions = 3\ncluster.failover_timeout = 10s\n";

const NODES: u8 = 3;
const REPLICATED_MESSAGES: u32 = 600;

/// The smallest write buffers, so that a short run flushes several times.
const BACKLOG_CONFIG: &str = "store.memory_bytes = 8MB\n";

/// The online devices, and the offline ones between them.
const DEVICES: u32 = 10;

/// A device's messages in flight. The broker's initial window is no smaller.
const BURST: u32 = 32;

/// 20 MB are queued, and 64,000 messages are consumed.
const BACKLOG_PAYLOAD_BYTES: usize = 2048;
const BACKLOG_ROUNDS: u32 = 32;
const LIVE_ROUNDS: u32 = 200;

const API_TIMEOUT: Duration = Duration::from_mins(1);

/// A persistent session that is subscribed to its own topic.
struct Device {
    client: Client,
    packet: Vec<u8>,
    /// The acknowledgements that go out with the next messages.
    acknowledgements: Vec<u8>,
}

/// Log bytes per message, summed over three nodes.
pub(super) fn replicated(bench: &Bench) -> Result<f64> {
    let adapter = skein(&format!("{CONFIG}{CLUSTER_CONFIG}"))?;
    let nodes = &Nodes::form_from(bench, adapter, NODES.into())?.running;
    let mut device = Device::connect(&nodes[0], 0)?;
    let before = written::wal_bytes(nodes)?;
    for _ in 0..REPLICATED_MESSAGES {
        bench.interrupt.check()?;
        device.send(1)?;
        device.receive(1)?;
    }
    let bytes = (written::wal_bytes(nodes)? - before) / f64::from(REPLICATED_MESSAGES);
    let payloads = f64::from(PAYLOAD_BYTES) * f64::from(NODES);
    ensure!(bytes > payloads, "messages were not replicated");
    Ok(bytes)
}

/// Table bytes per message on a standalone broker that has a backlog for offline devices.
pub(super) fn beside_backlog(bench: &Bench) -> Result<f64> {
    let nodes = [bench.start(&skein(&format!("{CONFIG}{BACKLOG_CONFIG}"))?)?];
    let (mut devices, mut backlog) = (Vec::new(), Vec::new());
    for number in 0..DEVICES {
        devices.push(Device::connect(&nodes[0], number)?);
        let name = format!("away-{number}");
        Client::create_offline_session(nodes[0].address, &name, &name)?;
        let packet = publish(&name, &[0; BACKLOG_PAYLOAD_BYTES], Qos::AtLeastOnce)?;
        backlog.extend(packet.repeat(BURST as usize));
    }
    let mut publisher = Client::connect(nodes[0].address, "publisher")?;
    for _ in 0..BACKLOG_ROUNDS {
        bench.interrupt.check()?;
        publisher.request(&backlog, &PUBACK.repeat((DEVICES * BURST) as usize))?;
    }
    // The API opens after the MQTT listeners.
    let scrape = || Ok(Metrics::scrape(nodes[0].others[0]).ok());
    bench.interrupt.wait_for("the API", API_TIMEOUT, scrape)?;
    let written = || -> Result<[f64; 2]> {
        written::await_compactions(&nodes, &bench.interrupt)?;
        Ok([written::wal_bytes(&nodes)?, written::table_bytes(&nodes)?])
    };
    let before = written()?;
    for _ in 0..LIVE_ROUNDS {
        bench.interrupt.check()?;
        devices.iter_mut().try_for_each(|it| it.send(BURST))?;
        devices.iter_mut().try_for_each(|it| it.receive(BURST))?;
    }
    let (after, messages) = (written()?, f64::from(LIVE_ROUNDS * DEVICES * BURST));
    let [wal, tables] = [0, 1].map(|at| (after[at] - before[at]) / messages);
    ensure!(wal > f64::from(PAYLOAD_BYTES), "messages were not stored");
    ensure!(tables > 0.0, "the store did not flush");
    Ok(tables)
}

impl Device {
    fn connect(node: &Running, number: u32) -> Result<Self> {
        let name = format!("device-{number}");
        let mut client = Client::resume(node.address, &name)?;
        client.subscribe(&name, Qos::AtLeastOnce)?;
        Ok(Self {
            client,
            packet: publish(&name, &[b'x'; PAYLOAD_BYTES as usize], Qos::AtLeastOnce)?,
            acknowledgements: Vec::new(),
        })
    }

    /// Acknowledges the last messages and publishes `count` more, in one write.
    fn send(&mut self, count: u32) -> Result<()> {
        let mut bytes = std::mem::take(&mut self.acknowledgements);
        bytes.extend(self.packet.repeat(count as usize));
        self.client.send(&bytes)
    }

    /// Reads `count` messages and as many PUBACKs, in any order.
    fn receive(&mut self, count: u32) -> Result<()> {
        let length = self.packet.len();
        let id_at = length - usize::from(PAYLOAD_BYTES) - 2;
        let bytes = self
            .client
            .receive((length + PUBACK.len()) * count as usize)?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix(&PUBACK) {
                rest = after;
                continue;
            }
            let is_message = rest.len() >= length && rest.starts_with(&self.packet[..id_at]);
            ensure!(is_message, "unexpected packet of type {:#04x}", rest[0]);
            self.acknowledgements.extend(&PUBACK[..2]);
            self.acknowledgements.extend(&rest[id_at..id_at + 2]);
            rest = &rest[length..];
        }
        Ok(())
    }
}
