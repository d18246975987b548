//! Messages follow a session that changes its node while their own node is out of reach.

use std::time::Duration;

use shard_engine::limits::{RING_ENTRIES, RING_RESERVE};
use wire_message::Qos;
use wire_mqtt::Connect;

use super::harness::Client;
use super::moving::lasting;
use super::nodes::{Nodes, PATIENCE};

const SECOND: Duration = Duration::from_secs(1);

/// The node of the publisher, which is cut off; where the session is at first; and where it goes.
const FAR: usize = 0;
const OLD: usize = 1;
const NEW: usize = 2;

/// Nodes with so many shards, a session `s` that wants `t`, and a publisher.
fn with_session(shards: &[usize]) -> (Nodes, Client) {
    let mut nodes = Nodes::new(shards);
    nodes.subscriber(OLD, "s", "t");
    let publisher = nodes.publisher(FAR);
    nodes.pass(SECOND);
    (nodes, publisher)
}

impl Nodes {
    fn subscriber(&mut self, node: usize, name: &str, filter: &str) -> Client {
        let (client, _) = self.resume(node, name);
        self.subscribe(node, client, filter, Qos::AtLeastOnce);
        client
    }

    fn isolate_far(&mut self, is_cut: bool) {
        for other in 1..self.brokers.len() {
            self.cut(FAR, other, is_cut);
        }
        self.pass(SECOND);
    }

    fn go_to(&mut self, node: usize) -> Client {
        let (client, is_present) = self.resume(node, "s");
        assert!(is_present);
        client
    }

    /// The session goes to the new node, and a message for it gets as far as the old one; its client there.
    fn leave_with_old_node(&mut self, publisher: Client) -> Client {
        self.isolate_far(true);
        assert!(self.publish(FAR, publisher, "t", "1"));
        let client = self.go_to(NEW);
        self.slow.insert((OLD, 0, NEW));
        self.cut(FAR, OLD, false);
        self.settle();
        assert_eq!(self.brokers[FAR].engines[0].spooled_for_nodes(), 0);
        client
    }

    /// Time passes, and nothing comes over any link.
    fn stall(&mut self, time: Duration) {
        self.brokers.iter_mut().for_each(|it| it.pass(time));
    }

    /// A frame arrives, or a little time passes if there is none.
    fn advance(&mut self) {
        if !self.step(0) {
            self.stall(SECOND / 50);
        }
    }

    /// The client comes to a node, and so many frames arrive; `None` if its session is there by then.
    pub(crate) fn begin_move(&mut self, node: usize, frames: usize) -> Option<Client> {
        let moved = |nodes: &Self| nodes.brokers[node].count(|it| it.session_moved_in);
        let before = moved(self);
        let client = self.brokers[node].connect(&lasting("s"));
        for _ in 0..frames {
            self.advance();
        }
        (moved(self) == before).then_some(client)
    }

    /// The session goes to another node, whose word that it has all is on the link and stays there; its client.
    fn arrive_untold(&mut self, from: usize, to: usize) -> Client {
        let client = self.brokers[to].connect(&lasting("s"));
        while self.brokers[to].count(|it| it.session_moved_in) == 0 {
            self.advance();
        }
        self.slow.insert((to, 0, from));
        self.settle();
        client
    }

    fn passed_on(&self) -> u64 {
        let brokers = self.brokers.iter();
        brokers
            .map(|it| it.count(|it| it.messages_nodes_passed_on))
            .sum()
    }
}

#[test]
fn what_has_waited_for_the_old_node_comes_once_and_in_order() {
    // With a neighbour the new node is sent each message, too.
    for (shards, has_neighbour) in [([1, 1, 1], false), ([2, 3, 2], false), ([2, 3, 2], true)] {
        let (mut nodes, publisher) = with_session(&shards);
        let stayer = nodes.subscriber(OLD, "stayer", "t");
        let neighbour = has_neighbour.then(|| nodes.subscriber(NEW, "neighbour", "t"));
        nodes.isolate_far(true);
        assert!(nodes.publish(FAR, publisher, "t", "1"));
        let client = nodes.go_to(NEW);
        assert!(nodes.publish(FAR, publisher, "t", "2"));
        nodes.isolate_far(false);
        assert!(nodes.publish(FAR, publisher, "t", "3"));
        assert_eq!(nodes.receive(NEW, client), ["1", "2", "3"]);
        assert_eq!(nodes.receive(OLD, stayer), ["1", "2", "3"]);
        if let Some(neighbour) = neighbour {
            assert_eq!(nodes.receive(NEW, neighbour), ["1", "2", "3"]);
        }
    }
}

