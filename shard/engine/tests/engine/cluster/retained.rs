//! Replication of retained messages.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Publish, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use super::partitions::member;
use crate::engine_stored::clients::{publish_packet, topic};
use crate::engine_stored::harness::Client;
use crate::engine_stored::real_clients::retained as retained_packet;

const ALL: &[FilterRequest<'static>] = &[FilterRequest::new("#", Qos::AtLeastOnce)];

/// How long a retained message waits for a node that does not answer.
const COPY_WAIT_MAX: Duration = Duration::from_millis(400);

/// A cluster after its initial synchronization, during which subscriptions fetch their messages.
fn synchronized(shards: &[usize]) -> Nodes {
    let mut nodes = Nodes::new(shards);
    nodes.advance(Duration::from_secs(1));
    nodes
}

impl Nodes {
    pub(crate) fn publisher(&mut self, node: usize) -> Client {
        let name = format!("p{node}");
        self.connect(node, &Connect::new(Version::V5, &name)).0
    }

    /// Publishes a retained message and waits for its replication.
    fn retain(&mut self, node: usize, client: Client, topic: &str, payload: &str) {
        self.brokers[node].retain(client, topic, payload);
        self.advance(Duration::from_millis(60));
    }

    /// Publishes a retained QoS 1 message. Returns whether it is acknowledged before any time has passed.
    fn is_retained_at_once(&mut self, node: usize, client: Client, topic: &str) -> bool {
        self.brokers[node].send(client, &retained_packet(topic, "x"));
        self.settle();
        self.has_puback(node, client)
    }

    fn has_puback(&mut self, node: usize, client: Client) -> bool {
        let answers = self.brokers[node].take(client);
        answers.iter().any(|it| it.starts_with("Puback"))
    }

    /// The nodes on which a subscription that follows PUBACK, before any push, does not get the message exactly once.
    fn missed_after_puback(&mut self, from: usize) -> Vec<usize> {
        let (publisher, name) = (self.publisher(from), format!("t/{from}"));
        let all = 0..self.brokers.len();
        let connect = |node| self.connect_clean(node, &format!("s{from}-{node}")).0;
        let readers: Vec<Client> = all.clone().map(connect).collect();
        assert!(self.is_retained_at_once(from, publisher, &name));
        for (broker, reader) in self.brokers.iter_mut().zip(&readers) {
            broker.send_subscribe(*reader, &[&name]);
        }
        self.advance(Duration::from_secs(1));
        let wanted = [(name, "x".to_owned())];
        all.filter(|node| self.brokers[*node].messages(readers[*node]) != wanted)
            .collect()
    }

    /// The retained messages of a node, sorted by topic.
    fn retained(&mut self, node: usize) -> Vec<(String, String)> {
        let name = format!("reader{node}");
        let client = self.connect(node, &Connect::new(Version::V5, &name)).0;
        self.brokers[node].send(client, &subscribe(ALL));
        self.advance(Duration::from_millis(200));
        let mut messages = self.brokers[node].messages(client);
        messages.sort();
        self.brokers[node].drop_connection(client);
        self.settle();
        messages
    }

    fn assert_all_retain(&mut self, wanted: &[(&str, &str)]) {
        let own = |(topic, payload): &(&str, &str)| ((*topic).to_owned(), (*payload).to_owned());
        let wanted: Vec<(String, String)> = wanted.iter().map(own).collect();
        for node in 0..self.brokers.len() {
            assert_eq!(self.retained(node), wanted, "node {node}");
        }
    }

    pub(crate) fn count_retained(&self, node: usize) -> u64 {
        self.brokers[node].gauge(|it| it.retained)
    }

    /// Tells a node that it was paused for longer than the failover timeout. Its rings are not read yet.
    pub(crate) fn end_pause(&mut self, node: usize) {
        let broker = &mut self.brokers[node];
        let now = broker.now + Duration::from_millis(1);
        broker.now = now;
        for engine in &mut broker.engines {
            engine.paused(Duration::from_secs(7), now);
        }
    }

    /// Runs one round of anti-entropy.
    fn run_anti_entropy(&mut self) {
        for node in 0..self.brokers.len() {
            for shard in 0..self.brokers[node].engines.len() {
                self.brokers[node].call(shard, |engine, _, out| engine.compare_interest(out));
            }
        }
        self.advance(Duration::from_secs(1));
    }
}

#[test]
fn the_last_writer_wins_on_all_nodes() {
    for shards in [[1, 1, 1], [2, 1, 3]] {
        let mut nodes = Nodes::new(&shards);
        let clients: Vec<Client> = (0..3).map(|node| nodes.publisher(node)).collect();
        for (node, client) in clients.iter().enumerate() {
            nodes.retain(node, *client, "t", &format!("{node}"));
            nodes.retain(node, *client, &format!("own/{node}"), "x");
        }
        nodes.assert_all_retain(&[("own/0", "x"), ("own/1", "x"), ("own/2", "x"), ("t", "2")]);
        nodes.retain(0, clients[0], "t", "");
        nodes.retain(1, clients[1], "own/2", "");
        nodes.assert_all_retain(&[("own/0", "x"), ("own/1", "x")]);
    }
}

#[test]
fn timestamps_follow_a_correction_of_the_clock_below_a_second() {
    for (error_ms, winner) in [(0, "old"), (400, "new")] {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        let (first, second) = (nodes.publisher(0), nodes.publisher(2));
        // The other clock is ahead by what the correction adds to this one.
        nodes.brokers[0].engines[0].set_clock_error(400);
        nodes.brokers[2].engines[0].set_clock_error(error_ms);
        nodes.isolate(2, true);
        nodes.retain(0, first, "t", "old");
        nodes.retain(2, second, "t", "new");
        nodes.isolate(2, false);
        nodes.advance(Duration::from_secs(1));
        nodes.assert_all_retain(&[("t", winner)]);
    }
}

#[test]
fn concurrent_writes_converge() {
    let mut nodes = Nodes::new(&[1, 2, 1]);
    let clients: Vec<Client> = (0..3).map(|node| nodes.publisher(node)).collect();
    for round in 0..20 {
        for (node, client) in clients.iter().enumerate() {
            // The timestamps are equal.
            let topic = format!("t/{round:02}");
            nodes.brokers[node].retain(*client, &topic, &format!("{node}"));
        }
    }
    nodes.advance(Duration::from_millis(100));
    let first = nodes.retained(0);
    assert_eq!(first.len(), 20);
    assert_eq!(
        (nodes.retained(1), nodes.retained(2)),
        (first.clone(), first)
    );
}

#[test]
fn nodes_converge_after_a_partition() {
    let mut nodes = Nodes::new(&[1, 2]);
    let (one, other) = (nodes.publisher(0), nodes.publisher(1));
    for topic in ["changed", "kept", "removed"] {
        nodes.retain(0, one, topic, "before");
    }
    nodes.cut(0, 1, true);
    nodes.retain(0, one, "removed", "");
    nodes.retain(1, other, "changed", "first");
    nodes.retain(0, one, "changed", "last");
    for number in 0..300 {
        nodes.brokers[1].retain(other, &format!("many/{number:03}"), "x");
    }
    nodes.advance(Duration::from_millis(100));
    assert_eq!((nodes.count_retained(0), nodes.count_retained(1)), (2, 303));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_secs(1));
    let (here, there) = (nodes.retained(0), nodes.retained(1));
    assert_eq!(here, there);
    assert_eq!(here.len(), 302);
    assert_eq!(here[0], ("changed".into(), "last".into()));
}

