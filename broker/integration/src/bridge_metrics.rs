//! The metrics of bridges for monitoring systems.

use broker_connectors::{Bridges, Metrics, Role, Status};
use broker_control::BridgeBacklog;
use broker_control::metrics::{Family, Kind, Sample};

/// Name, help text, and the function that reads the value. A counter's name ends in `_total`.
type Series = (&'static str, &'static str, fn(&Metrics) -> u64);

const ACTIONS: &[Series] = &[
    ("matched_total", "Rule outputs given to the action", |it| {
        it.matched
    }),
    (
        "success_total",
        "Messages that the target confirmed",
        |it| it.success,
    ),
    (
        "failed_total",
        "Messages that were rejected or could not be rendered",
        |it| it.failed,
    ),
    (
        "dropped_total",
        "Messages dropped at a full buffer or after request_ttl",
        |it| it.dropped,
    ),
    (
        "retried_total",
        "Messages that needed at least one retry",
        |it| it.retried,
    ),
    ("dead_letters", "Messages in the dead-letter queue", |it| {
        it.dead_letters
    }),
    (
        "dead_letters_bytes",
        "Size of the dead-letter queue",
        |it| it.dead_letters_bytes,
    ),
    (
        "dead_letters_dropped_total",
        "Messages dropped from the dead-letter queue at its size or age limit",
        |it| it.dead_letters_dropped,
    ),
    ("queuing", "Messages that wait in the buffer", |it| {
        it.queuing
    }),
    ("queuing_bytes", "Size of the buffer", |it| it.queuing_bytes),
    ("inflight", "Messages that await a response", |it| {
        it.inflight
    }),
];

const SOURCES: &[Series] = &[("received_total", "Messages passed to rules", |it| {
    it.received
})];

pub(crate) fn backlog(bridges: &Bridges) -> BridgeBacklog {
    let mut backlog = BridgeBacklog::default();
    bridges.for_each_buffer(|id, it, capacity| {
        backlog.add(id, it.queuing + it.inflight, it.queuing_bytes, capacity);
    });
    backlog
}

pub(crate) fn families(bridges: &Bridges) -> Vec<Family> {
    let mut up = Family {
        name: "skein_bridge_up".to_owned(),
        kind: Kind::Gauge,
        help: "1 while an enabled connector, action or source is connected".to_owned(),
        samples: Vec::new(),
    };
    let mut families = Vec::new();
    for (role, series) in [
        (Role::Connector, &[][..]),
        (Role::Action, ACTIONS),
        (Role::Source, SOURCES),
    ] {
        let reports = bridges.reports(role);
        up.samples.extend(
            reports
                .iter()
                .filter(|it| it.is_enabled)
                .map(|report| Sample {
                    labels: vec![("role", role.name().to_owned()), ("id", report.id.clone())],
                    value: u64::from(report.status == Status::Connected).into(),
                }),
        );
        for (name, help, value) in series {
            let samples = reports.iter().map(|report| Sample {
                labels: vec![("id", report.id.clone())],
                value: value(&report.metrics).into(),
            });
            families.push(Family {
                name: format!("skein_{}_{name}", role.name()),
                kind: if name.ends_with("_total") {
                    Kind::Counter
                } else {
                    Kind::Gauge
                },
                help: (*help).to_owned(),
                samples: samples.collect(),
            });
        }
    }
    families.push(up);
    families.retain(|family| !family.samples.is_empty());
    families
}
