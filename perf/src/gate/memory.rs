//! What idle connections and subscriptions cost the broker in resident memory.
//!
//! Each figure is the slope between a low and a high count, which excludes the broker's base
//! memory.

use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use loadgen_report::units::float;
use procfs_core::{FromRead, Meminfo};

use super::idle_clients::IdleClients;
use super::server;
use crate::interrupt::Interrupt;
use crate::memory::{READ_EVERY, Readings, resident_bytes};
use crate::process::Running;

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
pub(crate) enum MemoryItem {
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
pub(crate) fn measure(program: &Path, held: MemoryItem, interrupt: &Interrupt) -> Result<f64> {
    let exact = |client: usize, number: usize| format!("fleet/{client:06}/sensor/{number:04}");
    let wildcard = |client: usize, number: usize| format!("fleet/{client:06}/{number:04}/#");
    match held {
        MemoryItem::Connection => {
            connections(program, |_| Vec::new(), interrupt).map(|each| each.broker_bytes)
        }
        MemoryItem::ConnectionWithSubscription => {
            connection(program, interrupt).map(|each| each.broker_bytes)
        }
        MemoryItem::Subscription => subscriptions(program, exact, interrupt),
        MemoryItem::SubscriptionWithWildcard => subscriptions(program, wildcard, interrupt),
    }
}

/// The memory of an idle connection with one subscription.
pub(crate) fn connection(program: &Path, interrupt: &Interrupt) -> Result<Connection> {
    let filter = |client| vec![format!("fleet/{client:06}/sensor/0000")];
    connections(program, filter, interrupt)
}

/// Memory per connection, from readings of one broker with few and then many connections.
fn connections(
    program: &Path,
    filters: impl Fn(usize) -> Vec<String>,
    interrupt: &Interrupt,
) -> Result<Connection> {
    let server = server::start(program, interrupt)?;
    let mut clients = IdleClients::new(server.address, CONNECTING_MAX)?;
    let mut hold = |count| {
        clients.grow(count, &filters, interrupt)?;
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
    Ok(Meminfo::from_file("/proc/meminfo")?.slab)
}

/// Memory per subscription, from one broker with few and another with many per client.
///
/// Clients subscribe sequentially, because the order affects fragmentation: concurrent ones vary
/// the figure by 5 %.
fn subscriptions(
    program: &Path,
    filter: impl Fn(usize, usize) -> String,
    interrupt: &Interrupt,
) -> Result<f64> {
    let with = |count: usize| -> Result<u64> {
        let server = server::start(program, interrupt)?;
        let mut clients = IdleClients::new(server.address, 1)?;
        let filters = |client| (0..count).map(|number| filter(client, number)).collect();
        clients.grow(SUBSCRIBERS, filters, interrupt)?;
        settled(&server, interrupt)
    };
    let (few, many) = (with(FILTERS_FEW)?, with(FILTERS_MANY)?);
    slope(few, many, SUBSCRIBERS * (FILTERS_MANY - FILTERS_FEW))
}

/// Bytes per additional item. Fails if memory did not grow.
fn slope(few: u64, many: u64, count: usize) -> Result<f64> {
    ensure!(many > few, "memory did not grow: {few} to {many} bytes");
    Ok(float(many - few) / float(count as u64))
}

/// Resident bytes once they are stable.
fn settled(server: &Running, interrupt: &Interrupt) -> Result<u64> {
    let mut readings = Readings::default();
    interrupt.wait_for("stable memory", SETTLE_TIME, || {
        thread::sleep(READ_EVERY);
        let bytes = resident_bytes([server]);
        ensure!(bytes > 0, "the broker has exited:\n{}", server.log_tail());
        Ok(readings.add(bytes).then_some(bytes))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slope_is_per_item_and_must_be_positive() {
        assert!((slope(1_000, 7_000, 10).unwrap() - 600.0).abs() < 1e-9);
        let text = slope(7_000, 7_000, 10).unwrap_err().to_string();
        assert!(text.contains("did not grow"), "{text}");
    }
}