#[test]
fn anti_entropy_retries_an_unanswered_request() {
    // A restarted node has never had a link from its peer.
    for is_restarted in [false, true] {
        let mut nodes = Nodes::new(&[1, 2]);
        let publisher = nodes.publisher(1);
        nodes.cut(0, 1, true);
        nodes.retain(1, publisher, "t", "x");
        if is_restarted {
            nodes.restart(0);
        }
        nodes.blocked_links.insert((1, 0));
        nodes.cut(0, 1, false);
        nodes.advance(Duration::from_secs(4));
        assert_eq!(nodes.count_retained(0), 0, "its answer is on the way");
        nodes.blocked_links.clear();
        nodes.advance(Duration::from_secs(1));
        assert_eq!(nodes.count_retained(0), 1, "{is_restarted}");
    }
}

#[test]
fn writes_are_pushed_before_gossip_reports_the_peer_as_up() {
    let mut nodes = Nodes::new(&[2, 1]);
    let publisher = nodes.publisher(0);
    nodes.cut(0, 1, true);
    nodes.reported_down.insert((0, 1));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_secs(1));
    nodes.retain(0, publisher, "t", "x");
    assert_eq!(nodes.count_retained(1), 1);
}

#[test]
fn partly_replicated_writes_of_a_failed_node_converge() {
    let mut nodes = Nodes::new(&[1, 2, 1]);
    let publisher = nodes.publisher(0);
    nodes.blocked_links.insert((0, 2));
    nodes.lose_connection(0, 2);
    nodes.retain(0, publisher, "t", "x");
    assert_eq!([1, 2].map(|node| nodes.count_retained(node)), [1, 0]);
    nodes.cut(0, 1, true);
    nodes.cut(0, 2, true);
    nodes.advance(Duration::from_millis(200));
    assert_eq!(nodes.count_retained(2), 1);
}

