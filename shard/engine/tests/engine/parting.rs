//! What clients are promised while some nodes don't see each other.

use std::time::Duration;

use wire_message::Qos;

use super::harness::Client;
use super::moving::{is_present, lasting};
use super::nodes::{Nodes, PATIENCE};

impl Nodes {
    /// The packet ids of messages that a client has got and does not answer.
    fn packet_ids(&mut self, node: usize, client: Client) -> Vec<u16> {
        let mut ids = Vec::new();
        self.brokers[node].take_publishes(client, |publish| {
            ids.extend(publish.packet_id.map(wire_mqtt::PacketId::value));
        });
        ids
    }
}

#[test]
fn a_client_between_two_sessions_takes_no_message_for_a_repeated_one() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.cut(0, 1, true);
    nodes.pass(PATIENCE);
    let mut used = Vec::new();
    // It returns to the first node with what it has not released on the second.
    for (node, is_here) in [(1, false), (0, true)] {
        let (client, is_present) = nodes.resume(node, "s");
        assert_eq!(is_present, is_here);
        nodes.subscribe(node, client, "t", Qos::AtLeastOnce);
        let (publisher, _) = nodes.resume(node, "p");
        for _ in 0..20 {
            assert!(nodes.publish(node, publisher, "t", "x"));
        }
        let ids = nodes.packet_ids(node, client);
        assert_eq!(ids.len(), 20);
        used.extend(ids);
    }
    used.sort_unstable();
    used.dedup();
    assert_eq!(used.len(), 40, "each has ids of its own");
}

#[test]
fn a_session_that_a_cut_leaves_on_two_nodes_has_another_lane_on_each() {
    for ends in [false, super::STORED] {
        let mut nodes = Nodes::new(&[1, 1]);
        let (client, _) = nodes.resume(0, "s");
        nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
        nodes.brokers[1].connect(&lasting("s"));
        while nodes.brokers[1].count(|it| it.session_moved_in) == 0 {
            if !nodes.step(0) {
                nodes
                    .brokers
                    .iter_mut()
                    .for_each(|it| it.pass(Duration::from_millis(20)));
            }
        }
        nodes.cut(0, 1, true);
        if ends {
            nodes.restart(0);
        }
        nodes.pass(PATIENCE);
        let lanes = [1, 0].map(|node| {
            let (client, is_present) = nodes.resume(node, "s");
            assert!(is_present);
            let publisher = nodes.publisher(node);
            nodes.publish(node, publisher, "t", "x");
            nodes.packet_ids(node, client)[0] / 4096
        });
        assert_ne!(lanes[0], lanes[1]);
    }
}

#[test]
fn a_node_that_starts_keeps_what_it_takes_for_one_that_is_away() {
    if !super::STORED {
        return;
    }
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.cut(0, 1, true);
    nodes.restart(1);
    let (publisher, _) = nodes.resume(1, "p");
    for (topic, payload) in [("t", "late"), ("u", "unwanted")] {
        nodes.brokers[1].publish(publisher, topic, payload, Qos::AtLeastOnce);
    }
    // By then nobody waits for the other node itself.
    nodes.pass(Duration::from_secs(4));
    let answers = nodes.brokers[1].take(publisher);
    let taken = answers.iter().filter(|one| one.starts_with("Puback"));
    assert_eq!(taken.count(), 2, "{answers:?}");
    nodes.cut(0, 1, false);
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(0, client), ["late"]);
    assert!(nodes.publish(1, publisher, "u", "not sent"));
    let unwanted = nodes.brokers[0].count(|it| it.messages_nodes_unwanted);
    assert_eq!(unwanted, 1, "it knows again what is wanted");
}

#[test]
fn a_node_that_has_left_and_still_takes_a_connection_holds_nobody() {
    if !super::STORED {
        return;
    }
    let mut nodes = Nodes::new(&[1, 1]);
    let [near, far] = [(0, "near"), (1, "far")].map(|(node, name)| {
        let (client, _) = nodes.resume(node, name);
        nodes.subscribe(node, client, "t", Qos::AtLeastOnce);
        client
    });
    let (publisher, _) = nodes.resume(0, "p");
    nodes.cut(0, 1, true);
    assert!(nodes.publish(0, publisher, "t", "1"));
    nodes.connect_in_vain(1, true);
    assert!(nodes.publish(0, publisher, "t", "2"));
    nodes.connect_in_vain(1, false);
    assert!(nodes.publish(0, publisher, "t", "3"));
    assert_eq!(nodes.receive(0, near), ["1", "2", "3"]);
    nodes.cut(0, 1, false);
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(1, far), ["1", "2", "3"]);

    // Nothing waits on the disk now, so what is published waits for the connection, as long as that stands.
    nodes.cut(0, 1, true);
    nodes.connect_in_vain(1, true);
    assert!(!nodes.publish(0, publisher, "t", "4"));
    nodes.connect_in_vain(1, false);
    assert!(nodes.brokers[0].take(publisher)[0].starts_with("Puback"));
}

#[test]
fn a_dead_arbiter_is_not_waited_for_again_because_the_next_one_has_not_heard_of_its_death() {
    wait_for_a_dead_arbiter(|nodes| nodes.cut(0, 2, true));
}

#[test]
fn a_dead_arbiter_is_not_waited_for_again_because_another_node_takes_its_part() {
    wait_for_a_dead_arbiter(|nodes| {
        nodes.weights[2] = 0;
        nodes.meet();
    });
}

/// Clients wait for the third node, and no longer because something `happens` meanwhile.
fn wait_for_a_dead_arbiter(happens: fn(&mut Nodes)) {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    // The first node hears nothing of the third one, and takes it for alive.
    nodes.cut(0, 2, true);
    nodes.mute.extend([(0, 2), (2, 0)]);
    nodes.cut(0, 2, false);
    let names = (0..24).map(|number| format!("c{number}"));
    let clients = names.map(|name| nodes.brokers[0].connect(&lasting(&name)));
    let mut waiting: Vec<Client> = clients.collect();
    nodes.pass(PATIENCE * 3 / 4);
    waiting.retain(|client| is_present(&mut nodes.brokers[0], *client).is_none());
    assert!(!waiting.is_empty());
    happens(&mut nodes);
    nodes.pass(PATIENCE / 4 + Duration::from_millis(100));
    waiting.retain(|client| is_present(&mut nodes.brokers[0], *client).is_none());
    assert_eq!(waiting.len(), 0);
}
