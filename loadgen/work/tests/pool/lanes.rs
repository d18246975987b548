//! Clients with several QUIC streams of different delay.

use loadgen_plan::{Load, Options, TransportChoices, scenario};
use loadgen_work::Lanes;
use wire_message::Qos;
use wire_mqtt::{Frame, PacketType, frame};

use crate::world::{World, options};

/// Splits packets over lanes. Returns each lane's delay factor and bytes.
pub(crate) fn split_lanes(lanes: &mut Lanes, packets: &[u8]) -> Vec<(u32, Vec<u8>)> {
    lanes.write(packets);
    let last = u32::try_from(lanes.count()).expect("there are few");
    let mut sent = Vec::new();
    // Lower lanes are slower.
    for (lane, delay) in (1..lanes.count()).zip((1..last).rev()) {
        sent.push((delay, take(lanes, lane)));
    }
    let delay = if lanes.is_disconnecting() { last } else { 1 };
    for lane in 1..lanes.count() {
        if lanes.is_disconnecting() {
            lanes.end(lane);
        }
    }
    sent.push((delay, take(lanes, 0)));
    sent.retain(|(_, bytes)| !bytes.is_empty());
    sent
}

fn take(lanes: &mut Lanes, lane: usize) -> Vec<u8> {
    let bytes = lanes.unsent(lane).to_vec();
    lanes.sent(lane, bytes.len());
    bytes
}

/// Passes the broker's packets through the lanes. SUBACK uses the lane that subscribed.
pub(crate) fn merge_lanes(lanes: &mut Lanes, packets: &[u8]) -> Vec<u8> {
    let mut rest = packets;
    while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
        let (packet, tail) = rest.split_at(size as usize);
        let is_suback = PacketType::of(packet[0]) == Some(PacketType::Suback);
        assert_eq!(lanes.receive(usize::from(is_suback), packet), Ok(()));
        rest = tail;
    }
    assert!(rest.is_empty(), "the broker writes whole packets");
    let mut bytes = vec![0; lanes.arrived()];
    lanes.read(&mut bytes);
    bytes
}

#[test]
fn streams_that_overtake_each_other_are_no_violation() {
    let choices = TransportChoices {
        quic: Some(true),
        quic_streams: Some(4),
        ..TransportChoices::default()
    };
    let transport = choices.resolve().expect("valid options");
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        for load in [options().load, Load::Window(20)] {
            let mut options = Options {
                qos,
                load,
                ..options()
            };
            options.target.transport = transport.clone();
            let plan = scenario::p2p(&options, 3).expect("valid plan");
            for workers in [1, 3] {
                let mut world = World::new(plan.clone(), workers);
                // The delay must exceed the message interval to cause reordering.
                world.latency = core::time::Duration::from_millis(2);
                let checks = world.run();
                assert_eq!(checks.violations, Vec::<String>::new(), "{qos:?} {load:?}");
                assert_eq!(checks.expected, checks.delivered, "{qos:?} {load:?}");
                assert!(checks.delivered > 1000, "{}", checks.delivered);
            }
        }
    }
}
