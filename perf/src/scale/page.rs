//! The tables that `perf scale` writes. `perf/SCALE.md` explains them.

use loadgen_report::document::{Document, Table};
use loadgen_report::units::Unit::{Bytes, BytesPerSecond, Count, Microseconds, PerSecond, Share};

use super::measured::Measured;
use super::model::{
    AS_PUBLISHED, Costs, Fleet, HEADROOM, NODES_MAX, Projection, RESOURCES, Resource, WITH_ERRORS,
};
use super::series::{Series, shard_time};
use super::writer::Point;
use crate::machine::Machine;

/// The nodes that served clients in EMQ's test.
const REPLICANTS: u32 = 20;

/// A table with a column for each set of costs.
struct Columns<'a> {
    table: Table,
    fleet: Fleet,
    costs: &'a [Costs],
}

/// The page in Markdown.
pub(super) fn write(fleet: Fleet, measured: &Measured, machine: &Machine) -> String {
    let devices = Count.format(fleet.devices);
    let mut page = Document::new(&format!("A projection for {devices} devices"));
    page.paragraph(format!(
        "This is a projection, not a test: perf/SCALE.md has its method and the limits that it \
         ignores. The fleet publishes {} messages per second. A machine has {} cores, {} shards and {}.",
        Count.format(fleet.messages_per_s),
        fleet.cores,
        fleet.shards(),
        Bytes.format(fleet.memory_bytes)
    ));
    for failure in &measured.failures {
        page.paragraph(format!(
            "Columns are missing, because a measurement failed: {failure}"
        ));
    }
    let all = [&measured.pairs[..], &measured.fleet].concat();
    page.heading("Nodes");
    page.table(nodes(fleet, &all));
    page.heading("EMQ's workload");
    page.table(pairs(fleet, &measured.pairs));
    page.heading("A replicated fleet");
    page.table(replicated(fleet, measured));
    page.heading("Measured unit costs");
    page.paragraph(machine.summary());
    page.table(unit_costs(fleet, &all));
    page.table(samples(&measured.series));
    page.table(writer(&measured.writer));
    page.markdown()
}

/// The nodes that the store's writer needs, and its samples.
pub(super) fn writer_only(fleet: Fleet, costs: &Costs, points: &[Point]) -> String {
    let nodes = Projection { fleet, costs }.nodes(&[Resource::SerialThread], HEADROOM);
    let table = writer(points).markdown();
    format!("{table}\nNodes for the store's writer: {}\n", count(nodes))
}

impl<'a> Columns<'a> {
    fn new(heading: &'static str, fleet: Fleet, costs: &'a [Costs]) -> Self {
        let table = Table::new(heading).columns(costs.iter().map(|it| it.title));
        Self {
            table,
            fleet,
            costs,
        }
    }

    /// Begins with the rows that both workloads have.
    fn projected(fleet: Fleet, costs: &'a [Costs]) -> Self {
        let mut columns = Self::new("Projected", fleet, costs);
        columns.sized_row("Memory per node", |it, nodes| {
            Bytes.format(it.memory_bytes(nodes))
        });
        columns.sized_row("Rate of the busiest shard", |it, nodes| {
            PerSecond.format(it.shard_share(nodes) * fleet.messages_per_s)
        });
        columns.sized_row("Its CPU usage", |it, nodes| {
            Share.format(it.shard_utilization(nodes))
        });
        columns.sized_row("Rate of a node", |it, nodes| {
            PerSecond.format(it.node_rate(nodes))
        });
        columns.sized_row(
            "CPU usage of its busiest other thread",
            |it, nodes| match it.busiest_serial(nodes) {
                Some((name, share)) => format!("{name}, {}", Share.format(share)),
                None => "-".to_owned(),
            },
        );
        columns
    }

