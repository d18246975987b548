//! Subscriptions.

use wire_client::{ClientError, VerbError};
use wire_message::Qos;
use wire_mqtt::{
    ConnackProperties, FilterRequest, PacketId, SubscribeProperties, UserProperties, Version,
};

use crate::harness::Harness;

fn subscribe(harness: &mut Harness, filters: &[&str]) -> Result<u16, VerbError> {
    let requests: Vec<_> = filters
        .iter()
        .map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce))
        .collect();
    let properties = SubscribeProperties::default();
    harness
        .client
        .subscribe(&requests, properties, harness.now, &mut harness.out)
        .map(PacketId::value)
}

fn unsubscribe(harness: &mut Harness, filters: &[&str]) -> Result<u16, VerbError> {
    let none = UserProperties::NONE;
    harness
        .client
        .unsubscribe(filters, none, harness.now, &mut harness.out)
        .map(PacketId::value)
}

#[test]
fn requests_are_answered_by_packet_id() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    assert_eq!(subscribe(&mut harness, &["a", "b"]), Ok(1));
    assert_eq!(
        harness.sent(),
        [0x82, 11, 0, 1, 0, 0, 1, b'a', 1, 0, 1, b'b', 1]
    );
    assert_eq!(unsubscribe(&mut harness, &["a"]), Ok(2));
    assert_eq!(harness.sent(), [0xa2, 6, 0, 2, 0, 0, 1, b'a']);
    harness.feed_bytes(&[0xb0, 4, 0, 2, 0, 0x11]).unwrap();
    harness.feed_bytes(&[0x90, 5, 0, 1, 0, 1, 0x87]).unwrap();
    assert_eq!(
        harness.events()[1..],
        [
            "unsubscribed 2 [NoSubscriptionExisted]",
            "subscribed 1 [GrantedQos1, NotAuthorized]"
        ]
    );
    // A repeated SUBACK matches no request.
    harness.feed_bytes(&[0x90, 5, 0, 1, 0, 1, 0x87]).unwrap();
    assert_eq!(harness.events(), ["stray Suback 1 Success"]);
}

#[test]
fn v311_unsuback_has_no_codes() {
    let mut harness = Harness::connected(Version::V311, ConnackProperties::default());
    unsubscribe(&mut harness, &["a", "b"]).unwrap();
    harness.feed_bytes(&[0xb0, 2, 0, 1]).unwrap();
    assert_eq!(harness.events()[1..], ["unsubscribed 1 []"]);
}

#[test]
fn v5_3_8_4_6_an_answer_has_a_code_for_each_filter() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    subscribe(&mut harness, &["a", "b"]).unwrap();
    let wrong = ClientError::CodeCount {
        wanted: 2,
        given: 1,
    };
    assert_eq!(harness.feed_bytes(&[0x90, 4, 0, 1, 0, 1]), Err(wrong));
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    unsubscribe(&mut harness, &["a", "b"]).unwrap();
    assert_eq!(harness.feed_bytes(&[0xb0, 4, 0, 1, 0, 0]), Err(wrong));
}

#[test]
fn an_answer_of_the_wrong_type_is_stray() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    subscribe(&mut harness, &["a"]).unwrap();
    harness.feed_bytes(&[0xb0, 4, 0, 1, 0, 0]).unwrap();
    assert_eq!(harness.events()[1..], ["stray Unsuback 1 Success"]);
    harness.feed_bytes(&[0x90, 4, 0, 1, 0, 1]).unwrap();
    assert_eq!(harness.events(), ["subscribed 1 [GrantedQos1]"]);
}

#[test]
fn requests_and_messages_use_distinct_packet_ids() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    harness.publish("t", b"m", Qos::AtLeastOnce);
    assert_eq!(subscribe(&mut harness, &["a"]), Ok(2));
    harness.publish("t", b"m", Qos::ExactlyOnce);
    assert_eq!(unsubscribe(&mut harness, &["a"]), Ok(4));
}

#[test]
fn requests_need_a_connection_and_a_filter() {
    let mut harness = Harness::connected(Version::V5, ConnackProperties::default());
    assert!(matches!(
        subscribe(&mut harness, &[]),
        Err(VerbError::Encode(_))
    ));
    harness.client.connection_lost();
    assert_eq!(
        subscribe(&mut harness, &["a"]),
        Err(VerbError::NotConnected)
    );
    assert_eq!(
        unsubscribe(&mut harness, &["a"]),
        Err(VerbError::NotConnected)
    );
}
