//! Retained messages that are published while a replay runs.

use std::time::Duration;

use shard_engine::limits::RETAINED_CHUNK_MAX;
use shard_engine::{Input, RingMessage, RingReply, Settings};
use shard_testkit::{Node, Transit};
use wire_message::{Qos, ShardId};
use wire_mqtt::{FilterRequest, Packet, Publish, Version};

use super::clients::{publish_packet, subscribe_packet, topic};
use super::harness::{Broker, Client};

#[test]
fn a_message_that_is_published_after_suback_arrives_once_without_retain() {
    let mut rounds_with_replay_in_transit = 0;
    for number in 0..24 {
        let mut broker = Broker::with(Settings::default(), 3);
        let name = format!("state/{number}");
        let subscriber = broker.client(Version::V5, &format!("s{number}"));
        let publisher = broker.client(Version::V5, "p");
        let filters = [FilterRequest::new("state/+", Qos::AtMostOnce)];
        broker.send_unsettled(
            subscriber,
            &Packet::Subscribe(subscribe_packet(1, &filters)),
        );
        while broker.take(subscriber).is_empty() {
            let now = broker.now;
            assert!(broker.deliver(now, |_, _| true), "SUBACK is on its way");
        }
        rounds_with_replay_in_transit += usize::from(!broker.rings.is_empty());
        broker.now = broker.now + Duration::from_millis(1);
        let publish = Publish {
            retain: true,
            ..Publish::new(topic(&name), b"on")
        };
        broker.send(publisher, &Packet::Publish(publish));
        broker.advance(Duration::from_secs(1));
        let mut flags = Vec::new();
        broker.take_publishes(subscriber, |it| flags.push(it.retain));
        assert_eq!(flags, [false], "{name}");
    }
    assert!(rounds_with_replay_in_transit > 0);
}

/// Publishes two values in one read and subscribes, while the rings hold back what `is_slow` selects. Returns the values that
/// the subscriber gets.
fn values_despite(name: &str, is_slow: fn(ShardId, &Transit) -> bool) -> Vec<String> {
    let (mut broker, subscriber) = subscribe_despite(name, is_slow);
    broker.settle();
    broker.advance(Duration::from_secs(1));
    let messages = broker.messages(subscriber).into_iter();
    messages.map(|(_, value)| value).collect()
}

fn subscribe_despite(name: &str, is_slow: fn(ShardId, &Transit) -> bool) -> (Broker, Client) {
    let mut broker = Broker::with(Settings::default(), 3);
    let publisher = broker.client(Version::V5, &broker.id_on(0, "p"));
    let subscriber = broker.client(Version::V5, &broker.id_on(1, "s"));
    broker.subscribe(subscriber, name, Qos::AtMostOnce);
    let mut bytes = Vec::new();
    for value in [b"1", b"2"] {
        let publish = Publish {
            retain: true,
            ..Publish::new(topic(name), value)
        };
        let encoded = Packet::Publish(publish).encode(Version::V5, &mut bytes);
        encoded.expect("the packet is valid");
    }
    let now = broker.now;
    Node::send(&mut broker, publisher, &bytes, now);
    while broker.deliver(now, |to, item| !is_slow(to, item)) {}
    let filters = [FilterRequest::new(name, Qos::AtMostOnce)];
    broker.send_unsettled(
        subscriber,
        &Packet::Subscribe(subscribe_packet(2, &filters)),
    );
    while broker.deliver(now, |to, item| !is_slow(to, item)) {}
    (broker, subscriber)
}

/// Holds back the answer for which a publisher waits before it routes what it has stored.
const fn blocks_publisher(_: ShardId, item: &Transit) -> bool {
    matches!(
        item,
        Transit::Input(Input::Answer {
            answer: RingReply::Stored(..),
            ..
        })
    )
}

#[test]
fn a_blocked_publisher_delays_a_replay_only_for_a_second() {
    for number in 0..12 {
        let (mut broker, subscriber) =
            subscribe_despite(&format!("state/{number}"), blocks_publisher);
        for _ in 0..15 {
            let now = broker.now + Duration::from_millis(100);
            broker.now = now;
            broker.run_timers(now);
            while broker.deliver(now, |to, item| !blocks_publisher(to, item)) {}
        }
        let mut retained = Vec::new();
        broker.take_publishes(subscriber, |it| {
            retained.extend(it.retain.then(|| it.payload.to_vec()));
        });
        assert_eq!(retained, [b"2"], "state/{number}");
    }
}

#[test]
fn a_retained_message_does_not_overtake_an_older_value_in_a_ring() {
    for number in 0..12 {
        let values = values_despite(&format!("state/{number}"), |to, item| {
            to == ShardId(1)
                && matches!(item, Transit::Input(Input::Entry { from: ShardId(0), entry })
                    if !matches!(entry, RingMessage::RetainedStore(..) | RingMessage::RouteQuery(..)))
        });
        assert_eq!(values, ["1", "2"], "state/{number}");
    }
}

#[test]
fn a_retained_message_does_not_overtake_an_older_value_that_is_not_routed_yet() {
    for number in 0..12 {
        let values = values_despite(&format!("state/{number}"), blocks_publisher);
        // If the publisher's shard owns the topic, nothing is held back, and the replay comes last.
        assert!(
            values == ["1", "2"] || values == ["1", "2", "2"],
            "state/{number}: {values:?}"
        );
    }
}

#[test]
fn a_long_replay_leaves_out_what_has_been_delivered_live() {
    let mut broker = Broker::new();
    let publisher = broker.client(Version::V5, "p");
    let count = 3 * RETAINED_CHUNK_MAX;
    for number in 0..count {
        let name = format!("t/{number:04}");
        let publish = Publish {
            retain: true,
            ..publish_packet(&name, b"old", Qos::AtLeastOnce, 1)
        };
        broker.send(publisher, &Packet::Publish(publish));
    }
    // The replay stops at the subscriber's window.
    let subscriber = broker.client(Version::V5, "s");
    let filters = [FilterRequest::new("t/+", Qos::AtLeastOnce)];
    broker.send(
        subscriber,
        &Packet::Subscribe(subscribe_packet(1, &filters)),
    );
    broker.retain(publisher, &format!("t/{:04}", count - 1), "new");
    let (mut payloads, mut ids) = (Vec::new(), Vec::new());
    loop {
        broker.advance(Duration::from_millis(10));
        broker.take_publishes(subscriber, |it| {
            payloads.push(it.payload.to_vec());
            ids.extend(it.packet_id);
        });
        let Some(id) = ids.pop() else { break };
        broker.puback(subscriber, id.value());
    }
    assert_eq!(payloads.len(), count);
    assert_eq!(payloads.iter().filter(|it| *it == b"new").count(), 1);
}
