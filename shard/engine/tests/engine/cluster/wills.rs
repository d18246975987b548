//! A will is published if its device is gone, whatever happens to the nodes.

use std::time::Duration;

use shard_engine::limits::DRAINED_PER_TURN_MAX;
use shard_engine::{AdminQuery, AdminReply, Cause, Input};
use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::nodes::Nodes;
use super::partitions::{endpoint, member};
use crate::engine_stored::clients::persistent;
use crate::engine_stored::harness::{Broker, Client};
use crate::engine_stored::real_clients::with_will;

/// The node that never fails, where the watcher is connected.
const SAFE: usize = 2;

/// Three nodes, a subscriber to wills, and a device whose partition node 0 leads.
struct Scene {
    nodes: Nodes,
    watcher: Client,
    device: String,
}

type Change = fn(&mut Scene);

/// The ways in which the cluster ends a connection, each with the node that has accepted it.
const CHANGES: [(usize, Change); 7] = [
    (0, |it| it.nodes.fail(0)),
    (1, |it| it.nodes.fail(0)),
    (1, |it| it.nodes.fail(1)),
    (0, Scene::move_leader),
    (1, Scene::move_leader),
    (0, |it| it.stop(0)),
    (1, |it| it.stop(1)),
];

impl Scene {
    fn new() -> Self {
        let mut nodes = Nodes::with(&[1, 2, 1], |_, it| it.events.disconnected = true);
        let (watcher, _) = nodes.connect_clean(SAFE, "watcher");
        nodes.subscribe(SAFE, watcher, "state", Qos::AtLeastOnce);
        let device = nodes.led_by(0, "device");
        Self {
            nodes,
            watcher,
            device,
        }
    }

    /// Node 1 has restarted, and gets no partition map until [`Self::send_map`].
    fn without_map() -> Self {
        let mut scene = Self::new();
        scene.nodes.partitions.lagging.insert(1);
        scene.nodes.restart(1);
        scene
    }

    fn send_map(&mut self) {
        self.nodes.partitions.lagging.clear();
    }

    fn connect_stored(&mut self, node: usize) -> Client {
        let connect = with_will(&persistent(Version::V311, &self.device), "state", false);
        self.nodes.connect(node, &connect).0
    }

    fn connect_clean(&mut self, node: usize) -> Client {
        let connect = with_will(&Connect::new(Version::V311, &self.device), "state", false);
        self.nodes.connect(node, &connect).0
    }

    fn move_leader(&mut self) {
        self.nodes.partitions.move_leader(&self.device, SAFE);
        self.nodes.settle();
    }

    fn stop(&mut self, node: usize) {
        for shard in 0..self.nodes.brokers[node].engines.len() {
            self.nodes.brokers[node].input(shard, Input::Stop);
        }
        self.nodes.advance(Duration::from_millis(500));
        self.nodes.partitions.mark_failed(member(node, 1));
        self.nodes.settle();
        self.nodes.isolate(node, true);
    }

    /// The number of messages that the watcher has got after that time.
    fn received_in(&mut self, seconds: u64) -> usize {
        self.nodes.settle();
        self.nodes
            .advance_by(Duration::from_secs(seconds), Duration::from_millis(500));
        self.nodes.receive(SAFE, self.watcher).len()
    }
}

/// What `skein why` shows for a client, from all shards of a node.
fn causes(broker: &mut Broker, client: &str) -> Vec<Cause> {
    let all = (0..broker.engines.len()).flat_map(|shard| {
        let AdminReply::Diagnostics(noted) =
            broker.query(shard, AdminQuery::Diagnostics(client.into()))
        else {
            unreachable!("the reply matches the query")
        };
        noted
    });
    all.map(|it| it.cause).collect()
}

#[test]
fn a_will_waits_for_the_grace_period_when_the_cluster_ends_its_connection() {
    for (case, (node, change)) in CHANGES.into_iter().enumerate() {
        let mut scene = Scene::new();
        let client = scene.connect_stored(node);
        change(&mut scene);
        assert_eq!(
            [28, 4, 5].map(|it| scene.received_in(it)),
            [0, 1, 0],
            "case {case}"
        );
        assert!(scene.nodes.brokers[node].is_closed(client), "case {case}");
    }
}

#[test]
fn a_device_that_returns_in_time_has_no_will_and_its_next_one_does_not_wait() {
    for (case, (node, change)) in CHANGES.into_iter().enumerate() {
        let mut scene = Scene::new();
        scene.connect_stored(node);
        change(&mut scene);
        assert_eq!(scene.received_in(2), 0, "case {case}");
        let client = scene.connect_stored(SAFE);
        assert_eq!(scene.received_in(32), 0, "case {case}");
        scene.nodes.brokers[SAFE].drop_connection(client);
        assert_eq!(scene.received_in(1), 1, "case {case}");
    }
}

