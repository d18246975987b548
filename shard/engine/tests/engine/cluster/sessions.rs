//! One session for each client in a cluster, wherever it connects.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ControlInput, RuleOptions, RuleSet};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, ReasonCode, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use crate::engine_stored::clients::persistent;
use crate::engine_stored::harness::{Broker, Client};
use crate::engine_stored::real_clients::retained;
use crate::engine_stored::rules::{republish, rule};
use crate::engine_stored::wills::device;

const SECOND: Duration = Duration::from_secs(1);

impl Nodes {
    /// Connects a client, and returns it with the Session Present flag.
    pub(crate) fn connect(&mut self, node: usize, connect: &Connect<'_>) -> (Client, bool) {
        let client = self.brokers[node].connect(connect);
        self.settle();
        let present = (0..250).find_map(|_| {
            let present = is_present(&mut self.brokers[node], client);
            if present.is_none() {
                self.advance(Duration::from_millis(20));
            }
            present
        });
        (client, present.expect("a CONNECT is answered"))
    }

    pub(crate) fn connect_clean(&mut self, node: usize, client: &str) -> (Client, bool) {
        self.connect(node, &Connect::new(Version::V5, client))
    }

    pub(crate) fn resume(&mut self, node: usize, client: &str) -> (Client, bool) {
        self.connect(node, &persistent(Version::V5, client))
    }

    pub(crate) fn subscribe(&mut self, node: usize, client: Client, filter: &str, qos: Qos) {
        self.brokers[node].send(client, &subscribe(&[FilterRequest::new(filter, qos)]));
        self.settle();
        let packets = self.brokers[node].take(client);
        assert!(
            packets.iter().any(|it| it.starts_with("Suback")),
            "{packets:?}"
        );
    }

    /// Publishes, and returns whether a PUBACK arrived.
    pub(crate) fn publish(
        &mut self,
        node: usize,
        client: Client,
        topic: &str,
        payload: &str,
    ) -> bool {
        self.brokers[node].publish(client, topic, payload, Qos::AtLeastOnce);
        self.settle();
        let packets = self.brokers[node].take(client);
        packets.iter().any(|packet| packet.starts_with("Puback"))
    }

    /// Receives and acknowledges all pending messages.
    pub(crate) fn receive(&mut self, node: usize, client: Client) -> Vec<String> {
        let mut payloads = Vec::new();
        loop {
            let mut ids = Vec::new();
            self.brokers[node].take_publishes(client, |publish| {
                payloads.push(String::from_utf8_lossy(publish.payload).into_owned());
                ids.extend(publish.packet_id);
            });
            if ids.is_empty() {
                return payloads;
            }
            for packet_id in ids {
                self.brokers[node].puback(client, packet_id.value());
            }
            self.settle();
        }
    }

    pub(crate) fn sessions(&self, node: usize) -> u64 {
        self.brokers[node].gauge(|it| it.sessions)
    }
}

pub(crate) fn is_present(broker: &mut Broker, client: Client) -> Option<bool> {
    let mut present = None;
    broker.peek(client, |packet| {
        if let Packet::Connack(connack) = packet {
            assert_eq!(connack.reason, ReasonCode::Success);
            present = Some(connack.session_present);
        }
    });
    present
}

#[test]
fn a_client_has_one_connection_in_the_cluster() {
    for shards in [[1, 1], [2, 1], [2, 3]] {
        let mut nodes = Nodes::new(&shards);
        for name in ["a", "b", "c", "d"] {
            let (first, _) = nodes.connect(0, &Connect::new(Version::V5, name));
            let (second, present) = nodes.connect(1, &Connect::new(Version::V5, name));
            assert!(!present);
            let response = nodes.brokers[0].take(first);
            let last = response.last().expect("a DISCONNECT");
            assert!(last.contains("SessionTakenOver"), "{response:?}");
            assert!(nodes.brokers[0].is_closed(first) && !nodes.brokers[1].is_closed(second));
            assert_eq!((nodes.sessions(0), nodes.sessions(1)), (0, 1));
            nodes.brokers[1].drop_connection(second);
            nodes.settle();
        }
    }
}

