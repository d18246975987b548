//! What a change of leaders must preserve: the order of queues, and the outcome of imports.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, CommitSettings, ControlInput, ControlOutput, ControlRequestId,
    DelayedId,
};
use shard_testkit::Start;
use store_model::{
    ClientSession, Due, ImportItem, ImportRecord, ImportedSession, Number, SessionKind,
    StoredSession, StoredSubscription, Subscription,
};
use wire_message::{ClientId, Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicRef};
use wire_mqtt::{Connect, FilterRequest, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use super::partitions::member;

const SECOND: Duration = Duration::from_secs(1);

/// Offers a node a delayed message for partition 0, which node 0 leads at first.
fn import(nodes: &mut Nodes, node: usize, sequence: u64) {
    let message = MessageRef {
        topic: TopicRef::new("t").expect("it is valid"),
        payload: b"imported",
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: Instant::ZERO,
        publisher: PublisherId(1),
        provenance: Provenance::NONE,
    };
    let due = Start::CLOCK.at(Instant::from_secs(100_000));
    let record = ImportRecord::Outbox(Due::At(due), Arc::new(message.to_message()));
    offer(nodes, node, sequence, record);
}

fn offer(nodes: &mut Nodes, node: usize, sequence: u64, record: ImportRecord) {
    let item = ImportItem {
        producer: u64::MAX,
        sequence,
        record,
    };
    let mut chunk = Vec::new();
    item.encode(Start::CLOCK, &mut chunk);
    let (id, query) = (ControlRequestId(1), AdminQuery::Import(0, chunk.into()));
    nodes.brokers[node].control_input(0, ControlInput::Query { id, query });
    nodes.settle();
}

/// Whether the node has committed the chunk; `None` if it has not answered.
fn outcome(nodes: &mut Nodes, node: usize) -> Option<bool> {
    nodes.brokers[node].control.drain(..).find_map(|output| {
        let ControlOutput::Reply { reply, .. } = output else {
            return None;
        };
        Some(matches!(reply, AdminReply::Done(true)))
    })
}

/// Imports through whichever node leads, and returns the number of its delayed messages.
fn count_after_import(nodes: &mut Nodes, sequence: u64) -> usize {
    let leader = (0..nodes.brokers.len()).find(|node| {
        import(nodes, *node, sequence);
        outcome(nodes, *node) == Some(true)
    });
    delayed_count(nodes, leader.expect("one node commits it"))
}

fn delayed_count(nodes: &mut Nodes, node: usize) -> usize {
    let query = AdminQuery::Delayed(DelayedId::default());
    let AdminReply::Delayed(page) = nodes.brokers[node].query(0, query) else {
        unreachable!("the query is answered with a page");
    };
    page.len()
}

#[test]
fn a_repeated_import_has_no_effect_even_on_the_next_leader() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    assert_eq!(
        [1, 1, 2].map(|it| count_after_import(&mut nodes, it)),
        [1, 1, 2]
    );
    nodes.fail(0);
    nodes.advance(SECOND);
    assert_eq!(
        [1, 2, 3].map(|it| count_after_import(&mut nodes, it)),
        [2, 2, 3]
    );
}

#[test]
fn a_deposed_leader_refuses_its_pending_chunks() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    nodes.cut(0, 1, true);
    import(&mut nodes, 0, 1);
    assert_eq!(outcome(&mut nodes, 0), None);
    nodes.fail(0);
    assert_eq!(outcome(&mut nodes, 0), Some(false));
}

#[test]
fn a_new_leader_queues_behind_the_messages_in_its_log() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (name, publisher) = (nodes.led_by(0, "s"), nodes.publisher(2));
    let (client, _) = nodes.resume(0, &name);
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    nodes.brokers[0].drop_connection(client);
    // The first leader uses more numbers than the other nodes do meanwhile.
    let payloads: Vec<_> = (0..32).map(|number| number.to_string()).collect();
    for (index, payload) in payloads.iter().enumerate() {
        if index == 30 {
            nodes.fail(0);
            nodes.advance(SECOND);
        }
        assert!(nodes.publish(2, publisher, "t", payload));
    }
    let (client, _) = nodes.resume(1, &name);
    assert_eq!(nodes.receive(1, client), payloads);
}

