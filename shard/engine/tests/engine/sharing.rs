//! Shared subscriptions whose members are on several nodes.

use shard_engine::Settings;
use shard_topics::Strategy;
use wire_message::Qos;

use super::nodes::Nodes;

fn publish(nodes: &mut Nodes, count: u32) {
    let (publisher, _) = nodes.resume(0, "p");
    for number in 0..count {
        assert!(nodes.publish(0, publisher, "t", &number.to_string()));
    }
}

#[test]
fn a_node_that_is_down_gets_nothing_while_there_are_other_members() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let [(near, _), (far, _)] = [(1, "near"), (2, "far")].map(|(node, id)| nodes.resume(node, id));
    for (node, member) in [(1, near), (2, far)] {
        nodes.subscribe(node, member, "$share/g/t", Qos::AtLeastOnce);
    }
    publish(&mut nodes, 10);
    assert_eq!(
        [nodes.receive(1, near).len(), nodes.receive(2, far).len()],
        [5, 5]
    );
    nodes.cut(0, 2, true);
    publish(&mut nodes, 10);
    assert_eq!(nodes.receive(1, near).len(), 10);
    nodes.cut(0, 1, true);
    publish(&mut nodes, 1);
    nodes.cut(0, 1, false);
    nodes.cut(0, 2, false);
    nodes.settle();
    let got = nodes.receive(1, near).len() + nodes.receive(2, far).len();
    assert_eq!(got, 1, "it waits for one of them if all are down");
}

#[test]
fn local_members_are_those_of_the_same_node() {
    let mut nodes = Nodes::with(&[4, 1], |_, settings: &mut Settings| {
        settings.shared.strategy = Strategy::Local;
    });
    let (near, _) = nodes.resume(0, "near");
    let (far, _) = nodes.resume(1, "far");
    for (node, member) in [(0, near), (1, far)] {
        nodes.subscribe(node, member, "$share/g/t", Qos::AtLeastOnce);
    }
    for number in 0..8 {
        let (publisher, _) = nodes.resume(0, &format!("p{number}"));
        assert!(nodes.publish(0, publisher, "t", "x"));
    }
    assert_eq!(
        [nodes.receive(0, near).len(), nodes.receive(1, far).len()],
        [8, 0]
    );
}
