//! Subscribers of a node that has not got all retained messages yet.

use std::time::Duration;

use shard_engine::limits::{LOOKUPS_MAX, RING_ENTRIES};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use crate::engine_stored::harness::Client;

const MESSAGES: u64 = 3_000;

/// The node that has them, and the one that has just started.
const OLD: usize = 0;
const NEW: usize = 1;

const SECOND: Duration = Duration::from_secs(1);

/// Nodes that don't see each other yet, and a client of the new one. The old one's answers will come slowly, so that it
/// takes the new one ten seconds to catch up.
fn apart(shards: &[usize], payload: &str) -> (Nodes, Client) {
    let mut nodes = Nodes::starting(shards, |_, _| {});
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
    // Nobody is told what is new by now.
    nodes.pass(SECOND);
    for shard in 0..shards[OLD] {
        nodes.slow.insert((OLD, shard, NEW));
    }
    (nodes, client)
}

/// What a subscription brings within some time, by topic.
fn brought(
    nodes: &mut Nodes,
    client: Client,
    filter: &str,
    time: Duration,
) -> Vec<(String, String)> {
    let requests = [FilterRequest::new(filter, Qos::AtMostOnce)];
    nodes.brokers[NEW].send(client, &subscribe(&requests));
    nodes.pass(time);
    let mut messages = nodes.brokers[NEW].messages(client);
    messages.sort();
    messages
}

#[test]
fn a_subscriber_gets_what_has_not_come_yet() {
    for shards in [[1, 1], [2, 3], [3, 1]] {
        let (mut nodes, client) = apart(&shards, "x");
        nodes.cut(OLD, NEW, false);
        let one = brought(&mut nodes, client, "t/2/2997", SECOND);
        assert_eq!(one, [("t/2/2997".into(), "x".into())], "{shards:?}");
        assert_eq!(brought(&mut nodes, client, "t/2/none", SECOND), []);
        let many = brought(&mut nodes, client, "+/3/#", 4 * SECOND);
        let wanted = (3..MESSAGES).step_by(5);
        let wanted = wanted.map(|number| (format!("t/3/{number:04}"), "x".to_owned()));
        assert_eq!(many, wanted.collect::<Vec<_>>(), "{shards:?}");
        assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
    }
}

#[test]
fn large_messages_come_in_several_pages() {
    let (mut nodes, client) = apart(&[1, 1], &"x".repeat(1_200));
    nodes.cut(OLD, NEW, false);
    assert_eq!(brought(&mut nodes, client, "t/4/+", 2 * SECOND).len(), 600);
    assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
}

#[test]
fn what_was_written_here_later_holds() {
    let (mut nodes, client) = apart(&[1, 2], "old");
    let publisher = nodes.publisher(NEW);
    nodes.brokers[NEW].retain(publisher, "t/0/0000", "new");
    nodes.brokers[NEW].retain(publisher, "t/0/0005", "");
    // The old node has not heard of that when it answers.
    nodes.pass(SECOND);
    nodes.cut(OLD, NEW, false);
    let got = brought(&mut nodes, client, "t/0/+", 2 * SECOND);
    assert_eq!(got.len(), 599);
    assert_eq!(got[0], ("t/0/0000".into(), "new".into()));
    assert_eq!(got[1], ("t/0/0010".into(), "old".into()));
}

#[test]
fn a_node_that_is_catching_up_itself_is_not_the_last_to_be_asked() {
    let (mut nodes, client) = apart(&[1, 1, 1], "x");
    nodes.slow.extend([(OLD, 0, 2), (2, 0, NEW)]);
    nodes.cut(OLD, 2, false);
    nodes.pass(SECOND);
    assert!((1..MESSAGES / 2).contains(&nodes.count_retained(2)));
    // The one that is met first is asked first.
    nodes.cut(2, NEW, false);
    nodes.pass(SECOND / 10);
    nodes.cut(OLD, NEW, false);
    assert_eq!(brought(&mut nodes, client, "t/1/+", 2 * SECOND).len(), 600);
}

#[test]
fn more_filters_than_are_fetched_at_once_wait_for_their_turn() {
    let (mut nodes, _) = apart(&[1, 1], "x");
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
    nodes.pass(5 * SECOND);
    for client in clients {
        assert_eq!(nodes.brokers[NEW].messages(client).len(), 1);
    }
    assert!(nodes.count_retained(NEW) < MESSAGES, "it has not caught up");
}

#[test]
fn a_node_that_does_not_answer_is_not_waited_for_long() {
    let (mut nodes, client) = apart(&[2, 1], "x");
    let publisher = nodes.publisher(NEW);
    nodes.brokers[NEW].retain(publisher, "t/here", "y");
    nodes.mute.insert((OLD, NEW));
    nodes.cut(OLD, NEW, false);
    assert_eq!(brought(&mut nodes, client, "t/#", SECOND), []);
    nodes.pass(2 * SECOND);
    let got = nodes.brokers[NEW].messages(client);
    assert_eq!(got, [("t/here".into(), "y".into())]);
}

#[test]
fn a_node_that_has_caught_up_waits_for_nobody() {
    let (mut nodes, client) = apart(&[1, 1], "x");
    nodes.slow.clear();
    nodes.cut(OLD, NEW, false);
    nodes.pass(SECOND);
    nodes.cut(OLD, NEW, true);
    nodes.mute.insert((OLD, NEW));
    nodes.cut(OLD, NEW, false);
    let at_once = brought(&mut nodes, client, "t/0/0000", Duration::from_millis(20));
    assert_eq!(at_once.len(), 1);
}