#[test]
fn a_store_counts_as_stalled_only_while_work_waits_for_it() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let (name, publisher) = (nodes.led_by(0, "s"), nodes.publisher(2));
    let (client, _) = nodes.resume(0, &name);
    nodes.subscribe(0, client, "t", Qos::AtLeastOnce);
    let stalled = |nodes: &mut Nodes| {
        nodes.advance(2 * SECOND);
        let stalls = [0, 1].map(|it| nodes.brokers[it].engines[0].stalls());
        stalls.map(|it| (it.store_ms > 1_000, it.commit_ms > 1_000))
    };
    nodes.advance(SECOND);
    nodes.brokers[0].is_store_stalled = true;
    assert_eq!(stalled(&mut nodes), [(false, false); 2]);
    assert!(!nodes.publish(2, publisher, "t", "x"));
    assert_eq!(stalled(&mut nodes), [(true, true), (false, false)]);
    nodes.brokers[0].resume_store();
    assert_eq!(stalled(&mut nodes), [(false, false); 2]);
}

#[test]
fn an_excluded_node_disconnects_its_persistent_clients_without_a_new_map() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    let name = nodes.led_by(0, "s");
    let clients = [nodes.resume(0, &name).0, nodes.connect_clean(0, "clean").0];
    nodes.brokers[0].engines[0].set_excluded(true);
    nodes.advance(4 * SECOND);
    assert_eq!(
        clients.map(|it| nodes.brokers[0].is_closed(it)),
        [true, false]
    );
}

#[test]
fn only_affected_publishes_wait_for_a_leader_that_is_missing_or_cannot_load() {
    for is_leaderless in [false, true] {
        let mut nodes = Nodes::new(&[1, 1, 1, 2, 1]);
        let failing = if is_leaderless { &[1, 2, 0][..] } else { &[0] };
        let (name, other) = (
            nodes.partitions.client_on([0, 1, 2]),
            nodes.partitions.client_on([3, 4, 0]),
        );
        let (affected, _) = nodes.resume(0, &name);
        nodes.subscribe(0, affected, "affected", Qos::AtLeastOnce);
        nodes.brokers[0].drop_connection(affected);
        let [waiting, free] = ["waiting", "free"].map(|it| nodes.connect_clean(4, it).0);
        assert!(nodes.publish(4, waiting, "affected", "1"));
        nodes.isolate(0, true);
        assert!(!nodes.publish(4, waiting, "affected", "2"));
        for node in [1, 2] {
            nodes.brokers[node].is_store_stalled = !is_leaderless;
        }
        for node in failing {
            nodes.partitions.mark_failed(member(*node, 1));
            nodes.isolate(*node, true);
        }
        nodes.advance(SECOND);
        assert!(!nodes.publish(4, waiting, "affected", "3"));

        let (bystander, _) = nodes.resume(4, &other);
        nodes.subscribe(4, bystander, "free", Qos::AtLeastOnce);
        assert!(nodes.publish(4, free, "free", "x"), "{is_leaderless}");
        assert_eq!(nodes.receive(4, bystander), ["x"]);

        for node in [1, 2] {
            nodes.brokers[node].resume_store();
        }
        for node in failing {
            nodes.isolate(*node, false);
            nodes.partitions.register(member(*node, 1));
        }
        nodes.advance(2 * SECOND);
        assert_eq!(nodes.brokers[4].take(waiting).len(), 2);
        let (affected, _) = nodes.resume(4, &name);
        assert_eq!(nodes.receive(4, affected), ["1", "2", "3"]);
    }
}

