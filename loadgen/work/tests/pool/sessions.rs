//! Churn, persistent sessions and wills.

use core::time::Duration;

use loadgen_plan::{Churn, Options, Plan, file, scenario};
use loadgen_work::ClientNumber;
use wire_message::Qos;
use wire_mqtt::Version;

use crate::broker::Fault;
use crate::world::{World, options};

/// A plan for pairs in which `groups` churn.
fn churning(qos: Qos, persistent: bool, abrupt: bool, groups: &[usize]) -> Plan {
    let options = Options {
        qos,
        duration: Duration::from_secs(5),
        ..options()
    };
    let mut plan = scenario::p2p(&options, 10).expect("valid plan");
    for &group in groups {
        let per_s = 20.0;
        let offline = Duration::from_millis(100);
        plan.groups[group].churn = Some(Churn {
            per_s,
            abrupt,
            offline,
            moves: false,
        });
        plan.groups[group].connect.clean_start = !persistent;
        plan.groups[group].connect.session_expiry_s = persistent.then_some(60);
        let index = u16::try_from(group).expect("a small number");
        let churn = loadgen_plan::Action {
            group: index,
            verb: loadgen_plan::Verb::Churn,
        };
        let stop = loadgen_plan::Action {
            group: index,
            verb: loadgen_plan::Verb::Stop,
        };
        plan.stages[2].actions.push(churn);
        plan.stages[4].actions.push(stop);
    }
    plan.check().expect("valid plan");
    plan
}

#[test]
fn nothing_is_lost_for_sessions_that_persist() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        for (abrupt, groups) in [
            (false, &[0][..]),
            (true, &[0]),
            (true, &[1]),
            (true, &[0, 1]),
        ] {
            let mut world = World::new(churning(qos, true, abrupt, groups), 2);
            let checks = world.run();
            let what = format!("{qos:?} {abrupt} {groups:?}");
            assert_eq!(checks.violations, Vec::<String>::new(), "{what}");
            // 5.2 s of 1,000 per second.
            assert!(checks.delivered >= 5190, "{what}: {}", checks.delivered);
            assert!(world.tally.connections.closed > 90, "{what}");
            assert_eq!(checks.lost, 0);
        }
    }
}

#[test]
fn the_answer_to_a_repeated_pubrel_is_not_a_refusal() {
    let mut world = World::new(churning(Qos::ExactlyOnce, true, true, &[1]), 1);
    // Long enough for disconnects to cut off some PUBCOMP packets.
    world.latency = Duration::from_millis(10);
    assert_eq!(world.run().violations, Vec::<String>::new());
    assert_eq!(world.tally.messages.refused, 0);
}

#[test]
fn the_same_answer_to_a_first_pubrel_is_a_refusal() {
    let mut world = World::new(churning(Qos::ExactlyOnce, true, true, &[]), 1);
    world.broker.forgets_packet_ids = true;
    world.run();
    assert!(world.tally.messages.refused > 0);
    assert_eq!(world.tally.messages.acknowledged, 0);
}

#[test]
fn a_refused_reconnect_is_retried_until_the_queue_is_delivered() {
    let mut world = World::new(churning(Qos::AtLeastOnce, true, true, &[0]), 2);
    for stage in 0..3 {
        world.run_stage(stage);
    }
    world.broker.refuses = (0..10).collect();
    world.run_stage(3);
    assert!(world.tally.connections.refused >= 10);
    world.broker.refuses.clear();
    world.run_stage(4);
    assert_eq!(world.checks().violations, Vec::<String>::new());
    assert!(world.progress().is_settled());
}

#[test]
fn offline_clients_without_a_session_may_miss_messages() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        for abrupt in [false, true] {
            let mut world = World::new(churning(qos, false, abrupt, &[0]), 1);
            let checks = world.run();
            assert_eq!(checks.violations, Vec::<String>::new(), "{qos:?} {abrupt}");
            let sent = world.tally.messages.sent;
            assert!(checks.delivered < sent && checks.delivered > sent / 2);
        }
    }
}

#[test]
fn churn_does_not_hide_loss() {
    let mut world = World::new(churning(Qos::AtMostOnce, false, false, &[0]), 1);
    world
        .broker
        .inject(Fault::Drop, |count| count.is_multiple_of(7));
    let checks = world.run();
    assert!(checks.lost > 400, "{}", checks.lost);
}

#[test]
fn abrupt_publisher_disconnects_cause_no_violation() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        let mut world = World::new(churning(qos, false, true, &[1]), 1);
        let checks = world.run();
        assert_eq!(checks.violations, Vec::<String>::new(), "{qos:?}");
    }
}

#[test]
fn uncertain_messages_do_not_hide_earlier_loss() {
    let options = Options {
        duration: Duration::from_secs(3),
        ..options()
    };
    let mut world = World::pairs(&options, 1, 1);
    world.broker.inject(Fault::Drop, |count| count == 100);
    for stage in 0..4 {
        world.run_stage(stage);
    }
    world.drop_transport(ClientNumber(1));
    world.run_stage(4);
    let checks = world.checks();
    assert_eq!((checks.lost, checks.disconnected), (1, 1));
    let example = "message 99 of stream 0 is missing at client 0";
    assert!(checks.violations.iter().any(|text| text == example));
}

#[test]
fn a_session_that_the_broker_forgot_shows_as_loss() {
    let options = Options {
        qos: Qos::AtLeastOnce,
        ..options()
    };
    let plan = scenario::session(&options, 4, 10).expect("valid plan");
    let mut world = World::new(plan, 1);
    for stage in 0..4 {
        world.run_stage(stage);
    }
    world.broker = crate::broker::Broker::new();
    let publishers_gone = ClientNumber(4);
    world.drop_transport(publishers_gone);
    world.run_stage(4);
    let checks = world.checks();
    assert_eq!(checks.lost, 40);
}

#[test]
fn missing_wills_are_detected() {
    let text = r#"
        name = "wills"
        [run]
        warm_up = "0s"
        duration = "2s"
        [[group]]
        name = "watchers"
        clients = 2
        subscribe = [{ filter = "will/#", qos = 1 }]
        [[group]]
        name = "devices"
        clients = 10
        will = { topic = "will/${i}", qos = 1 }
        churn = { rate = 5, abrupt = true, offline = "300ms" }
    "#;
    for version in [Version::V311, Version::V5] {
        let options = Options {
            version,
            ..options()
        };
        let plan = file::parse(text, &options, 1.0).expect("valid file");
        let mut world = World::new(plan.clone(), 2);
        let checks = world.run();
        assert_eq!(checks.violations, Vec::<String>::new());
        assert!((18..=22).contains(&checks.wills), "{}", checks.wills);
        let mut world = World::new(plan, 2);
        world
            .broker
            .inject(Fault::Drop, |count| count.is_multiple_of(6));
        let checks = world.run();
        assert_eq!(checks.wills_lost, 3);
        let violation = "3 wills did not arrive after an abrupt disconnect";
        assert_eq!(checks.violations, [violation]);
    }
}
