//! A node that returns after the others have gone on without it.

use std::time::Duration;

use shard_engine::Durability;
use wire_message::Qos;
use wire_mqtt::FilterRequest;

use super::barriers::subscribe;
use super::nodes::Nodes;
use super::partitions::member;
use crate::engine_stored::harness::Client;
use crate::engine_stored::rules::{install, republish, rule};

const SECOND: Duration = Duration::from_secs(1);

/// The node that is absent.
const AWAY: usize = 2;

fn cluster() -> Nodes {
    Nodes::new(&[1, 2, 2])
}

fn rejoin(nodes: &mut Nodes) {
    nodes.isolate(AWAY, false);
    nodes.partitions.register(member(AWAY, 1));
    nodes.advance(10 * SECOND);
}

fn is_acknowledged(nodes: &mut Nodes, node: usize, client: Client) -> bool {
    let packets = nodes.brokers[node].take(client);
    packets.iter().any(|it| it.starts_with("Puback"))
}

/// The controller gives up its connection, repeats `open` through another node, sends `close`, and leaves.
fn repeat_elsewhere(nodes: &mut Nodes, id: &str) {
    let (again, _) = nodes.connect_clean(1, id);
    for payload in ["open", "close"] {
        nodes.brokers[1].publish(again, "valve", payload, Qos::AtLeastOnce);
        nodes.advance(SECOND);
        assert!(is_acknowledged(nodes, 1, again));
    }
    nodes.brokers[1].drop_connection(again);
}

#[test]
fn a_node_that_was_cut_off_delivers_nothing_that_it_has_not_acknowledged() {
    // Before the failure the message is on the link, and after it parked.
    for is_sent_before_failure in [true, false] {
        let mut nodes = cluster();
        let (valve, _) = nodes.resume(0, &nodes.led_by(0, "valve"));
        nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
        let (old, _) = nodes.connect_clean(AWAY, "controller");
        let (idle, _) = nodes.connect_clean(AWAY, "idle");
        nodes.isolate(AWAY, true);
        if !is_sent_before_failure {
            nodes.fail(AWAY);
        }
        nodes.brokers[AWAY].publish(old, "valve", "open", Qos::AtLeastOnce);
        if is_sent_before_failure {
            nodes.fail(AWAY);
        }
        nodes.advance(SECOND);
        repeat_elsewhere(&mut nodes, "controller");
        rejoin(&mut nodes);
        assert_eq!(nodes.brokers[0].payloads(valve), ["open", "close"]);
        assert!(!is_acknowledged(&mut nodes, AWAY, old) && nodes.brokers[AWAY].is_closed(old));
        nodes.brokers[AWAY].publish(idle, "valve", "later", Qos::AtLeastOnce);
        nodes.advance(SECOND);
        assert!(is_acknowledged(&mut nodes, AWAY, idle));
        assert_eq!(nodes.brokers[0].payloads(valve), ["later"]);
    }
}

#[test]
fn a_clean_subscriber_gets_no_older_message_from_a_node_that_was_cut_off() {
    // Alone, the message is forwarded as a packet. With a stored subscriber on its node or another, it is a transmission.
    for stored_on in [None, Some(0), Some(1)] {
        let mut nodes = cluster();
        let (valve, _) = nodes.connect_clean(0, "valve");
        nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
        if let Some(node) = stored_on {
            let (log, _) = nodes.resume(node, &nodes.led_by(node, "log"));
            nodes.subscribe(node, log, "valve", Qos::AtLeastOnce);
        }
        let (old, _) = nodes.connect_clean(AWAY, "controller");
        nodes.brokers[AWAY].publish(old, "valve", "first", Qos::AtLeastOnce);
        nodes.advance(SECOND);
        assert!(is_acknowledged(&mut nodes, AWAY, old));
        nodes.isolate(AWAY, true);
        nodes.brokers[AWAY].publish(old, "valve", "open", Qos::AtLeastOnce);
        nodes.fail(AWAY);
        nodes.advance(SECOND);
        repeat_elsewhere(&mut nodes, "controller");
        rejoin(&mut nodes);
        assert_eq!(nodes.brokers[0].payloads(valve), ["first", "open", "close"]);
        assert!(!is_acknowledged(&mut nodes, AWAY, old) && nodes.brokers[AWAY].is_closed(old));
    }
}

#[test]
fn a_subscription_gets_nothing_that_its_node_has_collected_before_it() {
    let mut nodes = cluster();
    let [early, again, wider, late] =
        ["early", "again", "wider", "late"].map(|id| nodes.connect_clean(AWAY, id).0);
    for client in [early, again, wider] {
        nodes.subscribe(AWAY, client, "valve", Qos::AtLeastOnce);
    }
    let (controller, _) = nodes.connect_clean(0, "controller");
    nodes.isolate(AWAY, true);
    nodes.fail(AWAY);
    nodes.advance(5 * SECOND);
    nodes.brokers[0].publish(controller, "valve", "old", Qos::AtLeastOnce);
    nodes.isolate(AWAY, false);
    nodes.advance(SECOND);
    assert!(
        nodes.brokers[AWAY].payloads(early).is_empty(),
        "it collects"
    );
    for (client, filter) in [(again, "valve"), (wider, "+"), (late, "valve")] {
        let request = [FilterRequest::new(filter, Qos::AtLeastOnce)];
        nodes.brokers[AWAY].send(client, &subscribe(&request));
    }
    nodes.settle();
    nodes.brokers[0].publish(controller, "valve", "new", Qos::AtLeastOnce);
    rejoin(&mut nodes);
    for client in [early, again, wider] {
        assert_eq!(nodes.brokers[AWAY].payloads(client), ["old", "new"]);
    }
    assert_eq!(nodes.brokers[AWAY].payloads(late), ["new"]);
}