#[test]
fn a_new_node_synchronizes_in_chunks() {
    const MESSAGES: u64 = 3_000;
    let mut nodes = Nodes::new(&[1, 2, 3]);
    nodes.cut(0, 2, true);
    nodes.cut(1, 2, true);
    let publisher = nodes.publisher(0);
    for number in 0..MESSAGES {
        nodes.brokers[0].retain(publisher, &format!("t/{number}"), "x");
    }
    nodes.advance(Duration::from_millis(200));
    assert_eq!(
        (nodes.count_retained(1), nodes.count_retained(2)),
        (MESSAGES, 0)
    );
    nodes.cut(1, 2, false);
    nodes.advance(Duration::from_secs(3));
    assert_eq!(nodes.count_retained(2), MESSAGES);
    nodes.cut(0, 2, false);
    let replicated = |nodes: &Nodes| {
        let engines = nodes.brokers[2].engines.iter();
        let replicated = engines.map(|engine| engine.counters().messages_retained_nodes);
        replicated.sum::<u64>()
    };
    nodes.advance(Duration::from_secs(3));
    assert_eq!(replicated(&nodes), MESSAGES, "nothing is taken twice");
}

#[test]
fn an_unreachable_node_does_not_block_anti_entropy() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let publisher = nodes.publisher(0);
    nodes.cut(0, 2, true);
    nodes.cut(1, 2, true);
    nodes.retain(0, publisher, "t", "x");
    for back in [0, 1] {
        nodes.brokers[2].call(0, |engine, _, out| engine.compare_interest(out));
        nodes.advance(Duration::from_millis(60));
        assert_eq!(nodes.count_retained(2), 0, "nobody answers");
        nodes.cut(back, 2, false);
        nodes.advance(Duration::from_millis(2_500));
        assert_eq!(nodes.count_retained(2), 1);
        nodes.cut(back, 2, true);
        nodes.retain(0, publisher, "t", "");
        nodes.cut(back, 2, false);
        nodes.advance(Duration::from_millis(2_500));
        assert_eq!(nodes.count_retained(2), 0);
        nodes.cut(back, 2, true);
        nodes.retain(0, publisher, "t", "x");
    }
}

#[test]
fn tombstones_survive_a_restart() {
    let mut nodes = Nodes::new(&[1, 1]);
    let one = nodes.publisher(0);
    nodes.retain(0, one, "t", "x");
    nodes.retain(0, one, "u", "x");
    nodes.cut(0, 1, true);
    nodes.retain(0, one, "t", "");
    nodes.restart(0);
    assert_eq!((nodes.count_retained(0), nodes.count_retained(1)), (1, 2));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_secs(1));
    nodes.assert_all_retain(&[("u", "x")]);
    // Replicated messages are persisted too.
    nodes.restart(1);
    assert_eq!(nodes.count_retained(1), 1);
}

#[test]
fn a_node_that_returns_after_a_month_revives_nothing_and_keeps_its_only_copy() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (one, two) = (nodes.publisher(0), nodes.publisher(1));
    nodes.retain(0, one, "deleted", "x");
    nodes.cut(0, 1, true);
    nodes.retain(0, one, "deleted", "");
    nodes.retain(1, two, "only", "x");
    for broker in &mut nodes.brokers {
        broker.now = broker.now + Duration::from_hours(31 * 24);
    }
    nodes.restart(0);
    nodes.restart(1);
    // Past a sweep for expired messages.
    nodes.advance(Duration::from_secs(130));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_secs(1));
    nodes.assert_all_retain(&[("only", "x")]);
}

#[test]
fn an_expired_message_is_gone_everywhere_and_brings_back_no_older_one() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let publisher = nodes.publisher(0);
    nodes.retain(0, publisher, "t", "older");
    nodes.cut(0, 2, true);
    nodes.cut(1, 2, true);
    let mut publish = Publish::new(topic("t"), b"short");
    publish.retain = true;
    publish.properties.expiry_interval_s = Some(10);
    nodes.brokers[0].send(publisher, &Packet::Publish(publish));
    // A SUBACK waits for a node that was heard within the last second.
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.retained(1), [("t".into(), "short".into())]);
    assert_eq!(nodes.retained(2), [("t".into(), "older".into())]);
    // Wait for the next expiry sweep.
    nodes.advance(Duration::from_secs(130));
    nodes.cut(0, 2, false);
    nodes.cut(1, 2, false);
    nodes.advance(Duration::from_secs(1));
    nodes.assert_all_retain(&[]);
    assert_eq!(nodes.count_retained(2), 0);
}

