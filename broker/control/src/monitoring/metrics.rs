//! All figures, as they are told to Prometheus and to others.
//!
//! Names are those of the engine's counters and gauges with `mqtt_` in front, dots as underscores
//! and, for counters, `_total` behind: `packets.publish.received` is
//! `mqtt_packets_publish_received_total`; `connections.count` is `mqtt_connections`. Figures of the
//! process have the names that Prometheus itself gives them.

mod access;
mod cluster;
pub(crate) mod emqx;
mod family;
mod gateways;
mod protobuf;
mod store;

use shard_engine::Durations;

use super::alarms::Alarm;
use crate::shards::{LoopMetrics, Snapshot};

pub use access::of_providers;
pub use cluster::of_cluster;
use family::Families;
pub use family::{Distribution, Family, Kind, Sample, SampleValue};
pub use protobuf::{PROTOBUF_TYPE, protobuf, wants_protobuf};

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

/// All figures in the text format 0.0.4.
#[must_use]
pub fn text(families: &[Family]) -> String {
    families.iter().map(ToString::to_string).collect()
}

/// All figures of a snapshot, shards added up.
#[must_use]
pub fn of_snapshot(snapshot: &Snapshot) -> Vec<Family> {
    let mut all = Families::default();
    for (name, help, value) in snapshot.counters().iter() {
        all.alone(&counter_name(name), Kind::Counter, help, value);
    }
    for (name, help, value) in snapshot.gauges().iter().chain(snapshot.most.highest()) {
        all.alone(&gauge_name(name), Kind::Gauge, help, value);
    }
    delays(snapshot, &mut all);
    shards(snapshot, &mut all);
    if let Some(figures) = &snapshot.store {
        store::write(figures, &mut all);
    }
    listeners(snapshot, &mut all);
    gateways::write(snapshot, &mut all);
    access::write(snapshot, &mut all);
    process(snapshot, &mut all);
    all.0
}

