//! Detection of loss, duplicates, reordering and corruption.

use core::time::Duration;

use loadgen_plan::{Allow, Load, Options, Plan, Until, scenario};
use loadgen_report::Checks;
use loadgen_work::ClientNumber;
use loadgen_work::Input;
use wire_message::Qos;

use crate::broker::{Fault, Message};
use crate::world::{World, options};

/// Injects `fault` into every `each`-th delivery. Returns the checks and the number of faults.
fn run(qos: Qos, fault: Fault, each: u64) -> (Checks, u64) {
    let options = Options {
        qos,
        drain: Duration::from_millis(500),
        ..options()
    };
    let mut world = World::pairs(&options, 3, 1);
    let counted = std::rc::Rc::new(core::cell::Cell::new(0_u64));
    let count = std::rc::Rc::clone(&counted);
    // Spare the last messages, so that every swap has a successor.
    world.broker.fault = Box::new(move |_, _| {
        count.set(count.get() + 1);
        let is_selected = count.get().is_multiple_of(each) && count.get() < 1100;
        if is_selected { fault } else { Fault::None }
    });
    let checks = world.run();
    let faults = counted.get().min(1099) / each;
    (checks, faults)
}

#[test]
fn loss_is_counted_exactly() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let (checks, faults) = run(qos, Fault::Drop, 50);
        assert_eq!((checks.lost, faults), (21, 21), "{qos:?}");
        assert_eq!(checks.expected, checks.delivered + 21);
        assert!(
            checks.violations[0].contains("21 messages were lost"),
            "{:?}",
            checks.violations
        );
        assert!(
            checks.violations[1].contains("is missing at client"),
            "{:?}",
            checks.violations
        );
        assert_eq!(
            (checks.duplicates, checks.reordered, checks.corrupt),
            (0, 0, 0)
        );
    }
}

#[test]
fn duplicates_are_classified_by_qos() {
    for (qos, fault, allowed) in [
        (Qos::AtMostOnce, Fault::Duplicate, false),
        // A duplicate needs the DUP flag or a reconnect.
        (Qos::AtLeastOnce, Fault::Duplicate, false),
        (Qos::AtLeastOnce, Fault::DuplicateMarked, true),
        // The same packet id on the same connection.
        (Qos::ExactlyOnce, Fault::Duplicate, false),
        (Qos::ExactlyOnce, Fault::DuplicateMarked, false),
    ] {
        let (checks, faults) = run(qos, fault, 50);
        let (wrong, fine) = if allowed { (0, faults) } else { (faults, 0) };
        let found = (checks.duplicates, checks.duplicates_allowed);
        assert_eq!(found, (wrong, fine), "{qos:?} {fault:?}");
        assert_eq!(checks.violations.is_empty(), allowed);
        assert_eq!(checks.lost, 0);
    }
}

#[test]
fn duplicates_and_loss_are_counted_exactly_in_every_scenario() {
    let options = options();
    for plan in [
        scenario::fan_in(&options, 5, 2),
        scenario::shared(&options, 3, 4, 2),
        scenario::retained(&options, 200, 10),
        scenario::request_response(&options, 5, 2),
    ] {
        let plan = plan.expect("valid plan");
        let what = plan.scenario.clone();
        let is_request = move |client: ClientNumber| what == "request-response" && client.0 < 2;
        let what = plan.scenario.clone();
        let mut world = World::new(plan, 2);
        let mut count = 0;
        world.broker.fault = Box::new(move |client, _| {
            if is_request(client) {
                return Fault::None;
            }
            count += 1;
            match count % 40 {
                0 if count <= 280 => Fault::Drop,
                20 if count <= 280 => Fault::Duplicate,
                _ => Fault::None,
            }
        });
        let checks = world.run();
        assert_eq!((checks.lost, checks.duplicates), (7, 7), "{what}");
        assert_eq!(checks.expected, checks.delivered + 7, "{what}");
    }
}

#[test]
fn a_request_that_comes_twice_is_answered_once() {
    let plan = scenario::request_response(&options(), 5, 2).expect("valid plan");
    let checks = faulty(plan, Fault::Duplicate, |client, _| client.0 < 2);
    assert_eq!((checks.duplicates, checks.lost), (7, 0));
}

