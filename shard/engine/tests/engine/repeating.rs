//! A message of QoS 2 comes once to sessions of other nodes, whichever node loses its power.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, Publish, ReasonCode, Version};

use crate::clients::{id, topic};
use crate::harness::Client;
use crate::nodes::Nodes;

/// Clients on both nodes, which are away while messages come.
const NAMES: [[&str; 4]; 2] = [["a", "b", "c", "d"], ["e", "f", "g", "h"]];

const SECOND: Duration = Duration::from_secs(1);

/// The first node is that of the publisher.
fn with_sessions() -> Nodes {
    let mut nodes = Nodes::new(&[2, 3]);
    for (node, names) in NAMES.iter().enumerate() {
        for name in names {
            let (client, _) = nodes.resume(node, name);
            nodes.subscribe(node, client, "t", Qos::AtLeastOnce);
            nodes.brokers[node].lose(client);
        }
    }
    nodes.pass(SECOND);
    nodes
}

impl Nodes {
    /// Publishes the same message under the same packet id each time.
    fn publish_once(&mut self, publisher: Client, dup: bool) {
        let publish = Publish {
            qos: Qos::ExactlyOnce,
            packet_id: Some(id(9)),
            dup,
            ..Publish::new(topic("t"), b"once")
        };
        self.brokers[0].send(publisher, &Packet::Publish(publish));
    }

    /// Goes on until the second node has a message more, and has not said so.
    fn until_it_has_come(&mut self) {
        let count = |nodes: &Self| nodes.brokers[1].count(|it| it.messages_nodes_received);
        let before = count(self);
        while count(self) == before {
            assert!(self.step(0), "nothing is on its way");
        }
    }

    /// Ends the exchange.
    fn release(&mut self, publisher: Client) {
        self.pass(SECOND);
        let release = Packet::Pubrel(Ack::new(id(9), ReasonCode::Success));
        self.brokers[0].send(publisher, &release);
        let answers = self.brokers[0].take(publisher);
        let is_over = matches!(&answers[..], [.., pubrec, pubcomp]
            if pubrec.starts_with("Pubrec") && pubcomp.starts_with("Pubcomp"));
        assert!(is_over, "{answers:?}");
    }

    /// The publisher comes back, and sends again what it has no PUBREC for.
    fn repeat(&mut self) {
        let (publisher, is_present) = self.resume(0, "p");
        assert!(is_present);
        self.publish_once(publisher, true);
        self.release(publisher);
    }

    /// A client of the second node whose session ends with its connection.
    fn guest(&mut self) -> Client {
        let (guest, _) = self.connect(1, &Connect::new(Version::V5, "guest"));
        self.subscribe(1, guest, "t", Qos::AtLeastOnce);
        guest
    }

    fn assert_all_get(&mut self, times: usize) {
        self.pass(SECOND);
        for (node, names) in NAMES.iter().enumerate() {
            for name in names {
                let (client, _) = self.resume(node, name);
                assert_eq!(self.receive(node, client), vec!["once"; times], "{name}");
            }
        }
    }
}

#[test]
fn a_node_that_ends_before_it_has_said_to_have_a_message_knows_it_afterwards() {
    for (is_stored, is_written) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut nodes = with_sessions();
        let (publisher, _) = if is_stored {
            nodes.resume(0, "p")
        } else {
            nodes.connect(0, &Connect::new(Version::V5, "p"))
        };
        // With the first one the node reads its tickets.
        nodes.publish_once(publisher, false);
        nodes.release(publisher);
        nodes.brokers[1].store_rests = !is_written;
        nodes.publish_once(publisher, false);
        nodes.until_it_has_come();
        nodes.restart(1);
        nodes.release(publisher);
        nodes.assert_all_get(2);
    }
}

