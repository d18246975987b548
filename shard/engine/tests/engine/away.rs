//! What clients rely on waits on the disk for nodes that are away.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::Packet;

use super::clients::publish_packet;
use super::nodes::Nodes;

/// Bytes that a node has on its disk for others.
fn kept(nodes: &Nodes, node: usize) -> u64 {
    let engines = nodes.brokers[node].engines.iter();
    engines.map(shard_engine::Engine::spooled_for_nodes).sum()
}

fn numbers(from: u32, to: u32) -> Vec<String> {
    (from..to).map(|number| number.to_string()).collect()
}

#[test]
fn a_node_that_was_away_gets_all_in_order_though_the_sender_has_lost_its_power() {
    for shards in [[1, 1], [2, 3]] {
        let mut nodes = Nodes::new(&shards);
        let (publisher, _) = nodes.resume(0, "p");
        let (client, _) = nodes.resume(1, "s");
        nodes.subscribe(1, client, "t/#", Qos::AtLeastOnce);
        nodes.cut(0, 1, true);
        for number in numbers(0, 600) {
            assert!(nodes.publish(0, publisher, "t/x", &number), "{number}");
        }
        assert!(nodes.receive(1, client).is_empty());
        assert!(kept(&nodes, 0) > 600);
        nodes.restart(0);
        nodes.cut(0, 1, false);
        nodes.pass(Duration::from_secs(2));
        assert_eq!(nodes.receive(1, client), numbers(0, 600));
        nodes.pass(Duration::from_secs(1));
        assert_eq!(kept(&nodes, 0), 0, "nothing is left on the disk");
    }
}

#[test]
fn what_comes_while_the_disk_is_read_goes_behind_what_waits() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    let (client, _) = nodes.resume(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    let mut next = 0;
    for _ in 0..3 {
        nodes.cut(0, 1, true);
        for number in numbers(next, next + 700) {
            assert!(nodes.publish(0, publisher, "t", &number));
        }
        nodes.cut(0, 1, false);
        // Clients do not wait until the node has caught up.
        for number in numbers(next + 700, next + 1_000) {
            nodes.brokers[0].publish(publisher, "t", &number, Qos::AtLeastOnce);
            nodes.step(0);
        }
        nodes.pass(Duration::from_millis(500));
        assert_eq!(nodes.receive(1, client), numbers(next, next + 1_000));
        next += 1_000;
    }
    nodes.pass(Duration::from_secs(1));
    assert_eq!(kept(&nodes, 0), 0);
}

#[test]
fn publishers_are_held_when_the_disk_has_no_more_room_for_a_node() {
    let mut nodes = Nodes::with(&[1, 1], |_, settings| {
        settings.node_disk_bytes_max = 5_000;
    });
    let (publisher, _) = nodes.resume(0, "p");
    let (client, _) = nodes.resume(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    nodes.cut(0, 1, true);
    let mut sent = 0..1_000_u32;
    let held = sent.find(|number| !nodes.publish(0, publisher, "t", &number.to_string()));
    let held = held.expect("there is a bound");
    assert!(held > 10, "{held}");
    nodes.cut(0, 1, false);
    nodes.pass(Duration::from_secs(1));
    let answers = nodes.brokers[0].take(publisher);
    assert!(
        answers.iter().any(|one| one.starts_with("Puback")),
        "{answers:?}"
    );
    assert_eq!(nodes.receive(1, client), numbers(0, held + 1));
}

#[test]
fn a_link_that_is_cut_for_a_while_doubles_nothing() {
    for steps in 0..12 {
        let mut nodes = Nodes::new(&[1, 1]);
        let (publisher, _) = nodes.resume(0, "p");
        let (client, _) = nodes.resume(1, "s");
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        for payload in ["a", "b", "c"] {
            nodes.brokers[0].publish(publisher, "t", payload, Qos::AtLeastOnce);
            for _ in 0..steps / 3 {
                nodes.step(0);
            }
        }
        nodes.cut(0, 1, true);
        nodes.pass(Duration::from_secs(1));
        nodes.cut(0, 1, false);
        nodes.pass(Duration::from_secs(1));
        let mut got = Vec::new();
        nodes.brokers[1].take_publishes(client, |publish| {
            got.push(String::from_utf8_lossy(publish.payload).into_owned());
        });
        assert_eq!(got, ["a", "b", "c"], "{steps} steps");
        assert_eq!(kept(&nodes, 0), 0);
    }
}

#[test]
fn what_expires_on_its_way_to_a_node_that_is_away_does_not_come() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    let (client, _) = nodes.resume(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    for (number, (payload, expiry_s)) in (1..).zip([("a", 100), ("short", 1), ("long", 100)]) {
        let mut publish = publish_packet("t", payload.as_bytes(), Qos::AtLeastOnce, number);
        publish.properties.expiry_interval_s = Some(expiry_s);
        nodes.brokers[0].send(publisher, &Packet::Publish(publish));
    }
    // The others are in memory, and have been sent in vain.
    assert!(nodes.step(0));
    nodes.cut(0, 1, true);
    nodes.pass(Duration::from_secs(3));
    nodes.cut(0, 1, false);
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(1, client), ["a", "long"]);
}