#[test]
fn answers_out_of_order_are_noticed() {
    let plan = scenario::request_response(&options(), 2, 1).expect("valid plan");
    let checks = faulty(plan, Fault::Swap, |client, _| client.0 >= 1);
    assert_eq!(
        (checks.reordered, checks.lost, checks.duplicates),
        (7, 0, 0)
    );
}

#[test]
fn swaps_and_corruption_are_counted_exactly() {
    let (checks, faults) = run(Qos::AtMostOnce, Fault::Swap, 50);
    assert_eq!((checks.reordered, checks.lost, faults), (21, 0, 21));
    for bit in [0, 40, 700, 2047] {
        let (checks, faults) = run(Qos::AtMostOnce, Fault::Corrupt(bit), 50);
        assert_eq!(
            (checks.corrupt, checks.lost, faults),
            (21, 21, 21),
            "bit {bit}"
        );
        assert!(!checks.violations.is_empty());
    }
}

#[test]
fn faults_amid_the_messages_of_a_window_are_counted_exactly() {
    const FAULTS: u64 = 4;
    let corrupt = [FAULTS, 0, 0, FAULTS];
    for (fault, expected) in [
        (Fault::Drop, [FAULTS, 0, 0, 0]),
        (Fault::Duplicate, [0, FAULTS, 0, 0]),
        (Fault::Swap, [0, 0, FAULTS, 0]),
        (Fault::Corrupt(3), corrupt),
        (Fault::Corrupt(70), corrupt),
        (Fault::Corrupt(150), corrupt),
        (Fault::Corrupt(2047), corrupt),
    ] {
        let options = Options {
            load: Load::Window(40),
            duration: Duration::from_secs(6),
            drain: Duration::from_millis(500),
            ..options()
        };
        let mut world = World::pairs(&options, 1, 1);
        world.latency = Duration::from_millis(5);
        let mut count = 0_u64;
        world.broker.fault = Box::new(move |_, _| {
            count += 1;
            let is_selected = count.is_multiple_of(203) && count <= FAULTS * 203;
            if is_selected { fault } else { Fault::None }
        });
        let checks = world.run();
        let found = [
            checks.lost,
            checks.duplicates,
            checks.reordered,
            checks.corrupt,
        ];
        assert_eq!(found, expected, "{fault:?}");
        assert_eq!(checks.expected, checks.delivered + checks.lost, "{fault:?}");
    }
}

#[test]
fn a_message_under_another_topic_is_a_stray_and_missing() {
    let options = options();
    for (plan, strays) in [
        (scenario::p2p(&options, 3), 7),
        (scenario::shared(&options, 3, 4, 2), 7),
        (scenario::request_response(&options, 3, 1), 7),
        // Numbered topics are verified for one message in 64.
        (scenario::retained(&options, 1280, 7), 70),
    ] {
        let plan = plan.expect("valid plan");
        let what = plan.scenario.clone();
        let checks = faulty(plan, Fault::Misroute, move |_, message| {
            strays == 7 || message.payload[8].is_multiple_of(64)
        });
        let strays = if strays == 7 { 7 } else { checks.stray };
        assert!(strays > 0, "{what}");
        assert_eq!((checks.stray, checks.corrupt), (strays, 0), "{what}");
        let of_strays = checks.violations.iter().find(|text| text.contains("stray"));
        assert!(of_strays.is_some(), "{what}: {:?}", checks.violations);
        assert!(checks.lost >= strays, "{what}");
    }
}

#[test]
fn a_qos_downgrade_is_detected() {
    for qos in [Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let options = Options { qos, ..options() };
        for plan in [
            scenario::p2p(&options, 3),
            scenario::shared(&options, 3, 4, 2),
            scenario::retained(&options, 100, 10),
        ] {
            let plan = plan.expect("valid plan");
            let mut world = World::new(plan.clone(), 2);
            world.broker.maximum_qos = Qos::AtMostOnce;
            let checks = world.run();
            let subscribers = u64::from(plan.groups[0].clients.max(plan.groups[1].clients));
            assert!(checks.downgraded > subscribers, "{}", checks.downgraded);
            assert!(checks.violations[0].contains("downgraded"));
            let checks = faulty(plan, Fault::Downgrade, |_, _| true);
            assert_eq!(checks.downgraded, 7);
        }
    }
}