#[test]
fn a_second_change_of_leader_neither_ends_nor_restarts_the_grace_period() {
    let mut scene = Scene::new();
    scene.connect_stored(0);
    scene.nodes.partitions.move_leader(&scene.device, 1);
    assert_eq!(scene.received_in(15), 0);
    scene.nodes.fail(1);
    assert_eq!([13, 4].map(|it| scene.received_in(it)), [0, 1]);
}

#[test]
fn a_disconnect_by_the_cluster_has_one_event_and_a_cause() {
    for (case, (node, change)) in CHANGES.into_iter().enumerate() {
        let mut scene = Scene::new();
        let filter = "$SYS/brokers/+/clients/+/disconnected";
        let watchers = [0, 1, 2].map(|node| {
            let (watcher, _) = scene.nodes.connect_clean(node, &format!("events{node}"));
            scene
                .nodes
                .subscribe(node, watcher, filter, Qos::AtMostOnce);
            watcher
        });
        scene.connect_stored(node);
        change(&mut scene);
        scene.received_in(1);
        let Scene { nodes, device, .. } = &mut scene;
        let live: Vec<_> = (0..3).filter(|it| nodes.partitions.is_live(*it)).collect();
        let events = live.iter().flat_map(|it| nodes.receive(*it, watchers[*it]));
        let count = events.filter(|it| it.contains(&*device)).count();
        // A stopping leader raises it itself, and `$SYS` topics stay on their node.
        assert_eq!(count, usize::from(case != 5), "case {case}");
        let mut noted = live
            .iter()
            .flat_map(|it| causes(&mut nodes.brokers[*it], device));
        assert!(noted.any(|it| it == Cause::ClusterChange), "case {case}");
    }
}

#[test]
fn a_disconnect_that_the_old_leader_never_commits_withdraws_the_will() {
    for (case, (node, change)) in [CHANGES[1], CHANGES[3], CHANGES[4]].into_iter().enumerate() {
        let mut scene = Scene::new();
        let client = scene.connect_stored(node);
        scene.nodes.brokers[node].disconnect(client);
        change(&mut scene);
        assert_eq!(scene.received_in(35), 0, "case {case}");
    }
}

#[test]
fn the_will_of_a_clean_session_survives_its_node_and_comes_once() {
    for node in [0, 1] {
        let mut scene = Scene::new();
        scene.connect_clean(node);
        scene.nodes.fail(node);
        assert_eq!([5, 3].map(|it| scene.received_in(it)), [0, 1]);
        scene.nodes.restart(node);
        scene.nodes.isolate(node, false);
        assert_eq!(scene.received_in(10), 0);
    }
}

#[test]
fn the_will_of_a_clean_session_comes_once_when_its_node_restarts_or_stops() {
    for (node, is_graceful) in [(0, false), (1, false), (0, true), (1, true)] {
        let mut scene = Scene::new();
        scene.connect_clean(node);
        if is_graceful {
            scene.stop(node);
        } else {
            scene.nodes.restart(node);
        }
        assert_eq!(
            [3, 10].map(|it| scene.received_in(it)),
            [1, 0],
            "{node} {is_graceful}"
        );
    }
}

#[test]
fn the_will_of_a_connected_clean_session_is_copied_when_the_first_map_arrives() {
    let mut scene = Scene::without_map();
    scene.connect_clean(1);
    scene.send_map();
    assert_eq!(scene.received_in(1), 0);
    scene.nodes.fail(1);
    assert_eq!(scene.received_in(8), 1);
    scene.nodes.restart(1);
    scene.nodes.isolate(1, false);
    assert_eq!(scene.received_in(10), 0);
}

#[test]
fn wills_that_exceed_the_replication_backlog_are_copied_later() {
    // The backlog has room for 128 of them.
    let (payload, count) = (vec![0; 65_535], 135);
    let mut scene = Scene::without_map();
    for number in 1..=count {
        let id = format!("large{number}");
        let topic = if number == count { "state" } else { "other" };
        let mut connect = with_will(&Connect::new(Version::V311, &id), topic, false);
        connect.will.as_mut().expect("it has one").payload = &payload;
        scene.nodes.connect(1, &connect);
    }
    scene.send_map();
    assert_eq!(scene.received_in(1), 0);
    scene.nodes.fail(1);
    assert_eq!(scene.received_in(10), 1);
}

#[test]
fn a_clean_session_on_a_healthy_node_keeps_its_will_through_a_failover() {
    let mut scene = Scene::new();
    let client = scene.connect_clean(1);
    scene.nodes.fail(0);
    assert_eq!(scene.received_in(10), 0);
    scene.nodes.brokers[1].drop_connection(client);
    assert_eq!(scene.received_in(1), 1);
}