#[test]
fn publishes_that_go_together_are_known_one_by_one() {
    let mut nodes = Nodes::new(&[1, 2]);
    let (client, _) = nodes.resume(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    nodes.brokers[1].lose(client);
    let (publisher, _) = nodes.connect(0, &Connect::new(Version::V5, "p"));
    assert!(nodes.publish(0, publisher, "t", "first"));
    let mut bytes = Vec::new();
    for number in 1..=3 {
        let publish = Publish {
            qos: Qos::ExactlyOnce,
            packet_id: Some(id(number)),
            ..Publish::new(topic("t"), b"same")
        };
        let encoded = Packet::Publish(publish).encode(Version::V5, &mut bytes);
        encoded.expect("it is short");
    }
    nodes.brokers[0].send_bytes(publisher, &bytes);
    assert_eq!(nodes.brokers[0].posted.len(), 1, "they are one frame");
    nodes.until_it_has_come();
    nodes.restart(1);
    nodes.pass(SECOND);
    let (client, _) = nodes.resume(1, "s");
    assert_eq!(nodes.receive(1, client), ["first", "same", "same", "same"]);
}

#[test]
fn what_a_client_repeats_after_its_node_has_ended_comes_once() {
    for (is_written, has_come) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut nodes = with_sessions();
        let guest = nodes.guest();
        let (publisher, _) = nodes.resume(0, "p");
        nodes.brokers[0].store_rests = !is_written;
        nodes.publish_once(publisher, false);
        if has_come {
            nodes.until_it_has_come();
        }
        nodes.restart(0);
        nodes.repeat();
        assert_eq!(nodes.receive(1, guest), ["once"]);
        nodes.assert_all_get(1);
    }
}

#[test]
fn it_comes_once_though_both_nodes_have_ended() {
    let mut nodes = with_sessions();
    let (publisher, _) = nodes.resume(0, "p");
    nodes.publish_once(publisher, false);
    nodes.until_it_has_come();
    nodes.start_again(0);
    nodes.restart(1);
    nodes.restart(0);
    nodes.repeat();
    nodes.assert_all_get(1);
}

#[test]
fn a_later_message_that_looks_the_same_is_not_taken_for_a_repetition() {
    for ends in [false, true] {
        let mut nodes = with_sessions();
        let (publisher, _) = nodes.resume(0, "p");
        nodes.publish_once(publisher, false);
        nodes.release(publisher);
        // The next one is lost with the connection.
        nodes.brokers[0].lose(publisher);
        if ends {
            nodes.restart(0);
        }
        nodes.repeat();
        nodes.assert_all_get(2);
    }
}

#[test]
fn a_client_may_repeat_when_other_nodes_have_forgotten_the_ticket() {
    let mut nodes = with_sessions();
    let (publisher, _) = nodes.resume(0, "p");
    nodes.publish_once(publisher, false);
    nodes.pass(2 * SECOND);
    nodes.brokers[0].lose(publisher);
    let (other, _) = nodes.resume(0, "other");
    // Its SUBACK has all synced that was written before.
    nodes.subscribe(0, other, "u", Qos::AtLeastOnce);
    nodes.restart(0);
    nodes.repeat();
    let sent = nodes.brokers[0].count(|it| it.messages_forward);
    assert_eq!(sent, 0, "its own node knows it");
    nodes.assert_all_get(1);
}

#[test]
fn what_was_on_its_way_at_a_cut_comes_once_though_a_start_finds_it_on_the_disk() {
    let mut nodes = Nodes::new(&[1, 2]);
    let guest = nodes.guest();
    let (publisher, _) = nodes.connect(0, &Connect::new(Version::V5, "p"));
    assert!(nodes.publish(0, publisher, "t", "first"));
    nodes.publish_once(publisher, false);
    nodes.until_it_has_come();
    nodes.cut(0, 1, true);
    assert!(nodes.brokers[0].engines[0].kept_for_nodes() > 0);
    nodes.restart(0);
    nodes.cut(0, 1, false);
    nodes.pass(SECOND);
    assert_eq!(nodes.brokers[0].engines[0].kept_for_nodes(), 0);
    assert_eq!(nodes.receive(1, guest), ["first", "once"]);
}

#[test]
fn a_group_is_not_served_again_by_a_node_that_has_stored_the_message_for_a_member() {
    let mut nodes = Nodes::new(&[1, 3]);
    for name in NAMES[1] {
        let (client, _) = nodes.resume(1, name);
        nodes.subscribe(1, client, "$share/g/t", Qos::AtLeastOnce);
        nodes.brokers[1].lose(client);
    }
    let (publisher, _) = nodes.resume(0, "p");
    nodes.publish_once(publisher, false);
    nodes.until_it_has_come();
    nodes.restart(1);
    nodes.release(publisher);
    let got = NAMES[1].map(|name| {
        let (client, _) = nodes.resume(1, name);
        nodes.receive(1, client)
    });
    assert_eq!(got.concat(), ["once"]);
}
