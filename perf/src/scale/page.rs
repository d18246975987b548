//! The page that `perf scale` writes.

use std::fmt::Write as _;

use loadgen_report::units::Unit;

use super::measured::{Cluster, Measured};
use super::model::{Fleet, Plan, Transport};
use crate::machine::Machine;

/// The page in Markdown.
pub(super) fn write(fleet: Fleet, measured: &Measured, machine: &Machine) -> String {
    let mut text = String::new();
    let (devices, messages) = (
        Unit::Count.format(fleet.devices),
        Unit::Count.format(fleet.messages_per_s),
    );
    let (cores, memory) = (fleet.cores, Unit::Bytes.format(fleet.memory_bytes));
    // Writing to a String cannot fail.
    _ = writeln!(
        text,
        "# A fleet of {devices} devices\n\n\
         Each device has a connection and a subscription of its own. {messages} messages of 256 bytes are published in a \
         second, QoS 1, each for another device, which is on any node. Machines have {cores} cores and {memory}.\n\n\
         Made by `cargo run --release -p perf -- scale`. What stands in the first table is projected from the second, \
         which was measured.\n"
    );
    plans(&mut text, fleet, measured);
    _ = writeln!(
        text,
        "\nThe last column is what its makers published of a test with machines of 64 cores and 128 GiB: 100 million \
         connections, and half a million messages in a second.\n\n\
         A quarter of the memory and two fifths of the processors stay free, for when a node fails and for waves. With one \
         node down, the brokers stay below 80 % of the default `node.max_memory`, where they would refuse sessions. The memory \
         of a replicated session includes the stores' write buffers, which stop growing in a large fleet. Not in the \
         projection: queues of clients that are away, the network cards' interrupts, and what a wave of messages at the same \
         moment takes beyond the average.\n"
    );
    figures(&mut text, measured);
    session_figures(&mut text, measured);
    shard_figures(&mut text, measured);
    cluster_figures(&mut text, &measured.cluster);
    let lines = machine.lines();
    let lines = lines
        .iter()
        .take(5)
        .map(|(name, value)| format!("{name}: {value}"));
    _ = writeln!(
        text,
        "\nMeasured on: {}.",
        lines.collect::<Vec<_>>().join(", ")
    );
    text
}

fn plans(text: &mut String, fleet: Fleet, measured: &Measured) {
    let transports = [Transport::Tcp, Transport::Tls, Transport::Quic];
    let plans = [false, true].map(|is_replicated| {
        let fleet = Fleet {
            is_replicated,
            ..fleet
        };
        transports.map(|transport| fleet.plan(measured, transport))
    });
    text.push_str("| projected | clean sessions: TCP | TLS 1.3 | QUIC ");
    text.push_str(
        "| replicated sessions: TCP | TLS 1.3 | QUIC | EMQX 5.0 without TLS, published |\n",
    );
    text.push_str("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |\n");
    // What the makers of EMQX published of their test: "Reaching 100M MQTT connections with EMQX 5.0", May 2022.
    let mut row = |name: &str, value: &dyn Fn(&Plan) -> String, emqx: &str| {
        let cells: Vec<_> = plans.iter().flatten().map(value).collect();
        _ = writeln!(text, "| {name} | {} | {emqx} |", cells.join(" | "));
    };
    row(
        "nodes",
        &|plan| plan.nodes.to_string(),
        "23, of which 20 had clients",
    );
    let memory = |plan: &Plan| Unit::Bytes.format(plan.memory_bytes);
    row("memory used on a node", &memory, "113 GiB");
    let process = |plan: &Plan| Unit::Bytes.format(plan.process_bytes);
    row("of that, by the broker", &process, "");
    let processors = |plan: &Plan| Unit::Share.format(plan.cores / fleet.cores);
    row("processors used on a node", &processors, "97 % in waves");
    let links = |plan: &Plan| Unit::BytesPerSecond.format(plan.link_bytes_per_s);
    row(
        "sent to other nodes by each",
        &links,
        "none: publisher and subscriber of each pair were on the same node",
    );
    let reconnect = |plan: &Plan| Unit::Seconds.format(plan.reconnect_s);
    row("all devices connect anew within", &reconnect, "1 h 45 min");
}