#[test]
fn the_output_of_a_rule_is_void_only_if_its_input_was_not_acknowledged() {
    let relaxed = Nodes::with(&[1, 2, 2], |node, settings| {
        if node == AWAY {
            settings.listeners[0].durability = Durability::Relaxed;
        }
    });
    // Before the failure the output is on the link, and after it parked.
    for (mut nodes, is_relaxed, is_sent_before_failure) in [
        (cluster(), false, true),
        (cluster(), false, false),
        (relaxed, true, true),
    ] {
        let (valve, _) = nodes.resume(0, &nodes.led_by(0, "valve"));
        nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
        let action = republish("valve", "${payload}", "1");
        let forward = rule("r", r#"SELECT payload FROM "command""#, [action]);
        install(&mut nodes.brokers[AWAY], &[&forward]);
        let (controller, _) = nodes.connect_clean(AWAY, "controller");
        nodes.isolate(AWAY, true);
        nodes.brokers[AWAY].publish(controller, "command", "open", Qos::AtLeastOnce);
        if is_sent_before_failure {
            nodes.settle();
        }
        nodes.fail(AWAY);
        nodes.advance(SECOND);
        rejoin(&mut nodes);
        let packets = nodes.brokers[AWAY].take(controller);
        let has_puback = packets.iter().any(|it| it.starts_with("Puback"));
        assert_eq!(has_puback, is_relaxed, "{packets:?}");
        assert_eq!(nodes.brokers[0].payloads(valve).is_empty(), !is_relaxed);
        assert_eq!(nodes.brokers[AWAY].is_closed(controller), !is_relaxed);
    }
}

#[test]
fn a_puback_waits_for_the_node_of_a_clean_subscriber_until_that_has_failed() {
    let mut nodes = cluster();
    let (valve, _) = nodes.connect_clean(AWAY, "valve");
    nodes.subscribe(AWAY, valve, "valve", Qos::AtLeastOnce);
    let (lamp, _) = nodes.connect_clean(1, "lamp");
    nodes.subscribe(1, lamp, "lamp", Qos::AtLeastOnce);
    let [waiting, other] = ["waiting", "other"].map(|id| nodes.connect_clean(0, id).0);
    nodes.isolate(AWAY, true);
    nodes.brokers[0].publish(waiting, "valve", "open", Qos::AtLeastOnce);
    nodes.brokers[0].publish(other, "lamp", "on", Qos::AtLeastOnce);
    nodes.advance(SECOND);
    assert!(!is_acknowledged(&mut nodes, 0, waiting));
    assert!(is_acknowledged(&mut nodes, 0, other));
    nodes.fail(AWAY);
    assert!(is_acknowledged(&mut nodes, 0, waiting));
    rejoin(&mut nodes);
    assert_eq!(nodes.brokers[AWAY].payloads(valve), ["open"]);
    assert!(!nodes.brokers[0].is_closed(waiting));
}

#[test]
fn a_node_that_loses_all_partitions_in_skipped_versions_closes_no_publisher() {
    let mut nodes = cluster();
    let (valve, _) = nodes.resume(0, &nodes.led_by(0, "valve"));
    nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
    let (controller, _) = nodes.connect_clean(AWAY, "controller");
    nodes.brokers[AWAY].publish(controller, "valve", "open", Qos::AtLeastOnce);
    nodes.partitions.move_leaders(member(AWAY, 1), member(1, 1));
    nodes.advance(SECOND);
    assert!(!nodes.brokers[AWAY].is_closed(controller));
    assert!(is_acknowledged(&mut nodes, AWAY, controller));
    assert_eq!(nodes.brokers[0].payloads(valve), ["open"]);
}

#[test]
fn a_node_that_was_paused_delivers_nothing_that_it_finds_in_its_sockets() {
    let mut nodes = cluster();
    let (valve, _) = nodes.connect_clean(0, "valve");
    nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
    let (old, _) = nodes.connect_clean(AWAY, "controller");
    nodes.advance(SECOND);
    nodes.fail(AWAY);
    nodes.advance(SECOND);
    repeat_elsewhere(&mut nodes, "controller");
    nodes.end_pause(AWAY);
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        nodes.brokers[AWAY].publish(old, "valve", "open", qos);
    }
    rejoin(&mut nodes);
    assert_eq!(nodes.brokers[0].payloads(valve), ["open", "close"]);
    assert!(!is_acknowledged(&mut nodes, AWAY, old) && nodes.brokers[AWAY].is_closed(old));
}

#[test]
fn a_pause_without_a_failover_disconnects_nobody_and_loses_nothing() {
    let mut nodes = cluster();
    let (valve, _) = nodes.resume(0, &nodes.led_by(0, "valve"));
    nodes.subscribe(0, valve, "valve", Qos::AtLeastOnce);
    let (controller, _) = nodes.connect_clean(AWAY, "controller");
    nodes.end_pause(AWAY);
    nodes.brokers[AWAY].publish(controller, "valve", "open", Qos::AtLeastOnce);
    nodes.advance(4 * SECOND);
    assert!(is_acknowledged(&mut nodes, AWAY, controller));
    assert_eq!(nodes.brokers[0].payloads(valve), ["open"]);
}
