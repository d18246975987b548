//! Encoding tests for frame payloads.

use super::*;
use crate::interest::Delta;
use crate::link::Fence;

#[test]
fn payloads_round_trip_and_truncated_ones_are_rejected() {
    let freights = [
        Freight::Interest(ShardId(3), Content::Delta(Delta::default())),
        Freight::Letter(ShardId(3), Cow::Owned(Letter::Fence(Fence { number: 1 }))),
        Freight::Message(MessageFreight {
            topic: b"a/b",
            properties: &[1, 1],
            payload: b"payload",
            publisher: 7,
            expiry_s: Some(60),
            qos: 2,
            retain: true,
            plain: false,
            groups: vec![1, 2],
            received_at: None,
            tag: None,
            is_patient: false,
        }),
        Freight::Packets(PacketsFreight {
            publisher: 8,
            is_v5: true,
            bytes: b"packets",
            received_at: None,
            is_patient: false,
        }),
    ];
    for freight in freights {
        let mut bytes = Vec::new();
        freight.write(&mut bytes);
        assert_eq!(Freight::read(&bytes), Ok(Some(freight.clone())));
        for end in 0..bytes.len() {
            assert_eq!(Freight::read(&bytes[..end]), Err(LinkError::Malformed));
        }
        bytes.push(9);
        assert_eq!(
            Freight::read(&bytes),
            Ok(Some(freight)),
            "of a later version"
        );
    }
    assert_eq!(Freight::read(&[99]), Ok(None), "of a later version");
}

#[test]
fn packets_are_framed_in_place() {
    let mut packets = PacketsFreight {
        publisher: 8,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_patient: false,
    };
    let mut frame = vec![7; PacketsFreight::ROOM];
    frame.extend(packets.bytes);
    packets.bytes = &[];
    packets.frame(&mut frame);
    packets.bytes = b"packets";
    let content = &frame[FRAME_ROOM..];
    assert_eq!(Freight::read(content), Ok(Some(Freight::Packets(packets))));
    let mut written = Vec::new();
    Freight::Packets(packets).write(&mut written);
    assert_eq!(content, written);
}

#[test]
fn packets_are_written_as_earlier_versions_read_them() {
    let mut bytes = Vec::new();
    let packets = PacketsFreight {
        publisher: 0x0102,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_patient: false,
    };
    Freight::Packets(packets).write(&mut bytes);
    let archive = [2, 1, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 1];
    let end = 9_u64.to_le_bytes();
    assert_eq!(
        bytes,
        [&[PACKETS, 13, 0, 0, 0][..], &archive, b"packets", &end].concat()
    );
}

#[test]
fn the_receive_time_is_an_optional_trailer() {
    let message = MessageFreight {
        topic: b"a/b",
        properties: &[],
        payload: b"payload",
        publisher: 7,
        expiry_s: None,
        qos: 2,
        retain: false,
        plain: true,
        groups: Vec::new(),
        received_at: Some(1_700_000_000_000),
        tag: None,
        is_patient: false,
    };
    let mut bytes = Vec::new();
    Freight::Message(message.clone()).write(&mut bytes);
    assert_eq!(
        Freight::read(&bytes),
        Ok(Some(Freight::Message(message.clone())))
    );
    let earlier = MessageFreight {
        received_at: None,
        ..message
    };
    bytes.truncate(bytes.len() - 8);
    assert_eq!(Freight::read(&bytes), Ok(Some(Freight::Message(earlier))));
    let packets = PacketsFreight {
        publisher: 8,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_patient: false,
    };
    let mut bytes = Vec::new();
    Freight::Packets(packets).write(&mut bytes);
    assert_eq!(Freight::read(&bytes), Ok(Some(Freight::Packets(packets))));
}

#[test]
fn a_truncated_tagged_message_is_rejected() {
    let mut bytes = vec![TAGGED_MESSAGE];
    DeliveryTag::default().write(&mut bytes);
    for end in 0..=bytes.len() {
        assert_eq!(Freight::read(&bytes[..end]), Err(LinkError::Malformed));
    }
}