/// Alarms that are there.
#[must_use]
pub fn of_alarms(alarms: &[Alarm]) -> Family {
    let sample = |alarm: &Alarm| Sample {
        labels: vec![("name", alarm.name.to_string())],
        figure: SampleValue::Whole(1),
    };
    Family {
        name: "skein_alarm".to_owned(),
        kind: Kind::Gauge,
        help: "1 for each active alarm".to_owned(),
        samples: alarms.iter().map(sample).collect(),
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

fn delays(snapshot: &Snapshot, all: &mut Families) {
    let delays = snapshot.delays();
    for (name, about, times) in [
        (
            "skein_connect_seconds",
            "Time from accepting a connection to a successful CONNECT",
            &delays.connect,
        ),
        (
            "skein_delivery_seconds",
            "Time from receiving a message to handing it to a subscriber's connection",
            &delays.delivery,
        ),
        (
            "skein_ring_seconds",
            "Time from receiving a message to its arrival at another shard with subscribers",
            &delays.ring,
        ),
    ] {
        spread(name, about, times, all);
    }
}

fn spread(name: &str, about: &str, times: &Durations, all: &mut Families) {
    all.family(name, Kind::Histogram, about);
    let spread = Distribution::of(&times.up_to(), times.total(), times.sum(), times.steps());
    all.sample(&[], SampleValue::Distribution(spread));
}

fn shards(snapshot: &Snapshot, all: &mut Families) {
    let about = "1 if the shard responded in time";
    all.family("skein_shard_up", Kind::Gauge, about);
    for (index, shard) in snapshot.shards.iter().enumerate() {
        all.sample(&[("shard", &index.to_string())], shard.is_some());
    }
    let about = "Connections of the shard";
    all.family("skein_shard_connections", Kind::Gauge, about);
    for (index, shard) in snapshot.shards.iter().enumerate() {
        if let Some(shard) = shard {
            let connections = shard.gauges.connections;
            all.sample(&[("shard", &index.to_string())], connections);
        }
    }
    loops(snapshot, all);
    for (wanted, about) in PER_SHARD {
        let name = format!("skein_shard_{}_total", wanted.replace('.', "_"));
        all.family(name, Kind::Counter, about);
        for (index, shard) in snapshot.known() {
            let mut counters = shard.counters.iter();
            let found = counters.find(|(dotted, _, _)| *dotted == wanted);
            let found = found.map_or(0, |(_, _, value)| value);
            all.sample(&[("shard", &index.to_string())], found);
        }
    }
}

/// A counter of a shard's loop: name, meaning, and where it stands.
type LoopCounter = (&'static str, &'static str, fn(&LoopMetrics) -> u64);

const LOOPS: [LoopCounter; 9] = [
    (
        "skein_shard_turns_total",
        "Iterations of the shard's event loop",
        |figures| figures.turns,
    ),
    (
        "skein_shard_sleeps_total",
        "Event-loop iterations after which the shard was idle",
        |figures| figures.sleeps,
    ),
    (
        "skein_tls_handshakes_total",
        "TLS handshakes answered",
        |figures| figures.handshakes,
    ),
    (
        "skein_tls_handshakes_refused_total",
        "TLS handshakes refused because too many were pending",
        |figures| figures.handshakes_refused,
    ),
    (
        "skein_quic_handshakes_total",
        "QUIC handshakes started",
        |figures| figures.quic.handshakes,
    ),
    (
        "skein_quic_handshakes_failed_total",
        "QUIC handshakes that failed or timed out",
        |figures| figures.quic.handshakes_failed,
    ),
    (
        "skein_quic_handshakes_refused_total",
        "New QUIC connections refused because there were too many",
        |figures| figures.quic.handshakes_refused,
    ),
    (
        "skein_quic_retries_total",
        "QUIC Retry packets sent to validate a new client's address",
        |figures| figures.quic.retries,
    ),
    (
        "skein_quic_datagrams_dropped_total",
        "Datagrams dropped between shards; clients retransmit them",
        |figures| figures.quic.datagrams_dropped,
    ),
];

fn loops(snapshot: &Snapshot, all: &mut Families) {
    for (name, about, figure) in LOOPS {
        all.family(name, Kind::Counter, about);
        for (index, figures) in snapshot.loops.iter().enumerate() {
            all.sample(&[("shard", &index.to_string())], figure(figures));
        }
    }
    let about = "1 while the shard is overloaded and refuses new clients";
    all.family("skein_shard_overloaded", Kind::Gauge, about);
    for (index, figures) in snapshot.loops.iter().enumerate() {
        all.sample(&[("shard", &index.to_string())], figures.is_overloaded);
    }
    let about = "Duration of the shard's event-loop iterations (event-loop lag)";
    all.family("skein_shard_turn_seconds", Kind::Histogram, about);
    for (index, LoopMetrics { times, .. }) in snapshot.loops.iter().enumerate() {
        let spread = Distribution::of(&times.up_to, times.count, times.sum, &times.steps);
        all.sample(
            &[("shard", &index.to_string())],
            SampleValue::Distribution(spread),
        );
    }
}

fn listeners(snapshot: &Snapshot, all: &mut Families) {
    let about = "Current connections of the listener";
    all.family("skein_listener_connections", Kind::Gauge, about);
    for listener in &snapshot.node.listeners {
        let connections = u64::from(listener.door.connections());
        all.sample(&[("listener", &listener.name)], connections);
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
    for (name, about, value) in gauges {
        all.alone(name, Kind::Gauge, about, value);
    }
    let about = "CPU time, user and system";
    let cpu = process.cpu.as_secs_f64();
    all.alone("process_cpu_seconds_total", Kind::Counter, about, cpu);
    let about = "Version and node, always 1";
    all.family("skein_info", Kind::Gauge, about);
    let labels = [
        ("version", node.version),
        ("node", &*node.name),
        ("kernel", &*node.kernel),
    ];
    all.sample(&labels, true);
}