#[test]
fn shared_groups_hide_no_fault() {
    for (fault, lost, duplicates) in [(Fault::Drop, 1, 0), (Fault::Duplicate, 0, 1)] {
        let drain = Duration::from_millis(500);
        let options = Options { drain, ..options() };
        let plan = scenario::shared(&options, 2, 4, 2).expect("valid plan");
        let mut world = World::new(plan, 2);
        world.broker.inject(fault, |count| count == 100);
        let checks = world.run();
        assert_eq!((checks.lost, checks.duplicates), (lost, duplicates));
    }
}

#[test]
fn one_lost_and_another_twice_do_not_cancel_out_in_a_shared_group() {
    let plan = scenario::shared(&options(), 1, 3, 1).expect("valid plan");
    let mut world = World::new(plan, 1);
    let mut count = 0;
    world.broker.fault = Box::new(move |_, _| {
        count += 1;
        match count {
            100 => Fault::Drop,
            200 => Fault::Duplicate,
            _ => Fault::None,
        }
    });
    let checks = world.run();
    assert_eq!(
        (checks.lost, checks.duplicates),
        (1, 1),
        "{:?}",
        checks.violations
    );
}

#[test]
fn allowed_faults_are_counted_but_not_violations() {
    let allow = Allow {
        loss: true,
        ..Allow::default()
    };
    let options = Options { allow, ..options() };
    let mut world = World::pairs(&options, 3, 1);
    world.broker.fault = Box::new(|_, message| {
        if message.payload[8] == 5 {
            Fault::Drop
        } else {
            Fault::None
        }
    });
    let checks = world.run();
    assert!(checks.lost > 0 && checks.violations.is_empty());
}

#[test]
fn messages_for_others_and_from_other_runs_are_strays() {
    let mut world = World::pairs(&options(), 2, 1);
    world.run_stage(0);
    world.run_stage(1);
    let filler = loadgen_work::stamp::Filler::new(1, 64);
    for (stream, run) in [(1, 0xabcd), (7, 0xabcd), (0, 0x1234)] {
        let stamp = loadgen_work::stamp::Stamp {
            stream,
            sequence: 0,
            run,
            intended: world.now,
            sent: Some(world.now),
        };
        let mut packet = vec![0x30, 64 + 4, 0, 1, b'x', 0];
        filler.append(64, &stamp, &mut packet);
        world.input(0, Input::Bytes(ClientNumber(0), &packet));
    }
    assert_eq!(world.checks().stray, 3);
    // A retained message of an earlier run is not a stray.
    let stamp = loadgen_work::stamp::Stamp {
        stream: 0,
        sequence: 0,
        run: 0x1234,
        intended: world.now,
        sent: None,
    };
    let mut packet = vec![0x31, 64 + 4, 0, 1, b'x', 0];
    filler.append(64, &stamp, &mut packet);
    world.input(0, Input::Bytes(ClientNumber(0), &packet));
    assert_eq!(world.checks().stray, 3);
}

#[test]
fn a_connection_that_the_broker_ends_is_lost_and_so_are_its_messages() {
    let mut world = World::pairs(&options(), 2, 1);
    for stage in 0..3 {
        world.run_stage(stage);
    }
    world.drop_transport(ClientNumber(1));
    world.run_stage(3);
    world.run_stage(4);
    assert_eq!(world.tally.connections.lost, 1);
    let checks = world.checks();
    assert!((495..=501).contains(&checks.lost), "{}", checks.lost);
    assert_eq!(checks.disconnected, 1);
    let first = "1 connection was closed unexpectedly";
    assert_eq!(checks.violations[0], first);
}

#[test]
fn a_broker_that_dies_is_a_violation_even_if_no_message_is_certain() {
    for disconnects in [false, true] {
        let allow = Allow {
            disconnects,
            ..Allow::default()
        };
        let options = Options { allow, ..options() };
        let plan = scenario::idle(&options, 6, Duration::from_secs(1), true);
        let mut world = World::new(plan.expect("valid plan"), 2);
        world.run_stage(0);
        (0..6).for_each(|client| world.drop_transport(ClientNumber(client)));
        world.run_stage(1);
        world.run_stage(2);
        let checks = world.checks();
        assert_eq!(checks.disconnected, 6);
        let violation = checks.violations.first();
        let violation = violation.is_some_and(|text| text.starts_with("6 connections were closed"));
        assert_eq!(violation, !disconnects, "{:?}", checks.violations);
        assert_eq!(checks.violations.is_empty(), disconnects);
    }
}

