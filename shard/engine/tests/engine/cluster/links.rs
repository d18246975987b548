//! Links between nodes: batching, acknowledgements, and retransmission without duplicates.

use std::time::Duration;

use shard_engine::RingMessage;
use shard_engine::limits::LAZY_ACK_BYTES_MAX;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Publish, Version};

use super::barriers::quick_suback;
use super::nodes::Nodes;
use crate::engine_stored::clients::{id, publish_packet, topic};
use crate::engine_stored::diagnostics::slow_clients;
use crate::engine_stored::harness::Client;
use crate::engine_stored::overlapping::{burst, numbers, subscribe_overlapping};

const SECOND: Duration = Duration::from_secs(1);

/// Two nodes, a publisher on the first, and a client of the second that wants `filter`.
fn with_pair(filter: &str) -> (Nodes, Client, Client) {
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = nodes.connect_clean(1, "s");
    nodes.subscribe(1, client, filter, Qos::AtLeastOnce);
    let publisher = nodes.publisher(0);
    // The first message fills both route caches.
    assert!(nodes.publish(0, publisher, "t", "first"));
    assert_eq!(nodes.receive(1, client), ["first"]);
    nodes.advance(2 * SECOND);
    (nodes, publisher, client)
}

impl Nodes {
    /// Sends publishes in one read. Each payload is its QoS.
    fn publish_together(&mut self, publisher: Client, qos_levels: &[Qos]) {
        let mut bytes = Vec::new();
        for (number, qos) in (1..).zip(qos_levels) {
            let payload = [b'0' + qos.bits()];
            let publish = Publish {
                qos: *qos,
                packet_id: (*qos != Qos::AtMostOnce).then(|| id(number)),
                ..Publish::new(topic("t"), &payload)
            };
            let encoded = Packet::Publish(publish).encode(Version::V5, &mut bytes);
            encoded.expect("it is short");
        }
        self.brokers[0].send_bytes(publisher, &bytes);
    }
}

#[test]
fn frames_in_flight_are_resent_on_the_next_connection() {
    let (mut nodes, publisher, client) = with_pair("t");
    nodes.slow.insert((0, 0, 1));
    nodes.publish_together(publisher, &[Qos::AtMostOnce]);
    nodes.settle();
    nodes.lose_connection(0, 1);
    nodes.advance(SECOND);
    assert_eq!(nodes.receive(1, client), ["0"]);
}

#[test]
fn qos_0_in_flight_to_an_unreachable_node_is_dropped_and_counted_once() {
    let (mut nodes, publisher, client) = with_pair("t");
    nodes.slow.insert((0, 0, 1));
    nodes.publish_together(
        publisher,
        &[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::AtMostOnce],
    );
    nodes.settle();
    for is_cut in [true, false, true, false] {
        nodes.cut(0, 1, is_cut);
        nodes.settle();
    }
    nodes.advance(SECOND);
    assert_eq!(nodes.receive(1, client), ["1"]);
    assert_eq!(nodes.brokers[0].count(|it| it.messages_nodes_dropped), 2);
}

#[test]
fn frames_are_acknowledged_lazily_unless_a_puback_waits_for_that() {
    for (filter, qos, is_lazy, is_confirmed) in [
        ("t", Qos::AtMostOnce, true, false),
        ("t", Qos::AtLeastOnce, false, false),
        ("$share/g/t", Qos::AtLeastOnce, true, true),
    ] {
        let (mut nodes, publisher, _) = with_pair(filter);
        nodes.publish_together(publisher, &[qos]);
        nodes.settle();
        assert_eq!(nodes.unsettled_bytes(0, 1) > 0, is_lazy, "{filter} {qos:?}");
        assert_eq!(nodes.unsettled_bytes(1, 0) > 0, is_confirmed);
        let pubacks = nodes.brokers[0].take(publisher).len();
        assert_eq!(pubacks, usize::from(qos == Qos::AtLeastOnce));
        nodes.advance(SECOND / 10);
        assert_eq!(nodes.unsettled_bytes(0, 1), 0);
    }
}

#[test]
fn lazy_acknowledgements_are_bounded_by_bytes() {
    let (mut nodes, publisher, _) = with_pair("t");
    let payload = "x".repeat(1000);
    for _ in 0..200 {
        nodes.brokers[0].publish(publisher, "t", &payload, Qos::AtMostOnce);
        nodes.settle();
        assert!(nodes.unsettled_bytes(0, 1) < 2 * LAZY_ACK_BYTES_MAX);
    }
}

#[test]
fn a_temporary_partition_causes_no_duplicates() {
    for steps in 0..12 {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        let (publisher, _) = nodes.connect_clean(0, "p");
        let (client, _) = nodes.connect_clean(1, "s");
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        for payload in ["a", "b", "c"] {
            nodes.brokers[0].publish(publisher, "t", payload, Qos::AtLeastOnce);
            for _ in 0..steps / 3 {
                nodes.step(0);
            }
        }
        nodes.cut(0, 1, true);
        nodes.advance(Duration::from_secs(1));
        nodes.cut(0, 1, false);
        nodes.advance(Duration::from_secs(1));
        let mut got = Vec::new();
        nodes.brokers[1].take_publishes(client, |publish| {
            got.push(String::from_utf8_lossy(publish.payload).into_owned());
        });
        assert_eq!(got, ["a", "b", "c"], "{steps} steps");
    }
}

