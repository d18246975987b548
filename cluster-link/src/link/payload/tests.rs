//! Encoding tests for frame payloads.

use super::*;
use crate::interest::Delta;
use crate::link::BarrierRequest;

#[test]
fn payloads_round_trip_and_truncated_ones_are_rejected() {
    let payloads = [
        Payload::Interest(ShardId(3), Content::Delta(Delta::default())),
        Payload::Rpc(
            ShardId(3),
            Cow::Owned(Rpc::BarrierRequest(BarrierRequest { number: 1 })),
        ),
        Payload::Message(MessagePayload {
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
            is_lazy_ack: false,
            provenance: &[],
        }),
        Payload::Packets(PacketsPayload {
            publisher: 8,
            is_v5: true,
            bytes: b"packets",
            received_at: None,
            is_lazy_ack: false,
        }),
    ];
    for payload in payloads {
        let mut bytes = Vec::new();
        payload.write(&mut bytes);
        assert_eq!(Payload::read(&bytes), Ok(Some(payload.clone())));
        for end in 0..bytes.len() {
            assert_eq!(Payload::read(&bytes[..end]), Err(LinkError::Malformed));
        }
        bytes.push(9);
        assert_eq!(
            Payload::read(&bytes),
            Ok(Some(payload)),
            "of a later version"
        );
    }
    assert_eq!(Payload::read(&[99]), Ok(None), "of a later version");
}

#[test]
fn packets_are_framed_in_place() {
    let mut packets = PacketsPayload {
        publisher: 8,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_lazy_ack: false,
    };
    let mut frame = vec![7; PacketsPayload::ROOM];
    frame.extend(packets.bytes);
    packets.bytes = &[];
    packets.frame(&mut frame);
    packets.bytes = b"packets";
    let content = &frame[FRAME_ROOM..];
    assert_eq!(Payload::read(content), Ok(Some(Payload::Packets(packets))));
    let mut written = Vec::new();
    Payload::Packets(packets).write(&mut written);
    assert_eq!(content, written);
}

#[test]
fn packets_are_written_as_earlier_versions_read_them() {
    let mut bytes = Vec::new();
    let packets = PacketsPayload {
        publisher: 0x0102,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_lazy_ack: false,
    };
    Payload::Packets(packets).write(&mut bytes);
    let archive = [2, 1, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 1];
    let end = 9_u64.to_le_bytes();
    assert_eq!(
        bytes,
        [&[PACKETS, 13, 0, 0, 0][..], &archive, b"packets", &end].concat()
    );
}

#[test]
fn the_receive_time_is_an_optional_trailer() {
    let message = MessagePayload {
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
        is_lazy_ack: false,
        provenance: &[],
    };
    let mut bytes = Vec::new();
    Payload::Message(message.clone()).write(&mut bytes);
    assert_eq!(
        Payload::read(&bytes),
        Ok(Some(Payload::Message(message.clone())))
    );
    let earlier = MessagePayload {
        received_at: None,
        ..message
    };
    bytes.truncate(bytes.len() - 8);
    assert_eq!(Payload::read(&bytes), Ok(Some(Payload::Message(earlier))));
    let packets = PacketsPayload {
        publisher: 8,
        is_v5: true,
        bytes: b"packets",
        received_at: Some(9),
        is_lazy_ack: false,
    };
    let mut bytes = Vec::new();
    Payload::Packets(packets).write(&mut bytes);
    assert_eq!(Payload::read(&bytes), Ok(Some(Payload::Packets(packets))));
}

#[test]
fn a_truncated_tagged_message_is_rejected() {
    let mut bytes = vec![TAGGED_MESSAGE];
    DeliveryTag::default().write(&mut bytes);
    for end in 0..=bytes.len() {
        assert_eq!(Payload::read(&bytes[..end]), Err(LinkError::Malformed));
    }
}