#[test]
fn a_will_that_has_ended_does_not_come_when_its_node_is_lost() {
    for (node, is_graceful) in [(0, false), (1, false), (0, true), (1, true)] {
        let mut scene = Scene::new();
        let client = scene.connect_clean(node);
        if is_graceful {
            scene.nodes.brokers[node].disconnect(client);
        } else {
            scene.nodes.brokers[node].drop_connection(client);
        }
        assert_eq!(scene.received_in(1), usize::from(!is_graceful));
        scene.nodes.fail(node);
        assert_eq!(scene.received_in(10), 0, "{node} {is_graceful}");
    }
}

#[test]
fn a_device_that_has_reconnected_gets_no_will_when_its_node_is_lost_or_returns() {
    for (node, is_clean) in [(0, true), (1, true), (1, false)] {
        let mut scene = Scene::new();
        let stale = scene.connect_clean(node);
        scene.nodes.fail(node);
        let client = if is_clean {
            scene.connect_clean(SAFE)
        } else {
            scene.connect_stored(SAFE)
        };
        assert_eq!(scene.received_in(10), 0);
        scene.nodes.isolate(node, false);
        scene.nodes.partitions.register(member(node, 1));
        assert_eq!(scene.received_in(3), 0);
        assert!(scene.nodes.brokers[node].is_closed(stale));
        assert!(!scene.nodes.brokers[SAFE].is_closed(client));
    }
}

#[test]
fn a_device_that_was_only_cut_off_is_disconnected_if_its_will_was_published() {
    for (seconds, is_published) in [(3, false), (8, true)] {
        let mut scene = Scene::new();
        let client = scene.connect_clean(1);
        scene.nodes.fail(1);
        assert_eq!(scene.received_in(seconds), usize::from(is_published));
        scene.nodes.isolate(1, false);
        scene.nodes.partitions.register(member(1, 1));
        assert_eq!(scene.received_in(10), 0);
        assert_eq!(scene.nodes.brokers[1].is_closed(client), is_published);
    }
}

#[test]
fn a_node_that_resumes_publishes_no_outdated_or_second_will() {
    for (seconds, has_returned) in [(4, false), (4, true), (10, false), (10, true)] {
        let mut scene = Scene::new();
        let client = scene.connect_clean(1);
        scene.nodes.fail(1);
        if has_returned {
            scene.connect_clean(SAFE);
        }
        let during = scene.received_in(seconds);
        let broker = &mut scene.nodes.brokers[1];
        for shard in 0..broker.engines.len() {
            broker.call(shard, |engine, now, _| {
                engine.paused(Duration::from_secs(seconds), now);
            });
        }
        broker.drop_connection(client);
        scene.nodes.isolate(1, false);
        scene.nodes.partitions.register(member(1, 1));
        assert_eq!(
            during + scene.received_in(10),
            usize::from(!has_returned),
            "after {seconds} s"
        );
    }
}

#[test]
fn a_node_that_was_cut_off_publishes_no_outdated_or_second_will() {
    for (seconds, has_returned) in [(4, false), (4, true), (30, false), (30, true)] {
        let mut scene = Scene::new();
        let client = scene.connect_clean(1);
        scene.nodes.fail(1);
        if has_returned {
            scene.connect_clean(SAFE);
        }
        let mut received = scene.received_in(seconds);
        scene.nodes.brokers[1].drop_connection(client);
        received += scene.received_in(1);
        scene.nodes.isolate(1, false);
        scene.nodes.partitions.register(member(1, 1));
        received += scene.received_in(10);
        assert_eq!(received, usize::from(!has_returned), "after {seconds} s");
    }
}

#[test]
fn a_device_that_connects_to_a_node_that_is_cut_off_is_disconnected_when_that_returns() {
    let mut scene = Scene::new();
    scene.nodes.fail(1);
    scene.received_in(5);
    let connect = with_will(&Connect::new(Version::V311, &scene.device), "state", false);
    let client = scene.nodes.brokers[1].connect(&connect);
    scene.received_in(20);
    assert!(scene.nodes.brokers[1].take(client)[0].starts_with("Connack"));
    assert!(!scene.nodes.brokers[1].is_closed(client));
    scene.nodes.isolate(1, false);
    scene.nodes.partitions.register(member(1, 1));
    scene.received_in(10);
    assert!(scene.nodes.brokers[1].is_closed(client));
}

#[test]
fn a_granted_claim_does_not_replace_a_copy_of_the_will() {
    let mut scene = Scene::new();
    // The leader grants the claim to itself, and cannot replicate the copy.
    scene.nodes.isolate(0, true);
    let client = scene.connect_clean(0);
    scene.nodes.fail(0);
    scene.received_in(5);
    assert!(!scene.nodes.brokers[0].is_closed(client));
    scene.nodes.isolate(0, false);
    scene.nodes.partitions.register(member(0, 1));
    scene.received_in(10);
    assert!(scene.nodes.brokers[0].is_closed(client));
}

