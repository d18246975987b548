//! Consecutive publishes in one read.

use shard_engine::{Counters, Settings};
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Packet, Publish, Version};

use super::clients::topic;
use super::harness::Broker;

/// Publishes `messages`, and returns each subscriber's packets and the counters.
fn outcome(
    shards: usize,
    messages: &[(&str, &str, Qos)],
    together: bool,
) -> (Vec<Vec<String>>, Vec<Counters>) {
    let mut broker = Broker::with(Settings::default(), shards);
    let publisher = broker.client(Version::V5, "publisher");
    let own = FilterRequest {
        no_local: true,
        ..FilterRequest::new("a/+", Qos::AtMostOnce)
    };
    broker.subscribe_with(publisher, &[own], None);
    let mut clients = vec![publisher];
    for number in 0..12 {
        let version = [Version::V5, Version::V311, Version::V5][number % 3];
        let client = broker.client(version, &format!("s{number}"));
        let identifier = (number % 3 == 2).then_some(7);
        let request = FilterRequest::new("a/+", Qos::AtLeastOnce);
        broker.subscribe_with(client, &[request], identifier);
        clients.push(client);
    }
    let mut bytes = Vec::new();
    for (name, payload, qos) in messages {
        let packet_id = (*qos != Qos::AtMostOnce).then(|| super::clients::id(5));
        let publish = Publish {
            qos: *qos,
            packet_id,
            ..Publish::new(topic(name), payload.as_bytes())
        };
        let packet = Packet::Publish(publish);
        let encoded = packet.encode(Version::V5, &mut bytes);
        encoded.expect("the test's packet is valid");
        if !together {
            broker.send_bytes(publisher, &core::mem::take(&mut bytes));
        }
    }
    broker.send_bytes(publisher, &bytes);
    let received = clients.iter().map(|client| broker.take(*client)).collect();
    (received, broker.counters())
}

#[test]
fn a_burst_is_equivalent_to_separate_reads() {
    let large = "x".repeat(shard_engine::limits::SHARED_PAYLOAD_MIN);
    let many = "y".repeat(3000);
    let publishes = [
        ("a/b", "1", Qos::AtMostOnce),
        ("a/b", "two", Qos::AtMostOnce),
        ("a/b", "", Qos::AtMostOnce),
        ("a/c", "other topic", Qos::AtMostOnce),
        ("a/c", "again", Qos::AtMostOnce),
        ("a/c", "acknowledged", Qos::AtLeastOnce),
        ("a/c", "not acknowledged", Qos::AtMostOnce),
        ("a/c", &large, Qos::AtMostOnce),
        ("a/c", "after the large one", Qos::AtMostOnce),
    ];
    let fill = [("a/b", &*many, Qos::AtMostOnce)].repeat(20);
    for shards in [1, 2] {
        for publishes in [&publishes[..], &fill] {
            let (received, counters) = outcome(shards, publishes, true);
            for (number, received) in received.iter().enumerate().skip(1) {
                let count = received.iter().filter(|it| it.starts_with("Publish"));
                assert_eq!(count.count(), publishes.len(), "subscriber {number}");
            }
            let one_by_one = outcome(shards, publishes, false);
            assert_eq!((received, counters), one_by_one);
        }
    }
}