#[test]
fn it_follows_however_often_the_session_goes_on() {
    let (mut nodes, publisher) = with_session(&[1, 1, 1, 1]);
    nodes.isolate_far(true);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    let clients = [NEW, 3, NEW, 3, NEW, 3].map(|node| nodes.go_to(node));
    nodes.isolate_far(false);
    assert_eq!(nodes.receive(3, clients[5]), ["1"]);
}

#[test]
fn it_follows_though_any_node_loses_its_power() {
    if !super::STORED {
        return;
    }
    for ends in [FAR, OLD, NEW] {
        let (mut nodes, publisher) = with_session(&[1, 2, 1]);
        nodes.isolate_far(true);
        assert!(nodes.publish(FAR, publisher, "t", "1"));
        let client = nodes.go_to(NEW);
        nodes.brokers[NEW].lose(client);
        nodes.pass(SECOND);
        nodes.restart(ends);
        nodes.isolate_far(false);
        let client = nodes.go_to(NEW);
        assert_eq!(nodes.receive(NEW, client), ["1"], "node {ends}");
    }
}

#[test]
fn what_is_passed_on_is_on_the_disk_until_it_has_come() {
    if !super::STORED {
        return;
    }
    let (mut nodes, publisher) = with_session(&[1, 1, 1]);
    let client = nodes.leave_with_old_node(publisher);
    assert!(nodes.receive(NEW, client).is_empty());
    nodes.restart(OLD);
    nodes.slow.clear();
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(NEW, client), ["1"]);
}

#[test]
fn the_old_node_passes_on_until_the_far_one_knows_the_new_one() {
    let (mut nodes, publisher) = with_session(&[1, 2, 2]);
    nodes.cut(FAR, NEW, true);
    nodes.pass(SECOND);
    let client = nodes.go_to(NEW);
    nodes.pass(10 * SECOND);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    assert_eq!(nodes.receive(NEW, client), ["1"]);
    nodes.cut(FAR, NEW, false);
    nodes.pass(2 * SECOND);
    let received = |nodes: &Nodes| nodes.brokers[OLD].count(|it| it.messages_nodes_received);
    let before = received(&nodes);
    assert!(nodes.publish(FAR, publisher, "t", "2"));
    assert_eq!(nodes.receive(NEW, client), ["2"]);
    assert_eq!((received(&nodes), nodes.passed_on()), (before, 1));
}

#[test]
fn what_is_passed_on_may_overtake_the_session() {
    // The link of the session's shard is slow, or that of the shard that passes on.
    for (shards, slow) in (2..6).flat_map(|shards| (0..shards).map(move |slow| (shards, slow))) {
        let (mut nodes, publisher) = with_session(&[1, shards, 1]);
        nodes.cut(FAR, NEW, true);
        nodes.pass(SECOND);
        nodes.slow.insert((OLD, slow, NEW));
        let client = nodes.brokers[NEW].connect(&lasting("s"));
        let sent: Vec<String> = (0..40).map(|number| number.to_string()).collect();
        for payload in &sent {
            assert!(nodes.publish(FAR, publisher, "t", payload));
            nodes.pass(Duration::from_millis(20));
        }
        nodes.slow.clear();
        nodes.pass(SECOND);
        assert_eq!(nodes.receive(NEW, client), sent, "shard {slow} of {shards}");
    }
}

#[test]
fn it_follows_to_a_node_that_has_not_said_yet_what_it_wants() {
    let (mut nodes, publisher) = with_session(&[1, 2, 1]);
    nodes.lose_connection(FAR, OLD);
    nodes.mute.extend([(FAR, OLD), (OLD, FAR)]);
    nodes.lose_connection(OLD, FAR);
    nodes.pass(4 * SECOND);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    let [_, client] = [NEW, FAR].map(|node| {
        nodes.brokers[node].connect(&lasting("s"));
        nodes.pass(10 * SECOND);
        nodes.go_to(node)
    });
    nodes.mute.clear();
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(FAR, client), ["1"]);
}

