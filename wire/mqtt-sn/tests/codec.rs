//! The layouts of section 5.4, errors, and round trips.

use proptest::prelude::*;
use wire_mqtt_sn::{
    DecodeError, EncodeError, Filter, Packet, Publish, Qos, ReturnCode, Topic, WillTopic,
};

const WILL: WillTopic<'_> = WillTopic {
    qos: Qos::AtLeastOnce,
    retain: true,
    topic: "w",
};

#[rustfmt::skip]
const LAYOUTS: &[(&[u8], Packet<'_>)] = &[
    (b"\x05\x00\x07\x03\x84", Packet::Advertise { gateway_id: 7, duration_s: 900 }),
    (b"\x03\x01\x02", Packet::SearchGateway { radius: 2 }),
    (b"\x04\x02\x07\x09", Packet::GatewayInfo { gateway_id: 7, address: &[9] }),
    (b"\x07\x04\x0c\x01\x00\x3cc", Packet::Connect {
        has_will: true, clean_session: true, protocol_id: 1, keep_alive_s: 60, client_id: "c" }),
    (b"\x03\x05\x01", Packet::Connack(ReturnCode::CONGESTION)),
    (b"\x02\x06", Packet::WillTopicRequest),
    (b"\x04\x07\x30w", Packet::WillTopic(Some(WILL))),
    (b"\x02\x07", Packet::WillTopic(None)),
    (b"\x02\x08", Packet::WillMessageRequest),
    (b"\x03\x09x", Packet::WillMessage(b"x")),
    (b"\x07\x0a\x00\x01\x00\x02t", Packet::Register { topic_id: 1, message_id: 2, topic: "t" }),
    (b"\x07\x0b\x00\x01\x00\x02\x00",
        Packet::Regack { topic_id: 1, message_id: 2, code: ReturnCode::ACCEPTED }),
    (b"\x08\x0c\xf2ab\x00\x00x", Packet::Publish(Publish { dup: true, qos: Qos::Connectionless,
        retain: true, topic: Topic::Short(*b"ab"), message_id: 0, payload: b"x" })),
    (b"\x07\x0d\x00\x01\x00\x02\x02",
        Packet::Puback { topic_id: 1, message_id: 2, code: ReturnCode::INVALID_TOPIC_ID }),
    (b"\x04\x0e\x01\x02", Packet::Pubcomp(258)),
    (b"\x04\x0f\x01\x02", Packet::Pubrec(258)),
    (b"\x04\x10\x01\x02", Packet::Pubrel(258)),
    (b"\x06\x12\x40\x00\x02#", Packet::Subscribe {
        dup: false, qos: Qos::ExactlyOnce, message_id: 2, filter: Filter::Name("#") }),
    (b"\x08\x13\x20\x00\x01\x00\x02\x03", Packet::Suback {
        qos: Qos::AtLeastOnce, topic_id: 1, message_id: 2, code: ReturnCode::NOT_SUPPORTED }),
    (b"\x07\x14\x01\x00\x02\x00\x05",
        Packet::Unsubscribe { message_id: 2, filter: Filter::Predefined(5) }),
    (b"\x04\x15\x00\x02", Packet::Unsuback(2)),
    (b"\x03\x16c", Packet::Pingreq("c")),
    (b"\x02\x17", Packet::Pingresp),
    (b"\x02\x18", Packet::Disconnect(None)),
    (b"\x04\x18\x00\x1e", Packet::Disconnect(Some(30))),
    (b"\x04\x1a\x30w", Packet::WillTopicUpdate(Some(WILL))),
    (b"\x03\x1b\x00", Packet::WillTopicResponse(ReturnCode::ACCEPTED)),
    (b"\x03\x1cx", Packet::WillMessageUpdate(b"x")),
    (b"\x03\x1d\x00", Packet::WillMessageResponse(ReturnCode::ACCEPTED)),
];

fn encoded(packet: Packet<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    packet.encode(&mut out).expect("the packet fits");
    out
}

#[test]
fn every_packet_type_has_the_layout_of_the_specification() {
    for &(bytes, packet) in LAYOUTS {
        assert_eq!(Packet::decode(bytes), Ok(packet));
        assert_eq!(encoded(packet), bytes);
    }
}

#[test]
fn the_long_length_form_begins_at_256_bytes_and_ends_at_65535() {
    assert_eq!(encoded(Packet::WillMessage(&[0; 253]))[..2], [255, 9]);
    assert_eq!(encoded(Packet::WillMessage(&[0; 254]))[..4], [1, 1, 2, 9]);
    assert_eq!(Packet::decode(b"\x01\x00\x04\x17"), Ok(Packet::Pingresp));
    let payload = vec![0; 65532];
    assert_eq!(encoded(Packet::WillMessage(&payload[1..])).len(), 65535);
    let mut out = Vec::new();
    assert_eq!(
        Packet::WillMessage(&payload).encode(&mut out),
        Err(EncodeError::TooLarge)
    );
    assert!(out.is_empty());
}

#[test]
fn a_malformed_datagram_gets_an_error_that_names_the_cause() {
    let cases: [(&[u8], _); 9] = [
        (b"", DecodeError::Truncated),
        (b"\x01\x00", DecodeError::Truncated),
        (b"\x03\x0f\x00", DecodeError::Truncated),
        (b"\x00\x17", DecodeError::Length),
        (b"\x02\x17\x00", DecodeError::Length),
        (b"\x03\x17\x00", DecodeError::TrailingBytes),
        (b"\x02\xfe", DecodeError::UnknownType(0xfe)),
        (b"\x07\x0c\x03\x00\x01\x00\x01", DecodeError::TopicIdType),
        (b"\x03\x16\xff", DecodeError::NotUtf8),
    ];
    for (bytes, error) in cases {
        assert_eq!(Packet::decode(bytes), Err(error), "{bytes:?}");
    }
}

proptest! {
    #[test]
    fn packets_survive_a_round_trip(
        (dup, retain, id, message_id) in any::<(bool, bool, u16, u16)>(),
        qos in prop::sample::select(&[
            Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce, Qos::Connectionless,
        ][..]),
        form in 0..3_usize,
        name in ".{0,120}",
        payload in prop::collection::vec(any::<u8>(), 0..400),
    ) {
        let short = id.to_be_bytes();
        let topic = [Topic::Registered(id), Topic::Predefined(id), Topic::Short(short)][form];
        let filter = [Filter::Name(&name), Filter::Predefined(id), Filter::Short(short)][form];
        let packets = [
            Packet::Publish(Publish { dup, qos, retain, topic, message_id, payload: &payload }),
            Packet::Subscribe { dup, qos, message_id, filter },
            Packet::Unsubscribe { message_id, filter },
            Packet::Suback { qos, topic_id: id, message_id, code: ReturnCode(short[0]) },
            Packet::Register { topic_id: id, message_id, topic: &name },
            Packet::WillTopic(Some(WillTopic { qos, retain, topic: &name })),
            Packet::Connect {
                has_will: dup,
                clean_session: retain,
                protocol_id: short[1],
                keep_alive_s: id,
                client_id: &name,
            },
        ];
        for packet in packets {
            let bytes = encoded(packet);
            prop_assert_eq!(Packet::decode(&bytes), Ok(packet));
        }
    }
}
