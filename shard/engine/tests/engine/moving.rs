//! One session for each client in a cluster, wherever it connects.

use std::collections::BTreeSet;
use std::time::Duration;

use shard_engine::Counters;
use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, ReasonCode, Version};

use super::clients::publish_packet;
use super::harness::{Broker, Client};
use super::nodes::{Nodes, PATIENCE};

pub(crate) fn lasting(client: &str) -> Connect<'_> {
    let mut connect = Connect {
        clean_start: false,
        ..Connect::new(Version::V5, client)
    };
    connect.properties.session_expiry_interval_s = Some(3_600);
    connect
}

impl Nodes {
    /// A client connects to a node; whether its session was there.
    pub(crate) fn connect(&mut self, node: usize, connect: &Connect<'_>) -> (Client, bool) {
        let client = self.brokers[node].connect(connect);
        self.settle();
        let present = (0..250).find_map(|_| {
            let present = is_present(&mut self.brokers[node], client);
            if present.is_none() {
                self.pass(Duration::from_millis(20));
            }
            present
        });
        (client, present.expect("a CONNECT is answered"))
    }

    /// The same for a client that comes again when its connection ends: a node that has just started may claim the client for an
    /// earlier one, which nobody has closed.
    fn insist(&mut self, node: usize, client: &str) -> Client {
        let connections = (0..3).find_map(|_| {
            let connection = self.brokers[node].connect(&lasting(client));
            self.settle();
            for _ in 0..250 {
                if is_present(&mut self.brokers[node], connection).is_some() {
                    return Some(connection);
                }
                if self.brokers[node].is_closed(connection) {
                    return None;
                }
                self.pass(Duration::from_millis(20));
            }
            unreachable!("a CONNECT is answered, or its connection ends")
        });
        connections.expect("the last of a client's connections stays")
    }

    pub(crate) fn resume(&mut self, node: usize, client: &str) -> (Client, bool) {
        self.connect(node, &lasting(client))
    }

    pub(crate) fn subscribe(&mut self, node: usize, client: Client, filter: &str, qos: Qos) {
        self.brokers[node].subscribe(client, filter, qos);
        self.settle();
    }

    /// Publishes, and gives whether it was acknowledged.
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

    /// What a client has got, acknowledged as it comes.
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
            let told = nodes.brokers[0].take(first);
            let last = told.last().expect("it is told to go");
            assert!(last.contains("SessionTakenOver"), "{told:?}");
            assert!(nodes.brokers[0].is_closed(first) && !nodes.brokers[1].is_closed(second));
            assert_eq!((nodes.sessions(0), nodes.sessions(1)), (0, 1));
            nodes.brokers[1].lose(second);
            nodes.settle();
        }
    }
}

#[test]
fn a_session_follows_its_client_with_all_that_waits() {
    for shards in [[1, 1, 1], [2, 1, 3]] {
        let mut nodes = Nodes::new(&shards);
        let (publisher, _) = nodes.resume(2, "p");
        let (client, present) = nodes.resume(0, "s");
        assert!(!present);
        nodes.subscribe(0, client, "t/+", Qos::AtLeastOnce);
        nodes.brokers[0].lose(client);
        let mut sent = Vec::new();
        for round in 0..6 {
            for number in 0..5 {
                let payload = format!("{round} {number}");
                assert!(nodes.publish(2, publisher, "t/x", &payload));
                sent.push(payload);
            }
            let node = round % 3;
            let (client, present) = nodes.resume(node, "s");
            // From node to node in their order, from the second round on.
            let moved = |counter: fn(&Counters) -> u64| {
                let brokers = nodes.brokers.iter();
                brokers.map(|it| it.count(counter)).sum::<u64>()
            };
            assert_eq!(moved(|it| it.session_moved_in), round as u64);
            assert_eq!(moved(|it| it.session_moved_out), round as u64);
            assert!(present, "round {round}");
            assert_eq!(nodes.receive(node, client), sent, "round {round}");
            sent.clear();
            assert!(nodes.publish(2, publisher, "t/y", "live"));
            assert_eq!(nodes.receive(node, client), ["live"], "once");
            let sessions = (0..3).map(|node| nodes.sessions(node)).sum::<u64>();
            assert_eq!(sessions, 2, "the publisher's and one more");
            if round % 2 == 0 {
                nodes.brokers[node].lose(client);
            }
        }
    }
}