    fn row(&mut self, label: &str, cell: impl Fn(&Projection<'_>) -> String) {
        let fleet = self.fleet;
        let cells = self
            .costs
            .iter()
            .map(|costs| cell(&Projection { fleet, costs }));
        self.table.row(label, cells);
    }

    /// A row about the cluster of the projected size.
    fn sized_row(&mut self, label: &str, cell: impl Fn(&Projection<'_>, u32) -> String) {
        self.row(label, |it| {
            let nodes = it.nodes(&RESOURCES, HEADROOM);
            nodes.map_or_else(|| "-".to_owned(), |nodes| cell(it, nodes))
        });
    }
}

fn count(nodes: Option<u32>) -> String {
    nodes.map_or_else(|| format!("over {NODES_MAX}"), |it| it.to_string())
}

fn nodes(fleet: Fleet, costs: &[Costs]) -> Table {
    let mut columns = Columns::new("Projected", fleet, costs);
    columns.row("Nodes", |it| count(it.nodes(&RESOURCES, HEADROOM)));
    columns.row("Range", |it| {
        let ends = [AS_PUBLISHED, WITH_ERRORS].map(|limits| count(it.nodes(&RESOURCES, limits)));
        ends.join(" to ")
    });
    let names = [
        "memory",
        "the shards",
        "the busiest other thread",
        "flushes and compactions",
    ];
    for (resource, name) in RESOURCES.into_iter().zip(names) {
        columns.row(&format!("Nodes for {name}"), |it| {
            if resource == Resource::Compaction && it.costs.table_us.is_none() {
                return "-".to_owned();
            }
            count(it.nodes(&[resource], HEADROOM))
        });
    }
    columns.table
}

fn pairs(fleet: Fleet, costs: &[Costs]) -> Table {
    let mut columns = Columns::projected(fleet, costs);
    columns.row(&format!("Memory on each of {REPLICANTS} nodes"), |it| {
        Bytes.format(it.memory_bytes(REPLICANTS))
    });
    columns.row(&format!("CPU usage on each of {REPLICANTS} nodes"), |it| {
        Share.format(it.shard_utilization(REPLICANTS))
    });
    columns.table
}

fn replicated(fleet: Fleet, measured: &Measured) -> Table {
    let mut columns = Columns::projected(fleet, &measured.fleet);
    columns.row("Users and ACL rules on each node's disk", |_| {
        Bytes.format(fleet.devices * measured.access_bytes)
    });
    columns.row("Traffic between zones: messages", |_| {
        BytesPerSecond.format(fleet.messages_per_s * measured.message_link_bytes)
    });
    columns.row("Traffic between zones: keep-alives", |it| {
        BytesPerSecond.format(it.pings_per_s() * measured.ping_link_bytes)
    });
    let statuses =
        |it: &Projection<'_>, nodes| format!("{:.0} million", it.statuses_max(nodes) / 1e6);
    columns.sized_row("Retained statuses that fit", statuses);
    columns.row(&format!("The same with {NODES_MAX} nodes"), |it| {
        statuses(it, NODES_MAX)
    });
    columns.table
}

fn unit_costs(fleet: Fleet, costs: &[Costs]) -> Table {
    let mut columns = Columns::new("Cost", fleet, costs);
    columns.row("Fixed CPU usage of a shard", |it| {
        Share.format(it.costs.shard.utilization(0.0))
    });
    columns.row("Shard time per message", |it| {
        Microseconds.format(it.costs.shard.message_us)
    });
    columns.row("Shard time per ping", |it| {
        Microseconds.format(it.costs.ping_us)
    });
    for (at, label) in ["Flushes per message", "Compactions per message"]
        .into_iter()
        .enumerate()
    {
        columns.row(label, |it| {
            Microseconds.format_option(it.costs.table_us.map(|times| times[at]))
        });
    }
    columns.row("Session, with all copies", |it| {
        Bytes.format(it.costs.session_bytes)
    });
    columns.row("Kernel socket", |it| Bytes.format(it.costs.socket_bytes));
    columns.row("Filters per device, on every node", |it| {
        Bytes.format(it.costs.filter_bytes)
    });
    columns.row("Retained status, on every node", |it| {
        Bytes.format(it.costs.status_bytes)
    });
    columns.table
}

fn writer(points: &[Point]) -> Table {
    let mut table =
        Table::new("Rate of a node|Copies per sync|Writer's time per message|Its CPU usage");
    for point in points {
        let cells = [
            Count.format(point.copies_per_sync),
            Microseconds.format(point.message_us),
            Share.format(point.us_per_s() / 1e6),
        ];
        table.row(PerSecond.format(point.messages_per_s), cells);
    }
    table
}

fn samples(all: &[Series]) -> Table {
    let mut table = Table::new(
        "Sample|Shards|Rate per shard|CPU usage of a shard|Fitted|All threads, per message|Cores used",
    );
    for series in all {
        for sample in &series.samples {
            let rate = sample.messages_per_s / f64::from(series.shards);
            let cells = [
                series.shards.to_string(),
                PerSecond.format(rate),
                Share.format(rate * shard_time(&sample.threads) / 1e6),
                Share.format(series.shard().utilization(rate)),
                Microseconds.format(sample.threads.total()),
                format!(
                    "{:.2}",
                    sample.threads.total() * sample.messages_per_s / 1e6
                ),
            ];
            table.row(series.title, cells);
        }
    }
    table
}
