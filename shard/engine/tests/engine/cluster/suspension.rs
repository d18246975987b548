//! A partition that cannot commit delays only the messages for its own sessions.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Version};

use super::barriers::subscribe;
use super::nodes::Nodes;
use crate::engine_stored::harness::Client;
use crate::engine_stored::real_clients::with_will;
use crate::engine_stored::rules::{buffer, install, republish, rule};

const SECOND: Duration = Duration::from_secs(1);

/// Five nodes, of which two have failed while a message was on its way to an offline session that has replicas on both.
struct Scene {
    nodes: Nodes,
    affected: String,
    publisher: Client,
}

impl Scene {
    fn new(failing: [usize; 2], filter: &str) -> Self {
        let mut nodes = Nodes::new(&[1, 1, 1, 2, 2]);
        let affected = nodes.partitions.client_on([0, 1, 2]);
        let (publisher, _) = nodes.connect_clean(4, "publisher");
        // No time passes before the failure, so the followers have not applied the subscription.
        let (client, _) = nodes.resume(0, &affected);
        nodes.subscribe(0, client, filter, Qos::AtLeastOnce);
        nodes.partitions.ignores_proposals = true;
        for node in failing {
            nodes.isolate(node, true);
        }
        nodes.brokers[0].drop_connection(client);
        assert!(!nodes.publish(4, publisher, "a/b", "1"));
        for node in failing {
            nodes.fail(node);
        }
        nodes.partitions.update_suspended();
        nodes.advance(SECOND);
        Self {
            nodes,
            affected,
            publisher,
        }
    }

    /// Another client ID of the affected partition.
    fn neighbour(&self) -> String {
        let map = &self.nodes.partitions.map;
        (0..100)
            .map(|it| format!("n{it}"))
            .find(|it| map.partition_of(it) == map.partition_of(&self.affected))
            .expect("there are few partitions")
    }

    /// A client ID of each partition that is in service.
    fn bystanders(&self) -> Vec<String> {
        let map = &self.nodes.partitions.map;
        let in_service = map.partitions().filter(|(_, it)| !it.is_suspended);
        let names = in_service.filter_map(|(id, _)| {
            (0..100)
                .map(|it| format!("b{it}"))
                .find(|it| map.partition_of(it) == id)
        });
        names.collect()
    }
}

/// Lets the substitute replicas join their ISRs.
fn resume_partitions(nodes: &mut Nodes) {
    nodes.partitions.ignores_proposals = false;
    nodes.advance(SECOND);
    nodes.partitions.update_suspended();
    nodes.advance(SECOND);
}

#[test]
fn only_messages_for_a_suspended_partition_wait_and_none_is_lost() {
    for (failing, filter) in [
        ([1, 2], "a/b"),
        ([0, 1], "a/#"),
        ([0, 2], "+/b"),
        ([0, 1], "$share/g/a/b"),
    ] {
        let mut scene = Scene::new(failing, filter);
        let (bystanders, nodes) = (scene.bystanders(), &mut scene.nodes);
        assert!(!nodes.publish(4, scene.publisher, "a/b", "2"), "{filter}");
        // A node that starts now learns the filters too.
        nodes.restart(3);
        nodes.advance(SECOND);
        let (late, _) = nodes.connect_clean(3, "late");
        assert!(!nodes.publish(3, late, "a/b", "late"), "{filter}");
        assert!(bystanders.len() >= 2);
        for name in &bystanders {
            let (client, _) = nodes.resume(4, name);
            nodes.subscribe(4, client, name, Qos::AtLeastOnce);
            let (free, _) = nodes.connect_clean(4, &format!("free-{name}"));
            assert!(nodes.publish(4, free, name, "x"), "{filter} {name}");
            assert_eq!(nodes.receive(4, client), ["x"]);
        }
        assert!(nodes.brokers[4].take(scene.publisher).is_empty());

        resume_partitions(nodes);
        assert_eq!(nodes.brokers[4].take(scene.publisher).len(), 2, "{filter}");
        let (client, _) = nodes.resume(4, &scene.affected);
        let (late, mut early): (Vec<_>, Vec<_>) = nodes
            .receive(4, client)
            .into_iter()
            .partition(|it| it == "late");
        // A leader that stays has the first message in its log, and gets it again.
        early.dedup();
        assert_eq!(early, ["1", "2"], "{filter}");
        assert_eq!(late.len(), 1, "{filter}");
    }
}