#[test]
fn each_node_keeps_its_own_limits() {
    let mut nodes = Nodes::with(&[1, 1], |node, settings| {
        if node == 1 {
            settings.retained.messages_max = 2;
            settings.retained.payload_bytes_max = 5;
        }
    });
    let publisher = nodes.publisher(0);
    nodes.retain(0, publisher, "a", "x");
    nodes.retain(0, publisher, "a", "too large");
    assert_eq!((nodes.count_retained(0), nodes.count_retained(1)), (1, 0));
    for topic in ["b", "c", "d", "e"] {
        nodes.retain(0, publisher, topic, "x");
    }
    nodes.run_anti_entropy();
    assert_eq!((nodes.count_retained(0), nodes.count_retained(1)), (5, 2));
    let counters = nodes.brokers[1].engines[0].counters();
    let refused = (
        counters.messages_retained_dropped_too_large,
        counters.messages_retained_dropped_full,
    );
    assert_eq!(refused, (1, 2), "and none is sent again at once");
    // One node's limits do not affect the others.
    assert_eq!(nodes.retained(0).len(), 5);
    // A refused publish is not replicated.
    let small = nodes.publisher(1);
    nodes.retain(1, small, "a", "far too large");
    assert_eq!(nodes.count_retained(0), 5);
}

#[test]
fn a_subscriber_never_ends_with_an_older_message_than_the_last_one_it_got() {
    let mut nodes = Nodes::new(&[1, 1]);
    let publisher = nodes.publisher(0);
    let retain = |nodes: &mut Nodes, name: &str, payload: &[u8]| {
        let publish = Publish {
            retain: true,
            ..publish_packet(name, payload, Qos::AtLeastOnce, 9)
        };
        nodes.brokers[0].send(publisher, &Packet::Publish(publish));
        nodes.settle();
    };
    for number in 0..200 {
        retain(&mut nodes, &format!("t/{number:03}"), b"old");
    }
    nodes.advance(Duration::from_millis(100));
    let mut connect = Connect::new(Version::V5, "slow");
    connect.properties.receive_maximum = core::num::NonZeroU16::new(10);
    let client = nodes.connect(1, &connect).0;
    nodes.brokers[1].send(client, &subscribe(ALL));
    nodes.settle();
    // The live message arrives before its retained replica.
    retain(&mut nodes, "t/190", b"new");
    let got = nodes.receive(1, client);
    assert_eq!(got.len(), 200);
    assert_eq!(got.iter().filter(|payload| *payload == "new").count(), 1);
}

#[test]
fn all_shards_synchronize_when_a_link_recovers() {
    let mut nodes = Nodes::new(&[1, 2]);
    let publisher = nodes.publisher(0);
    nodes.cut(0, 1, true);
    let all = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|topic| (topic, "new"));
    for (topic, payload) in all {
        nodes.retain(0, publisher, topic, payload);
    }
    // The first node gets the requests, but its replies are lost.
    nodes.blocked_links.insert((0, 1));
    nodes.cut(0, 1, false);
    nodes.advance(Duration::from_millis(100));
    nodes.blocked_links.clear();
    nodes.advance(Duration::from_millis(400));
    nodes.assert_all_retain(&all);
}

#[test]
fn a_round_of_anti_entropy_is_linear_in_the_shards() {
    let [few, many] = [2, 6].map(|shards| {
        let mut nodes = Nodes::new(&[shards, shards]);
        nodes.advance(Duration::from_secs(1));
        let before = nodes.link_entries;
        nodes.run_anti_entropy();
        nodes.link_entries - before
    });
    assert!(few > 0 && many <= 4 * few, "{few} and {many} entries");
}

