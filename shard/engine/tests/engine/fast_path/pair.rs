//! Two brokers, with and without the fast path, and the comparison of their output.

use regex::Regex;
use shard_engine::{Counters, RewriteAction, RewriteRule, Settings};
use shard_session::Rate;
use wire_message::TopicFilter;
use wire_mqtt::PacketType;

use super::super::harness::{Broker, Client, packets};

/// The brokers under comparison. A [`Client`] is valid for both.
pub(super) struct Pair {
    pub(super) fast: Broker,
    pub(super) general: Broker,
    /// Identifies the run and its current step in failure messages.
    pub(super) context: String,
}

impl Pair {
    pub(super) fn new(settings: Settings, shards: usize) -> Self {
        Self {
            general: Broker::with(without_fast_path(settings.clone()), shards),
            fast: Broker::with(settings, shards),
            context: String::new(),
        }
    }

    /// Applies an input to both brokers.
    pub(super) fn apply<T>(&mut self, input: impl Fn(&mut Broker) -> T) -> T {
        input(&mut self.general);
        input(&mut self.fast)
    }

    /// Asserts that both brokers have sent a client the same bytes, and takes them.
    ///
    /// The fast path sends the acknowledgements for one read together, after the deliveries that the read causes to the same
    /// client. MQTT does not order those two kinds relative to each other. Every other pair of packets must keep its order.
    pub(super) fn take_equal_bytes(&mut self, client: Client) -> Vec<u8> {
        let context = &self.context;
        assert_eq!(
            self.fast.is_closed(client),
            self.general.is_closed(client),
            "{context}: whether {client:?} is closed"
        );
        let (fast, general) = (
            self.fast.take_bytes(client),
            self.general.take_bytes(client),
        );
        let publishes = PacketType::Publish as u8..=PacketType::Publish as u8;
        let acks = PacketType::Puback as u8..=PacketType::Pubcomp as u8;
        for skipped in [publishes, acks] {
            let is_compared = |packet: &&[u8]| !skipped.contains(&(packet[0] >> 4));
            let mut expected = packets(&general).filter(is_compared);
            for actual in packets(&fast).filter(is_compared).map(Some).chain([None]) {
                let expected = expected.next();
                assert!(
                    actual == expected,
                    "{context}: {client:?} received\n   fast: {}\ngeneral: {}",
                    describe(actual),
                    describe(expected)
                );
            }
        }
        fast
    }

    /// Asserts that the counters and gauges agree, summed over the shards.
    pub(super) fn assert_equal_metrics(&self) {
        let metrics = |broker: &Broker| {
            let mut gauges = shard_engine::Gauges::default();
            for engine in &broker.engines {
                gauges.add(&engine.gauges());
            }
            let counters = total_counters(broker);
            counters.iter().chain(gauges.iter()).collect::<Vec<_>>()
        };
        let both = metrics(&self.fast).into_iter().zip(metrics(&self.general));
        for ((name, _, fast), (_, _, general)) in both {
            assert!(
                metric_agrees(name, fast, general),
                "{}: {name} is {fast} with the fast path, {general} without",
                self.context
            );
        }
    }
}

/// Metrics must be equal, except for those that measure the broker's own work.
fn metric_agrees(name: &str, fast: u64, general: u64) -> bool {
    match name {
        // The fast path caches the route of a QoS 0 topic only if it repeats, and may guess it instead of asking other shards.
        "route.cache_hit" | "route.cache_miss" | "routes.count"
        // An estimate that divides a message's size by its reference count, and the paths hold different references.
        | "waiting.bytes" => true,
        // A guess may forward a message to a shard without a subscriber.
        "messages.forward" => fast >= general,
        // Of consecutive retained messages on one topic, the fast path stores only the last.
        "store.operations" => fast <= general,
        _ => fast == general,
    }
}

/// Adds a rewrite rule that matches no topic, which disables the fast path for publishes, and a rate limit that is never
/// reached, which disables it for acknowledgements too.
fn without_fast_path(mut settings: Settings) -> Settings {
    settings.rewrite.push(RewriteRule {
        action: RewriteAction::Publish,
        source: TopicFilter::try_from("unused").expect("a valid filter"),
        pattern: Regex::new("unused").expect("a valid pattern"),
        destination: "unused".into(),
    });
    settings.listeners[0].subscribes_rate = Some(Rate::per_second(1_000_000, 1_000_000));
    settings
}

pub(super) fn total_counters(broker: &Broker) -> Counters {
    let mut total = Counters::default();
    for engine in &broker.engines {
        total.add(engine.counters());
    }
    total
}

fn describe(packet: Option<&[u8]>) -> String {
    let packet = packet.unwrap_or_default();
    let start = packet[..packet.len().min(80)].escape_ascii();
    format!("{} bytes: {start}", packet.len())
}
