//! The memory that every node spends on a device of another node.

use std::ops::Range;

use anyhow::{Result, ensure};
use wire_message::Qos;

use crate::bench::Bench;
use crate::client::{self, Client, PUBACK};
use crate::process::Running;
use crate::replication::sessions::memory;

/// Topics per request.
const BATCH: u32 = 1_000;

/// The bytes on Skein's second node for a wildcard filter, and for a retained status, of its first.
pub(super) fn remote(bench: &Bench, nodes: &[Running], records: u32) -> Result<[f64; 2]> {
    let mut client = Client::connect(nodes[0].address, "devices")?;
    let (few, many) = (records / BATCH / 4, records / BATCH);
    let mut slope = |leaf: &str, add: fn(&mut Client, &[String]) -> Result<()>| -> Result<f64> {
        let mut grow = |batches: Range<u32>| -> Result<f64> {
            for batch in batches {
                bench.interrupt.check()?;
                add(&mut client, &topics(batch, leaf))?;
            }
            let bytes = memory(&nodes[1..]);
            let [sent, copied] = [0, 1].map(|at| nodes[at].metric("mqtt_retained"));
            ensure!(copied? >= sent?, "the other node lacks retained messages");
            Ok(bytes)
        };
        let (before, after) = (grow(0..few)?, grow(few..many)?);
        Ok((after - before).max(0.0) / f64::from((many - few) * BATCH))
    };
    Ok([slope("commands/#", subscribe)?, slope("status", retain)?])
}

/// The bytes of one of EMQX's routes: what the first subscription to a filter takes more than the second.
pub(super) fn route(bench: &Bench, nodes: &[Running], records: u32) -> Result<f64> {
    let (mut clients, count) = (Vec::new(), records / BATCH / 4);
    let mut grow = |batches: Range<u32>| -> Result<f64> {
        for batch in batches {
            bench.interrupt.check()?;
            let name = format!("routes-{}", clients.len());
            let mut client = Client::connect(nodes[0].address, &name)?;
            subscribe(&mut client, &topics(batch, "#"))?;
            clients.push(client);
        }
        Ok(memory(nodes))
    };
    let before = grow(count..2 * count)?;
    let (first, second) = (grow(0..count)?, grow(0..count)?);
    Ok(((first - before) - (second - first)).max(0.0) / f64::from(count * BATCH))
}

fn topics(batch: u32, leaf: &str) -> Vec<String> {
    let topic = |index| format!("fleet/d{:08}/{leaf}", batch * BATCH + index);
    (0..BATCH).map(topic).collect()
}

fn subscribe(client: &mut Client, filters: &[String]) -> Result<()> {
    client.send(&client::subscribe(1, filters, Qos::AtLeastOnce)?)?;
    // The SUBACK of a batch has two bytes of length, and then the packet ID.
    client.receive(5)?;
    client.receive_exactly(&vec![1; filters.len()])
}

/// Publishes statuses of 64 bytes. Only the last is acknowledged.
fn retain(client: &mut Client, topics: &[String]) -> Result<()> {
    const RETAIN: u8 = 1;
    let mut requests = Vec::new();
    for (left, topic) in topics.iter().enumerate().rev() {
        let qos = if left == 0 {
            Qos::AtLeastOnce
        } else {
            Qos::AtMostOnce
        };
        let mut packet = client::publish(topic, &[b'x'; 64], qos)?;
        packet[0] |= RETAIN;
        requests.extend(packet);
    }
    client.request(&requests, &PUBACK)
}
