//! The metrics for Prometheus and other exporters.
//!
//! Names are derived from the engine's counters and gauges: they get the prefix `mqtt_`, dots become underscores, and
//! counters get the suffix `_total`. So `packets.publish.received` is `mqtt_packets_publish_received_total`, and
//! `connections.count` is `mqtt_connections`. Process metrics have Prometheus's standard names.

mod access;
mod cluster;
pub(crate) mod emqx;
mod family;
mod gateways;
mod protobuf;
mod store;
mod streams;
mod tenants;

use shard_engine::Durations;

use super::alarms::Alarm;
use crate::shards::{LoopMetrics, Snapshot};

pub use access::of_providers;
pub use cluster::of_cluster;
pub use emqx::{dotted_counters, dotted_gauges};
use family::Families;
pub use family::{Distribution, Family, Kind, Sample, SampleValue};
pub use protobuf::{PROTOBUF_TYPE, protobuf, wants_protobuf};
pub use streams::of_streams;
pub(crate) use tenants::of_tenants;

/// The media type of [`text`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Counters that are also given for each shard, to see an imbalance between them.
const PER_SHARD: [(&str, &str); 4] = [
    (
        "messages.received",
        "Messages that the shard received from its clients",
    ),
    (
        "messages.sent",
        "Messages that the shard sent to its clients",
    ),
    (
        "messages.forward",
        "Messages that the shard forwarded to other shards and nodes",
    ),
    (
        "ring.full",
        "Times a publish on the shard waited because the queue to another shard was full",
    ),
];

/// Renders metrics in the Prometheus text format 0.0.4.
#[must_use]
pub fn text(families: &[Family]) -> String {
    families.iter().map(ToString::to_string).collect()
}

/// The metrics of a snapshot, summed over the shards.
#[must_use]
pub fn of_snapshot(snapshot: &Snapshot) -> Vec<Family> {
    let mut all = Families::default();
    for (name, help, value) in snapshot.counters().iter() {
        all.single(&counter_name(name), Kind::Counter, help, value);
    }
    for (name, help, value) in snapshot.gauges().iter().chain(snapshot.peaks.highest()) {
        all.single(&gauge_name(name), Kind::Gauge, help, value);
    }
    latencies(snapshot, &mut all);
    shards(snapshot, &mut all);
    if let Some(metrics) = &snapshot.store {
        store::write(metrics, &mut all);
    }
    listeners(snapshot, &mut all);
    gateways::write(snapshot, &mut all);
    access::write(snapshot, &mut all);
    process(snapshot, &mut all);
    usage(snapshot, &mut all);
    all.0
}

/// A gauge with one sample per active alarm.
#[must_use]
pub fn of_alarms(alarms: &[Alarm]) -> Family {
    let sample = |alarm: &Alarm| Sample {
        labels: vec![("name", alarm.name.to_string())],
        value: SampleValue::Integer(1),
    };
    Family {
        name: "skein_alarm".to_owned(),
        kind: Kind::Gauge,
        help: "1 for each active alarm".to_owned(),
        samples: alarms.iter().map(sample).collect(),
    }
}

/// The number of active critical alarms.
pub(crate) fn of_critical_alarms(count: usize) -> Family {
    Family {
        name: "skein_critical_alarms".to_owned(),
        kind: Kind::Gauge,
        help: "Active alarms with the severity critical".to_owned(),
        samples: vec![Sample {
            labels: Vec::new(),
            value: SampleValue::Integer(count as u64),
        }],
    }
}

/// The Prometheus name of a counter with this dotted name.
#[must_use]
pub fn counter_name(dotted: &str) -> String {
    format!("mqtt_{}_total", dotted.replace('.', "_"))
}

/// The Prometheus name of a gauge with this dotted name.
#[must_use]
pub fn gauge_name(dotted: &str) -> String {
    format!(
        "mqtt_{}",
        dotted
            .strip_suffix(".count")
            .unwrap_or(dotted)
            .replace('.', "_")
    )
}

fn latencies(snapshot: &Snapshot, all: &mut Families) {
    let latencies = snapshot.latencies();
    for (name, help, times) in [
        (
            "skein_connect_seconds",
            "Time from accepting a connection to a successful CONNECT",
            &latencies.connect,
        ),
        (
            "skein_delivery_seconds",
            "Time from receiving a message to handing it to a subscriber's connection",
            &latencies.delivery,
        ),
        (
            "skein_ring_seconds",
            "Time from receiving a message to its arrival at another shard with subscribers",
            &latencies.ring,
        ),
    ] {
        histogram(name, help, times, all);
    }
}

fn histogram(name: &str, help: &str, times: &Durations, all: &mut Families) {
    all.family(name, Kind::Histogram, help);
    let distribution = Distribution::of(&times.up_to(), times.total(), times.sum(), times.steps());
    all.sample(&[], SampleValue::Distribution(distribution));
}