#[test]
fn what_comes_while_the_rest_of_a_session_is_read_follows_it() {
    if !super::STORED {
        return;
    }
    for frames in 0.. {
        let (mut nodes, publisher) = with_session(&[1, 1, 1]);
        nodes.go_to(NEW);
        nodes.cut(FAR, NEW, true);
        // From here on it remembers what it gets.
        let client = nodes.go_to(OLD);
        nodes.brokers[OLD].lose(client);
        if nodes.begin_move(NEW, frames).is_none() {
            return;
        }
        nodes.brokers[OLD].store_rests = true;
        nodes.settle();
        // It has read, and has not said so yet.
        let store = nodes.brokers[OLD].store.as_mut().expect("there is one");
        while store.step() {}
        nodes.publish(FAR, publisher, "t", "1");
        nodes.brokers[OLD].store_rests = false;
        nodes.pass(SECOND);
        nodes.cut(FAR, NEW, false);
        nodes.pass(SECOND);
        let client = nodes.go_to(NEW);
        assert_eq!(nodes.receive(NEW, client), ["1"], "{frames} frames");
    }
}

#[test]
fn a_message_that_waits_for_room_while_a_session_moves_finds_it() {
    // On a third node, and on the one that the session leaves; on shards that have to ask for the route, and on those that do not.
    let places = [(FAR, OLD), (OLD, FAR)].into_iter();
    for ((node, full), name) in places.flat_map(|it| ["a", "b", "c", "d"].map(|name| (it, name))) {
        let (mut nodes, _) = with_session(&[3, 3, 1]);
        nodes.subscriber(FAR, "other", "t");
        let (publisher, _) = nodes.resume(node, name);
        nodes.set_room(node, full, RING_RESERVE);
        assert!(!nodes.publish(node, publisher, "t", "1"));
        let client = nodes.go_to(NEW);
        nodes.pass(SECOND);
        nodes.set_room(node, full, RING_ENTRIES);
        nodes.pass(SECOND);
        assert_eq!(
            nodes.receive(NEW, client),
            ["1"],
            "from {name} on node {node}"
        );
    }
}

#[test]
fn nothing_follows_what_a_client_has_given_up() {
    let (mut nodes, publisher) = with_session(&[1, 1, 1]);
    nodes.isolate_far(true);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    nodes.go_to(NEW);
    let anew = Connect {
        clean_start: true,
        ..lasting("s")
    };
    let (client, _) = nodes.connect(NEW, &anew);
    nodes.subscribe(NEW, client, "t", Qos::AtLeastOnce);
    nodes.isolate_far(false);
    assert!(nodes.passed_on() > 0);
    assert!(nodes.receive(NEW, client).is_empty());
}

#[test]
fn nothing_is_passed_on_if_no_session_has_left_meanwhile() {
    let (mut nodes, publisher) = with_session(&[1, 1, 1]);
    let stayer = nodes.subscriber(OLD, "stayer", "t");
    let client = nodes.go_to(NEW);
    nodes.isolate_far(true);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    nodes.isolate_far(false);
    assert_eq!(nodes.receive(NEW, client), ["1"]);
    assert_eq!(nodes.receive(OLD, stayer), ["1"]);
    assert_eq!(nodes.passed_on(), 0);
}

#[test]
fn it_follows_an_older_session_into_the_present_one() {
    let (mut nodes, publisher) = with_session(&[1, 1, 1]);
    nodes.isolate_far(true);
    nodes.cut(OLD, NEW, true);
    nodes.pass(PATIENCE);
    let client = nodes.subscriber(NEW, "s", "t");
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    nodes.cut(OLD, NEW, false);
    nodes.pass(SECOND);
    assert_eq!(nodes.sessions(OLD), 0);
    nodes.isolate_far(false);
    assert_eq!(nodes.receive(NEW, client), ["1"]);
}

