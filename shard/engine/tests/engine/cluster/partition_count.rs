//! A node that gets a map with another number of partitions than it has assumed.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::nodes::Nodes;
use super::partitions::member;
use super::sessions::is_present;
use crate::engine_stored::clients::persistent;

const MOMENT: Duration = Duration::from_millis(280);

fn names() -> impl Iterator<Item = String> {
    (0..12).map(|number| format!("client{number}"))
}

/// Restarts the only node, which gets no map for now, and deletes its partitions.
fn leave_map(nodes: &mut Nodes) {
    nodes.partitions.lagging.insert(0);
    nodes.restart(0);
    for shard in 0..nodes.brokers[0].engines.len() {
        while !nodes.brokers[0].call(shard, |engine, _, _| engine.discard_partitions()) {
            nodes.advance(MOMENT);
        }
    }
}

fn join_map(nodes: &mut Nodes, count: u16, incarnation: u64) {
    nodes.partitions.replace(count, member(0, incarnation));
    nodes.partitions.lagging.clear();
    nodes.advance(MOMENT);
}

#[test]
fn waiting_connects_are_placed_again() {
    for count in [3, 17] {
        let mut nodes = Nodes::new(&[3]);
        leave_map(&mut nodes);
        let mut clients = Vec::new();
        for name in names() {
            let broker = &mut nodes.brokers[0];
            clients.push(broker.connect(&persistent(Version::V5, &name)));
            clients.push(broker.connect(&Connect::new(Version::V5, &format!("clean-{name}"))));
        }
        join_map(&mut nodes, count, 2);
        for client in clients {
            assert_eq!(is_present(&mut nodes.brokers[0], client), Some(false));
        }
    }
}

#[test]
fn clean_clients_stay_unique_and_their_delayed_messages_arrive() {
    for count in [3, 17] {
        let mut nodes = Nodes::new(&[3]);
        leave_map(&mut nodes);
        let clients: Vec<_> = names().map(|it| nodes.connect_clean(0, &it).0).collect();
        for client in clients {
            nodes.brokers[0].publish(client, "$delayed/2/t", "x", Qos::AtMostOnce);
        }
        join_map(&mut nodes, count, 2);
        for name in names() {
            nodes.connect_clean(0, &name);
        }
        assert_eq!(nodes.sessions(0), 12);
        let (reader, _) = nodes.connect_clean(0, "reader");
        nodes.subscribe(0, reader, "t", Qos::AtMostOnce);
        nodes.advance(Duration::from_secs(3));
        assert_eq!(nodes.receive(0, reader).len(), 12);
    }
}

#[test]
fn partitions_beyond_the_assumed_count_are_recovered_and_discarded() {
    let mut nodes = Nodes::new(&[2]);
    let resumed = |nodes: &mut Nodes| names().filter(|it| nodes.resume(0, it).1).count();
    leave_map(&mut nodes);
    join_map(&mut nodes, 17, 2);
    assert_eq!(resumed(&mut nodes), 0);
    nodes.restart(0);
    assert_eq!(resumed(&mut nodes), 12);
    leave_map(&mut nodes);
    join_map(&mut nodes, 17, 4);
    assert_eq!(resumed(&mut nodes), 0);
}
