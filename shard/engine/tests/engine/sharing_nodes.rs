//! Shared subscriptions with members on several nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use shard_topics::Strategy;
use wire_message::Qos;

use super::harness::Client;
use super::nodes::Nodes;

const GROUP: &str = "$share/g/t/+";

impl Nodes {
    fn member(&mut self, node: usize, name: &str) -> (usize, Client) {
        let (member, _) = self.resume(node, name);
        self.subscribe(node, member, GROUP, Qos::AtLeastOnce);
        (node, member)
    }

    fn publish_many(&mut self, node: usize, client: Client, count: usize) {
        for number in 0..count {
            self.publish(node, client, &format!("t/{number}"), &number.to_string());
        }
    }
}

fn numbers(count: usize) -> Vec<String> {
    let mut numbers: Vec<String> = (0..count).map(|number| number.to_string()).collect();
    numbers.sort();
    numbers
}

#[test]
fn each_member_gets_the_same_however_many_its_node_has() {
    let mut nodes = Nodes::new(&[1, 2]);
    let publishers = [nodes.resume(0, "p0").0, nodes.resume(1, "p1").0];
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
fn members_that_are_away_get_nothing_while_one_is_there_on_another_node() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    let (_, away) = nodes.member(1, "away");
    let (_, there) = nodes.member(0, "there");
    nodes.brokers[1].lose(away);
    nodes.settle();
    nodes.publish_many(0, publisher, 10);
    assert_eq!(nodes.receive(0, there).len(), 10);
}

#[test]
fn a_topic_has_the_same_member_wherever_it_is_published() {
    let mut nodes = Nodes::with(&[2, 1, 2], |_, settings| {
        settings.shared.strategy = Strategy::HashTopic;
    });
    let publishers = [0, 1, 2].map(|node| nodes.resume(node, &format!("p{node}")).0);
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
fn what_is_under_way_to_a_node_that_dies_goes_to_another_member() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    let (_, gone) = nodes.member(1, "gone");
    let (_, other) = nodes.member(2, "other");
    nodes.slow.insert((0, 0, 1));
    nodes.publish_many(0, publisher, 10);
    assert_eq!(nodes.receive(2, other).len(), 5);
    nodes.cut(0, 1, true);
    nodes.cut(2, 1, true);
    nodes.pass(Duration::from_millis(100));
    assert_eq!(nodes.receive(2, other).len(), 5);
    // The node comes back, and what others have taken does not come again.
    nodes.slow.clear();
    nodes.cut(0, 1, false);
    nodes.cut(2, 1, false);
    nodes.pass(Duration::from_secs(1));
    assert!(nodes.receive(1, gone).is_empty());
}

#[test]
fn what_waits_for_a_node_goes_to_another_member_once_the_node_is_gone_for_good() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    nodes.member(1, "gone");
    nodes.cut(0, 1, true);
    nodes.cut(2, 1, true);
    nodes.publish_many(0, publisher, 10);
    let (_, heir) = nodes.member(2, "heir");
    nodes.pass(Duration::from_secs(1));
    assert!(nodes.receive(2, heir).is_empty());
    nodes.remove(1);
    nodes.pass(Duration::from_millis(100));
    let mut received = nodes.receive(2, heir);
    received.sort();
    assert_eq!(received, numbers(10));
}

#[test]
fn qos_2_that_may_have_reached_a_node_before_a_cut_goes_to_no_other_member() {
    for is_sent in [true, false] {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        let [there, other] = [1, 2].map(|node| nodes.member(node, &format!("m{node}")).1);
        let publishers = ["p", "q"].map(|name| nodes.resume(0, name).0);
        nodes.slow.insert((0, 0, 1));
        if !is_sent {
            nodes.mute.insert((0, 1));
            nodes.lose_connection(0, 1);
        }
        for publisher in publishers {
            nodes.brokers[0].publish(publisher, "t/0", "once", Qos::ExactlyOnce);
            nodes.settle();
        }
        assert_eq!(nodes.receive(2, other).len(), 1);
        nodes.cut(0, 1, true);
        nodes.pass(Duration::from_secs(1));
        assert_eq!(nodes.receive(2, other).len(), usize::from(!is_sent));
        (nodes.slow, nodes.mute) = Default::default();
        nodes.cut(0, 1, false);
        nodes.pass(Duration::from_secs(1));
        assert_eq!(nodes.receive(1, there).len(), usize::from(is_sent));
    }
}
