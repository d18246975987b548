//! How fast subscriptions reach other nodes.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use wire_message::Qos;

use super::nodes::{LinkOptions, Nodes};
use crate::bench::{Bench, concurrently};
use crate::client::{Client, subscribe};
use crate::gate::IdleClients;
use crate::statistics::percentile;

const SUBSCRIBES_PER_S: u32 = 1_000;
const FILTERS_PER_CLIENT: usize = 10_000;
const CONCURRENT_CLIENTS: usize = 10;

/// The p50 and p99 of SUBACK latency in seconds. That is an
/// upper bound on propagation latency.
pub(super) fn latency(bench: &Bench, links: LinkOptions, seconds: u32) -> Result<[f64; 2]> {
    let nodes = Nodes::form(bench, links, 2)?;
    let mut reader = Client::connect(nodes.running[1].address, "subscriber")?;
    let (mut writer, started) = (reader.try_clone()?, Instant::now());
    let count = u16::try_from(SUBSCRIBES_PER_S * seconds).unwrap_or(u16::MAX);
    let due = |id: u16| started + Duration::from_secs(id.into()) / SUBSCRIBES_PER_S;
    let receive = |_| -> Result<f64> {
        let suback = reader.receive(5)?;
        let id = u16::from_be_bytes([suback[2], suback[3]]);
        Ok(due(id).elapsed().as_secs_f64())
    };
    let send = |id: u16| {
        bench.interrupt.check()?;
        thread::sleep(due(id).saturating_duration_since(Instant::now()));
        writer.send(&subscribe(id, &[format!("visible/{id}")], Qos::AtMostOnce)?)
    };
    let (mut times, ()) = concurrently(
        || (0..count).map(receive).collect::<Result<Vec<_>>>(),
        || (1..=count).try_for_each(send),
    )?;
    nodes.await_convergence(count.into())?;
    times.sort_by(f64::total_cmp);
    Ok([0.5, 0.99].map(|share| percentile(&times, share).unwrap_or(f64::NAN)))
}

/// Seconds from when a joining node is ready until it knows its peer's `filters` exact filters.
pub(super) fn join_time(bench: &Bench, links: LinkOptions, filters: u32) -> Result<f64> {
    let (mut nodes, total) = (Nodes::new(bench, links)?, usize::try_from(filters)?);
    let mut clients = IdleClients::new(nodes.running[0].address, CONCURRENT_CLIENTS)?;
    let filter = |number: usize| format!("fleet/r{}/dev{number}/state", number % 7);
    let filters_of = |client: usize| {
        let numbers = client * FILTERS_PER_CLIENT..total;
        numbers.take(FILTERS_PER_CLIENT).map(filter).collect()
    };
    let count = total.div_ceil(FILTERS_PER_CLIENT);
    clients.grow(count, filters_of, &bench.interrupt)?;
    nodes.add()?;
    let ready = Instant::now();
    nodes.await_convergence(filters)?;
    Ok(ready.elapsed().as_secs_f64())
}
