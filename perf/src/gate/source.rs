//! Sources: measurements that each yield one or more figures.

use anyhow::Result;
use clap::ValueEnum;

use super::figure::{Figure, Kind};
use super::memory::{self, MemoryItem};
use super::pairs::Traffic;
use super::{allocated, callgrind, cluster, consumed, stored, system_calls};
use crate::bench::Bench;
use crate::build::Program;

/// A deliberate regression, to test that the gate fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum InjectedCost {
    /// One more allocation per operation
    Allocation,
    /// A thousand loop iterations per operation
    Work,
}

/// One measurement.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    /// The prefix of its figures' names.
    pub(crate) name: String,
    pub(crate) program: Program,
    /// Separated by spaces.
    arguments: String,
    /// The denominator of the unit, such as `message`.
    item: &'static str,
    method: Method,
}

/// What is counted, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Method {
    /// Heap bytes with this many items, as counted by the program.
    Allocated(u32),
    /// Table bytes for consumed messages beside the queues of offline sessions.
    BesideBacklog,
    /// Connections, frames and the spread of work in a cluster.
    Cluster,
    /// Resident bytes of the broker.
    Memory(MemoryItem),
    /// Instructions and allocations of a mix, under callgrind.
    Mix,
    /// Log bytes of three nodes for consumed messages.
    Replicated,
    /// Route queries between the shards of a broker.
    RouteQueries,
    /// System calls and log bytes for messages to an offline session.
    Stored,
    /// Log bytes for one message to many offline sessions.
    StoredForMany,
    /// System calls of the broker.
    SystemCalls(Traffic),
}

impl Source {
    /// `entry` is the name, followed by the program's arguments.
    pub(crate) fn new(entry: &str, item: &'static str, program: Program, method: Method) -> Self {
        let (name, arguments) = entry.split_once(' ').unwrap_or((entry, ""));
        Self {
            name: name.to_owned(),
            program,
            arguments: arguments.to_owned(),
            item,
            method,
        }
    }

    pub(crate) fn figures(&self) -> Vec<Figure> {
        let kinds: &[Kind] = match self.method {
            Method::Cluster => return cluster::figures(&self.name),
            Method::Mix => &[Kind::Instructions, Kind::Allocations],
            Method::Allocated(_) | Method::Memory(_) => &[Kind::Bytes],
            Method::RouteQueries => &[Kind::RouteQueries],
            Method::Stored => &[Kind::SystemCalls, Kind::LogBytes],
            Method::BesideBacklog => &[Kind::TableBytes],
            Method::Replicated | Method::StoredForMany => &[Kind::LogBytes],
            Method::SystemCalls(_) => &[Kind::SystemCalls],
        };
        let figure = |kind: &Kind| Figure::new(&self.name, *kind, self.item);
        kinds.iter().map(figure).collect()
    }

    /// The values of [`Self::figures`], in the same order. `plant` injects a regression, to test the gate.
    pub(crate) fn measure(&self, bench: &Bench, plant: Option<InjectedCost>) -> Result<Vec<f64>> {
        let (path, interrupt) = (bench.programs.path(self.program)?, &bench.interrupt);
        let arguments: Vec<_> = self.arguments.split_whitespace().collect();
        Ok(match self.method {
            Method::Allocated(items) => {
                vec![allocated::measure(path, &arguments, items, interrupt)?]
            }
            Method::BesideBacklog => vec![consumed::beside_backlog(bench)?],
            Method::Cluster => cluster::measure(bench)?,
            Method::Mix => {
                let injected = plant.map(|cost| match cost {
                    InjectedCost::Allocation => "allocation",
                    InjectedCost::Work => "work",
                });
                let arguments = [arguments, injected.into_iter().collect()].concat();
                let costs = callgrind::measure(path, &arguments, interrupt)?;
                vec![costs.instructions, costs.allocations]
            }
            Method::Memory(held) => vec![memory::measure(path, held, interrupt)?],
            Method::Replicated => vec![consumed::replicated(bench)?],
            Method::RouteQueries => vec![cluster::route_queries(bench)?],
            Method::Stored => stored::measure(path, interrupt)?.to_vec(),
            Method::StoredForMany => vec![stored::measure_for_many(path, interrupt)?],
            Method::SystemCalls(traffic) => vec![system_calls::measure(path, traffic, interrupt)?],
        })
    }
}
