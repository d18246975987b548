//! A message of QoS 0 never comes twice, whatever a link sends again; and what nobody waits for is spoken of later.

use std::time::Duration;

use shard_engine::limits::LAZY_ACK_BYTES_MAX;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Publish, Version};

use super::clients::{id, topic};
use super::harness::Client;
use super::nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

/// Two nodes, a publisher on the first, and a client of the second that wants `filter`; with a lasting session or without.
fn with_pair(filter: &str, is_lasting: bool) -> (Nodes, Client, Client) {
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = if is_lasting {
        nodes.resume(1, "s")
    } else {
        nodes.connect(1, &Connect::new(Version::V5, "s"))
    };
    nodes.subscribe(1, client, filter, Qos::AtLeastOnce);
    let publisher = nodes.publisher(0);
    // Both look up the way of the first one.
    assert!(nodes.publish(0, publisher, "t", "first"));
    assert_eq!(nodes.receive(1, client), ["first"]);
    nodes.pass(2 * SECOND);
    (nodes, publisher, client)
}

impl Nodes {
    /// Publishes of these qualities of service in one piece; the payload of each says which it has.
    fn publish_together(&mut self, publisher: Client, qualities: &[Qos]) {
        let mut bytes = Vec::new();
        for (number, qos) in (1..).zip(qualities) {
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
fn what_a_node_may_have_had_before_it_ended_comes_again_only_if_it_is_acknowledged() {
    if !super::STORED {
        return;
    }
    for filter in ["t", "$share/g/t"] {
        let (mut nodes, publisher, client) = with_pair(filter, true);
        nodes.brokers[1].store_rests = true;
        let qualities = [Qos::AtLeastOnce, Qos::AtMostOnce, Qos::AtLeastOnce];
        nodes.publish_together(publisher, &qualities);
        nodes.settle();
        assert!(nodes.receive(1, client).contains(&"0".to_owned()));
        nodes.restart(1);
        let (client, _) = nodes.resume(1, "s");
        nodes.pass(SECOND);
        assert_eq!(nodes.receive(1, client), ["1", "1"], "{filter}");
    }
}

#[test]
fn what_was_on_its_way_when_a_connection_was_lost_comes_on_the_next() {
    let (mut nodes, publisher, client) = with_pair("t", false);
    nodes.slow.insert((0, 0, 1));
    nodes.publish_together(publisher, &[Qos::AtMostOnce]);
    nodes.settle();
    nodes.lose_connection(0, 1);
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(1, client), ["0"]);
}

#[test]
fn what_was_on_its_way_to_a_node_that_is_given_up_is_dropped_and_counted_once() {
    let (mut nodes, publisher, client) = with_pair("t", false);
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
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(1, client), ["1"]);
    assert_eq!(nodes.brokers[0].count(|it| it.messages_nodes_dropped), 2);
}

#[test]
fn what_is_published_while_a_session_moves_comes_once() {
    for frames in 0.. {
        let (mut nodes, publisher, client) = with_pair("t", true);
        nodes.brokers[1].lose(client);
        let Some(client) = nodes.begin_move(0, frames) else {
            return;
        };
        nodes.publish_together(publisher, &[Qos::AtMostOnce]);
        nodes.pass(SECOND);
        assert_eq!(nodes.receive(0, client), ["0"], "{frames} frames");
    }
}

#[test]
fn an_older_session_brings_only_what_was_acknowledged() {
    let (mut nodes, publisher, client) = with_pair("t", true);
    nodes.brokers[1].lose(client);
    nodes.publish_together(publisher, &[Qos::AtMostOnce, Qos::AtLeastOnce]);
    nodes.pass(SECOND);
    nodes.cut(0, 1, true);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.cut(0, 1, false);
    nodes.pass(5 * SECOND);
    assert_eq!(nodes.receive(0, client), ["1"]);
}

#[test]
fn what_a_start_finds_on_the_disk_comes_again_only_if_it_is_acknowledged() {
    if !super::STORED {
        return;
    }
    let (mut nodes, publisher, client) = with_pair("t", false);
    nodes.publish_together(publisher, &[Qos::AtMostOnce, Qos::AtLeastOnce]);
    // It has come, and the node has not said so.
    assert!(nodes.step(0));
    nodes.lose_connection(0, 1);
    nodes.mute.insert((0, 1));
    assert_eq!(nodes.receive(1, client), ["0", "1"]);
    nodes.mute.clear();
    nodes.cut(0, 1, true);
    nodes.restart(0);
    nodes.cut(0, 1, false);
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(1, client), ["1"]);
}

#[test]
fn a_node_says_at_once_what_somebody_waits_for_and_the_rest_a_little_later() {
    for (filter, is_lasting, qos, is_awaited) in [
        ("t", true, Qos::AtMostOnce, false),
        ("t", true, Qos::AtLeastOnce, super::STORED),
        ("$share/g/t", false, Qos::AtLeastOnce, true),
    ] {
        let (mut nodes, publisher, _) = with_pair(filter, is_lasting);
        nodes.publish_together(publisher, &[qos]);
        nodes.settle();
        let is_told = nodes.unsettled_bytes(0, 1) == 0;
        assert_eq!(is_told, is_awaited, "{filter} {is_lasting} {qos:?}");
        nodes.pass(SECOND / 10);
        assert_eq!(nodes.unsettled_bytes(0, 1), 0);
    }
}

#[test]
fn much_that_nobody_waits_for_is_spoken_of_as_it_comes() {
    let (mut nodes, publisher, _) = with_pair("t", false);
    let payload = "x".repeat(1000);
    for _ in 0..200 {
        nodes.brokers[0].publish(publisher, "t", &payload, Qos::AtMostOnce);
        nodes.settle();
        assert!(nodes.unsettled_bytes(0, 1) < 2 * LAZY_ACK_BYTES_MAX);
    }
}