fn figures(text: &mut String, measured: &Measured) {
    text.push_str("| measured | |\n| --- | ---: |\n");
    let mut row = |name: &str, unit: Unit, value: f64| {
        _ = writeln!(text, "| {name} | {} |", unit.format(value));
    };
    let (bytes, count, time) = (Unit::Bytes, Unit::Count, Unit::Microseconds);
    let (connection, message) = (measured.connection, measured.forwarding);
    row(
        "idle connection with a subscription: the broker",
        bytes,
        connection.broker_bytes,
    );
    row(
        "the same: the kernel, for a TCP connection",
        bytes,
        connection.kernel_bytes,
    );
    row("TLS adds", bytes, measured.tls_bytes);
    row(
        "QUIC adds, and needs nothing of the kernel",
        bytes,
        measured.quic_bytes,
    );
    row(
        "connects in a second of processor time: TCP",
        count,
        measured.connects_per_cpu_s,
    );
    row(
        "the same: TLS, whole handshakes",
        count,
        measured.tls_connects_per_cpu_s,
    );
    row(
        "the same: QUIC, whole handshakes",
        count,
        measured.quic_connects_per_cpu_s,
    );
    row(
        "a message that comes alone and stays on its node: processor time",
        time,
        message.local.cpu_us,
    );
    row(
        "the same to another node: processor time of both",
        time,
        message.remote.cpu_us,
    );
    row(
        "the same: bytes between nodes, with all headers",
        bytes,
        message.link_bytes(),
    );
}

fn session_figures(text: &mut String, measured: &Measured) {
    let mut row = |name: &str, unit: Unit, value: f64| {
        _ = writeln!(text, "| {name} | {} |", unit.format(value));
    };
    let (time, message) = (Unit::Microseconds, measured.replicated_message);
    for (kind, device) in [
        ("clean", measured.clean),
        ("replicated", measured.replicated),
    ] {
        let name = format!("a connected device with a {kind} session: memory of three nodes");
        row(&name, Unit::Bytes, device.bytes);
        row(
            "the same: processor time to connect and subscribe",
            time,
            device.connect_s * 1e6,
        );
    }
    row(
        "a message between replicated sessions: processor time of three nodes",
        time,
        message.cpu_us,
    );
    row(
        "the same: bytes on the network, with the clients'",
        Unit::Bytes,
        message.network_bytes,
    );
}

fn shard_figures(text: &mut String, measured: &Measured) {
    let rows = [
        (
            "a message that comes alone: processor time with two shards, against one",
            measured.two_shards,
        ),
        (
            "the same: instructions with a shard on each core, against two",
            measured.all_shards,
        ),
        (
            "the same: the factor that the projection applies for shards",
            measured.shards_factor(),
        ),
    ];
    for (name, ratio) in rows {
        _ = writeln!(text, "| {name} | {ratio:.2}x |");
    }
}

fn cluster_figures(text: &mut String, cluster: &Cluster) {
    let mut row = |name: &str, unit: Unit, value: f64| {
        _ = writeln!(text, "| {name} | {} |", unit.format(value));
    };
    let count = |value| Unit::Count.format(value);
    let (bytes, time) = (Unit::Bytes, Unit::Nanoseconds);
    let (filters, nodes) = (count(cluster.filters), count(cluster.filters_nodes));
    let name = format!("a filter of another node, with {filters} of {nodes} nodes known");
    row(&name, bytes, cluster.filter_bytes);
    row(
        "the same: looking up who wants a topic",
        time,
        cluster.look_up_ns,
    );
    row("the same: one more filter", time, cluster.change_ns);
    let nodes = count(cluster.gossip_nodes);
    let name = format!("gossip of {nodes} nodes, simulated, 1 % of datagrams lost: each sends");
    row(&name, Unit::BytesPerSecond, cluster.gossip_bytes_per_s);
    row(
        "the same: until all know that one is dead",
        Unit::Seconds,
        cluster.gossip_death_s,
    );
    row(
        "the same: taken for dead wrongly in ten minutes",
        Unit::Count,
        cluster.gossip_wrong_deaths,
    );
}
