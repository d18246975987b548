//! Retained messages that are published while a replay runs.

use std::time::Duration;

use shard_engine::Settings;
use shard_engine::limits::RETAINED_CHUNK_MAX;
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Packet, Publish, Version};

use super::clients::{publish_packet, subscribe_packet, topic};
use super::harness::Broker;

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