#[test]
fn a_pause_before_the_first_map_disconnects_no_device_after_it() {
    let mut scene = Scene::without_map();
    let client = scene.connect_clean(1);
    scene.received_in(1);
    scene.nodes.brokers[1].call(0, |engine, now, _| {
        engine.paused(Duration::from_secs(10), now);
    });
    scene.send_map();
    assert_eq!(scene.received_in(20), 0);
    assert!(!scene.nodes.brokers[1].is_closed(client));
}

#[test]
fn the_clients_of_a_lost_channel_end_over_several_turns_and_their_wills_wait() {
    let mut scene = Scene::new();
    let count = DRAINED_PER_TURN_MAX + 10;
    for number in 0..count {
        scene.device = scene.nodes.led_by(0, &format!("device{number}-"));
        scene.connect_stored(SAFE);
    }
    scene.nodes.brokers[0].call(0, |engine, now, out| {
        engine.channel_closed(endpoint((SAFE, 0)), now, out);
    });
    let connected = |scene: &Scene| scene.nodes.brokers[0].gauge(|it| it.live_connections);
    assert_eq!(connected(&scene), 10);
    // The last device returns before its old connection has been ended.
    scene.nodes.brokers[0].connect(&persistent(Version::V311, &scene.device));
    assert_eq!(connected(&scene), 10);
    scene.nodes.cut(0, SAFE, true);
    scene.nodes.settle();
    scene.nodes.cut(0, SAFE, false);
    assert_eq!(scene.received_in(2), 0);
    assert_eq!(connected(&scene), 1);
    assert_eq!(scene.nodes.brokers[SAFE].attached(), [scene.watcher]);
}

#[test]
fn the_will_on_a_lost_node_does_not_follow_that_of_a_later_connection() {
    let mut scene = Scene::new();
    scene.connect_clean(1);
    scene.nodes.fail(1);
    let later = scene.connect_clean(SAFE);
    scene.nodes.brokers[SAFE].drop_connection(later);
    assert_eq!([1, 10].map(|it| scene.received_in(it)), [1, 0]);
}

#[test]
fn a_device_that_loses_two_nodes_in_a_row_gets_one_will() {
    let mut nodes = Nodes::new(&[1, 1, 1, 1, 1]);
    let (watcher, _) = nodes.connect_clean(SAFE, "watcher");
    nodes.subscribe(SAFE, watcher, "state", Qos::AtLeastOnce);
    let device = nodes.partitions.client_on([0, 1, 2]);
    let mut scene = Scene {
        nodes,
        watcher,
        device,
    };
    let connections = [3, 4].map(|node| {
        let client = scene.connect_clean(node);
        scene.nodes.fail(node);
        assert_eq!(scene.received_in(1), 0);
        (node, client)
    });
    assert_eq!(scene.received_in(10), 1);
    for (node, _) in connections {
        scene.nodes.isolate(node, false);
        scene.nodes.partitions.register(member(node, 1));
    }
    assert_eq!(scene.received_in(3), 0);
    for (node, client) in connections {
        assert!(scene.nodes.brokers[node].is_closed(client), "node {node}");
    }
}

#[test]
fn a_connection_whose_will_was_dropped_is_evicted_even_if_its_successor_has_ended() {
    for is_clean in [true, false] {
        let mut scene = Scene::new();
        let stale = scene.connect_clean(1);
        scene.nodes.fail(1);
        let later = if is_clean {
            scene.connect_clean(SAFE)
        } else {
            scene.connect_stored(SAFE)
        };
        assert_eq!(scene.received_in(10), 0);
        scene.nodes.brokers[SAFE].drop_connection(later);
        assert_eq!(scene.received_in(1), 1);
        scene.move_leader();
        scene.nodes.isolate(1, false);
        scene.nodes.partitions.register(member(1, 1));
        assert_eq!(scene.received_in(3), 0, "{is_clean}");
        assert!(scene.nodes.brokers[1].is_closed(stale), "{is_clean}");
    }
}

#[test]
fn a_later_leader_evicts_a_connection_whose_will_was_published() {
    let mut scene = Scene::new();
    let client = scene.connect_clean(1);
    scene.nodes.fail(1);
    assert_eq!(scene.received_in(10), 1);
    scene.move_leader();
    scene.nodes.isolate(1, false);
    scene.nodes.partitions.register(member(1, 1));
    assert_eq!(scene.received_in(10), 0);
    assert!(scene.nodes.brokers[1].is_closed(client));
}
