//! A message of QoS 2 comes once to sessions of other nodes, whichever node loses its power.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, Publish, ReasonCode, Version};

use super::clients::{id, publish_packet, topic};
use super::harness::Client;
use super::moving::{is_present, lasting};
use super::nodes::Nodes;

/// Clients on both nodes, which are away while messages come.
const NAMES: [[&str; 4]; 2] = [["a", "b", "c", "d"], ["e", "f", "g", "h"]];

const SECOND: Duration = Duration::from_secs(1);

/// How far a message can have come when its node ends: see [`Nodes::end_half_way`].
const HALF_WAYS: [(bool, bool); 4] = [(true, true), (true, false), (false, true), (false, false)];

/// The first node is that of the publisher.
fn with_sessions() -> Nodes {
    with_sessions_on(&[2, 3])
}

fn with_sessions_on(shards: &[usize]) -> Nodes {
    let mut nodes = Nodes::new(shards);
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

/// The same message under the next packet id.
fn second(dup: bool) -> Packet<'static> {
    Packet::Publish(Publish {
        qos: Qos::ExactlyOnce,
        packet_id: Some(id(10)),
        dup,
        ..Publish::new(topic("t"), b"once")
    })
}

impl Nodes {
    /// Publishes the same message under the same packet id each time.
    fn publish_once(&mut self, publisher: Client, dup: bool) {
        self.publish_on(0, publisher, dup);
    }

    fn publish_on(&mut self, node: usize, publisher: Client, dup: bool) {
        let publish = Publish {
            qos: Qos::ExactlyOnce,
            packet_id: Some(id(9)),
            dup,
            ..Publish::new(topic("t"), b"once")
        };
        self.brokers[node].send(publisher, &Packet::Publish(publish));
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
        self.release_on(0, publisher);
    }

    fn release_on(&mut self, node: usize, publisher: Client) {
        self.pass(SECOND);
        let release = Packet::Pubrel(Ack::new(id(9), ReasonCode::Success));
        self.brokers[node].send(publisher, &release);
        let answers = self.brokers[node].take(publisher);
        let is_over = matches!(&answers[..], [.., pubrec, pubcomp]
            if pubrec.starts_with("Pubrec") && pubcomp.starts_with("Pubcomp"));
        assert!(is_over, "{answers:?}");
    }

    /// The publisher comes back, and sends again what it has no PUBREC for.
    fn repeat(&mut self) {
        self.repeat_on(0);
    }

    fn repeat_on(&mut self, node: usize) {
        let (publisher, is_present) = self.resume(node, "p");
        assert!(is_present);
        self.publish_on(node, publisher, true);
        self.release_on(node, publisher);
    }

    /// The first node ends after a publish, with what it has written of that or without, and before or after the second node has it.
    fn end_half_way(&mut self, (is_written, has_come): (bool, bool)) {
        let (publisher, _) = self.resume(0, "p");
        self.brokers[0].store_rests = !is_written;
        self.publish_once(publisher, false);
        if has_come {
            self.until_it_has_come();
        }
        self.restart(0);
        self.pass(SECOND);
    }