#[test]
fn a_clean_start_throws_the_session_of_another_node_away() {
    let mut nodes = Nodes::new(&[1, 2]);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    let connect = Connect {
        clean_start: true,
        ..lasting("s")
    };
    let (client, present) = nodes.connect(1, &connect);
    assert!(!present);
    assert_eq!((nodes.sessions(0), nodes.sessions(1)), (0, 1));
    nodes.brokers[1].lose(client);
    let (_, present) = nodes.resume(0, "s");
    assert!(present, "the new one");
}

#[test]
fn what_was_under_way_goes_on_elsewhere() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(1, "p");
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::ExactlyOnce);
    for payload in ["released", "sent"] {
        let broker = &mut nodes.brokers[1];
        broker.publish(publisher, "t", payload, Qos::ExactlyOnce);
        nodes.settle();
        nodes.brokers[1].pubrel(publisher, 9);
        nodes.settle();
    }
    let mut ids = Vec::new();
    nodes.brokers[0].take_publishes(client, |publish| ids.extend(publish.packet_id));
    assert_eq!(ids.len(), 2);
    let taken = Packet::Pubrec(Ack::new(ids[0], ReasonCode::Success));
    nodes.brokers[0].send(client, &taken);
    // The client publishes too, and does not hear that it was taken over.
    nodes.brokers[0].publish(client, "t", "own", Qos::ExactlyOnce);
    nodes.settle();
    let (client, present) = nodes.resume(1, "s");
    assert!(present);
    let (mut released, mut again) = (Vec::new(), Vec::new());
    nodes.brokers[1].take_with(client, |packet| {
        if let Packet::Pubrel(ack) = packet {
            released.push(ack.packet_id);
        } else if let Packet::Publish(publish) = packet {
            let payload = String::from_utf8_lossy(publish.payload).into_owned();
            again.push((publish.packet_id.expect("QoS 2"), payload));
        }
    });
    assert_eq!(released, [ids[0]]);
    assert_eq!(again[0], (ids[1], "sent".into()));
    assert_eq!((again.len(), &*again[1].1), (2, "own"), "{again:?}");
    nodes.brokers[1].publish(client, "t", "own", Qos::ExactlyOnce);
    nodes.settle();
    let answers = nodes.brokers[1].take(client);
    assert_eq!(
        answers.len(),
        1,
        "PUBREC, and no second message: {answers:?}"
    );
}

#[test]
fn who_is_out_of_reach_is_not_waited_for_long_and_what_waits_there_comes_late() {
    let mut nodes = Nodes::new(&[1, 2, 1]);
    let (publisher, _) = nodes.resume(2, "p");
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    assert!(nodes.publish(2, publisher, "t", "early"));
    nodes.cut(0, 1, true);
    nodes.cut(0, 2, true);
    let client = nodes.brokers[1].connect(&lasting("s"));
    nodes.pass(PATIENCE + Duration::from_millis(100));
    let present = is_present(&mut nodes.brokers[1], client);
    assert_eq!(present, Some(false));
    nodes.subscribe(1, client, "u", Qos::AtLeastOnce);
    assert!(nodes.receive(1, client).is_empty());
    assert!(nodes.publish(2, publisher, "t", "kept for the node"));
    nodes.cut(0, 1, false);
    nodes.cut(0, 2, false);
    nodes.pass(Duration::from_secs(2));
    let late = nodes.receive(1, client);
    assert!(late.contains(&"early".to_owned()), "{late:?}");
    assert_eq!(nodes.sessions(0), 0, "the older copy is gone");
    let merged = nodes
        .brokers
        .iter()
        .map(|it| it.count(|it| it.session_merged));
    assert_eq!(merged.sum::<u64>(), 1);
    assert!(nodes.publish(2, publisher, "u", "now"));
    assert_eq!(nodes.receive(1, client), ["now"]);
}