fn shards(snapshot: &Snapshot, all: &mut Families) {
    let help = "1 if the shard responded in time";
    all.family("skein_shard_up", Kind::Gauge, help);
    for (index, shard) in snapshot.shards.iter().enumerate() {
        all.sample(&[("shard", &index.to_string())], shard.is_some());
    }
    let help = "Connections of the shard";
    all.family("skein_shard_connections", Kind::Gauge, help);
    for (index, shard) in snapshot.shards.iter().enumerate() {
        if let Some(shard) = shard {
            let connections = shard.gauges.connections;
            all.sample(&[("shard", &index.to_string())], connections);
        }
    }
    loops(snapshot, all);
    for (wanted, help) in PER_SHARD {
        let name = format!("skein_shard_{}_total", wanted.replace('.', "_"));
        all.family(name, Kind::Counter, help);
        for (index, shard) in snapshot.latest_reports() {
            let mut counters = shard.counters.iter();
            let found = counters.find(|(dotted, _, _)| *dotted == wanted);
            let found = found.map_or(0, |(_, _, value)| value);
            all.sample(&[("shard", &index.to_string())], found);
        }
    }
}

/// The name, help text and accessor of an event loop counter.
type LoopCounter = (&'static str, &'static str, fn(&LoopMetrics) -> u64);

const LOOPS: [LoopCounter; 9] = [
    (
        "skein_shard_turns_total",
        "Iterations of the shard's event loop",
        |metrics| metrics.turns,
    ),
    (
        "skein_shard_sleeps_total",
        "Event-loop iterations after which the shard was idle",
        |metrics| metrics.sleeps,
    ),
    (
        "skein_tls_handshakes_total",
        "TLS handshakes answered",
        |metrics| metrics.handshakes,
    ),
    (
        "skein_tls_handshakes_refused_total",
        "TLS handshakes refused because too many were pending",
        |metrics| metrics.handshakes_refused,
    ),
    (
        "skein_quic_handshakes_total",
        "QUIC handshakes started",
        |metrics| metrics.quic.handshakes,
    ),
    (
        "skein_quic_handshakes_failed_total",
        "QUIC handshakes that failed or timed out",
        |metrics| metrics.quic.handshakes_failed,
    ),
    (
        "skein_quic_handshakes_refused_total",
        "New QUIC connections refused because there were too many",
        |metrics| metrics.quic.handshakes_refused,
    ),
    (
        "skein_quic_retries_total",
        "QUIC Retry packets sent to validate a new client's address",
        |metrics| metrics.quic.retries,
    ),
    (
        "skein_quic_datagrams_dropped_total",
        "Datagrams dropped between shards; clients retransmit them",
        |metrics| metrics.quic.datagrams_dropped,
    ),
];

fn loops(snapshot: &Snapshot, all: &mut Families) {
    for (name, help, value) in LOOPS {
        all.family(name, Kind::Counter, help);
        for (index, metrics) in snapshot.loops.iter().enumerate() {
            all.sample(&[("shard", &index.to_string())], value(metrics));
        }
    }
    let help = "1 while the shard is overloaded and refuses new clients";
    all.family("skein_shard_overloaded", Kind::Gauge, help);
    for (index, metrics) in snapshot.loops.iter().enumerate() {
        all.sample(&[("shard", &index.to_string())], metrics.is_overloaded);
    }
    let help = "Duration of the shard's event-loop iterations (event-loop lag)";
    all.family("skein_shard_turn_seconds", Kind::Histogram, help);
    for (index, LoopMetrics { times, .. }) in snapshot.loops.iter().enumerate() {
        let distribution = Distribution::of(&times.up_to, times.count, times.sum, &times.steps);
        all.sample(
            &[("shard", &index.to_string())],
            SampleValue::Distribution(distribution),
        );
    }
}

fn listeners(snapshot: &Snapshot, all: &mut Families) {
    let help = "Current connections of the listener";
    all.family("skein_listener_connections", Kind::Gauge, help);
    for listener in &snapshot.node.listeners {
        let connections = u64::from(listener.limiter.connections());
        all.sample(&[("listener", &listener.name)], connections);
    }
}

fn usage(snapshot: &Snapshot, all: &mut Families) {
    let help = "Used share of the limit on connections, memory, disk, session queues or the fullest buffer of an action";
    all.family("skein_usage_percent", Kind::Gauge, help);
    for usage in &snapshot.usage {
        if let Some(percent) = usage.percent() {
            all.sample(&[("resource", usage.resource.name())], percent);
        }
    }
}

fn process(snapshot: &Snapshot, all: &mut Families) {
    let (node, process) = (&snapshot.node, &snapshot.process);
    let started = node.started.duration_since(std::time::UNIX_EPOCH);
    let started = started.unwrap_or_default().as_secs_f64();
    let gauges: [(_, _, SampleValue); 6] = [
        (
            "process_start_time_seconds",
            "Start time of the process, in seconds since the Unix epoch",
            started.into(),
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory",
            process.resident_bytes.into(),
        ),
        (
            "process_open_fds",
            "Open file descriptors",
            process.open_files.into(),
        ),
        (
            "process_max_fds",
            "Maximum number of open file descriptors",
            node.open_files_max.into(),
        ),
        (
            "skein_uptime_seconds",
            "Uptime of the process",
            snapshot.uptime().as_secs_f64().into(),
        ),
        (
            "skein_ready",
            "1 if the broker is ready to accept clients",
            snapshot.ready.into(),
        ),
    ];
    for (name, help, value) in gauges {
        all.single(name, Kind::Gauge, help, value);
    }
    let help = "CPU time, user and system";
    let cpu = process.cpu.as_secs_f64();
    all.single("process_cpu_seconds_total", Kind::Counter, help, cpu);
    let help = "Version and node, always 1";
    all.family("skein_info", Kind::Gauge, help);
    let labels = [
        ("version", node.version),
        ("node", &*node.name),
        ("kernel", &*node.kernel),
    ];
    all.sample(&labels, true);
}