#[test]
fn a_node_that_resumes_does_not_retain_what_its_client_has_replaced_elsewhere() {
    let mut nodes = Nodes::new(&[2, 1, 1]);
    let connect = Connect::new(Version::V5, "device");
    let old = nodes.connect(0, &connect).0;
    nodes.fail(0);
    nodes.advance(Duration::from_secs(1));
    let new = nodes.connect(1, &connect).0;
    let mut unread = Vec::new();
    for name in ["a", "b"] {
        nodes.retain(1, new, name, "new");
        let packet = Packet::Publish(Publish {
            retain: true,
            ..Publish::new(topic(name), b"old")
        });
        packet.encode(Version::V5, &mut unread).unwrap();
    }
    nodes.end_pause(0);
    assert!(!nodes.brokers[0].is_closed(old));
    nodes.brokers[0].send_bytes(old, &unread);
    nodes.isolate(0, false);
    nodes.partitions.register(member(0, 1));
    nodes.advance(Duration::from_secs(10));
    nodes.assert_all_retain(&[("a", "new"), ("b", "new")]);
}

#[test]
fn after_a_pause_only_older_connections_wait_and_their_messages_are_not_lost() {
    let mut nodes = Nodes::new(&[3, 1, 1]);
    let names: Vec<String> = (0..8).map(|number| format!("t/{number}")).collect();
    let connect = |name| nodes.connect_clean(0, &format!("writer of {name}")).0;
    let clients: Vec<Client> = names.iter().map(connect).collect();
    for (client, name) in clients.iter().zip(&names) {
        nodes.brokers[0].send_unsettled(*client, &retained_packet(name, "x"));
    }
    let before = nodes.count_retained(0);
    assert!(before < 8, "some are on their way to another shard");
    nodes.end_pause(0);
    nodes.advance(Duration::from_secs(1));
    assert_eq!(nodes.count_retained(0), before);
    let newcomer = nodes.publisher(0);
    nodes.retain(0, newcomer, "new", "x");
    assert_eq!(nodes.count_retained(1), before + 1);
    nodes.advance(Duration::from_secs(6));
    assert_eq!(nodes.count_retained(1), 9);
    for client in clients {
        let answers = nodes.brokers[0].take(client);
        assert!(
            matches!(&answers[..], [_connack, it] if it.starts_with("Puback")),
            "{answers:?}"
        );
    }
}

#[test]
fn a_subscription_after_puback_gets_the_retained_message_on_every_node() {
    for shards in [&[1, 1, 1][..], &[1, 2, 3], &[2, 1, 1, 3, 2]] {
        let mut nodes = synchronized(shards);
        for from in 0..shards.len() {
            let missed = nodes.missed_after_puback(from);
            assert_eq!(missed, [0; 0], "published on {from} of {shards:?}");
        }
    }
}

#[test]
fn puback_waits_for_a_node_that_answers_later_than_another() {
    for slow in [1, 2] {
        let mut nodes = synchronized(&[1, 1, 1]);
        let publisher = nodes.publisher(0);
        nodes.brokers[slow].is_store_stalled = true;
        assert!(!nodes.is_retained_at_once(0, publisher, "t"), "{slow}");
        nodes.brokers[slow].resume_store();
        nodes.settle();
        assert!(nodes.has_puback(0, publisher), "{slow}");
    }
}

#[test]
fn a_hung_node_delays_retained_messages_once_until_it_answers_in_time() {
    for hung in [1, 2] {
        let mut nodes = synchronized(&[1, 1, 1]);
        let publisher = nodes.publisher(0);
        for _ in 0..2 {
            nodes.brokers[hung].is_store_stalled = true;
            assert!(!nodes.is_retained_at_once(0, publisher, "first"));
            nodes.advance(COPY_WAIT_MAX);
            assert!(nodes.has_puback(0, publisher), "{hung}");
            for _ in 0..3 {
                assert!(nodes.is_retained_at_once(0, publisher, "later"));
                nodes.advance(COPY_WAIT_MAX);
                // Late answers do not make the publisher wait for it again.
                nodes.brokers[hung].resume_store();
                nodes.settle();
                nodes.brokers[hung].is_store_stalled = true;
            }
            nodes.brokers[hung].resume_store();
            assert!(nodes.is_retained_at_once(0, publisher, "in time"));
        }
    }
}

#[test]
fn a_retained_message_is_not_acknowledged_without_a_second_copy() {
    let mut nodes = synchronized(&[1, 1, 1]);
    let publisher = nodes.publisher(0);
    for node in [1, 2] {
        nodes.brokers[node].is_store_stalled = true;
    }
    assert!(!nodes.is_retained_at_once(0, publisher, "t"));
    nodes.advance(3 * COPY_WAIT_MAX);
    assert!(!nodes.has_puback(0, publisher));
    nodes.brokers[2].resume_store();
    nodes.advance(COPY_WAIT_MAX);
    assert!(nodes.has_puback(0, publisher));
}