#[test]
fn a_session_whose_node_says_nothing_is_left_behind_and_counted() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    // The third node knows where this client was last.
    let (client, _) = nodes.resume(0, "b");
    nodes.brokers[0].lose(client);
    // The first one hears the second, which does not hear it.
    nodes.cut(0, 1, true);
    nodes.mute.insert((0, 1));
    nodes.cut(0, 1, false);
    let left_behind = |nodes: &Nodes| {
        let brokers = nodes.brokers.iter();
        let counts = brokers.map(|it| it.count(|it| it.session_left_behind));
        counts.sum::<u64>()
    };
    let client = nodes.brokers[1].connect(&lasting("b"));
    assert_eq!(left_behind(&nodes), 0);
    nodes.pass(PATIENCE + Duration::from_millis(100));
    let present = is_present(&mut nodes.brokers[1], client);
    assert_eq!((present, left_behind(&nodes)), (Some(false), 1));
}

#[test]
fn a_client_that_comes_back_to_an_older_session_has_the_present_one() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(1, "p");
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "old", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    assert!(nodes.publish(1, publisher, "old", "1"));
    nodes.cut(0, 1, true);
    let client = nodes.brokers[1].connect(&lasting("s"));
    nodes.pass(PATIENCE + Duration::from_millis(100));
    nodes.subscribe(1, client, "new", Qos::AtLeastOnce);
    nodes.brokers[1].lose(client);
    assert!(nodes.publish(1, publisher, "new", "2"));
    nodes.cut(0, 1, false);
    let (client, present) = nodes.resume(0, "s");
    assert!(present);
    nodes.pass(Duration::from_secs(1));
    let mut got = nodes.receive(0, client);
    got.sort();
    assert_eq!(got, ["1", "2"]);
    assert!(nodes.publish(1, publisher, "new", "3"));
    assert_eq!(nodes.receive(0, client), ["3"]);
    assert_eq!((nodes.sessions(0), nodes.sessions(1)), (1, 1));
}

#[test]
fn a_member_of_a_group_takes_its_place_along() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "$share/g/t", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    assert!(nodes.publish(0, publisher, "t", "1"));
    let (client, present) = nodes.resume(1, "s");
    assert!(present);
    assert!(nodes.publish(0, publisher, "t", "2"));
    assert_eq!(nodes.receive(1, client), ["1", "2"]);
}

#[test]
fn a_session_is_found_by_who_sees_other_nodes_than_the_one_that_has_it() {
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        let (client, _) = nodes.resume(0, name);
        nodes.brokers[0].lose(client);
        nodes.cut(1, 2, true);
        let (_, present) = nodes.resume(1, name);
        assert!(present, "{name} has a session on the first node");
    }
}

#[test]
fn of_two_sessions_that_began_at_once_in_two_parts_one_is_left() {
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let mut nodes = Nodes::new(&[1, 1]);
        nodes.cut(0, 1, true);
        // They wait for nobody any more.
        nodes.pass(PATIENCE);
        let clients = [0, 1].map(|node| nodes.brokers[node].connect(&lasting(name)));
        nodes.settle();
        for (node, client) in clients.into_iter().enumerate() {
            assert_eq!(is_present(&mut nodes.brokers[node], client), Some(false));
            nodes.subscribe(node, client, "t", Qos::AtLeastOnce);
        }
        nodes.cut(0, 1, false);
        nodes.pass(Duration::from_secs(1));
        assert_eq!(nodes.sessions(0) + nodes.sessions(1), 1, "{name}");
    }
}

/// The client `s` has a subscription to `t` on the first node, which nobody reaches, and is on the second. It may not have heard
/// that it has a new session.
fn begin_anew(shards: &[usize]) -> (Nodes, Client) {
    let mut nodes = Nodes::new(shards);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].lose(client);
    nodes.cut(0, 1, true);
    nodes.cut(0, 2, true);
    let client = nodes.brokers[1].connect(&lasting("s"));
    nodes.pass(PATIENCE + Duration::from_millis(100));
    assert_eq!(is_present(&mut nodes.brokers[1], client), Some(false));
    (nodes, client)
}

