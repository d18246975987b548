//! Shared subscriptions with members on several nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use shard_engine::Settings;
use shard_topics::Strategy;
use wire_message::Qos;

use super::nodes::Nodes;
use crate::engine_stored::harness::Client;

const GROUP: &str = "$share/g/t/+";

impl Nodes {
    fn member(&mut self, node: usize, name: &str) -> (usize, Client) {
        let (member, _) = self.connect_clean(node, name);
        self.subscribe(node, member, GROUP, Qos::AtLeastOnce);
        (node, member)
    }

    fn publish_many(&mut self, node: usize, client: Client, count: usize) {
        for number in 0..count {
            self.publish(node, client, &format!("t/{number}"), &number.to_string());
        }
    }
}

#[test]
fn round_robin_is_even_across_nodes() {
    let mut nodes = Nodes::new(&[1, 2]);
    let publishers = [
        nodes.connect_clean(0, "p0").0,
        nodes.connect_clean(1, "p1").0,
    ];
    let mut members = vec![nodes.member(0, "m0")];
    members.extend((1..10).map(|number| nodes.member(1, &format!("m{number}"))));
    for (node, publisher) in publishers.into_iter().enumerate() {
        nodes.publish_many(node, publisher, 100);
    }
    for (node, member) in members {
        assert_eq!(nodes.receive(node, member).len(), 20, "on node {node}");
    }
}

#[test]
fn offline_members_are_skipped_while_any_member_is_online() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.connect_clean(0, "p");
    let (offline, _) = nodes.resume(1, &nodes.led_by(1, "away"));
    nodes.subscribe(1, offline, GROUP, Qos::AtLeastOnce);
    let (_, online) = nodes.member(0, "there");
    nodes.brokers[1].drop_connection(offline);
    nodes.settle();
    nodes.publish_many(0, publisher, 10);
    assert_eq!(nodes.receive(0, online).len(), 10);
}

#[test]
fn a_topic_has_the_same_member_wherever_it_is_published() {
    let mut nodes = Nodes::with(&[2, 1, 2], |_, settings| {
        settings.shared.strategy = Strategy::HashTopic;
    });
    let publishers = [0, 1, 2].map(|node| nodes.connect_clean(node, &format!("p{node}")).0);
    let members: Vec<_> = (0..6)
        .map(|number| nodes.member(number % 3, &format!("m{number}")))
        .collect();
    for (node, publisher) in publishers.into_iter().enumerate() {
        nodes.publish_many(node, publisher, 60);
    }
    let mut receivers = 0;
    for (node, member) in members {
        let mut counts = BTreeMap::new();
        for payload in nodes.receive(node, member) {
            *counts.entry(payload).or_insert(0) += 1;
        }
        assert!(counts.values().all(|count| *count == 3), "{counts:?}");
        receivers += usize::from(!counts.is_empty());
    }
    assert_eq!(receivers, 6, "everybody has some topics");
}

#[test]
fn local_members_are_those_of_the_same_node() {
    let mut nodes = Nodes::with(&[4, 1], |_, settings: &mut Settings| {
        settings.shared.strategy = Strategy::Local;
    });
    let (local, _) = nodes.connect_clean(0, "near");
    let (remote, _) = nodes.connect_clean(1, "far");
    for (node, member) in [(0, local), (1, remote)] {
        nodes.subscribe(node, member, "$share/g/t", Qos::AtLeastOnce);
    }
    for number in 0..8 {
        let (publisher, _) = nodes.connect_clean(0, &format!("p{number}"));
        assert!(nodes.publish(0, publisher, "t", "x"));
    }
    assert_eq!(
        [
            nodes.receive(0, local).len(),
            nodes.receive(1, remote).len()
        ],
        [8, 0]
    );
}

#[test]
fn unconfirmed_and_later_messages_of_a_failed_node_go_to_another_member() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let publisher = nodes.publisher(0);
    nodes.member(1, "gone");
    let (_, other) = nodes.member(2, "other");
    nodes.slow.insert((0, 0, 1));
    nodes.publish_many(0, publisher, 10);
    assert_eq!(nodes.receive(2, other).len(), 5);
    nodes.fail(1);
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.receive(2, other).len(), 5);
    nodes.publish_many(0, publisher, 10);
    assert_eq!(nodes.receive(2, other).len(), 10);
}