#[test]
fn nothing_follows_a_session_that_all_knew_to_have_left() {
    if !super::STORED {
        return;
    }
    let (mut nodes, publisher) = with_session(&[1, 1, 1]);
    // It is not the arbiter, who finds the session that is left behind.
    nodes.weights[FAR] = 0;
    nodes.meet();
    // The old node ends before it has written down that the session is gone.
    let client = nodes.arrive_untold(OLD, NEW);
    nodes.brokers[NEW].lose(client);
    nodes.cut(OLD, NEW, true);
    nodes.cut(FAR, OLD, true);
    nodes.slow.clear();
    nodes.restart(OLD);
    assert!(nodes.publish(FAR, publisher, "t", "1"));
    nodes.pass(2 * SECOND);
    nodes.restart(NEW);
    nodes.cut(OLD, NEW, false);
    nodes.pass(5 * SECOND);
    assert_eq!(nodes.sessions(OLD), 0);
    nodes.cut(FAR, OLD, false);
    nodes.pass(SECOND);
    let client = nodes.go_to(NEW);
    assert_eq!(nodes.receive(NEW, client), ["1"]);
}

#[test]
fn what_a_node_passes_on_has_a_bound() {
    if !super::STORED {
        return;
    }
    let mut nodes = Nodes::with(&[1, 1, 1], |node, settings| {
        if node == OLD {
            settings.node_disk_bytes_max = 2_000;
        }
    });
    nodes.subscriber(OLD, "s", "t");
    let publisher = nodes.publisher(FAR);
    nodes.isolate_far(true);
    nodes.go_to(NEW);
    for _ in 0..100 {
        assert!(nodes.publish(FAR, publisher, "t", "x"));
    }
    nodes.cut(OLD, NEW, true);
    nodes.cut(FAR, OLD, false);
    nodes.pass(SECOND);
    let dropped = nodes.brokers[OLD].count(|it| it.messages_nodes_dropped);
    assert!(dropped > 0);
    // For the new node; and for the far one, whose word on what it wants comes behind them.
    assert_eq!(dropped + nodes.passed_on(), 2 * 100);
    assert!(nodes.brokers[OLD].engines[0].spooled_for_nodes() < 5_000);
}

#[test]
fn a_late_word_that_a_member_has_arrived_loses_nothing_of_its_group() {
    if !super::STORED {
        return;
    }
    let mut nodes = Nodes::new(&[1, 1]);
    nodes.subscriber(0, "s", "$share/g/t");
    let publisher = nodes.publisher(0);
    // The word goes on when the cut is over.
    let client = nodes.arrive_untold(0, 1);
    nodes.cut(0, 1, true);
    nodes.slow.clear();
    nodes.pass(11 * SECOND);
    assert!(nodes.publish(0, publisher, "t", "1"));
    nodes.cut(0, 1, false);
    nodes.pass(SECOND);
    assert_eq!(nodes.receive(1, client), ["1"]);
    assert_eq!(nodes.sessions(0), 1, "the publisher's");
}

#[test]
fn a_question_that_was_repeated_before_that_word_loses_nothing_either() {
    if !super::STORED {
        return;
    }
    // The cut begins after each frame of the move.
    for frames in 0.. {
        let mut nodes = Nodes::new(&[1, 1]);
        nodes.subscriber(0, "s", "$share/g/t");
        let publisher = nodes.publisher(0);
        if nodes.begin_move(1, frames).is_none() {
            return;
        }
        // The new node asks again before it has the answer, and is not heard any more.
        nodes.stall(SECOND + SECOND / 10);
        nodes.slow.insert((1, 0, 0));
        nodes.settle();
        nodes.cut(0, 1, true);
        nodes.slow.clear();
        nodes.pass(11 * SECOND);
        assert!(nodes.publish(0, publisher, "t", "1"));
        nodes.cut(0, 1, false);
        nodes.pass(5 * SECOND);
        let client = nodes.go_to(1);
        assert_eq!(nodes.receive(1, client), ["1"], "{frames} frames");
    }
}

#[test]
fn a_message_that_looks_for_a_member_is_on_the_disk() {
    if !super::STORED {
        return;
    }
    let mut nodes = Nodes::new(&[1, 1, 1]);
    nodes.subscriber(OLD, "s", "$share/g/t");
    let publisher = nodes.publisher(FAR);
    let client = nodes.leave_with_old_node(publisher);
    nodes.restart(OLD);
    nodes.slow.clear();
    nodes.pass(2 * SECOND);
    assert_eq!(nodes.receive(NEW, client), ["1"]);
}
