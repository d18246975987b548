//! Sessions move while what was sent to them, or what their nodes have to do, takes long.

use std::time::Duration;

use shard_engine::Input;
use wire_message::{Qos, ShardId};

use super::harness::{Broker, Client};
use super::moving::{is_present, lasting};
use super::nodes::{Nodes, PATIENCE};

/// A client id whose home on a node is this shard.
fn client_of(broker: &Broker, shard: usize) -> String {
    let mut names = (0..100).map(|number| format!("c{number}"));
    let name = names.find(|name| broker.home(name) == shard);
    name.expect("some shard is the home of each")
}

/// Three nodes. The session of a client that is away is on the first shard of the second node; a publisher is on the second
/// shard of the third one, which sends by way of the second shard there.
fn begin() -> (Nodes, Client, String) {
    let mut nodes = Nodes::new(&[1, 2, 2]);
    let name = client_of(&nodes.brokers[1], 0);
    let (client, _) = nodes.resume(1, &name);
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    nodes.brokers[1].lose(client);
    let publisher = client_of(&nodes.brokers[2], 1);
    let (publisher, _) = nodes.resume(2, &publisher);
    (nodes, publisher, name)
}

impl Nodes {
    /// The third node's client publishes, and may have to wait for an answer.
    fn send_all(&mut self, publisher: Client, topic: &str, payloads: &[String]) {
        for payload in payloads {
            self.brokers[2].publish(publisher, topic, payload, Qos::AtLeastOnce);
            self.settle();
        }
    }
}

fn payloads(name: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{name} {number}"))
        .collect()
}

#[test]
fn a_session_takes_along_what_is_still_on_a_slow_link_to_another_shard() {
    let (mut nodes, publisher, name) = begin();
    nodes.slow.insert((2, 1, 1));
    let sent = payloads("slow", 70);
    nodes.send_all(publisher, "t", &sent);
    let (client, present) = nodes.resume(0, &name);
    assert!(present);
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(0, client), sent);
}

#[test]
fn a_session_takes_along_what_another_shard_has_no_room_to_pass_on() {
    let (mut nodes, publisher, name) = begin();
    let room = |nodes: &mut Nodes, slots| {
        let to = ShardId(0);
        nodes.brokers[1].input(1, Input::Room { to, slots });
        nodes.settle();
    };
    room(&mut nodes, 0);
    let sent = payloads("held", 5);
    nodes.send_all(publisher, "t", &sent);
    let client = nodes.brokers[0].connect(&lasting(&name));
    nodes.pass(Duration::from_millis(1_500));
    room(&mut nodes, 4096);
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(0, client), sent);
}

#[test]
fn what_a_session_has_brought_along_does_not_follow_once_more_when_the_rest_is_late() {
    // Either the new node does not hear in time that all know the subscription, or the old one that all is there.
    for (slow, topic) in [((2, 1, 0), "u"), ((2, 1, 1), "t")] {
        let (mut nodes, publisher, name) = begin();
        let (other, _) = nodes.resume(0, "other");
        nodes.subscribe(0, other, "u", Qos::AtLeastOnce);
        let mut sent = payloads("early", 5);
        nodes.send_all(publisher, "t", &sent);
        nodes.slow.insert(slow);
        let late = payloads("late", 150);
        nodes.send_all(publisher, topic, &late);
        if topic == "t" {
            sent.extend(late);
        }
        let (client, present) = nodes.resume(0, &name);
        assert!(present);
        let left_behind = nodes.brokers[0].count(|it| it.session_left_behind);
        assert_eq!(left_behind, 1, "the client was not kept waiting");
        nodes.pass(Duration::from_secs(5));
        assert_eq!(nodes.receive(0, client), sent, "{topic}");
        assert_eq!(nodes.sessions(1), 0);
    }
}

#[test]
fn what_is_published_while_the_rest_of_a_session_is_late_comes_once() {
    let (mut nodes, publisher, name) = begin();
    nodes.slow.insert((2, 1, 1));
    let mut sent = payloads("late", 150);
    nodes.send_all(publisher, "t", &sent);
    let (client, present) = nodes.resume(0, &name);
    assert!(present);
    // Both nodes get it.
    let more = payloads("more", 20);
    nodes.send_all(publisher, "t", &more);
    nodes.pass(Duration::from_secs(5));
    let mut got = nodes.receive(0, client);
    sent.extend(more);
    got.sort();
    sent.sort();
    assert_eq!(got, sent);
    assert_eq!(nodes.sessions(1), 0);
}

