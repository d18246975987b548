//! The window's bound in bytes.

use wire_message::MessageRef;

use super::*;

/// A window with room for many messages, which two large ones have filled.
fn full(qos: Qos) -> Outbound {
    let mut outbound = Outbound::new(100);
    for _ in 0..2 {
        assert!(outbound.push(large(qos), T0).is_some());
    }
    assert!(!outbound.has_room());
    outbound
}

fn large(qos: Qos) -> Delivery {
    let (small, payload) = (any_message(), vec![0; WINDOW_BYTES_MAX / 2]);
    let message = MessageRef {
        payload: &payload,
        ..(*small).as_ref()
    };
    Delivery::new(Arc::new(message.to_message()), qos, false)
}

#[test]
fn puback_makes_room_for_one_more_large_message() {
    let mut outbound = full(Qos::AtLeastOnce);
    assert_eq!(outbound.push(qos1(0), T0), None);
    outbound.puback(id(2));
    assert!(outbound.push(large(Qos::AtLeastOnce), T0).is_some());
    assert!(!outbound.has_room());
}

#[test]
fn a_released_message_no_longer_counts() {
    let mut outbound = full(Qos::ExactlyOnce);
    outbound.pubrec(id(1), false, T0);
    assert!(outbound.push(large(Qos::ExactlyOnce), T0).is_some());
    outbound.pubcomp(id(1));
    assert!(!outbound.has_room());
}

#[test]
fn resent_messages_count_once() {
    let mut outbound = full(Qos::AtLeastOnce);
    outbound.resume(100);
    while outbound.next_resend(T0).is_some() {}
    assert!(!outbound.has_room());
    outbound.puback(id(1));
    assert!(outbound.has_room());
}

#[test]
fn a_message_that_waits_for_its_stream_counts_only_when_it_is_sent() {
    let mut outbound = full(Qos::AtLeastOnce);
    assert!(outbound.mark_blocked(id(1)) && outbound.has_room());
    assert!(outbound.recall(id(1)) && outbound.next_resend(T0).is_some());
    assert!(!outbound.has_room());
}
