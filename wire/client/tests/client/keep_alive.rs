//! Keeping the connection alive.

use core::time::Duration;

use wire_client::{ClientError, Settings, State};
use wire_message::Qos;
use wire_mqtt::{ConnackProperties, Connect, Version};

use crate::harness::Harness;

fn connected(keep_alive_s: u16, server_keep_alive_s: Option<u16>) -> Harness {
    let mut harness = Harness::new(Settings::default());
    let connect = Connect {
        keep_alive_s,
        ..Connect::new(Version::V5, "c")
    };
    let properties = ConnackProperties {
        server_keep_alive_s,
        ..ConnackProperties::default()
    };
    harness.connect(&connect, false, properties);
    harness
}

fn due_in_s(harness: &Harness) -> Option<u64> {
    harness
        .client
        .next_timeout()
        .map(|due| due.since(harness.now).as_secs())
}

fn advance(harness: &mut Harness, seconds: u64) -> Result<(), ClientError> {
    harness.now = harness.now + Duration::from_secs(seconds);
    harness.client.handle_timeout(harness.now, &mut harness.out)
}

#[test]
fn v5_3_1_2_20_a_client_with_nothing_to_say_pings_in_time() {
    let mut harness = connected(10, None);
    assert_eq!(due_in_s(&harness), Some(10));
    advance(&mut harness, 9).unwrap();
    assert_eq!(harness.sent(), [0_u8; 0]);
    advance(&mut harness, 1).unwrap();
    assert_eq!(harness.sent(), [0xc0, 0]);
    advance(&mut harness, 0).unwrap();
    assert_eq!(harness.sent(), [0_u8; 0]);
    harness.feed_bytes(&[0xd0, 0]).unwrap();
    assert_eq!(harness.events()[1..], ["pong"]);
    assert_eq!(due_in_s(&harness), Some(10));
}

#[test]
fn any_sent_packet_postpones_the_ping() {
    let mut harness = connected(10, None);
    advance(&mut harness, 6).unwrap();
    harness.publish("t", b"m", Qos::AtMostOnce);
    assert_eq!(due_in_s(&harness), Some(10));
    advance(&mut harness, 6).unwrap();
    // An acknowledgement is something sent, too.
    harness
        .feed_bytes(&[0x32, 7, 0, 1, b't', 0, 7, 0, b'm'])
        .unwrap();
    assert_eq!(due_in_s(&harness), Some(10));
    advance(&mut harness, 6).unwrap();
    // A delivery of QoS 0 alone is not.
    harness.feed_bytes(&[0x30, 5, 0, 1, b't', 0, b'm']).unwrap();
    assert_eq!(due_in_s(&harness), Some(4));
}

#[test]
fn v5_3_2_2_21_the_brokers_keep_alive_counts() {
    assert_eq!(due_in_s(&connected(10, Some(3))), Some(3));
    assert_eq!(due_in_s(&connected(10, Some(0))), None);
    assert_eq!(due_in_s(&connected(0, None)), None);
}

#[test]
fn a_ping_without_an_answer_ends_the_connection() {
    let mut harness = connected(10, None);
    advance(&mut harness, 10).unwrap();
    // Sending more packets does not extend the deadline.
    advance(&mut harness, 5).unwrap();
    harness.publish("t", b"m", Qos::AtMostOnce);
    assert_eq!(advance(&mut harness, 5), Err(ClientError::Silent));
    assert_eq!(harness.client.state(), State::Closed);
    assert_eq!(advance(&mut harness, 100), Ok(()));
}