#[test]
fn garbage_ends_the_connection() {
    for garbage in [
        &[0x00_u8, 0][..],
        &[0x20, 2, 0, 0],
        &[0x30, 2, 0, 9],
        &[0x36, 0],
    ] {
        let mut world = World::pairs(&options(), 1, 1);
        world.run_stage(0);
        world.input(0, Input::Bytes(ClientNumber(0), garbage));
        world.run_stage(1);
        assert_eq!(world.tally.connections.lost, 1, "{garbage:?}");
    }
}

/// Runs the plan with seven lost deliveries.
fn lossy(plan: Plan, is_counted: fn(ClientNumber, &Message) -> bool) -> Checks {
    faulty(plan, Fault::Drop, is_counted)
}

/// Runs the plan with `fault` injected into seven deliveries.
fn faulty(
    mut plan: Plan,
    fault: Fault,
    is_counted: impl Fn(ClientNumber, &Message) -> bool + 'static,
) -> Checks {
    for stage in &mut plan.stages {
        if let Until::Settled { at_most } = &mut stage.until {
            *at_most = Duration::from_secs(1);
        }
    }
    let mut world = World::new(plan, 2);
    let mut count = 0;
    world.broker.fault = Box::new(move |client, message| {
        if !is_counted(client, message) {
            return Fault::None;
        }
        count += 1;
        if count % 20 == 0 && count <= 140 {
            fault
        } else {
            Fault::None
        }
    });
    world.run()
}

#[test]
fn loss_shows_in_every_scenario() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let options = Options { qos, ..options() };
        let plans = [
            scenario::p2p(&options, 3),
            scenario::fan_out(&options, 2, 5),
            scenario::fan_in(&options, 5, 2),
            scenario::shared(&options, 3, 4, 2),
            scenario::retained(&options, 100, 10),
            scenario::retained(&options, 77, 5),
            scenario::session(&options, 5, 50),
            scenario::slow(&options, 2, 1, 1_000_000),
            scenario::request_response(&options, 5, 2),
        ];
        for plan in plans {
            let plan = plan.expect("valid plan");
            let what = format!("{} {qos:?}", plan.scenario);
            // Spare requests, whose loss would count twice, and slow readers, whose loss is
            // allowed.
            let checks = match plan.scenario.as_str() {
                "request-response" => lossy(plan, |client, _| client.0 >= 2),
                "slow" => lossy(plan, |client, _| client.0 < 2),
                _ => lossy(plan, |_, _| true),
            };
            assert_eq!((checks.lost, checks.duplicates), (7, 0), "{what}");
            assert_eq!(checks.expected, checks.delivered + 7, "{what}");
            assert!(
                checks.violations[0].starts_with("7 messages were lost"),
                "{what}"
            );
        }
    }
}

#[test]
fn loss_shows_in_files_without_a_stop() {
    let text = r#"
        name = "stored"
        [[group]]
        name = "publishers"
        clients = 2
        publish = { topic = "x/${i}/${s}", retain = true, rate = 1000, limit = 40 }
        [[group]]
        name = "fetchers"
        clients = 2
        subscribe = [{ filter = "x/#", retained = true }]
        [[stage]]
        name = "connect"
        do = [{ verb = "connect", groups = ["publishers"] }]
        until = "sent"
        [[stage]]
        name = "store"
        do = [{ verb = "publish", groups = ["publishers"] }]
        until = "sent"
        [[stage]]
        name = "fetch"
        do = [{ verb = "connect", groups = ["fetchers"] }]
        until = "settled"
        at_most = "1s"
        [[stage]]
        name = "disconnect"
        do = [{ verb = "disconnect", groups = ["publishers", "fetchers"] }]
        until = "sent"
    "#;
    let plan = loadgen_plan::file::parse(text, &options(), 1.0).expect("valid file");
    let checks = lossy(plan, |_, _| true);
    assert_eq!((checks.expected, checks.lost), (160, 7));
}
