//! Messages to the broker.

use core::num::{NonZeroU16, NonZeroU32};

use wire_client::{Settings, VerbError};
use wire_message::Qos;
use wire_mqtt::{ConnackProperties, Connect, Publish, Version};

use crate::harness::{Harness, message};

fn resuming(version: Version) -> Connect<'static> {
    Connect {
        clean_start: false,
        ..Connect::new(version, "c")
    }
}

#[test]
fn a_message_of_qos_0_has_no_packet_id_and_is_forgotten() {
    let mut harness = Harness::connected(Version::V311, ConnackProperties::default());
    harness.publish("t", b"m", Qos::AtMostOnce);
    assert_eq!(harness.sent(), [0x30, 4, 0, 1, b't', b'm']);
    assert_eq!(harness.client.unfinished(), 0);
}

#[test]
fn a_message_of_qos_1_ends_with_puback() {
    let mut harness = Harness::connected(Version::V311, ConnackProperties::default());
    harness.publish("t", b"m", Qos::AtLeastOnce);
    assert_eq!(harness.sent(), [0x32, 6, 0, 1, b't', 0, 1, b'm']);
    assert_eq!(harness.client.unfinished(), 1);
    harness.feed_bytes(&[0x40, 2, 0, 1]).unwrap();
    assert_eq!(harness.events()[1..], ["published 1 Success"]);
    assert_eq!(harness.client.unfinished(), 0);
}

#[test]
fn a_message_of_qos_2_ends_with_pubcomp() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.publish("t", b"m", Qos::ExactlyOnce);
    assert_eq!(harness.sent(), [0x34, 7, 0, 1, b't', 0, 1, 0, b'm']);
    harness.feed_bytes(&[0x50, 3, 0, 1, 0x10]).unwrap();
    assert_eq!(harness.sent(), [0x62, 2, 0, 1]);
    // The broker may repeat its PUBREC; it gets its PUBREL again.
    harness.feed_bytes(&[0x50, 2, 0, 1]).unwrap();
    assert_eq!(harness.sent(), [0x62, 2, 0, 1]);
    harness.feed_bytes(&[0x70, 2, 0, 1]).unwrap();
    assert_eq!(
        harness.events()[1..],
        ["received 1 NoMatchingSubscribers", "published 1 Success"]
    );
    assert_eq!(harness.client.unfinished(), 0);
}

#[test]
fn v5_4_3_3_4_a_pubrec_with_an_error_ends_the_delivery() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.publish("t", b"m", Qos::ExactlyOnce);
    harness.sent();
    harness.feed_bytes(&[0x50, 3, 0, 1, 0x97]).unwrap();
    assert_eq!(harness.sent(), [0_u8; 0]);
    assert_eq!(harness.events()[1..], ["published 1 QuotaExceeded"]);
    assert_eq!(harness.client.unfinished(), 0);
}

#[test]
fn stray_acknowledgements_are_reported() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.publish("t", b"m", Qos::ExactlyOnce);
    harness.sent();
    harness.feed_bytes(&[0x40, 2, 0, 1]).unwrap();
    harness.feed_bytes(&[0x70, 2, 0, 1]).unwrap();
    harness.feed_bytes(&[0x50, 2, 0, 9]).unwrap();
    assert_eq!(
        harness.events()[1..],
        [
            "stray Puback 1 Success",
            "stray Pubcomp 1 Success",
            "stray Pubrec 9 Success"
        ]
    );
    assert_eq!(harness.sent(), [0x62, 3, 0, 9, 0x92]);
    assert_eq!(harness.client.unfinished(), 1);
}

#[test]
fn v5_4_4_0_1_a_resumed_session_sends_again_in_order_with_dup() {
    for version in [Version::V31, Version::V311, Version::V5] {
        let mut harness = Harness::connected(version, ConnackProperties::default());
        harness.publish("t", b"1", Qos::AtLeastOnce);
        harness.publish("t", b"2", Qos::ExactlyOnce);
        harness.publish("t", b"3", Qos::AtLeastOnce);
        harness.feed_bytes(&[0x50, 2, 0, 2]).unwrap();
        harness.connect(&resuming(version), true, ConnackProperties::default());
        let expected: &[&[u8]] = match version {
            Version::V31 | Version::V311 => &[
                &[0x3a, 6, 0, 1, b't', 0, 1, b'1'],
                &[0x62, 2, 0, 2],
                &[0x3a, 6, 0, 1, b't', 0, 3, b'3'],
            ],
            Version::V5 => &[
                &[0x3a, 7, 0, 1, b't', 0, 1, 0, b'1'],
                &[0x62, 2, 0, 2],
                &[0x3a, 7, 0, 1, b't', 0, 3, 0, b'3'],
            ],
        };
        assert_eq!(harness.sent(), expected.concat(), "{version:?}");
        assert_eq!(harness.client.unfinished(), 3);
    }
}

