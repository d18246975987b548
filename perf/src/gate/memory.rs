//! What idle connections and subscriptions cost the broker in resident memory.
//!
//! Each figure is the slope between a low and a high count, which excludes the broker's base
//! memory.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::crowd::IdleClients;
use super::server::Server;
use crate::interrupt::Interrupt;
use crate::rest::{READ_EVERY, Readings};

/// Client counts of the two readings. Each client takes a file descriptor in both processes.
const CLIENTS_FEW: usize = 2_000;
const CLIENTS_MANY: usize = 18_000;

/// Concurrent handshakes. Full: further clients wait.
const CONNECTING_MAX: usize = 256;

/// The subscriber count, and the filters per subscriber in the two readings.
const SUBSCRIBERS: usize = 1_000;
const FILTERS_FEW: usize = 100;
const FILTERS_MANY: usize = 500;

/// Time allowed for memory to stabilize.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// What is held in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    /// A connection that has sent CONNECT, with keep alive.
    Connection,
    /// The same, that has subscribed once.
    ConnectionWithSubscription,
    /// One more subscription of a client, without wildcards.
    Subscription,
    /// One more subscription of a client, with a wildcard.
    SubscriptionWithWildcard,
}

/// Memory per connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connection {
    /// Resident bytes of the broker.
    pub(crate) broker_bytes: f64,
    /// Bytes of the kernel for the broker's end.
    pub(crate) kernel_bytes: f64,
}

/// Resident bytes per item.
///
/// # Errors
///
/// If the broker does not start, refuses a client, or its memory does not settle.
pub(crate) fn measure(program: &Path, held: Held, interrupt: &Interrupt) -> Result<f64> {
    let exact = |client: usize, number: usize| format!("fleet/{client:06}/sensor/{number:04}");
    let wildcard = |client: usize, number: usize| format!("fleet/{client:06}/{number:04}/#");
    match held {
        Held::Connection => {
            connections(program, |_| Vec::new(), interrupt).map(|each| each.broker_bytes)
        }
        Held::ConnectionWithSubscription => {
            connection(program, interrupt).map(|each| each.broker_bytes)
        }
        Held::Subscription => subscriptions(program, exact, interrupt),
        Held::SubscriptionWithWildcard => subscriptions(program, wildcard, interrupt),
    }
}

/// The memory of an idle connection with one subscription.
///
/// # Errors
///
/// Those of [`measure`].
pub(crate) fn connection(program: &Path, interrupt: &Interrupt) -> Result<Connection> {
    let filter = |client| vec![format!("fleet/{client:06}/sensor/0000")];
    connections(program, filter, interrupt)
}

/// In one broker: few connections, then many.
fn connections(
    program: &Path,
    filters: impl Fn(usize) -> Vec<String>,
    interrupt: &Interrupt,
) -> Result<Connection> {
    let server = Server::start(program, interrupt)?;
    let mut crowd = IdleClients::new(server.address(), CONNECTING_MAX)?;
    let mut hold = |count| {
        crowd.grow(count, &filters, interrupt)?;
        anyhow::Ok((settled(&server, interrupt)?, kernel_bytes()?))
    };
    let (few, many) = (hold(CLIENTS_FEW)?, hold(CLIENTS_MANY)?);
    let count = CLIENTS_MANY - CLIENTS_FEW;
    Ok(Connection {
        broker_bytes: slope(few.0, many.0, count)?,
        // The clients' ends are in the same kernel.
        kernel_bytes: slope(few.1, many.1, count)? / 2.0,
    })
}

/// Kernel slab bytes, which include sockets.
fn kernel_bytes() -> Result<u64> {
    let text = fs::read_to_string("/proc/meminfo").context("read /proc/meminfo")?;
    let line = text.lines().find_map(|line| line.strip_prefix("Slab:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.context("/proc/meminfo has no Slab")? * 1024)
}

/// In two brokers: few and many subscriptions of each client.
///
/// Clients subscribe sequentially, because the order affects fragmentation: concurrent ones vary
/// the figure by 5 %.
fn subscriptions(
    program: &Path,
    filter: impl Fn(usize, usize) -> String,
    interrupt: &Interrupt,
) -> Result<f64> {
    let with = |count: usize| -> Result<u64> {
        let server = Server::start(program, interrupt)?;
        let mut crowd = IdleClients::new(server.address(), 1)?;
        let filters = |client| (0..count).map(|number| filter(client, number)).collect();
        crowd.grow(SUBSCRIBERS, filters, interrupt)?;
        settled(&server, interrupt)
    };
    let (few, many) = (with(FILTERS_FEW)?, with(FILTERS_MANY)?);
    slope(few, many, SUBSCRIBERS * (FILTERS_MANY - FILTERS_FEW))
}

/// Bytes per additional item.
///
/// # Errors
///
/// If memory did not grow, which means that the items were not held.
fn slope(few: u64, many: u64, count: usize) -> Result<f64> {
    ensure!(
        many > few,
        "many take {many} bytes and few {few}: nothing is held"
    );
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    let each = (many - few) as f64 / count as f64;
    Ok(each)
}

/// Resident bytes once they are stable.
fn settled(server: &Server, interrupt: &Interrupt) -> Result<u64> {
    let deadline = Instant::now() + SETTLE_TIME;
    let mut readings = Readings::default();
    loop {
        interrupt.check()?;
        if Instant::now() > deadline {
            bail!(
                "the broker's memory does not settle in {} s",
                SETTLE_TIME.as_secs()
            );
        }
        thread::sleep(READ_EVERY);
        let bytes = server.resident_bytes()?;
        if readings.add(bytes) {
            return Ok(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slope_is_for_each_and_what_takes_nothing_has_none() {
        assert!((slope(1_000, 7_000, 10).unwrap() - 600.0).abs() < 1e-9);
        let text = slope(7_000, 7_000, 10).unwrap_err().to_string();
        assert!(text.contains("nothing is held"), "{text}");
    }
}