#[test]
fn a_shared_subscription_with_a_member_in_service_does_not_wait() {
    let mut scene = Scene::new([0, 1], "$share/g/a/b");
    let (name, nodes) = (scene.bystanders().remove(0), &mut scene.nodes);
    let (member, _) = nodes.resume(4, &name);
    nodes.subscribe(4, member, "$share/g/a/b", Qos::AtLeastOnce);
    let (publisher, _) = nodes.connect_clean(3, "other");
    assert!(nodes.publish(3, publisher, "a/b", "2"));
    assert_eq!(nodes.receive(4, member), ["2"]);
}

#[test]
fn outbox_records_and_addressed_messages_are_held_for_a_suspended_partition() {
    let mut scene = Scene::new([0, 1], "a/b");
    let neighbour = scene.neighbour();
    let (name, nodes) = (scene.bystanders().remove(0), &mut scene.nodes);
    let (stored, _) = nodes.resume(4, &name);
    nodes.brokers[4].publish(stored, "a/b", "once", Qos::ExactlyOnce);
    let (clean, _) = nodes.connect_clean(3, &neighbour);
    nodes.brokers[3].publish(clean, "$delayed/4/later", "delayed", Qos::AtMostOnce);
    nodes.advance(SECOND);
    assert!(
        nodes.brokers[4]
            .take(stored)
            .iter()
            .any(|it| it.starts_with("Pubrec"))
    );

    resume_partitions(nodes);
    let (client, _) = nodes.resume(4, &scene.affected);
    let mut received = nodes.receive(4, client);
    received.sort();
    assert_eq!(received, ["1", "once"]);
    nodes.subscribe(4, client, "later", Qos::AtMostOnce);
    nodes.advance(2 * SECOND);
    assert_eq!(nodes.receive(4, client), ["delayed"]);
}

#[test]
fn dead_letters_of_qos_0_for_a_suspended_partition_hold_up_no_publisher() {
    let mut scene = Scene::new([0, 1], "a/b");
    let neighbour = scene.neighbour();
    let nodes = &mut scene.nodes;
    let (sql, queue) = (r#"SELECT payload.n AS n FROM "t""#, buffer(u64::MAX));
    let mut failing = rule("r", sql, [republish("out", "${n}", "0")]);
    failing.dead_letters = Some(queue.clone());
    install(&mut nodes.brokers[4], &[&failing]);
    let (source, _) = nodes.connect_clean(4, &neighbour);
    for _ in 0..100 {
        nodes.brokers[4].publish(source, "t", &"x".repeat(50_000), Qos::AtMostOnce);
        nodes.settle();
    }
    assert!(nodes.publish(4, source, "t", r#"{"n": 1}"#));
    assert!((1..100).contains(&queue.level.dropped()));
}

#[test]
fn a_will_from_a_suspension_is_copied_when_its_partition_resumes() {
    let mut scene = Scene::new([0, 1], "a/b");
    let (device, nodes) = (scene.neighbour(), &mut scene.nodes);
    let (watcher, _) = nodes.connect_clean(4, "watcher");
    nodes.subscribe(4, watcher, "state", Qos::AtLeastOnce);
    nodes.connect(
        3,
        &with_will(&Connect::new(Version::V311, &device), "state", false),
    );
    resume_partitions(nodes);
    for node in [0, 1] {
        nodes.restart(node);
        nodes.isolate(node, false);
    }
    nodes.advance(2 * SECOND);
    nodes.fail(3);
    nodes.advance_by(10 * SECOND, SECOND / 2);
    assert_eq!(nodes.receive(4, watcher).len(), 1);
}

#[test]
fn a_client_cannot_pose_as_a_suspended_partition() {
    let mut nodes = Nodes::new(&[1, 1]);
    let (client, _) = nodes.connect_clean(0, "stranger");
    let request = FilterRequest::new("$share/$skein:suspended:/#", Qos::AtLeastOnce);
    nodes.brokers[0].send(client, &subscribe(&[request]));
    assert_eq!(nodes.brokers[0].count(|it| it.packets_subscribe_error), 1);
}
