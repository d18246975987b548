//! Round trips and malformed frames.

use std::sync::Arc;

use shard_session::BlockedLimits;
use wire_mqtt::Version;

use super::*;
use crate::access::{Certificate, PeerProcess, TlsSuite};

fn open(transport: TransportInfo, local: Option<&str>) -> Request<'static> {
    let open = Open {
        partition: PartitionId(300),
        listener: ListenerIdentity {
            name: "ssl:default",
            zone: "devices",
            mountpoint: "${username}/",
            durability: 2,
            authenticates: true,
            has_own_chain: false,
        },
        peer: "192.0.2.1:50000".parse().unwrap(),
        transport,
        connect: b"connect",
    };
    Request::Open(Box::new(open), local.map(|it| it.parse().unwrap()))
}

/// Every kind of frame but those with packets, which extend to the frame's end.
fn delimited_frames() -> impl Iterator<Item = Frame<'static>> {
    let transport = TransportInfo {
        username: Some("user".into()),
        client_id: Some("".into()),
        process: Some(PeerProcess {
            pid: 1,
            uid: 2,
            gid: 3,
        }),
        certificate: Some(Arc::new(Certificate {
            common_name: "gerät".into(),
            subject: "CN=gerät".into(),
            alternative_names: Box::new(["a.example".into(), "b.example".into()]),
            fingerprint: "00ff".into(),
        })),
        tls: TlsSuite::named("TLS_AES_256_GCM_SHA384"),
        ..TransportInfo::default()
    };
    let info = StreamInfo {
        version: Version::V5,
        topic_alias_max: 1,
        packet_bytes_max: 2,
        blocked_limits: BlockedLimits {
            window: 3,
            unsent_bytes_max: 4,
            messages_max: 5,
            bytes_max: u64::MAX,
            drops_oldest: true,
        },
    };
    let requests = [
        open(transport, None),
        open(TransportInfo::default(), Some("[2001:db8::1]:8883")),
        open(TransportInfo::default(), None),
        Request::PartialPacket,
        Request::Activity,
        Request::Sent(70_000),
        Request::Moved("[2001:db8::7]:1".parse().unwrap()),
        Request::StreamReport(Box::new(StreamReport {
            blocked: vec![PacketId::MIN],
            dropped: Vec::new(),
            dropped_qos0: 9,
            recalled: true,
        })),
        Request::Recall(PacketId::MAX),
        Request::StreamLost(vec![PacketId::MAX, PacketId::MIN]),
        Request::Closed,
    ];
    let responses = [
        Response::Accepted,
        Response::Redirect(PartitionId(4095)),
        Response::ListenerMismatch,
        Response::MultiStream(info, vec![PacketId::MIN]),
        Response::Credit(32_768),
        Response::Close {
            got_disconnect: true,
        },
    ];
    requests
        .into_iter()
        .map(Frame::Request)
        .chain(responses.map(Frame::Response))
}

fn encoded(frame: &Frame<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    match frame {
        Frame::Request(request) => request.encode(&mut bytes),
        Frame::Response(response) => response.encode(&mut bytes),
    }
    bytes
}

#[test]
fn every_frame_survives_a_round_trip() {
    let packets = [
        Frame::Request(Request::Packets(&[0xc0, 0])),
        Frame::Response(Response::Packets(&[0xd0, 0])),
    ];
    for frame in delimited_frames().chain(packets) {
        let bytes = encoded(&frame);
        assert_eq!(Frame::decode(&bytes), Ok(frame));
    }
}

#[test]
fn a_truncated_or_padded_frame_is_malformed() {
    for frame in delimited_frames() {
        let mut bytes = encoded(&frame);
        for length in 0..bytes.len() {
            assert!(
                Frame::decode(&bytes[..length]).is_err(),
                "{length} of {frame:?}"
            );
        }
        bytes.push(0);
        assert!(Frame::decode(&bytes).is_err(), "{frame:?}");
    }
}

#[test]
fn an_unknown_kind_a_zero_packet_id_and_an_excessive_length_are_malformed() {
    let frames: [&[u8]; 3] = [&[127], &[RECALL, 0, 0], &[STREAM_LOST, 255, 255, 255, 255]];
    for frame in frames {
        assert_eq!(Frame::decode(frame), Err(MalformedFrame));
    }
}
