//! The delivery latency histogram.

use std::time::Duration;

use shard_engine::{ControlInput, ControlOutput, ControlRequestId, Durations};
use wire_message::Qos;
use wire_mqtt::{Ack, Packet, ReasonCode, Version};

use super::clients::{id, persistent};
use super::harness::Broker;
use super::stored::stored;

const SECOND: Duration = Duration::from_secs(1);

fn deliveries(broker: &mut Broker) -> Durations {
    let request_id = ControlInput::Report(ControlRequestId(1));
    broker.control_input(0, request_id);
    let Some(ControlOutput::Report {
        latencies: delays, ..
    }) = broker.control.pop()
    else {
        unreachable!("it was asked")
    };
    delays.delivery
}

#[test]
fn a_message_that_waits_for_the_disk_is_counted_when_it_is_sent() {
    let mut broker = stored(1);
    let mut connect = persistent(Version::V5, "s");
    connect.properties.receive_maximum = std::num::NonZeroU16::new(1);
    let subscriber = broker.connect(&connect);
    broker.subscribe(subscriber, "t", Qos::ExactlyOnce);
    for payload in ["first", "second"] {
        let publisher = broker.client(Version::V5, payload);
        broker.publish(publisher, "t", payload, Qos::ExactlyOnce);
    }
    let before = deliveries(&mut broker);
    assert_eq!((before.total(), before.up_to()[0].1), (1, 1));
    broker.advance(SECOND);
    broker.is_store_stalled = true;
    let ack = Ack::new(id(1), ReasonCode::Success);
    broker.send(subscriber, &Packet::Pubrec(ack));
    broker.send(subscriber, &Packet::Pubcomp(ack));
    assert_eq!(deliveries(&mut broker), before);
    broker.advance(SECOND);
    broker.resume_store();
    assert_eq!(broker.payloads(subscriber), ["first", "second"]);
    let after = deliveries(&mut broker);
    assert_eq!((after.total(), after.up_to()[0].1), (2, 1));
    assert_eq!(after.sum(), 2 * SECOND);
}

#[test]
fn a_dropped_delivery_records_no_latency() {
    let mut broker = stored(1);
    let mut connect = persistent(Version::V5, "s");
    connect.properties.maximum_packet_size = std::num::NonZeroU32::new(100);
    let subscriber = broker.connect(&connect);
    broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", &"x".repeat(200), Qos::AtLeastOnce);
    broker.publish(publisher, "t", "short", Qos::AtLeastOnce);
    let subscriber = broker.connect(&connect);
    assert_eq!(broker.payloads(subscriber), ["short"]);
    assert_eq!(deliveries(&mut broker).total(), 1);
}
