//! Subscriptions on a node that is still synchronizing retained messages.

use std::time::Duration;

use shard_engine::Settings;
use shard_engine::limits::{LOOKUPS_MAX, RING_ENTRIES};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Version};

use super::barriers::{quick_suback, subscribe};
use super::nodes::Nodes;
use crate::engine_stored::harness::Client;

const MESSAGES: u64 = 3_000;

/// The node with the messages, and the new node.
const OLD: usize = 0;
const NEW: usize = 1;

const SECOND: Duration = Duration::from_secs(1);

/// Partitioned nodes and a client of the new one. Slow links make its synchronization take ten seconds.
fn partitioned(shards: &[usize], payload: &str) -> (Nodes, Client) {
    partitioned_with(shards, payload, |_, _| {})
}

fn partitioned_with(
    shards: &[usize],
    payload: &str,
    change: fn(usize, &mut Settings),
) -> (Nodes, Client) {
    let mut nodes = Nodes::starting(shards, change);
    for one in 0..shards.len() {
        (0..one).for_each(|other| nodes.cut(one, other, true));
    }
    let publisher = nodes.publisher(OLD);
    for number in 0..MESSAGES {
        let topic = format!("t/{}/{number:04}", number % 5);
        nodes.brokers[OLD].retain(publisher, &topic, payload);
        // The harness does not report freed ring slots by itself.
        nodes.brokers[OLD].set_room(RING_ENTRIES);
    }
    assert_eq!(nodes.count_retained(OLD), MESSAGES);
    let client = nodes.connect(NEW, &Connect::new(Version::V5, "reader")).0;
    // Let push replication give up.
    nodes.advance(SECOND);
    for shard in 0..shards[OLD] {
        nodes.slow.insert((OLD, shard, NEW));
    }
    (nodes, client)
}

/// Subscribes and returns the messages received within `time`, sorted by topic.
fn subscribe_and_wait(
    nodes: &mut Nodes,
    client: Client,
    filter: &str,
    time: Duration,
) -> Vec<(String, String)> {
    let requests = [FilterRequest::new(filter, Qos::AtMostOnce)];
    nodes.brokers[NEW].send(client, &subscribe(&requests));
    nodes.advance(time);
    let mut messages = nodes.brokers[NEW].messages(client);
    messages.sort();
    messages
}

#[test]
fn a_subscription_fetches_messages_that_are_not_replicated_yet() {
    for shards in [[1, 1], [2, 3], [3, 1]] {
        let (mut nodes, client) = partitioned(&shards, "x");
        nodes.cut(OLD, NEW, false);
        let one = subscribe_and_wait(&mut nodes, client, "t/2/2997", SECOND);
        assert_eq!(one, [("t/2/2997".into(), "x".into())], "{shards:?}");
        assert_eq!(
            subscribe_and_wait(&mut nodes, client, "t/2/none", SECOND),
            []
        );
        let many = subscribe_and_wait(&mut nodes, client, "+/3/#", 4 * SECOND);
        let wanted = (3..MESSAGES).step_by(5);
        let wanted = wanted.map(|number| (format!("t/3/{number:04}"), "x".to_owned()));
        assert_eq!(many, wanted.collect::<Vec<_>>(), "{shards:?}");
        assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
    }
}

#[test]
fn large_messages_come_in_several_pages() {
    let (mut nodes, client) = partitioned(&[1, 1], &"x".repeat(1_200));
    nodes.cut(OLD, NEW, false);
    assert_eq!(
        subscribe_and_wait(&mut nodes, client, "t/4/+", 2 * SECOND).len(),
        600
    );
    assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
}

#[test]
fn later_local_writes_win_over_fetched_values() {
    let (mut nodes, client) = partitioned(&[1, 2], "old");
    let publisher = nodes.publisher(NEW);
    nodes.brokers[NEW].retain(publisher, "t/0/0000", "new");
    nodes.brokers[NEW].retain(publisher, "t/0/0005", "");
    // The old node replies without knowing these writes.
    nodes.advance(SECOND);
    nodes.cut(OLD, NEW, false);
    let got = subscribe_and_wait(&mut nodes, client, "t/0/+", 2 * SECOND);
    assert_eq!(got.len(), 599);
    assert_eq!(got[0], ("t/0/0000".into(), "new".into()));
    assert_eq!(got[1], ("t/0/0010".into(), "old".into()));
}

#[test]
fn a_lookup_continues_past_a_node_that_is_synchronizing() {
    let (mut nodes, client) = partitioned(&[1, 1, 1], "x");
    nodes.slow.extend([(OLD, 0, 2), (2, 0, NEW)]);
    nodes.cut(OLD, 2, false);
    nodes.advance(SECOND);
    assert!((1..MESSAGES / 2).contains(&nodes.count_retained(2)));
    // Nodes are queried in the order in which they were discovered.
    nodes.cut(2, NEW, false);
    nodes.advance(SECOND / 10);
    nodes.cut(OLD, NEW, false);
    assert_eq!(
        subscribe_and_wait(&mut nodes, client, "t/1/+", 2 * SECOND).len(),
        600
    );
}

#[test]
fn lookups_beyond_the_limit_are_queued() {
    let (mut nodes, _) = partitioned_with(&[1, 1], "x", quick_suback);
    let clients: Vec<Client> = (0..2 * LOOKUPS_MAX)
        .map(|number| {
            nodes
                .connect(NEW, &Connect::new(Version::V5, &format!("c{number}")))
                .0
        })
        .collect();
    nodes.cut(OLD, NEW, false);
    for (number, client) in clients.iter().enumerate() {
        let filter = format!("t/{}/{number:04}", number % 5);
        nodes.brokers[NEW].subscribe(*client, &filter, Qos::AtMostOnce);
    }
    nodes.advance(5 * SECOND);
    for client in clients {
        assert_eq!(nodes.brokers[NEW].messages(client).len(), 1);
    }
    assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
}

#[test]
fn a_lookup_times_out() {
    let (mut nodes, client) = partitioned_with(&[2, 1], "x", quick_suback);
    let publisher = nodes.publisher(NEW);
    nodes.brokers[NEW].retain(publisher, "t/here", "y");
    nodes.blocked_links.insert((OLD, NEW));
    nodes.cut(OLD, NEW, false);
    assert_eq!(subscribe_and_wait(&mut nodes, client, "t/#", SECOND), []);
    nodes.advance(2 * SECOND);
    let got = nodes.brokers[NEW].messages(client);
    assert_eq!(got, [("t/here".into(), "y".into())]);
}

#[test]
fn a_synchronized_node_makes_no_lookup() {
    let (mut nodes, client) = partitioned_with(&[1, 1], "x", quick_suback);
    nodes.slow.clear();
    nodes.cut(OLD, NEW, false);
    nodes.advance(SECOND);
    nodes.cut(OLD, NEW, true);
    nodes.blocked_links.insert((OLD, NEW));
    nodes.cut(OLD, NEW, false);
    let at_once = subscribe_and_wait(&mut nodes, client, "t/0/0000", Duration::from_millis(20));
    assert_eq!(at_once.len(), 1);
}
