//! Messages from the broker.

use core::num::NonZeroU16;

use wire_client::{Acknowledge, ClientError, Settings, VerbError};
use wire_mqtt::{ConnackProperties, Connect, PacketId, ReasonCode, Version};

use crate::harness::Harness;

const QOS_1: &[u8] = &[0x32, 7, 0, 1, b't', 0, 7, 0, b'm'];
const QOS_2: &[u8] = &[0x34, 7, 0, 1, b't', 0, 7, 0, b'm'];
const QOS_2_AGAIN: &[u8] = &[0x3c, 7, 0, 1, b't', 0, 7, 0, b'm'];

fn by_caller() -> Harness {
    let mut harness = Harness::new(Settings {
        acknowledge: Acknowledge::ByCaller,
        ..Settings::default()
    });
    harness.connect(
        &Connect::new(Version::V5, "c"),
        false,
        ConnackProperties::default(),
    );
    harness.events();
    harness
}

fn connected() -> Harness {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.events();
    harness
}

#[test]
fn a_delivery_is_answered_as_its_qos_demands() {
    let mut harness = connected();
    harness.feed_bytes(&[0x30, 5, 0, 1, b't', 0, b'm']).unwrap();
    assert_eq!(harness.sent(), [0_u8; 0]);
    harness.feed_bytes(QOS_1).unwrap();
    assert_eq!(harness.sent(), [0x40, 2, 0, 7]);
    harness.feed_bytes(QOS_2).unwrap();
    assert_eq!(harness.sent(), [0x50, 2, 0, 7]);
    harness.feed_bytes(&[0x62, 2, 0, 7]).unwrap();
    assert_eq!(harness.sent(), [0x70, 2, 0, 7]);
    assert_eq!(
        harness.events(),
        [
            "delivered t m",
            "delivered t m",
            "delivered t m",
            "released 7"
        ]
    );
}

#[test]
fn v5_4_3_3_10_a_repeated_message_of_qos_2_is_told_once() {
    let mut harness = connected();
    harness.feed_bytes(QOS_2).unwrap();
    harness.sent();
    let resume = Connect {
        clean_start: false,
        ..Connect::new(Version::V5, "c")
    };
    harness.connect(&resume, true, ConnackProperties::default());
    harness.feed_bytes(QOS_2_AGAIN).unwrap();
    assert_eq!(harness.sent(), [0x50, 2, 0, 7]);
    assert_eq!(harness.events(), ["connected true"]);
    // After the release the same id carries a new message.
    harness.feed_bytes(&[0x62, 2, 0, 7]).unwrap();
    harness.feed_bytes(QOS_2).unwrap();
    assert_eq!(harness.events(), ["released 7", "delivered t m"]);
}

#[test]
fn a_session_that_starts_clean_forgets_what_it_had_received() {
    let mut harness = connected();
    harness.feed_bytes(QOS_2).unwrap();
    harness.connect(
        &Connect::new(Version::V5, "c"),
        false,
        ConnackProperties::default(),
    );
    harness.feed_bytes(QOS_2_AGAIN).unwrap();
    assert_eq!(harness.events(), ["connected false", "delivered t m"]);
}

#[test]
fn reusing_an_active_packet_id_is_an_error() {
    let reused = Err(ClientError::PacketIdReused(PacketId::new(7).unwrap()));
    let mut harness = connected();
    harness.feed_bytes(QOS_2).unwrap();
    assert_eq!(harness.feed_bytes(QOS_2), reused);
    let mut harness = by_caller();
    harness.feed_bytes(QOS_1).unwrap();
    assert_eq!(harness.feed_bytes(QOS_1), reused);
}

#[test]
fn a_packet_id_is_free_once_the_client_has_forgotten_it() {
    let mut harness = connected();
    harness.feed_bytes(QOS_2).unwrap();
    harness.client.forget_unreleased();
    harness.feed_bytes(QOS_2).unwrap();
    assert_eq!(harness.events(), ["delivered t m", "delivered t m"]);
}

#[test]
fn a_stray_pubrel_is_reported_and_answered() {
    let mut harness = connected();
    harness.feed_bytes(&[0x62, 2, 0, 9]).unwrap();
    assert_eq!(harness.sent(), [0x70, 3, 0, 9, 0x92]);
    assert_eq!(harness.events(), ["stray Pubrel 9 Success"]);
}

#[test]
fn the_caller_acknowledges_if_it_wants_to() {
    let mut harness = by_caller();
    harness.feed_bytes(QOS_1).unwrap();
    assert_eq!(harness.sent(), [0_u8; 0]);
    let id = PacketId::new(7).unwrap();
    let now = harness.now;
    let acknowledge = |harness: &mut Harness, reason| {
        harness
            .client
            .acknowledge(id, reason, now, &mut harness.out)
    };
    acknowledge(&mut harness, ReasonCode::Success).unwrap();
    assert_eq!(harness.sent(), [0x40, 2, 0, 7]);
    assert_eq!(
        acknowledge(&mut harness, ReasonCode::Success),
        Err(VerbError::NothingToAcknowledge)
    );
    harness.feed_bytes(QOS_2).unwrap();
    acknowledge(&mut harness, ReasonCode::Success).unwrap();
    assert_eq!(harness.sent(), [0x50, 2, 0, 7]);
    harness.feed_bytes(&[0x62, 2, 0, 7]).unwrap();
    assert_eq!(harness.sent(), [0x70, 2, 0, 7]);
    // A PUBREC with an error frees the packet id.
    harness.feed_bytes(QOS_2).unwrap();
    acknowledge(&mut harness, ReasonCode::QuotaExceeded).unwrap();
    assert_eq!(harness.sent(), [0x50, 3, 0, 7, 0x97]);
    harness.feed_bytes(QOS_2).unwrap();
    harness.client.connection_lost();
    assert_eq!(
        acknowledge(&mut harness, ReasonCode::Success),
        Err(VerbError::NotConnected)
    );
}

#[test]
fn v5_3_3_4_9_the_broker_keeps_to_the_clients_window() {
    let mut harness = Harness::new(Settings {
        acknowledge: Acknowledge::ByCaller,
        ..Settings::default()
    });
    let mut connect = Connect::new(Version::V5, "c");
    connect.properties.receive_maximum = NonZeroU16::new(1);
    harness.connect(&connect, false, ConnackProperties::default());
    harness.feed_bytes(QOS_2).unwrap();
    let id = PacketId::new(7).unwrap();
    harness
        .client
        .acknowledge(id, ReasonCode::Success, harness.now, &mut harness.out)
        .unwrap();
    // Between PUBREC and PUBCOMP the message still counts; QoS 0 never does.
    harness.feed_bytes(&[0x30, 5, 0, 1, b't', 0, b'm']).unwrap();
    let other = &[0x32, 7, 0, 1, b't', 0, 8, 0, b'm'];
    assert_eq!(
        harness.feed_bytes(other),
        Err(ClientError::ReceiveMaximumExceeded)
    );

    harness.connect(&connect, false, ConnackProperties::default());
    harness.feed_bytes(QOS_2).unwrap();
    harness
        .client
        .acknowledge(id, ReasonCode::Success, harness.now, &mut harness.out)
        .unwrap();
    harness.feed_bytes(&[0x62, 2, 0, 7]).unwrap();
    harness.feed_bytes(other).unwrap();
}
