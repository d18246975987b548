//! Usual publishes that come together go to another node together.

use std::time::Duration;

use shard_engine::RingMessage;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Publish, Version};

use super::clients::{id, topic};
use super::harness::Client;
use super::nodes::Nodes;

/// Publishes on a topic, with packet ids from 1 on and numbers for payloads.
fn publishes(name: &str, qos: impl Fn(u16) -> Qos, numbers: core::ops::Range<u16>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for number in numbers {
        let qos = qos(number);
        let payload = number.to_string();
        let publish = Publish {
            qos,
            packet_id: (qos != Qos::AtMostOnce).then(|| id(number)),
            ..Publish::new(topic(name), payload.as_bytes())
        };
        let encoded = Packet::Publish(publish).encode(Version::V5, &mut bytes);
        encoded.expect("they are valid");
    }
    bytes
}

fn texts(numbers: impl Iterator<Item = u16>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

impl Nodes {
    /// The packets whose acknowledgements a client has got since the last call.
    fn acknowledged(&mut self, node: usize, client: Client) -> Vec<u16> {
        let mut ids = Vec::new();
        self.brokers[node].take_with(client, |packet| {
            if let Packet::Puback(ack) | Packet::Pubrec(ack) = packet {
                ids.push(ack.packet_id.value());
            }
        });
        ids
    }
}

#[test]
fn publishes_that_come_together_go_in_one_entry_and_are_acknowledged_in_order() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut nodes = Nodes::new(&[1, 1]);
        let (reader, _) = nodes.resume(1, "reader");
        nodes.subscribe(1, reader, "t/+", Qos::AtLeastOnce);
        let publisher = nodes.connect(0, &Connect::new(Version::V5, "writer")).0;
        // The first one has the way looked up.
        for (name, numbers) in [("t/a", 1..2), ("t/b", 2..3), ("t/a", 3..4)] {
            let bytes = publishes(name, |_| qos, numbers);
            nodes.brokers[0].send_bytes(publisher, &bytes);
            nodes.settle();
        }
        assert_eq!(nodes.acknowledged(0, publisher), [1, 2, 3]);
        let mut bytes = publishes("t/a", |_| qos, 4..54);
        bytes.extend(publishes("t/b", |_| qos, 54..60));
        bytes.extend(publishes("t/a", |_| qos, 60..70));
        nodes.brokers[0].send_bytes(publisher, &bytes);
        let posted = &nodes.brokers[0].posted;
        let are_packets = posted
            .iter()
            .map(|(_, _, entry)| matches!(entry, RingMessage::Packets(_)));
        assert_eq!(are_packets.collect::<Vec<_>>(), [true], "{qos:?}");
        if super::STORED {
            let early = nodes.acknowledged(0, publisher);
            assert!(early.is_empty(), "the other node does not have them yet");
            nodes.settle();
        }
        let acknowledged = nodes.acknowledged(0, publisher);
        assert_eq!(acknowledged, (4..70).collect::<Vec<u16>>());
        nodes.settle();
        assert_eq!(nodes.receive(1, reader), texts(1..70));
    }
}

#[test]
fn of_publishes_that_went_together_to_a_node_that_is_away_none_is_lost_on_which_somebody_relies() {
    if !super::STORED {
        return;
    }
    // Under way when the connection is lost, and published when it is known to be.
    for is_known in [false, true] {
        let mut nodes = Nodes::new(&[1, 1]);
        let (reader, _) = nodes.resume(1, "reader");
        nodes.subscribe(1, reader, "t", Qos::AtLeastOnce);
        let publisher = nodes.connect(0, &Connect::new(Version::V5, "writer")).0;
        let qos = |number: u16| {
            if number.is_multiple_of(3) {
                Qos::AtMostOnce
            } else {
                Qos::AtLeastOnce
            }
        };
        nodes.brokers[0].send_bytes(publisher, &publishes("t", qos, 1..2));
        nodes.settle();
        if is_known {
            nodes.cut(0, 1, true);
        }
        nodes.brokers[0].send_bytes(publisher, &publishes("t", qos, 2..40));
        nodes.cut(0, 1, true);
        nodes.pass(Duration::from_secs(4));
        let relied_on = |numbers: core::ops::Range<u16>| {
            numbers.filter(|number| qos(*number) == Qos::AtLeastOnce)
        };
        let acknowledged = nodes.acknowledged(0, publisher);
        assert_eq!(acknowledged, relied_on(1..40).collect::<Vec<_>>());
        nodes.restart(0);
        nodes.cut(0, 1, false);
        nodes.pass(Duration::from_secs(1));
        let mut received = nodes.receive(1, reader);
        received.retain(|text| qos(text.parse().expect("a number")) != Qos::AtMostOnce);
        assert_eq!(received, texts(relied_on(1..40)), "known: {is_known}");
    }
}
