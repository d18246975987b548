//! The tables that `perf scale` writes. `perf/SCALE.md` explains them.

use loadgen_report::document::{Document, Table};
use loadgen_report::units::Unit::{
    self, Bytes, BytesPerSecond, Count, Microseconds, PerSecond, Ratio,
};

use super::measured::{CONSUMERS, DEVICES, Measured, NODES};
use super::model::{Fleet, NODES_MAX, Projection, Resource};
use crate::fleet::sample::Sample;
use crate::fleet::threads::SHARDS;
use crate::machine::Machine;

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
    page.table(projection(fleet, measured));
    page.heading("Measured unit costs");
    page.paragraph(format!(
        "{NODES} nodes of {} shards served {DEVICES} devices and {CONSUMERS} consumers. {}",
        measured.shards,
        machine.summary()
    ));
    page.table(message_costs(measured));
    page.table(device_costs(measured));
    page.table(transport_costs(measured));
    page.markdown()
}

fn projection(fleet: Fleet, measured: &Measured) -> Table {
    let columns = measured.sessions.each_ref().map(|session| {
        measured.transports.map(|transport| Projection {
            fleet,
            measured,
            session,
            transport,
        })
    });
    let mut table = Table::new(
        "Projected|Clean sessions: TCP|TLS 1.3|QUIC|Replicated sessions: TCP|TLS 1.3|QUIC",
    );
    let mut row = |label: &str, cell: &dyn Fn(&Projection<'_>) -> String| {
        table.row(label, columns.iter().flatten().map(cell));
    };
    let count =
        |nodes: Option<u32>| nodes.map_or_else(|| format!("over {NODES_MAX}"), |it| it.to_string());
    row("Nodes", &|it| count(it.nodes()));
    row("Limited by", &|it| {
        if it.limit() == Resource::OtherThread {
            return format!("the {} thread", it.session.other_thread().0);
        }
        name(it.limit()).to_owned()
    });
    for resource in Resource::ALL {
        row(&format!("Nodes for {}", name(resource)), &|it| {
            count(it.nodes_for(resource))
        });
    }
    row("Nodes if the shards' imbalance is serial work", &|it| {
        count(it.nodes_if_serial())
    });
    row("Memory per node", &|it| {
        Bytes.format_option(it.nodes().map(|nodes| it.memory_bytes(nodes)))
    });
    row("Network traffic per node", &|it| {
        BytesPerSecond.format_option(it.nodes().map(|nodes| it.network_bytes_per_s(nodes)))
    });
    table
}

const fn name(resource: Resource) -> &'static str {
    match resource {
        Resource::Memory => "memory",
        Resource::BusiestShard => "the busiest shard",
        Resource::StoreWriter => "the store writer",
        Resource::OtherThread => "any other thread",
        Resource::AllCores => "total CPU time",
    }
}

fn message_costs(measured: &Measured) -> Table {
    let [clean, replicated] = &measured.sessions;
    let samples = [
        Some(&clean.paced),
        Some(&replicated.paced),
        replicated.saturated.as_ref(),
    ];
    let mut table = Table::new(
        "Per message of the cluster|Clean|Replicated|Replicated, 2 shards, writer saturated",
    );
    let mut row = |label: &str, unit: Unit, value: &dyn Fn(&Sample) -> f64| {
        table.row(label, samples.map(|it| unit.format_option(it.map(value))));
    };
    row("Rate", PerSecond, &|it| it.messages_per_s);
    row("CPU time of all threads", Microseconds, &|it| {
        it.threads.total()
    });
    row("Median shard thread", Microseconds, &|it| {
        it.threads.pool(SHARDS).median
    });
    for pool in replicated.paced.threads.pools() {
        let busiest = |it: &Sample| it.threads.pool(pool).busiest;
        if samples.into_iter().flatten().any(|it| busiest(it) >= 0.1) {
            row(&format!("Busiest {pool} thread"), Microseconds, &busiest);
        }
    }
    row(
        "Busiest thread to the median shard of its node",
        Ratio,
        &|it| it.threads.imbalance(),
    );
    row("Syncs per 1,000 messages", Count, &|it| it.syncs * 1e3);
    row("Client and cluster traffic", Bytes, &|it| it.network_bytes);
    table
}

fn device_costs(it: &Measured) -> Table {
    let mut table = Table::new("Per device|Memory");
    for (label, bytes) in [
        (
            "Clean session over TCP, on three nodes together",
            it.sessions[0].bytes,
        ),
        (
            "Replicated session over TCP, on three nodes together",
            it.sessions[1].bytes,
        ),
        (
            "Retained status of 64 bytes, on every node",
            it.status_bytes,
        ),
        ("Wildcard filter, on every other node", it.filter_bytes),
    ] {
        table.row(label, [Bytes.format(bytes)]);
    }
    table
}

fn transport_costs(measured: &Measured) -> Table {
    let (mut table, costs) = (
        Table::new("Added by the transport|TCP|TLS 1.3|QUIC"),
        measured.transports,
    );
    table.row(
        "Broker memory per connection",
        costs.map(|it| Bytes.format(it.broker_bytes)),
    );
    table.row(
        "Kernel memory per connection",
        costs.map(|it| Bytes.format(it.kernel_bytes)),
    );
    table.row(
        "CPU time per message",
        costs.map(|it| Microseconds.format(it.message_us)),
    );
    table
}
