//! Subscription propagation latency.
//!
//! With `mqtt.subscribe_wait = cluster`, SUBACK waits for all nodes, so its latency is an upper
//! bound.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use super::nodes::{Kind, Nodes};
use crate::client::Client;
use crate::interrupt::Interrupt;
use crate::statistics::percentile;

/// Subscriptions in a second.
const RATE: u32 = 1_000;

/// Bytes of a SUBACK for one filter.
const SUBACK_BYTES: usize = 5;

/// Time from when a SUBSCRIBE was due to its SUBACK, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visibility {
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

/// Subscribes on one of two nodes, at a steady rate.
///
/// # Errors
///
/// If a node fails or refuses.
pub(super) fn measure(kind: Kind<'_>, seconds: u32, interrupt: &Interrupt) -> Result<Visibility> {
    let nodes = Nodes::form(kind, 2, interrupt)?;
    let client = Client::connect(nodes.running[1].address, "subscriber")?;
    let mut writer = client.share()?;
    let count = (RATE * seconds).min(u32::from(u16::MAX));
    let begin = Instant::now();
    let due = move |number: u32| begin + Duration::from_secs(1) / RATE * number;
    let reader = thread::spawn(move || read(client, count, due));
    for number in 0..count {
        interrupt.check()?;
        thread::sleep(due(number).saturating_duration_since(Instant::now()));
        let id = u16::try_from(number + 1)?;
        writer.send_subscribe(id, &format!("visible/{number}"))?;
    }
    let read = reader.join();
    let mut times = read.map_err(|_| anyhow!("the reader has panicked"))??;
    nodes
        .await_convergence(count)
        .context("the other node knows all")?;
    times.sort_by(f64::total_cmp);
    let at = |share| percentile(&times, share).context("nobody subscribed");
    let visibility = Visibility {
        p50_ms: at(0.5)?,
        p99_ms: at(0.99)?,
    };
    let Visibility { p50_ms, p99_ms } = visibility;
    eprintln!("subscriptions are known everywhere after {p50_ms:.2} ms, p99 {p99_ms:.2} ms");
    Ok(visibility)
}

/// Reads `count` SUBACKs and returns their latencies in milliseconds.
fn read(mut client: Client, count: u32, due: impl Fn(u32) -> Instant) -> Result<Vec<f64>> {
    let mut times = Vec::new();
    for _ in 0..count {
        let suback = client.receive(SUBACK_BYTES)?;
        let id = u32::from(u16::from_be_bytes([suback[2], suback[3]]));
        let number = id.checked_sub(1).context("no packet has the id 0")?;
        times.push(due(number).elapsed().as_secs_f64() * 1e3);
    }
    Ok(times)
}
