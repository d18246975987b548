//! A node gives its clients away: all of them, or those above its share.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::Evacuation;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, ReasonCode, Version};

use super::harness::Client;
use super::nodes::Nodes;

impl Nodes {
    /// Has a node give its clients away.
    fn evacuate(&mut self, node: usize, rate: u32, is_whole: bool) {
        if is_whole {
            self.weights[node] = 0;
            self.meet();
        }
        let terms = Arc::new(Evacuation {
            rate,
            reason: ReasonCode::ServerMoved,
            server_reference: Some("b:1883".into()),
            is_whole,
        });
        for shard in 0..self.brokers[node].engines.len() {
            let terms = Arc::clone(&terms);
            self.brokers[node].call(shard, |engine, now, _| engine.evacuate(terms, now));
        }
    }

    fn stay(&mut self, node: usize) {
        for shard in 0..self.brokers[node].engines.len() {
            self.brokers[node].call(shard, |engine, _, _| engine.cancel_evacuation());
        }
    }

    fn departing(&self, node: usize) -> Option<u64> {
        let engines = self.brokers[node].engines.iter();
        engines
            .map(shard_engine::Engine::evacuation_remaining)
            .sum()
    }

    /// Sessions without clients on a node, each with a message that waits.
    fn leave_sessions(&mut self, node: usize, count: usize) {
        let (publisher, _) = self.resume(1, "p");
        for number in 0..count {
            let (client, _) = self.resume(node, &format!("s{number}"));
            self.subscribe(node, client, &format!("t/{number}"), Qos::AtLeastOnce);
            self.brokers[node].lose(client);
            assert!(self.publish(1, publisher, &format!("t/{number}"), "waits"));
        }
        self.brokers[1].lose(publisher);
    }
}

/// The last that a client was told: reason and server reference.
fn told(nodes: &mut Nodes, node: usize, client: Client) -> Option<(ReasonCode, Option<String>)> {
    let mut told = None;
    nodes.brokers[node].take_with(client, |packet| {
        if let Packet::Disconnect(disconnect) = packet {
            let reference = disconnect.properties.server_reference;
            told = Some((disconnect.reason, reference.map(str::to_owned)));
        } else if let Packet::Connack(connack) = packet {
            let reference = connack.properties.server_reference;
            told = Some((connack.reason, reference.map(str::to_owned)));
        }
    });
    told
}

#[test]
fn v5_4_11_clients_are_told_where_to_go_and_nobody_else_is_let_in() {
    let mut nodes = Nodes::new(&[2, 1]);
    let (new, _) = nodes.connect(0, &Connect::new(Version::V5, "new"));
    let (old, _) = nodes.connect(0, &Connect::new(Version::V311, "old"));
    nodes.brokers[0].take(old);
    nodes.evacuate(0, 1_000, true);
    nodes.pass(Duration::from_secs(2));
    let elsewhere = Some((ReasonCode::ServerMoved, Some("b:1883".to_owned())));
    assert!(nodes.brokers[0].is_closed(new) && nodes.brokers[0].is_closed(old));
    assert_eq!(nodes.brokers[0].count(|it| it.client_sent_away), 2);
    assert_eq!(told(&mut nodes, 0, new), elsewhere);
    assert!(
        nodes.brokers[0].take(old).is_empty(),
        "3.1.1 has no words for it"
    );
    let late = nodes.brokers[0].connect(&Connect::new(Version::V5, "late"));
    assert_eq!(told(&mut nodes, 0, late), elsewhere);
    let late = nodes.brokers[0].connect(&Connect::new(Version::V311, "late"));
    let refused = (ReasonCode::ServerUnavailable, None);
    assert_eq!(told(&mut nodes, 0, late), Some(refused));
    assert_eq!(nodes.departing(0), Some(0));
    nodes.stay(0);
    assert_eq!(nodes.departing(0), None);
    nodes.connect(0, &Connect::new(Version::V5, "late"));
}

#[test]
fn sessions_leave_with_all_that_waits_and_their_clients_find_them() {
    for shards in [[1, 1, 1], [2, 1, 3]] {
        let mut nodes = Nodes::new(&shards);
        nodes.leave_sessions(0, 12);
        let (there, _) = nodes.resume(0, "there");
        nodes.subscribe(0, there, "t/+", Qos::AtLeastOnce);
        nodes.evacuate(0, 1_000, true);
        nodes.pass(Duration::from_secs(20));
        assert!(nodes.brokers[0].is_closed(there));
        assert_eq!((nodes.sessions(0), nodes.departing(0)), (0, Some(0)));
        assert!(
            nodes.sessions(1) > 0 && nodes.sessions(2) > 0,
            "all take some"
        );
        let (publisher, _) = nodes.resume(1, "p");
        assert!(nodes.publish(1, publisher, "t/3", "came later"));
        for number in 0..12 {
            let (client, present) = nodes.resume(2, &format!("s{number}"));
            assert!(present, "session {number}");
            let late: &[&str] = if number == 3 { &["came later"] } else { &[] };
            assert_eq!(nodes.receive(2, client), [&["waits"], late].concat());
        }
        let (there, present) = nodes.resume(1, "there");
        assert!(present);
        assert_eq!(nodes.receive(1, there), ["came later"]);
    }
}

#[test]
fn no_more_leave_in_a_second_than_may() {
    let mut nodes = Nodes::new(&[2, 1]);
    nodes.leave_sessions(0, 60);
    nodes.pass(Duration::from_secs(6));
    nodes.evacuate(0, 10, true);
    nodes.pass(Duration::from_secs(2));
    let left = nodes.sessions(0);
    assert!((30..=50).contains(&left), "{left} of 60 are left after 2 s");
    nodes.stay(0);
    nodes.pass(Duration::from_secs(5));
    assert!(
        nodes.sessions(0) + 5 > left,
        "who has not been asked to go stays"
    );
}

