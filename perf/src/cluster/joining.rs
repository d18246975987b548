//! The time for a joining node to learn the cluster's filters.

use std::time::Instant;

use anyhow::Result;

use super::nodes::{Kind, Nodes};
use crate::gate::IdleClients;
use crate::interrupt::Interrupt;

/// Filters of one client.
const FILTERS_EACH: u32 = 10_000;

/// Clients that subscribe at the same time.
const CLIENTS_AT_ONCE: usize = 10;

/// Seconds from when the new node was ready until it knew all filters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Joining {
    pub(super) filters: u32,
    pub(super) seconds: f64,
}

/// Joins a node to one that has `filters` exact filters.
///
/// # Errors
///
/// If a node fails.
pub(super) fn measure(kind: Kind<'_>, filters: u32, interrupt: &Interrupt) -> Result<Joining> {
    let mut nodes = Nodes::new(kind, interrupt)?;
    nodes.start()?;
    let mut crowd = IdleClients::new(nodes.running[0].address, CLIENTS_AT_ONCE)?;
    let clients = usize::try_from(filters.div_ceil(FILTERS_EACH))?;
    let of = |client: usize| {
        let first = u32::try_from(client)
            .unwrap_or(u32::MAX)
            .saturating_mul(FILTERS_EACH);
        let numbers = first..filters.min(first.saturating_add(FILTERS_EACH));
        numbers
            .map(|number| format!("fleet/r{}/dev{number}/state", number % 7))
            .collect()
    };
    crowd.grow(clients, of, interrupt)?;
    nodes.start()?;
    let ready = Instant::now();
    nodes.await_convergence(filters)?;
    let seconds = ready.elapsed().as_secs_f64();
    eprintln!("{filters} filters are known to a new node after {seconds:.1} s");
    Ok(Joining { filters, seconds })
}