#[test]
fn a_session_is_resumed_through_any_node_and_after_a_failover() {
    let mut nodes = Nodes::new(&[2, 1, 3]);
    let (name, publisher) = (nodes.led_by(0, "s"), nodes.publisher(2));
    let (first, _) = nodes.resume(1, &name);
    nodes.subscribe(1, first, "t", Qos::AtLeastOnce);
    let (second, is_present) = nodes.resume(2, &name);
    assert!(is_present && nodes.brokers[1].is_closed(first));
    nodes.brokers[2].drop_connection(second);
    assert!(nodes.publish(2, publisher, "t", "queued"));
    nodes.fail(0);
    nodes.advance(SECOND);
    let (third, is_present) = nodes.resume(1, &name);
    assert!(is_present);
    assert_eq!(nodes.receive(1, third), ["queued"]);
    let loaded = nodes
        .brokers
        .iter()
        .map(|node| node.count(|it| it.session_moved_in));
    assert_eq!(loaded.sum::<u64>(), 1);
    assert_eq!(nodes.brokers[0].count(|it| it.session_moved_out), 1);
}

#[test]
fn clean_start_discards_the_session_on_another_node() {
    let mut nodes = Nodes::new(&[1, 2]);
    let name = nodes.led_by(0, "s");
    nodes.resume(0, &name);
    assert!(!nodes.connect_clean(1, &name).1);
    assert!(!nodes.resume(0, &name).1);
}

#[test]
fn a_publish_waits_until_the_node_knows_its_peers() {
    for shards in [[1, 1], [2, 3]] {
        let mut nodes = Nodes::new(&shards);
        let (client, _) = nodes.connect_clean(1, "s");
        nodes.subscribe(1, client, "t/+", Qos::AtLeastOnce);
        let (publisher, _) = nodes.connect_clean(0, "p");
        assert!(nodes.publish(0, publisher, "$delayed/1/t/x", "delayed"));
        nodes.restart_isolated(0);
        let connect = Connect::new(Version::V5, "q");
        let early = nodes.brokers[0].connect(&connect);
        nodes.brokers[0].publish(early, "t/x", "early", Qos::AtLeastOnce);
        for broker in &mut nodes.brokers {
            broker.advance(Duration::from_secs(2));
        }
        assert!(nodes.brokers[0].take(early).is_empty(), "it waits");
        nodes.update_members();
        nodes.advance(Duration::from_secs(1));
        let mut got = nodes.receive(1, client);
        got.sort();
        assert_eq!(got, ["delayed", "early"]);
    }
}

#[test]
fn a_will_is_published_after_its_node_restarts() {
    let mut nodes = Nodes::new(&[2, 2]);
    let (watcher, _) = nodes.connect_clean(1, "watcher");
    nodes.subscribe(1, watcher, "state", Qos::AtLeastOnce);
    nodes.connect(0, &device(false));
    let publisher = nodes.publisher(0);
    nodes.brokers[0].send(publisher, &retained("sync", "x"));
    nodes.restart(0);
    nodes.advance(3 * SECOND);
    assert_eq!(nodes.receive(1, watcher), ["offline"]);
}

#[test]
fn a_recovered_will_does_not_replace_what_its_client_retained_elsewhere() {
    for (is_back, expected) in [(true, "online again"), (false, "offline")] {
        let mut nodes = Nodes::new(&[2, 2]);
        let (client, _) = nodes.connect(0, &device(true));
        nodes.brokers[0].send(client, &retained("state", "online"));
        nodes.advance(SECOND);
        nodes.cut(0, 1, true);
        nodes.advance(SECOND);
        if is_back {
            let (client, _) = nodes.connect(1, &device(true));
            nodes.brokers[1].send(client, &retained("state", "online again"));
        }
        nodes.restart_isolated(0);
        nodes.cut(0, 1, false);
        nodes.update_members();
        nodes.advance(5 * SECOND);
        for node in 0..2 {
            let (late, _) = nodes.connect_clean(node, &format!("late{node}"));
            nodes.brokers[node].send_subscribe(late, &["state"]);
            nodes.advance(SECOND);
            assert_eq!(nodes.brokers[node].payloads(late), [expected]);
        }
    }
}

