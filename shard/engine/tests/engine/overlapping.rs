//! The work that one client's filters cause: their number is limited, and a source of messages yields by the filters matched.

use std::time::Duration;

use shard_engine::limits::MATCHES_PER_TURN_MAX;
use shard_engine::{Next, Settings};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Publish, ReasonCode, Version};

use super::clients::{publish_packet, topic};
use super::harness::{Broker, Client};
use super::real_clients::diagnostics;

/// It matches all filters of [`subscribe_overlapping`].
const TOPIC: &str = "a/a/a/a/a/a/a/a/a/a";
const FILTERS: usize = 1 << 10;
const MESSAGES_PER_TURN: usize = MATCHES_PER_TURN_MAX / FILTERS;
const MESSAGES: usize = 5 * MESSAGES_PER_TURN + 1;

pub(crate) fn subscribe_overlapping(broker: &mut Broker, client: Client, qos: Qos) {
    let filter = |bits: usize| {
        let levels = (0..10).map(|bit| if bits >> bit & 1 == 1 { "+" } else { "a" });
        levels.collect::<Vec<_>>().join("/")
    };
    let filters: Vec<_> = (0..FILTERS).map(filter).collect();
    for some in filters.chunks(256) {
        let requests: Vec<_> = some.iter().map(|it| FilterRequest::new(it, qos)).collect();
        let codes = broker.subscribe_with(client, &requests, None);
        assert!(codes.iter().all(|code| !code.is_error()));
        broker.set_room(4096);
    }
}

pub(crate) fn numbers() -> Vec<String> {
    (0..MESSAGES).map(|number| number.to_string()).collect()
}

/// One packet for each of [`numbers`].
pub(crate) fn burst(qos: Qos) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (id, number) in (1..).zip(numbers()) {
        let publish = match qos {
            Qos::AtMostOnce => Publish::new(topic(TOPIC), number.as_bytes()),
            Qos::AtLeastOnce | Qos::ExactlyOnce => {
                publish_packet(TOPIC, number.as_bytes(), qos, id)
            }
        };
        let encoded = Packet::Publish(publish).encode(Version::V5, &mut bytes);
        encoded.expect("valid");
    }
    bytes
}

#[test]
fn wildcard_and_shared_subscriptions_are_limited_and_others_are_not() {
    let mut settings = Settings::default();
    settings.mqtt.wildcard_subscriptions_max = 2;
    let mut broker = Broker::with(settings, 1);
    let client = broker.client(Version::V5, "c");
    let is_granted = |broker: &mut Broker, filter| {
        let codes = broker.subscribe(client, filter, Qos::AtMostOnce);
        assert!(matches!(
            codes[0],
            ReasonCode::Success | ReasonCode::QuotaExceeded
        ));
        codes[0] == ReasonCode::Success
    };
    for (filter, expected) in [
        ("a/+", true),
        ("a/+", true),
        ("$share/g/a", true),
        ("#", false),
        ("$share/h/a", false),
        ("a", true),
        ("b", true),
        ("a/+", true),
    ] {
        assert_eq!(is_granted(&mut broker, filter), expected, "{filter}");
    }
    let limits: Vec<_> = diagnostics(&mut broker, "c")
        .iter()
        .map(|it| it.limit)
        .collect();
    assert!(limits.contains(&Some("`mqtt.max_wildcard_subscriptions`")));
    broker.unsubscribe(client, "b");
    assert!(!is_granted(&mut broker, "#"));
    broker.unsubscribe(client, "$share/g/a");
    assert!(is_granted(&mut broker, "#") && !is_granted(&mut broker, "+"));
}

#[test]
fn a_connection_yields_when_its_messages_have_matched_many_filters() {
    let mut broker = Broker::new();
    let subscriber = broker.client(Version::V5, "s");
    subscribe_overlapping(&mut broker, subscriber, Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    let ((shard, key), bytes) = (broker.location_of(publisher), burst(Qos::AtMostOnce));
    let first = broker.call(shard, |engine, now, out| {
        engine.received(key, &bytes, now, out)
    });
    assert_eq!(first.next, Next::Again);
    let mut payloads = broker.payloads(subscriber);
    assert_eq!(payloads.len(), MESSAGES_PER_TURN);
    broker.send_bytes(publisher, &bytes[first.consumed..]);
    payloads.extend(broker.payloads(subscriber));
    assert_eq!(payloads, numbers());
}

#[test]
fn a_ring_entry_yields_and_the_next_one_does_not_overtake_it() {
    for is_followed in [false, true] {
        let mut broker = Broker::with(Settings::default(), 2);
        let subscriber = broker.client(Version::V5, &broker.id_on(1, "c"));
        subscribe_overlapping(&mut broker, subscriber, Qos::AtMostOnce);
        let publisher = broker.client(Version::V5, &broker.id_on(0, "c"));
        // With a cached route, the burst is one entry.
        broker.publish(publisher, TOPIC, "", Qos::AtMostOnce);
        broker.take(subscriber);
        broker.send_bytes(publisher, &burst(Qos::AtMostOnce));
        let (mut payloads, mut expected) = (broker.payloads(subscriber), numbers());
        assert!(payloads.len() <= MESSAGES_PER_TURN, "{payloads:?}");
        if is_followed {
            broker.publish(publisher, TOPIC, "last", Qos::AtMostOnce);
            expected.push("last".to_owned());
        }
        broker.advance(Duration::from_millis(1));
        payloads.extend(broker.payloads(subscriber));
        assert_eq!(payloads, expected);
    }
}

#[test]
fn publishes_for_a_stored_session_are_acknowledged_only_after_the_rest_of_their_entry() {
    let mut broker = Broker::stored(Settings::default(), 2, Disk::new());
    let id = broker.id_on(1, "c");
    let mut connect = Connect::new(Version::V5, &id);
    connect.properties.session_expiry_interval_s = Some(60);
    let subscriber = broker.connect(&connect);
    subscribe_overlapping(&mut broker, subscriber, Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, &broker.id_on(0, "c"));
    broker.publish(publisher, TOPIC, "", Qos::AtLeastOnce);
    broker.take(subscriber);
    broker.take(publisher);
    broker.send_bytes(publisher, &burst(Qos::AtLeastOnce));
    let mut payloads = broker.payloads(subscriber);
    let acknowledged = broker.take(publisher).len();
    assert!(acknowledged <= payloads.len() && payloads.len() < MESSAGES);
    broker.advance(Duration::from_secs(1));
    payloads.extend(broker.payloads(subscriber));
    assert_eq!(payloads, numbers());
    assert_eq!(acknowledged + broker.take(publisher).len(), MESSAGES);
}