#[test]
fn v5_3_3_4_7_the_window_is_the_smaller_of_both_limits() {
    let limits = ConnackProperties {
        receive_maximum: NonZeroU16::new(2),
        ..ConnackProperties::default()
    };
    let mut harness = Harness::connected(Version::V5, limits);
    harness.publish("t", b"1", Qos::AtLeastOnce);
    harness.publish("t", b"2", Qos::ExactlyOnce);
    harness.sent();
    let third = message("t", b"3", Qos::AtLeastOnce);
    let refused = harness
        .client
        .publish(&third, harness.now, &mut harness.out);
    assert_eq!(
        (refused, harness.sent().len()),
        (Err(VerbError::WindowFull), 0)
    );
    // [v5 3.3.4-8]: other packets are not blocked.
    harness.publish("t", b"0", Qos::AtMostOnce);
    harness.client.ping(harness.now, &mut harness.out).unwrap();
    // A PUBREC leaves the window as full as it was.
    harness.feed_bytes(&[0x50, 2, 0, 2]).unwrap();
    let refused = harness
        .client
        .publish(&third, harness.now, &mut harness.out);
    assert_eq!(refused, Err(VerbError::WindowFull));
    harness.feed_bytes(&[0x40, 2, 0, 1]).unwrap();
    assert!(
        harness
            .client
            .publish(&third, harness.now, &mut harness.out)
            .is_ok()
    );

    let mut harness = Harness::new(Settings {
        inflight_max: 1,
        ..Settings::default()
    });
    harness.connect(
        &Connect::new(Version::V311, "c"),
        false,
        ConnackProperties::default(),
    );
    harness.publish("t", b"1", Qos::AtLeastOnce);
    let refused = harness
        .client
        .publish(&third, harness.now, &mut harness.out);
    assert_eq!(refused, Err(VerbError::WindowFull));
}

#[test]
fn a_resumed_session_keeps_to_a_smaller_window() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    for payload in [b"1", b"2", b"3"] {
        harness.publish("t", payload, Qos::AtLeastOnce);
    }
    let limits = ConnackProperties {
        receive_maximum: NonZeroU16::new(1),
        ..ConnackProperties::default()
    };
    harness.connect(&resuming(Version::V5), true, limits);
    assert_eq!(harness.sent(), [0x3a, 7, 0, 1, b't', 0, 1, 0, b'1']);
    let late = message("t", b"4", Qos::AtLeastOnce);
    let refused = harness.client.publish(&late, harness.now, &mut harness.out);
    assert_eq!(refused, Err(VerbError::WindowFull));
    harness.feed_bytes(&[0x40, 2, 0, 1]).unwrap();
    assert_eq!(harness.sent(), [0x3a, 7, 0, 1, b't', 0, 2, 0, b'2']);
}

#[test]
fn v5_2_2_1_3_packet_ids_are_free_and_not_zero() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.publish("t", b"kept", Qos::AtLeastOnce);
    for _ in 0..65_534 {
        let publish = message("t", b"", Qos::AtLeastOnce);
        let id = harness
            .client
            .publish(&publish, harness.now, &mut harness.out)
            .unwrap();
        let [high, low] = id.unwrap().value().to_be_bytes();
        assert_ne!(id.unwrap().value(), 1);
        harness.feed_bytes(&[0x40, 2, high, low]).unwrap();
        harness.events();
    }
    let publish = message("t", b"", Qos::AtLeastOnce);
    let id = harness
        .client
        .publish(&publish, harness.now, &mut harness.out)
        .unwrap();
    assert_eq!(id.unwrap().value(), 2, "1 is still in use after the turn");
}

#[test]
fn v5_3_2_2_11_14_and_15_what_the_broker_does_not_take_is_not_sent() {
    let limits = ConnackProperties {
        maximum_qos: Some(Qos::AtLeastOnce),
        retain_available: Some(false),
        maximum_packet_size: NonZeroU32::new(20),
        ..ConnackProperties::default()
    };
    let mut harness = Harness::connected(Version::V5, limits);
    let mut refused = |publish: &Publish<'_>| {
        let result = harness
            .client
            .publish(publish, harness.now, &mut harness.out);
        assert!(harness.out.is_empty());
        result.unwrap_err()
    };
    let message = |qos| message("t", b"m", qos);
    assert_eq!(
        refused(&message(Qos::ExactlyOnce)),
        VerbError::QosNotSupported
    );
    let retained = Publish {
        retain: true,
        ..message(Qos::AtMostOnce)
    };
    assert_eq!(refused(&retained), VerbError::RetainNotSupported);
    let large = Publish {
        payload: &[0; 20],
        ..message(Qos::AtMostOnce)
    };
    assert_eq!(refused(&large), VerbError::PacketTooLarge { limit: 20 });
    let fits = Publish {
        payload: &[0; 14],
        ..message(Qos::AtMostOnce)
    };
    harness
        .client
        .publish(&fits, harness.now, &mut harness.out)
        .unwrap();
    assert_eq!(harness.out.len(), 20);
}

#[test]
fn packet_too_large_in_an_acknowledgement_is_an_error_unless_it_is_tolerated() {
    for (qos, first_byte) in [(Qos::AtLeastOnce, 0x40), (Qos::ExactlyOnce, 0x50)] {
        for (is_tolerant, code) in [(true, 0x95), (true, 0x96), (false, 0x95)] {
            let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
            if is_tolerant {
                harness.client.tolerate_size_refusals();
            }
            harness.publish("t", b"m", qos);
            let result = harness.feed_bytes(&[first_byte, 3, 0, 1, code]);
            assert_eq!(result.is_ok(), is_tolerant && code == 0x95);
            if result.is_ok() {
                assert_eq!(harness.events()[1..], ["published 1 PacketTooLarge"]);
            }
        }
    }
}
