//! Open-loop bursts, and the batched sending and verification that they use.

use core::time::Duration;

use loadgen_plan::{Options, Size, scenario};
use loadgen_work::{Input, Out};
use wire_message::Qos;

use crate::broker::Fault;
use crate::world::{World, options};

fn bursts(qos: Qos) -> Options {
    Options {
        qos,
        burst: 20,
        ..options()
    }
}

/// Three connected pairs.
fn connected(options: &Options, receive_maximum: Option<u16>) -> World {
    let mut world = World::pairs(options, 3, 1);
    world.broker.receive_maximum = receive_maximum;
    (0..2).for_each(|stage| world.run_stage(stage));
    world
}

#[test]
fn a_burst_is_one_write_and_keeps_the_rate() {
    let mut world = connected(&bursts(Qos::AtMostOnce), None);
    let pool = &mut world.pools[0];
    pool.handle_input(Input::Begin(2), world.now, &mut Out::default());
    for (millis, expected) in [(0, (1, 20)), (19, (0, 0)), (41, (2, 40))] {
        let mut out = Out::default();
        pool.handle_timeout(world.now + Duration::from_millis(millis), &mut out);
        let sent = pool.sample().tally.messages.sent;
        assert_eq!((out.actions.len(), sent), expected);
    }
}

#[test]
fn bursts_are_delivered_and_acknowledged() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        for (bytes, message_expiry_s, receive_maximum) in [
            (16, None, None),
            (32, Some(60), Some(7)),
            (256, Some(60), None),
            (5000, None, None),
        ] {
            let options = Options {
                size: Size::Fixed(bytes),
                alias: bytes == 256,
                message_expiry_s,
                ..bursts(qos)
            };
            let mut world = connected(&options, receive_maximum);
            world.broker.fault = Box::new(move |_, message| {
                assert_eq!(message.expiry_s, message_expiry_s);
                Fault::None
            });
            (2..5).for_each(|stage| world.run_stage(stage));
            world.run_for(Duration::from_millis(1));
            assert_eq!(world.checks().violations, Vec::<String>::new());
            assert_eq!(world.broker.unacknowledged(), 0, "{qos:?} {bytes}");
            let measured = &world.by_stage["measure"];
            assert_eq!(measured.intended.len(), 1000, "{qos:?} {bytes}");
            let acknowledged = if qos == Qos::AtMostOnce { 0 } else { 1000 };
            assert_eq!(measured.acknowledged.len(), acknowledged);
        }
    }
}

#[test]
fn faults_within_a_burst_are_counted_exactly() {
    for (fault, expected) in [
        (Fault::Drop, [1, 0, 0, 0, 0]),
        (Fault::Duplicate, [0, 1, 0, 0, 0]),
        (Fault::Swap, [0, 0, 1, 0, 0]),
        (Fault::Corrupt(3), [1, 0, 0, 1, 0]),
        (Fault::Corrupt(511), [1, 0, 0, 1, 0]),
        (Fault::Misroute, [1, 0, 0, 0, 1]),
    ] {
        for (qos, bytes, message_expiry_s) in [
            (Qos::AtMostOnce, 16, Some(60)),
            (Qos::AtLeastOnce, 16, None),
            (Qos::AtLeastOnce, 64, Some(60)),
        ] {
            let options = Options {
                size: Size::Fixed(bytes),
                message_expiry_s,
                ..bursts(qos)
            };
            let mut world = connected(&options, None);
            world.broker.inject(fault, |count| count == 110);
            (2..5).for_each(|stage| world.run_stage(stage));
            let of = world.checks();
            let found = [of.lost, of.duplicates, of.reordered, of.corrupt, of.stray];
            assert_eq!(found, expected, "{fault:?} {qos:?} {bytes}");
        }
    }
}

#[test]
fn the_last_burst_stops_at_the_message_limit() {
    let plan = scenario::retained(&bursts(Qos::AtLeastOnce), 47, 1);
    let checks = World::new(plan.expect("valid plan"), 1).run();
    assert_eq!((checks.expected, checks.delivered), (47, 47));
}