#[test]
fn only_affected_publishes_wait_while_the_deposed_leader_runs() {
    for (is_move, filter) in [
        (false, "affected"),
        (true, "affected"),
        (false, "$share/g/affected"),
        (true, "$share/g/affected/#"),
    ] {
        let mut nodes = Nodes::new(&[2, 1, 1, 2, 1]);
        let [name, other] = [[0, 1, 2], [3, 4, 0]].map(|it| nodes.partitions.client_on(it));
        let (affected, _) = nodes.resume(0, &name);
        nodes.subscribe(0, affected, filter, Qos::AtLeastOnce);
        nodes.brokers[0].drop_connection(affected);
        // A node that has only lost a partition still serves its publishers.
        let sources = if is_move { &[0, 4][..] } else { &[4] };
        let mut publishers = Vec::new();
        for &node in sources {
            let names = ["w", "f"].map(|it| nodes.led_by(3, &format!("{it}{node}-")));
            publishers.push((node, names.map(|it| nodes.connect_clean(node, &it).0)));
        }
        for node in [1, 2] {
            nodes.brokers[node].is_store_stalled = true;
        }
        if is_move {
            nodes.partitions.move_leader(&name, 1);
        } else {
            nodes.partitions.mark_failed(member(0, 1));
        }
        nodes.advance(SECOND);

        let (bystander, _) = nodes.resume(4, &other);
        nodes.subscribe(4, bystander, "free", Qos::AtLeastOnce);
        for &(node, [waiting, free]) in &publishers {
            assert!(
                !nodes.publish(node, waiting, "affected", "1"),
                "{is_move} {filter} {node}"
            );
            assert!(
                nodes.publish(node, free, "free", "x"),
                "{is_move} {filter} {node}"
            );
            assert_eq!(nodes.receive(4, bystander), ["x"]);
            assert!(nodes.publish(node, free, "$delayed/100/free", "y"));
        }

        for node in [1, 2] {
            nodes.brokers[node].resume_store();
        }
        nodes.advance(2 * SECOND);
        for &(node, [waiting, _]) in &publishers {
            assert_eq!(nodes.brokers[node].take(waiting).len(), 1);
        }
        let (affected, _) = nodes.resume(4, &name);
        assert_eq!(nodes.receive(4, affected), vec!["1"; sources.len()]);
    }
}

#[test]
fn a_publish_from_before_a_failover_does_not_wait_for_an_earlier_affected_one() {
    let mut nodes = Nodes::new(&[1, 1, 1, 1, 1]);
    for (replicas, topic) in [([0, 1, 2], "affected"), ([3, 4, 0], "free")] {
        let name = nodes.partitions.client_on(replicas);
        let (client, _) = nodes.resume(4, &name);
        nodes.subscribe(4, client, topic, Qos::AtLeastOnce);
    }
    let [waiting, free] = ["waiting", "free"].map(|it| nodes.connect_clean(4, it).0);
    nodes.isolate(0, true);
    assert!(!nodes.publish(4, waiting, "affected", "1"));
    assert!(!nodes.publish(4, free, "free", "2"));
    for node in [1, 2] {
        nodes.brokers[node].is_store_stalled = true;
    }
    nodes.fail(0);
    nodes.advance(SECOND);
    assert_eq!(
        [waiting, free].map(|it| nodes.brokers[4].take(it).len()),
        [0, 1]
    );
    for node in [1, 2] {
        nodes.brokers[node].resume_store();
    }
    nodes.advance(SECOND);
    assert_eq!(nodes.brokers[4].take(waiting).len(), 1);
}

#[test]
fn an_addressed_message_goes_to_a_deposed_leader_that_can_still_commit() {
    let mut nodes = Nodes::new(&[1, 1, 1, 1, 1]);
    let name = nodes.partitions.client_on([0, 1, 2]);
    let (publisher, _) = nodes.connect_clean(4, &name);
    nodes.partitions.lagging.extend([0, 1, 2]);
    nodes.partitions.move_leader(&name, 1);
    nodes.settle();
    assert!(!nodes.brokers[4].engines[0].has_adopted_map());

    // With QoS 1 it would be parked.
    nodes.brokers[4].publish(publisher, "$delayed/100/t", "x", Qos::AtMostOnce);
    nodes.settle();
    assert_eq!([0, 1].map(|it| delayed_count(&mut nodes, it)), [1, 0]);

    nodes.partitions.lagging.clear();
    nodes.advance(SECOND);
    assert!(nodes.brokers[4].engines[0].has_adopted_map());
    assert_eq!([0, 1].map(|it| delayed_count(&mut nodes, it)), [0, 1]);
}