#[test]
fn a_session_that_began_because_nobody_answered_counts_when_its_client_has_made_something_of_it() {
    for subscribes in [false, true] {
        let (mut nodes, client) = begin_anew(&[1, 2, 1]);
        if subscribes {
            nodes.subscribe(1, client, "u", Qos::AtLeastOnce);
        }
        nodes.brokers[1].lose(client);
        nodes.cut(0, 1, false);
        nodes.cut(0, 2, false);
        nodes.pass(Duration::from_secs(2));
        let (client, present) = nodes.resume(2, "s");
        assert!(present);
        let (publisher, _) = nodes.resume(1, "p");
        for topic in ["t", "u"] {
            assert!(nodes.publish(1, publisher, topic, topic));
        }
        let wanted = if subscribes { "u" } else { "t" };
        assert_eq!(nodes.receive(2, client), [wanted]);
    }
}

#[test]
fn a_client_that_has_not_subscribed_anew_gets_its_older_session_when_that_is_found() {
    let (mut nodes, client) = begin_anew(&[1, 1, 1]);
    nodes.cut(0, 1, false);
    nodes.cut(0, 2, false);
    nodes.pass(Duration::from_secs(2));
    assert!(nodes.brokers[1].is_closed(client), "it is to come again");
    let (client, present) = nodes.resume(1, "s");
    assert!(present);
    let (publisher, _) = nodes.resume(2, "p");
    assert!(nodes.publish(2, publisher, "t", "now"));
    assert_eq!(nodes.receive(1, client), ["now"]);
}

/// A generator that needs no more than this.
struct Chance(u64);

impl Chance {
    fn below(&mut self, limit: usize) -> usize {
        let next = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = next.wrapping_add(1_442_695_040_888_963_407);
        usize::try_from((self.0 >> 33) % limit as u64).expect("it is small")
    }
}

#[test]
fn who_subscribes_anew_gets_once_what_the_older_session_has_got_as_well() {
    let (mut nodes, client) = begin_anew(&[1, 2, 1]);
    let (publisher, _) = nodes.resume(2, "p");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    let sent = ["same", "same", "other"];
    for payload in sent {
        assert!(nodes.publish(2, publisher, "t", payload));
    }
    assert_eq!(nodes.receive(1, client), sent);
    nodes.cut(0, 1, false);
    nodes.cut(0, 2, false);
    nodes.pass(Duration::from_secs(2));
    assert_eq!((nodes.sessions(0), nodes.sessions(1)), (0, 1));
    assert_eq!(nodes.receive(1, client), Vec::<String>::new());
}

#[test]
fn what_is_published_while_a_session_moves_comes_once() {
    for seed in 0..100 {
        let mut chance = Chance(seed);
        let mut nodes = Nodes::new(&[1, 1 + chance.below(2), 1]);
        let (publisher, _) = nodes.resume(2, "p");
        let (client, _) = nodes.resume(0, "s");
        nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
        nodes.brokers[0].lose(client);
        let client = nodes.brokers[1].connect(&lasting("s"));
        let mut sent = Vec::new();
        for number in 0..100 {
            let choice = chance.below(100);
            nodes.step(choice);
            match chance.below(10) {
                0 => {
                    let payload = format!("{number:03}");
                    nodes.brokers[2].publish(publisher, "t", &payload, Qos::AtLeastOnce);
                    sent.push(payload);
                }
                1 => nodes.brokers[1].pass(Duration::from_millis(20)),
                _ => {}
            }
        }
        nodes.settle();
        nodes.pass(Duration::from_secs(1));
        assert_eq!(nodes.receive(1, client), sent, "seed {seed}");
    }
}

/// What a wandering client and its publishers have seen.
#[derive(Default)]
struct Seen {
    acknowledged: BTreeSet<u16>,
    received: BTreeSet<u16>,
}