#[test]
fn a_session_that_is_offered_never_takes_its_client_away_from_another_node() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    nodes.leave_sessions(0, 8);
    nodes.pass(Duration::from_secs(6));
    nodes.evacuate(0, 1_000, true);
    let mut clients = Vec::new();
    for number in 0..8 {
        // Each comes back at another moment of the move.
        nodes.pass(Duration::from_millis(20));
        let node = 1 + number % 2;
        let (client, present) = nodes.resume(node, &format!("s{number}"));
        assert!(present, "session {number}");
        clients.push((node, client));
    }
    nodes.pass(Duration::from_secs(10));
    for (node, client) in clients {
        assert!(!nodes.brokers[node].is_closed(client));
        assert_eq!(nodes.receive(node, client), ["waits"]);
    }
    assert_eq!(nodes.sessions(0), 0);
    assert_eq!(nodes.sessions(1) + nodes.sessions(2), 9);
}

#[test]
fn a_node_that_dies_with_a_session_under_way_loses_nothing() {
    if !super::STORED {
        return;
    }
    for steps in [3, 6, 9, 12, 15, 20, 30] {
        let mut nodes = Nodes::new(&[1, 1]);
        nodes.leave_sessions(0, 1);
        nodes.pass(Duration::from_secs(6));
        nodes.evacuate(0, 1_000, true);
        for broker in &mut nodes.brokers {
            broker.pass(Duration::from_millis(40));
        }
        for _ in 0..steps {
            nodes.step(0);
        }
        nodes.restart(1);
        nodes.pass(Duration::from_secs(12));
        assert_eq!(
            (nodes.sessions(0), nodes.sessions(1)),
            (0, 2),
            "{steps} steps"
        );
        let (client, present) = nodes.resume(1, "s0");
        assert!(present);
        let got = nodes.receive(1, client);
        assert!(got.contains(&"waits".to_owned()), "{steps} steps: {got:?}");
    }
}

#[test]
fn a_node_is_not_done_while_one_is_away_that_may_have_something_for_its_sessions() {
    for comes_back in [true, false] {
        let mut nodes = Nodes::new(&[1, 1, 1]);
        nodes.leave_sessions(0, 1);
        (0..2).for_each(|node| nodes.cut(node, 2, true));
        nodes.evacuate(0, 1_000, true);
        nodes.pass(Duration::from_secs(12));
        assert_eq!((nodes.sessions(0), nodes.departing(0)), (0, Some(1)));
        if comes_back {
            (0..2).for_each(|node| nodes.cut(node, 2, false));
        } else {
            nodes.remove(2);
        }
        nodes.pass(Duration::from_secs(2));
        assert_eq!(nodes.departing(0), Some(0));
    }
}

#[test]
fn a_node_gives_away_what_it_has_above_its_share() {
    let mut nodes = Nodes::new(&[2, 1, 1]);
    nodes.leave_sessions(0, 20);
    for number in 0..9 {
        nodes.connect(0, &Connect::new(Version::V5, &format!("c{number}")));
    }
    nodes.evacuate(0, 1_000, false);
    nodes.pass(Duration::from_mins(1));
    assert_eq!(nodes.departing(0), Some(0));
    // Ten for each, if no client is lost; those who were told to go and did not come back are missing.
    let (here, all) = (
        nodes.sessions(0),
        (0..3).map(|node| nodes.sessions(node)).sum::<u64>(),
    );
    assert!(here.abs_diff(all / 3) <= 2, "{here} of {all}");
    assert!(all >= 21, "no session that lasts is lost: {all}");
}

#[test]
fn delayed_messages_are_published_by_another_node() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (publisher, _) = nodes.resume(0, "p");
    for (delay, payload) in [("10", "soon"), ("100", "late")] {
        assert!(nodes.publish(0, publisher, &format!("$delayed/{delay}/t"), payload));
    }
    let (client, _) = nodes.resume(1, "s");
    nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
    nodes.evacuate(0, 1_000, true);
    nodes.pass(Duration::from_secs(9));
    let delayed = |nodes: &Nodes, node: usize| nodes.brokers[node].engines[0].gauges().delayed;
    assert_eq!((delayed(&nodes, 0), delayed(&nodes, 1)), (1, 1));
    assert!(nodes.receive(1, client).is_empty());
    nodes.pass(Duration::from_secs(2));
    assert_eq!(nodes.receive(1, client), ["soon"]);
    assert_eq!(nodes.departing(0), Some(0));
    nodes.cut(0, 1, true);
    nodes.pass(Duration::from_secs(100));
    assert_eq!(nodes.receive(1, client), ["late"]);
}

#[test]
fn delayed_messages_that_are_on_their_way_when_all_is_stopped_are_published_once() {
    // Stopped for good, or to begin again with other terms; after so many frames.
    for (begins_again, steps) in (0..8).flat_map(|steps| [(false, steps), (true, steps)]) {
        let mut nodes = Nodes::new(&[1, 1]);
        let (publisher, _) = nodes.resume(0, "p");
        assert!(nodes.publish(0, publisher, "$delayed/100/t", "late"));
        let (client, _) = nodes.resume(1, "s");
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        nodes.evacuate(0, 1_000, true);
        nodes.brokers[0].pass(Duration::from_millis(40));
        for _ in 0..steps {
            nodes.step(0);
        }
        nodes.stay(0);
        if begins_again {
            nodes.evacuate(0, 1_000, true);
        }
        nodes.pass(Duration::from_secs(105));
        assert_eq!(nodes.receive(1, client), ["late"], "{steps} steps");
    }
}