#[test]
fn a_pooled_broadcast_survives_a_failover_and_a_restart_of_all_nodes() {
    let mut nodes = Nodes::new(&[1, 2, 3]);
    let names: Vec<_> = (0..24).map(|number| format!("s{number}")).collect();
    for name in &names {
        let (client, _) = nodes.resume(1, name);
        nodes.subscribe(1, client, "t", Qos::AtLeastOnce);
        nodes.brokers[1].drop_connection(client);
    }
    let (publisher, payloads) = (nodes.publisher(2), ["a", "b"].map(|it| it.repeat(10_000)));
    let collect = |nodes: &mut Nodes, names: &[String]| {
        for name in names {
            let (client, _) = nodes.resume(1, name);
            assert!(nodes.receive(1, client) == payloads, "{name}");
        }
    };
    assert!(nodes.publish(2, publisher, "t", &payloads[0]));
    nodes.fail(0);
    nodes.advance(SECOND);
    assert!(nodes.publish(2, publisher, "t", &payloads[1]));
    collect(&mut nodes, &names[..12]);
    // Node 0 gets the second message from the logs, and leads after the other restarts.
    nodes.isolate(0, false);
    for node in 0..3 {
        nodes.restart(node);
        nodes.advance(SECOND);
    }
    collect(&mut nodes, &names[12..]);
}

#[test]
fn a_message_in_the_open_batch_of_a_deposed_leader_reaches_the_next() {
    let mut nodes = Nodes::with(&[1, 1, 1], |_, it| {
        it.commit = CommitSettings {
            interval: SECOND,
            linger: SECOND,
        }
    });
    let name = nodes.led_by(0, "s");
    let (subscriber, _) = nodes.resume(0, &name);
    let requests = [FilterRequest::new("t", Qos::AtLeastOnce)];
    nodes.brokers[0].send(subscriber, &subscribe(&requests));
    nodes.advance(3 * SECOND);
    let packets = nodes.brokers[0].take(subscriber);
    assert!(packets.iter().any(|it| it.starts_with("Suback")));
    let (waiting, _) = nodes.connect(0, &Connect::new(Version::V5, "device"));
    assert!(!nodes.publish(0, waiting, "t", "sent"));
    nodes.partitions.move_leader(&name, 1);
    nodes.advance(3 * SECOND);
    assert!(nodes.brokers[0].take(waiting)[0].starts_with("Puback"));
    let (subscriber, _) = nodes.resume(1, &name);
    assert_eq!(nodes.receive(1, subscriber), ["sent"]);
}

#[test]
fn importing_a_later_copy_of_a_session_keeps_its_shared_and_exclusive_subscriptions() {
    let mut nodes = Nodes::new(&[1, 1, 1]);
    for (sequence, shared) in [(1, "$queue/t"), (2, "$share/$queue/t")] {
        let subscriptions = ["$exclusive/e", shared].map(|filter| StoredSubscription {
            filter: filter.into(),
            subscription: Subscription {
                qos: Qos::AtLeastOnce,
                no_local: false,
                retain_as_published: false,
                retain_handling: 0,
                exclusive: filter != shared,
                identifier: None,
                owes_retained: false,
                position: None,
            },
        });
        let session = StoredSession {
            number: Number(1),
            client: ClientId::new("worker"),
            kind: SessionKind::Client(ClientSession {
                expiry_s: u32::MAX,
                detached_at: Some(Start::CLOCK.at(Instant::from_secs(sequence))),
                ..ClientSession::default()
            }),
            will: None,
            subscriptions: subscriptions.into(),
            other_spellings: Vec::new(),
            stream: None,
        };
        let imported = ImportedSession {
            session,
            released: Vec::new(),
            received: Vec::new(),
        };
        offer(
            &mut nodes,
            0,
            sequence,
            ImportRecord::Session(Box::new(imported)),
        );
        assert_eq!(outcome(&mut nodes, 0), Some(true));
        nodes.brokers[0].engines[0].check_invariants();
        assert_eq!(nodes.brokers[0].gauge(|it| it.subscriptions), 2);
    }
}