#[test]
fn a_node_without_a_majority_refuses_a_message_for_the_other_side() {
    let (mut nodes, publisher, client) = with_pair("t");
    nodes.cut(0, 1, true);
    nodes.publish_together(publisher, &[Qos::AtLeastOnce]);
    nodes.advance(11 * SECOND);
    let packets = nodes.brokers[0].take(publisher);
    assert!(
        matches!(&packets[..], [it] if it.starts_with("Disconnect")),
        "{packets:?}"
    );
    nodes.cut(0, 1, false);
    nodes.advance(SECOND);
    assert!(nodes.receive(1, client).is_empty());
}

#[test]
fn a_message_expires_while_queued_for_an_unreachable_node() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (publisher, _) = nodes.connect_clean(0, "p");
    let (client, _) = nodes.connect_clean(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    for (number, (payload, expiry_s)) in (1..).zip([("a", 100), ("short", 1), ("long", 100)]) {
        let mut publish = publish_packet("t", payload.as_bytes(), Qos::AtLeastOnce, number);
        publish.properties.expiry_interval_s = Some(expiry_s);
        nodes.brokers[0].send(publisher, &Packet::Publish(publish));
    }
    // Only the first frame arrives before the cut.
    assert!(nodes.step(0));
    nodes.cut(0, 1, true);
    nodes.advance(Duration::from_secs(3));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.receive(1, client), ["a", "long"]);
}

#[test]
fn an_exiting_node_that_accepts_a_connection_blocks_no_publisher() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let [local, remote] = [(0, "near"), (1, "far")].map(|(node, name)| {
        let (client, _) = nodes.connect_clean(node, name);
        nodes.subscribe(node, client, "t", Qos::AtLeastOnce);
        client
    });
    let (publisher, _) = nodes.connect_clean(0, "p");
    nodes.fail(1);
    assert!(nodes.publish(0, publisher, "t", "1"));
    nodes.set_unanswered_connection(1, true);
    assert!(nodes.publish(0, publisher, "t", "2"));
    nodes.set_unanswered_connection(1, false);
    assert!(nodes.publish(0, publisher, "t", "3"));
    assert_eq!(nodes.receive(0, local), ["1", "2", "3"]);
    nodes.isolate(1, false);
    nodes.partitions.register(super::partitions::member(1, 1));
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.receive(1, remote), ["1", "2", "3"]);
}

#[test]
fn a_frame_of_another_node_that_yields_is_delivered_whole_and_in_order() {
    let mut nodes = Nodes::with(&[1, 1], quick_suback);
    let subscriber = nodes.connect(1, &Connect::new(Version::V5, "s")).0;
    subscribe_overlapping(&mut nodes.brokers[1], subscriber, Qos::AtMostOnce);
    nodes.advance(Duration::from_secs(1));
    let publisher = nodes.publisher(0);
    nodes.brokers[0].send_bytes(publisher, &burst(Qos::AtMostOnce));
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.brokers[1].payloads(subscriber), numbers());
}

#[test]
fn delivery_latency_counts_from_the_arrival_on_this_node() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = nodes.connect_clean(0, "slow");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    let (publisher, _) = nodes.connect_clean(1, "p");
    // The first node's clock is ahead.
    nodes.brokers[0].advance(Duration::from_mins(1));
    assert!(nodes.publish(1, publisher, "t", "x"));
    let second = Duration::from_secs(1);
    assert!(slow_clients(&mut nodes.brokers[0], second).is_empty());
    nodes.brokers[0].advance(second);
    assert_eq!(slow_clients(&mut nodes.brokers[0], second), ["slow"]);
}

#[test]
fn publishes_of_one_read_share_a_frame_and_are_acknowledged() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let (mut nodes, publisher, client) = with_pair("t");
        nodes.publish_together(publisher, &[qos; 8]);
        assert!(matches!(
            nodes.brokers[0].remote_entries[..],
            [(_, _, RingMessage::Packets(_))]
        ));
        nodes.settle();
        assert_eq!(nodes.brokers[0].take(publisher).len(), 8);
        assert_eq!(nodes.receive(1, client).len(), 8);
    }
}

#[test]
fn a_restarted_node_does_not_get_qos_0_again() {
    let (mut nodes, publisher, client) = with_pair("t");
    nodes.publish_together(publisher, &[Qos::AtMostOnce, Qos::AtLeastOnce]);
    assert!(nodes.step(0));
    assert_eq!(nodes.brokers[1].payloads(client), ["0", "1"]);
    assert!(nodes.unsettled_bytes(0, 1) > 0);
    nodes.restart(1);
    nodes.advance(SECOND);
    assert_eq!(nodes.brokers[1].count(|it| it.messages_nodes_received), 1);
}