#[test]
fn nothing_is_lost_that_comes_before_all_nodes_know_a_session_that_was_not_waited_for() {
    let mut met = 0;
    for name in ["a", "b", "c", "d"] {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        let (client, _) = nodes.resume(1, name);
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        nodes.brokers[1].lose(client);
        let (here, _) = nodes.resume(0, "here");
        nodes.subscribe(0, here, "to the first", Qos::AtMostOnce);
        let (there, _) = nodes.resume(2, "there");
        nodes.subscribe(2, there, "to the third", Qos::AtMostOnce);
        // What the first node tells the third one takes long, but not the other way.
        nodes.slow.insert((0, 0, 2));
        for payload in payloads("before", 500) {
            nodes.brokers[0].publish(here, "to the third", &payload, Qos::AtMostOnce);
            nodes.settle();
        }
        let client = nodes.brokers[0].connect(&lasting(name));
        for _ in 0..225 {
            nodes.brokers[2].publish(there, "to the first", "x", Qos::AtMostOnce);
            nodes.pass(Duration::from_millis(20));
        }
        let told = nodes.brokers[0].take(client);
        let connack = told.first();
        if !connack.is_some_and(|told| told.contains("session_present: true")) {
            // The third node is the arbiter.
            continue;
        }
        met += 1;
        assert!(nodes.publish(2, there, "t", "now"), "{name}");
        nodes.pass(Duration::from_secs(7));
        assert_eq!(nodes.receive(0, client), ["now"], "{name}");
        assert_eq!(nodes.sessions(1), 0, "{name}");
    }
    assert!(met > 0, "some have another arbiter");
}

#[test]
fn what_comes_for_a_session_on_its_way_is_not_forgotten_when_nodes_compare_what_they_know() {
    for compared in 0..25 {
        let (mut nodes, publisher, name) = begin();
        // No node has come or gone for long.
        for broker in &mut nodes.brokers {
            broker.pass(Duration::from_mins(3));
        }
        nodes.settle();
        nodes.slow.insert((1, 0, 0));
        let client = nodes.brokers[0].connect(&lasting(&name));
        let sent = payloads("now", 40);
        for (number, payload) in sent.iter().enumerate() {
            nodes.send_all(publisher, "t", std::slice::from_ref(payload));
            if number == compared {
                nodes.brokers[0].call(0, |engine, _, out| engine.compare_interest(out));
            }
            nodes.pass(Duration::from_millis(20));
        }
        nodes.slow.clear();
        nodes.pass(Duration::from_secs(1));
        assert_eq!(nodes.receive(0, client), sent, "compared at {compared}");
    }
}

#[test]
fn a_client_can_go_on_though_a_node_never_says_that_it_knows_the_session() {
    let mut met = 0;
    for name in ["a", "b", "c", "d"] {
        let mut nodes = Nodes::new(&[1, 1, 1, 1]);
        let (client, _) = nodes.resume(1, name);
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        nodes.brokers[1].lose(client);
        let (here, _) = nodes.resume(0, "here");
        nodes.subscribe(0, here, "to the first", Qos::AtMostOnce);
        let (there, _) = nodes.resume(2, "there");
        // The first node hears the third one, which does not hear it.
        nodes.cut(0, 2, true);
        nodes.mute.insert((0, 2));
        nodes.cut(0, 2, false);
        let connect = |nodes: &mut Nodes, node: usize| {
            let client = nodes.brokers[node].connect(&lasting(name));
            (0..100).find_map(|_| {
                nodes.brokers[2].publish(there, "to the first", "x", Qos::AtMostOnce);
                nodes.pass(Duration::from_millis(500));
                is_present(&mut nodes.brokers[node], client)
            })
        };
        if connect(&mut nodes, 0) == Some(true) {
            met += 1;
            assert_eq!(connect(&mut nodes, 3), Some(true), "{name}");
        }
    }
    assert!(met > 0, "some have another arbiter");
}

#[test]
fn a_session_that_waits_for_the_disk_comes_once() {
    if !super::STORED {
        return;
    }
    let (mut nodes, publisher, name) = begin();
    let sent = payloads("early", 5);
    nodes.send_all(publisher, "t", &sent);
    nodes.brokers[0].store_rests = true;
    let client = nodes.brokers[0].connect(&lasting(&name));
    nodes.pass(PATIENCE + Duration::from_millis(200));
    assert_eq!(nodes.sessions(1), 1, "nothing is safe yet");
    nodes.brokers[0].store_rests = false;
    nodes.pass(Duration::from_secs(1));
    assert_eq!(nodes.receive(0, client), sent);
    assert_eq!(nodes.sessions(1), 0);
}
