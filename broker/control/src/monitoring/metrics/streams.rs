//! The metrics of streams and queues. Every node reports the values of the whole cluster.

use shard_engine::{StreamDefinition, StreamStats, dead_letter_owner};
use store_model::UnixMillis;

use super::family::{Families, Family, Kind};

/// The name, help text and accessor of a metric.
type Series = (
    &'static str,
    &'static str,
    fn(&StreamStats, UnixMillis) -> u64,
);

const SERIES: [Series; 10] = [
    ("messages", "Stored messages (depth)", |it, _| it.messages),
    ("bytes", "Size of the stored messages", |it, _| it.bytes),
    (
        "oldest_age_seconds",
        "Age of the oldest stored message, 0 if there is none",
        |it, now| {
            if it.messages == 0 {
                0
            } else {
                now.0.saturating_sub(it.oldest.0) / 1000
            }
        },
    ),
    ("readers", "Connected readers or consumers", |it, _| {
        it.readers
    }),
    (
        "lag_messages",
        "Backlog of the slowest reader, also an offline one, or messages that wait for a consumer",
        |it, _| it.lag,
    ),
    (
        "unsettled_messages",
        "Messages that consumers have not acknowledged yet",
        |it, _| it.unsettled,
    ),
    ("appended_total", "Messages ever stored", |it, _| it.next),
    (
        "dropped_total",
        "Messages deleted by retention, and QoS 0 messages that an overloaded store did not take",
        |it, _| it.dropped,
    ),
    (
        "redeliveries_total",
        "Failed deliveries after which the message was queued again",
        |it, _| it.redeliveries,
    ),
    (
        "dead_letters_total",
        "Messages that reached the delivery limit",
        |it, _| it.dead_letters,
    ),
];

/// The metrics of `streams`. One whose entry in `stats` is `None` has only `skein_stream_up`.
#[must_use]
pub fn of_streams(
    streams: &[StreamDefinition],
    stats: &[Option<StreamStats>],
    now: UnixMillis,
) -> Vec<Family> {
    let mut all = Families::default();
    let help = "Messages in the dead-letter queue";
    all.family("skein_stream_stored_dead_letters", Kind::Gauge, help);
    let mut declared = Vec::new();
    for (stream, stats) in streams.iter().zip(stats) {
        match (dead_letter_owner(&stream.name), stats) {
            (Some(name), Some(stats)) => {
                all.sample(&[("name", name), ("type", "queue")], stats.messages);
            }
            (Some(_), None) => {}
            (None, _) => declared.push((stream, stats)),
        }
    }
    let help = "1 if the leader of the stream or queue responded in time";
    all.family("skein_stream_up", Kind::Gauge, help);
    for (stream, stats) in &declared {
        all.sample(&labels(stream), stats.is_some());
    }
    for (name, help, value) in SERIES {
        let kind = if name.ends_with("_total") {
            Kind::Counter
        } else {
            Kind::Gauge
        };
        all.family(format!("skein_stream_{name}"), kind, help);
        for (stream, stats) in &declared {
            if let Some(stats) = stats {
                all.sample(&labels(stream), value(stats, now));
            }
        }
    }
    all.0.retain(|family| !family.samples.is_empty());
    all.0
}

fn labels(stream: &StreamDefinition) -> [(&'static str, &str); 2] {
    let kind = stream.queue.as_ref().map_or("stream", |_| "queue");
    [("name", &*stream.name), ("type", kind)]
}
