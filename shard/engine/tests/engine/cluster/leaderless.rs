//! A partition without a live replica delays only the messages for its own sessions.

use std::time::Duration;

use wire_message::Qos;

use super::nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

/// Five nodes, of which three have failed.
struct Scene {
    nodes: Nodes,
    /// An offline session with all its replicas on the failed nodes.
    lost: String,
    /// One that had the same leader, and has a new one.
    moved: String,
}

impl Scene {
    fn new(lost_filter: &str, moved_filter: &str) -> Self {
        let mut nodes = Nodes::new(&[2, 1, 1, 2, 3]);
        let lost = nodes.partitions.client_on([0, 1, 2]);
        let map = &nodes.partitions.map;
        let survives = |name: &String| {
            let replicas = &map
                .partition(map.partition_of(name))
                .expect("it exists")
                .replicas;
            [0, 3, 4]
                .iter()
                .all(|it| replicas.contains(&super::partitions::member(*it, 1).node))
        };
        let moved = (0..100)
            .map(|it| format!("m{it}"))
            .find(survives)
            .expect("there is such a partition");
        if nodes.partitions.leader_of(&moved) != nodes.partitions.leader_of(&lost) {
            nodes.partitions.move_leader(&moved, 0);
        }
        nodes.advance(SECOND);
        for (name, filter) in [(&lost, lost_filter), (&moved, moved_filter)] {
            let (client, _) = nodes.resume(0, name);
            nodes.subscribe(0, client, filter, Qos::AtLeastOnce);
            nodes.brokers[0].drop_connection(client);
        }
        nodes.advance(SECOND);
        (0..3).for_each(|node| nodes.isolate(node, true));
        (0..3).for_each(|node| nodes.fail(node));
        nodes.advance(3 * SECOND);
        assert_eq!(nodes.partitions.leader_of(&lost), None);
        Self { nodes, lost, moved }
    }

    /// Brings the failed nodes back, and returns what the lost session gets.
    fn recover(&mut self) -> Vec<String> {
        for node in 0..3 {
            self.nodes.isolate(node, false);
            self.nodes.restart(node);
        }
        self.nodes.advance(3 * SECOND);
        let (client, _) = self.nodes.resume(4, &self.lost);
        self.nodes.receive(4, client)
    }
}

#[test]
fn only_messages_for_a_leaderless_partition_wait_and_none_is_lost() {
    for (lost, moved) in [
        ("a/b", "c/d"),
        ("a/#", "c/#"),
        ("a/b/#", "+/d"),
        ("a/+", "$share/g/c/d"),
        ("+/b", "$share/g/+/d"),
        ("$share/g/a/b", "c/+"),
        ("$share/g/+/b", "c/d"),
    ] {
        let mut scene = Scene::new(lost, moved);
        let nodes = &mut scene.nodes;
        let (client, _) = nodes.resume(4, &scene.moved);
        let [waiting, free] = ["waiting", "free"].map(|it| nodes.connect_clean(4, it).0);
        assert!(!nodes.publish(4, waiting, "a/b", "1"), "{lost}");
        assert!(nodes.publish(4, free, "c/d", "2"), "{moved}");
        assert_eq!(nodes.receive(4, client), ["2"], "{moved}");
        assert_eq!(scene.recover(), ["1"], "{lost}");
        assert_eq!(scene.nodes.brokers[4].take(waiting).len(), 1, "{lost}");
    }
}

#[test]
fn a_filter_that_a_recovered_session_has_too_still_waits() {
    let mut scene = Scene::new("a/b", "a/b");
    let (publisher, _) = scene.nodes.connect_clean(4, "publisher");
    assert!(!scene.nodes.publish(4, publisher, "a/b", "1"));
    assert_eq!(scene.recover(), ["1"]);
}

#[test]
fn a_node_without_the_last_leaders_filters_acknowledges_nothing_for_them() {
    // The publisher's node, or the last leader, which has left the ISR.
    for restarted in [4, 0] {
        let mut scene = Scene::new("a/#", "c/d");
        let nodes = &mut scene.nodes;
        for survivor in [3, 4] {
            nodes.cut(0, survivor, restarted != 0);
        }
        nodes.restart(restarted);
        nodes.advance(3 * SECOND);
        assert_eq!(nodes.partitions.leader_of(&scene.lost), None);
        let (publisher, _) = nodes.connect_clean(4, "publisher");
        assert!(!nodes.publish(4, publisher, "a/b", "1"), "{restarted}");
        assert_eq!(scene.recover(), ["1"], "{restarted}");
    }
}