#[test]
fn a_will_that_is_recovered_twice_does_not_replace_a_later_status() {
    for (status, delivered, kept) in [
        (Some("online again"), "online again", &["online again"][..]),
        (None, "offline", &["offline"]),
        // A deletion has no publisher, so the will is late. But it is not retained again.
        (Some(""), "offline", &[]),
    ] {
        let mut nodes = Nodes::new(&[1, 1]);
        let (watcher, _) = nodes.connect_clean(1, "watcher");
        nodes.subscribe(1, watcher, "state", Qos::AtLeastOnce);
        // Without a map, the will has no copy. Once it is recovered, it is retained but not routed.
        nodes.partitions.lagging.insert(0);
        nodes.restart(0);
        nodes.brokers[0].connect(&device(true));
        nodes.advance(5 * SECOND);
        nodes.restart(0);
        nodes.advance(3 * SECOND);
        if let Some(status) = status {
            let client = nodes.brokers[1].connect(&device(true));
            nodes.brokers[1].send(client, &retained("state", status));
            nodes.advance(3 * SECOND);
        }
        nodes.partitions.lagging.clear();
        nodes.restart(0);
        nodes.advance(5 * SECOND);
        let statuses = nodes.receive(1, watcher);
        assert_eq!(statuses.last().map(String::as_str), Some(delivered));
        for node in 0..2 {
            let (late, _) = nodes.connect_clean(node, &format!("late{node}"));
            nodes.brokers[node].send_subscribe(late, &["state"]);
            nodes.advance(SECOND);
            assert_eq!(nodes.brokers[node].payloads(late), kept);
        }
    }
}

#[test]
fn a_will_precedes_what_its_client_sends_to_another_node() {
    let mut nodes = Nodes::new(&[2, 2]);
    let (watcher, _) = nodes.connect_clean(1, "watcher");
    nodes.subscribe(1, watcher, "state", Qos::AtLeastOnce);
    nodes.connect(0, &device(true));
    let client = nodes.brokers[1].connect(&device(true));
    nodes.brokers[1].send(client, &retained("state", "online"));
    nodes.advance(SECOND);
    assert_eq!(nodes.receive(1, watcher), ["offline", "online"]);
    let (late, _) = nodes.connect_clean(0, "late");
    nodes.brokers[0].send_subscribe(late, &["state"]);
    nodes.advance(SECOND);
    assert_eq!(nodes.brokers[0].payloads(late), ["online"]);
}

#[test]
fn sockname_is_the_accepting_listener() {
    let sql = r#"SELECT sockname FROM "$events/client/connack", "$events/client/connected", "$events/client/ping", "$events/client/disconnected""#;
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (watcher, _) = nodes.connect_clean(0, "watcher");
    nodes.subscribe(0, watcher, "out", Qos::AtMostOnce);
    let address = |node: usize| format!("192.0.2.{node}:1883");
    for (node, broker) in nodes.brokers.iter_mut().enumerate() {
        let bind = address(node).parse().expect("it is an address");
        let options = RuleOptions {
            listeners: [("tcp:default".into(), bind)].into(),
            ..RuleOptions::default()
        };
        let rules = vec![rule("r", sql, [republish("out", "${sockname}", "0")])];
        let set = Arc::new(RuleSet::new(rules, options));
        broker.control_input(0, ControlInput::Rules(set));
    }
    let device = nodes.led_by(0, "device");
    let visit = |nodes: &mut Nodes, node: usize| {
        let (client, _) = nodes.resume(node, &device);
        nodes.brokers[node].send(client, &Packet::Pingreq);
        nodes.settle();
        nodes.brokers[node].drop_connection(client);
        nodes.advance(SECOND / 10);
        nodes.receive(0, watcher)
    };
    for node in [1, 2, 0] {
        assert_eq!(visit(&mut nodes, node), vec![address(node); 4]);
    }
}

#[test]
fn a_stored_subscription_asks_each_node_and_shard_once_and_a_repeated_one_none() {
    for shards in [[1, 1, 1], [6, 6, 6], [4, 5, 6]] {
        let mut nodes = Nodes::new(&shards);
        let name = nodes.led_by(0, "s");
        let (client, _) = nodes.resume(0, &name);
        let entries = ["a", "b/#", "a", "b/#"].map(|filter| {
            let before = nodes.link_entries;
            nodes.subscribe(0, client, filter, Qos::AtLeastOnce);
            nodes.link_entries - before
        });
        // For each of the two other nodes: the filter, the request and its answer.
        // Each of their shards is then asked for its retained writes.
        let first = 6 + 2 * (shards[1] + shards[2]);
        assert_eq!(entries, [first, first, 0, 0], "{shards:?}");
    }
}