    /// The first node ends after two publishes, which only the second node has.
    fn end_after_two(&mut self) {
        let (publisher, _) = self.resume(0, "p");
        self.brokers[0].store_rests = true;
        self.publish_once(publisher, false);
        self.brokers[0].send(publisher, &second(false));
        self.settle();
        self.restart(0);
        self.pass(SECOND);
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
        let publish = publish_packet("t", b"same", Qos::ExactlyOnce, number);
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
    for half_way in HALF_WAYS {
        let mut nodes = with_sessions();
        let guest = nodes.guest();
        nodes.end_half_way(half_way);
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
    assert!(nodes.brokers[0].engines[0].spooled_for_nodes() > 0);
    nodes.restart(0);
    nodes.cut(0, 1, false);
    nodes.pass(SECOND);
    assert_eq!(nodes.brokers[0].engines[0].spooled_for_nodes(), 0);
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

#[test]
fn what_a_client_repeats_on_another_node_comes_once() {
    for (half_way, node) in HALF_WAYS.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let mut nodes = with_sessions_on(&[2, 3, 1]);
        let guest = nodes.guest();
        nodes.end_half_way(half_way);
        nodes.repeat_on(node);
        assert_eq!(nodes.receive(1, guest), ["once"], "{half_way:?} {node}");
        nodes.assert_all_get(1);
    }
}

#[test]
fn it_comes_once_though_the_publisher_has_gone_on_and_its_first_node_has_ended_again() {
    let mut nodes = with_sessions_on(&[2, 3, 1]);
    nodes.end_half_way((true, true));
    nodes.resume(1, "p");
    nodes.resume(2, "p");
    nodes.pass(2 * SECOND);
    nodes.restart(0);
    nodes.restart(2);
    nodes.repeat_on(2);
    nodes.assert_all_get(1);
}

#[test]
fn sessions_that_have_changed_their_nodes_since_get_a_repetition_if_they_need_it() {
    for (half_way, node) in HALF_WAYS.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
        let mut nodes = with_sessions();
        nodes.end_half_way(half_way);
        // Each goes to the other node, and back after the repetition.
        for (other, names) in [1, 0].into_iter().zip(NAMES) {
            for name in names {
                let (client, _) = nodes.resume(other, name);
                nodes.brokers[other].lose(client);
            }
        }
        nodes.repeat_on(node);
        nodes.assert_all_get(1);
    }
}

#[test]
fn a_later_message_that_looks_the_same_is_no_repetition_on_another_node_either() {
    for ends in [false, true] {
        let mut nodes = with_sessions_on(&[2, 3, 1]);
        let (publisher, _) = nodes.resume(0, "p");
        nodes.publish_once(publisher, false);
        nodes.settle();
        let answers = nodes.brokers[0].take(publisher);
        assert!(answers.iter().any(|it| it.starts_with("Pubrec")));
        nodes.restart(0);
        let (publisher, _) = nodes.resume(2, "p");
        let release = Packet::Pubrel(Ack::new(id(9), ReasonCode::Success));
        nodes.brokers[2].send(publisher, &release);
        // The next one is lost with the connection.
        nodes.brokers[2].lose(publisher);
        if ends {
            nodes.restart(2);
        }
        nodes.repeat_on(2);
        nodes.assert_all_get(2);
    }
}

#[test]
fn a_node_that_does_not_say_what_it_has_is_waited_for_once() {
    let mut nodes = with_sessions_on(&[1, 1, 1]);
    let (other, _) = nodes.resume(0, "other");
    nodes.brokers[0].lose(other);
    nodes.end_half_way((true, true));
    let [publisher, other] = ["p", "other"].map(|name| nodes.resume(0, name).0);
    nodes.mute.insert((2, 0));
    nodes.lose_connection(2, 0);
    for (client, patience) in [(publisher, 4), (other, 0)] {
        nodes.brokers[0].take(client);
        nodes.publish_once(client, true);
        nodes.pass(SECOND);
        assert_eq!(nodes.brokers[0].take(client).is_empty(), patience > 0);
        nodes.pass(patience * SECOND);
        assert_eq!(nodes.brokers[0].take(client).is_empty(), patience == 0);
    }
    nodes.assert_all_get(2);
}

/// Two groups with a member on each of three nodes, which are away.
fn with_groups() -> Nodes {
    let mut nodes = Nodes::new(&[2, 1, 2]);
    for (node, group) in (0..3).flat_map(|node| [(node, "g"), (node, "h")]) {
        let (client, _) = nodes.resume(node, &format!("{group}{node}"));
        nodes.subscribe(node, client, &format!("$share/{group}/t"), Qos::AtLeastOnce);
        nodes.brokers[node].lose(client);
    }
    nodes.pass(SECOND);
    nodes
}

impl Nodes {
    /// How often the member of a group on each node gets the message.
    fn shares(&mut self, group: &str) -> [usize; 3] {
        [0, 1, 2].map(|node| {
            let (client, _) = self.resume(node, &format!("{group}{node}"));
            let got = self.receive(node, client);
            got.iter().filter(|payload| *payload == "once").count()
        })
    }
}

#[test]
fn a_group_gets_once_what_a_client_repeats() {
    for (turn, node) in (0..6).flat_map(|turn| [(turn, 0), (turn, 2)]) {
        let mut nodes = with_groups();
        let (publisher, _) = nodes.resume(0, "p");
        for _ in 0..turn {
            assert!(nodes.publish(0, publisher, "t", "before"));
        }
        nodes.brokers[0].store_rests = turn >= 3;
        nodes.publish_once(publisher, false);
        while nodes.step(0) && nodes.brokers[0].store_rests {}
        nodes.restart(0);
        nodes.pass(SECOND);
        nodes.repeat_on(node);
        for group in ["g", "h"] {
            let shares = nodes.shares(group);
            assert_eq!(shares.iter().sum::<usize>(), 1, "{turn} {node}: {shares:?}");
        }
    }
}

#[test]
fn what_a_session_has_left_on_a_node_that_ends_does_not_come_again() {
    for new_one_ends in [false, true] {
        let mut nodes = Nodes::new(&[2, 1, 1]);
        let (client, _) = nodes.resume(0, "s");
        nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
        nodes.brokers[0].lose(client);
        let (publisher, _) = nodes.resume(2, "p");
        assert!(nodes.publish(2, publisher, "t", "first"));
        let client = nodes.brokers[1].connect(&lasting("s"));
        while is_present(&mut nodes.brokers[1], client).is_none() {
            assert!(nodes.step(0), "nothing is on its way");
        }
        nodes.brokers[0].store_rests = true;
        assert_eq!(nodes.receive(1, client), ["first"]);
        nodes.cut(0, 1, true);
        nodes.restart(0);
        assert_eq!(
            nodes.sessions(0),
            1,
            "it has not written down that the session is gone"
        );
        assert!(nodes.publish(2, publisher, "t", "second"));
        assert_eq!(nodes.receive(1, client), ["second"]);
        nodes.brokers[1].lose(client);
        nodes.pass(2 * SECOND);
        if new_one_ends {
            nodes.restart(1);
        }
        nodes.cut(0, 1, false);
        nodes.pass(5 * SECOND);
        assert_eq!(nodes.sessions(0), 0);
        let (client, _) = nodes.resume(1, "s");
        assert!(nodes.receive(1, client).is_empty());
    }
}

#[test]
fn a_session_that_has_begun_anew_and_gone_on_gets_once_what_the_older_one_has_got_as_well() {
    let mut nodes = Nodes::new(&[1, 2, 1, 1]);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    let (publisher, _) = nodes.resume(3, "p");
    assert!(nodes.publish(3, publisher, "t", "before"));
    (1..4).for_each(|other| nodes.cut(0, other, true));
    let (client, is_present) = nodes.resume(1, "s");
    assert!(!is_present);
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    for (node, payload) in [(1, "first"), (2, "second"), (1, "third")] {
        let (client, _) = nodes.resume(node, "s");
        assert!(nodes.publish(3, publisher, "t", payload));
        assert_eq!(nodes.receive(node, client), [payload]);
    }
    (1..4).for_each(|other| nodes.cut(0, other, false));
    nodes.pass(5 * SECOND);
    assert_eq!(nodes.sessions(0), 0);
    let (client, _) = nodes.resume(1, "s");
    assert_eq!(nodes.receive(1, client), ["before"]);
}

#[test]
fn a_client_may_lose_its_connection_between_two_repetitions() {
    for (first, next) in [(0, 0), (0, 2), (2, 2), (2, 0)] {
        let mut nodes = with_sessions_on(&[2, 3, 1]);
        nodes.end_after_two();
        nodes.repeat_on(first);
        let (publisher, _) = nodes.resume(next, "p");
        nodes.brokers[next].send(publisher, &second(true));
        // The first packet id is free for a message that looks the same.
        nodes.pass(SECOND);
        nodes.repeat_on(next);
        nodes.assert_all_get(3);
    }
}

#[test]
fn a_node_that_was_away_and_could_name_no_witness_knows_the_second_repetition_too() {
    let mut nodes = with_sessions();
    nodes.end_after_two();
    nodes.cut(0, 1, true);
    nodes.repeat();
    let (publisher, _) = nodes.resume(0, "p");
    nodes.brokers[0].send(publisher, &second(true));
    nodes.pass(SECOND);
    nodes.repeat();
    nodes.cut(0, 1, false);
    nodes.assert_all_get(3);
}