impl Seen {
    /// Takes what has come, and acknowledges it.
    fn look(&mut self, nodes: &mut Nodes, node: usize, client: Client) {
        let mut ids = Vec::new();
        nodes.brokers[node].take_with(client, |packet| {
            if let Packet::Puback(ack) = packet {
                self.acknowledged.insert(ack.packet_id.value());
            } else if let Packet::Publish(publish) = packet {
                let payload = String::from_utf8_lossy(publish.payload);
                self.received.insert(payload.parse().expect("a number"));
                ids.extend(publish.packet_id);
            }
        });
        for packet_id in ids {
            nodes.brokers[node].puback(client, packet_id.value());
        }
    }
}

/// A client with a subscription to `filter` wanders while others publish and frames come in any order between links; nodes may lose
/// their power. All that was acknowledged arrives.
fn wander(seed: u64, filter: &str, may_crash: bool) {
    let mut chance = Chance(seed);
    let mut nodes = Nodes::new(&[1 + chance.below(2), 1 + chance.below(2), 1]);
    let (mut books, mut publishers) = (Seen::default(), [None; 3]);
    let (client, _) = nodes.resume(0, "s");
    nodes.subscribe(0, client, filter, Qos::AtLeastOnce);
    let mut place = (0, client);
    for number in 1..80_u16 {
        let node = chance.below(3);
        let publisher = publishers[node].unwrap_or_else(|| {
            let name = format!("p{node}");
            nodes.brokers[node].connect(&Connect::new(Version::V5, &name))
        });
        publishers[node] = Some(publisher);
        let payload = number.to_string();
        let publish = publish_packet("t", payload.as_bytes(), Qos::AtLeastOnce, number);
        nodes.brokers[node].send(publisher, &Packet::Publish(publish));
        for _ in 0..chance.below(8) {
            let choice = chance.below(100);
            nodes.step(choice);
        }
        match chance.below(12) {
            0..3 => {
                books.look(&mut nodes, place.0, place.1);
                let node = chance.below(3);
                place = (node, nodes.brokers[node].connect(&lasting("s")));
            }
            3 => nodes.pass(Duration::from_millis(30)),
            4 if may_crash => {
                let node = chance.below(3);
                if let Some(publisher) = publishers[node].take() {
                    books.look(&mut nodes, node, publisher);
                }
                nodes.restart(node);
                if place.0 == node {
                    place = (node, nodes.brokers[node].connect(&lasting("s")));
                }
            }
            _ => {}
        }
    }
    nodes.settle();
    for (node, publisher) in publishers.into_iter().enumerate() {
        if let Some(publisher) = publisher {
            books.look(&mut nodes, node, publisher);
        }
    }
    books.look(&mut nodes, place.0, place.1);
    let client = nodes.insist(1, "s");
    for _ in 0..10 {
        nodes.pass(Duration::from_millis(500));
        books.look(&mut nodes, 1, client);
    }
    let lost: Vec<_> = books.acknowledged.difference(&books.received).collect();
    assert!(lost.is_empty(), "seed {seed}: lost {lost:?}");
    // Where all nodes lose their power again and again, few are.
    let count = books.acknowledged.len();
    let least = if may_crash { 0 } else { 20 };
    assert!(count > least, "seed {seed}: {count} acknowledged");
}

#[test]
fn nothing_acknowledged_is_lost_while_a_client_wanders() {
    (0..100).for_each(|seed| wander(seed, "t", false));
}

#[test]
fn a_group_loses_nothing_while_its_only_member_wanders() {
    (0..100).for_each(|seed| wander(seed, "$share/g/t", false));
}

#[test]
fn nothing_acknowledged_is_lost_when_nodes_lose_their_power() {
    if super::STORED {
        // Those behind the first ones have found what the others did not.
        let seeds = (0..250).chain([302, 393, 406, 632, 781, 923, 2_334, 5_798, 7_172, 9_763]);
        seeds.for_each(|seed| wander(seed, "t", true));
    }
}
