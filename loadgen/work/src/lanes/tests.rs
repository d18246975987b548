//! Tests of packet routing over QUIC streams.

use loadgen_plan::TransportChoices;
use wire_message::{Instant, Qos, TopicName};
use wire_mqtt::{
    AckKind, Connect, Disconnect, DisconnectProperties, FilterRequest, FilterRequests, Packet,
    PacketId, ReasonCode, ReasonCodes, ReasonProperties, Suback, Subscribe, SubscribeProperties,
    encode_ack,
};

use super::*;
use crate::stamp::{Filler, Stamp};

fn lanes(streams: u16, own_streams: bool) -> Lanes {
    let choices = TransportChoices {
        quic: Some(true),
        quic_streams: Some(streams),
        quic_own_streams: Some(own_streams),
        ..TransportChoices::default()
    };
    let transport = choices.resolve().expect("valid options");
    let mut lanes = Lanes::new(&transport).expect("there are several");
    lanes.write(&bytes(&Packet::Connect(Connect::new(
        Version::V5,
        "client",
    ))));
    assert!(!take(&mut lanes, 0).is_empty());
    lanes
}

fn bytes(packet: &Packet<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.encode(Version::V5, &mut bytes).expect("it is short");
    bytes
}

fn message(sequence: u32, qos: Qos, id: u16) -> Vec<u8> {
    let stamp = Stamp {
        stream: 7,
        sequence,
        run: 1,
        intended: Instant::ZERO,
        sent: None,
    };
    let mut payload = Vec::new();
    Filler::new(1, 64).append(20, &stamp, &mut payload);
    let topic = TopicName::try_from("a/b").expect("it is a topic");
    bytes(&Packet::Publish(Publish {
        qos,
        packet_id: PacketId::new(id).filter(|_| qos != Qos::AtMostOnce),
        ..Publish::new(topic.as_ref(), &payload)
    }))
}

fn ack(kind: AckKind, id: u16) -> Vec<u8> {
    let id = PacketId::new(id).expect("ids begin above zero");
    let mut bytes = Vec::new();
    encode_ack(kind, id, ReasonCode::Success, Version::V5, &mut bytes);
    bytes
}

/// Drains the send buffer of a lane.
fn take(lanes: &mut Lanes, lane: usize) -> Vec<u8> {
    let bytes = lanes.unsent(lane).to_vec();
    lanes.sent(lane, bytes.len());
    bytes
}

/// Receives `bytes` in two fragments, and returns what the client reads.
fn deliver(lanes: &mut Lanes, lane: usize, bytes: &[u8]) -> Vec<u8> {
    let (start, end) = bytes.split_at(bytes.len() / 2);
    assert_eq!(lanes.receive(lane, start), Ok(()));
    assert_eq!(lanes.receive(lane, end), Ok(()));
    let mut buffer = vec![0; lanes.arrived()];
    assert_eq!(lanes.read(&mut buffer), buffer.len());
    buffer
}

#[test]
fn single_stream_mode_has_no_lanes() {
    let choices = TransportChoices {
        quic: Some(true),
        ..TransportChoices::default()
    };
    assert!(Lanes::new(&choices.resolve().expect("valid options")).is_none());
}

#[test]
fn messages_use_data_lanes_and_pings_the_control_lane() {
    let mut lanes = lanes(3, false);
    let messages = (0..8).map(|sequence| message(sequence, Qos::AtMostOnce, 0));
    let messages = messages.collect::<Vec<_>>();
    lanes.write(&[messages.concat(), bytes(&Packet::Pingreq)].concat());
    assert_eq!(take(&mut lanes, 0), bytes(&Packet::Pingreq));
    for lane in 0..3 {
        let own = messages.iter().skip(lane).step_by(3).cloned();
        assert_eq!(take(&mut lanes, 1 + lane), own.collect::<Vec<_>>().concat());
    }
    assert_eq!(lanes.left(), 0);
}

#[test]
fn pubrel_uses_the_lane_of_its_publish() {
    let mut lanes = lanes(3, false);
    lanes.write(&message(4, Qos::ExactlyOnce, 9));
    assert_eq!(take(&mut lanes, 2), message(4, Qos::ExactlyOnce, 9));
    let received = ack(AckKind::Pubrec, 9);
    assert_eq!(deliver(&mut lanes, 2, &received), received);
    lanes.write(&ack(AckKind::Pubrel, 9));
    assert_eq!(take(&mut lanes, 2), ack(AckKind::Pubrel, 9));
    // A retransmission after a reconnect uses the control stream.
    lanes.write(&ack(AckKind::Pubrel, 9));
    assert_eq!(take(&mut lanes, 0), ack(AckKind::Pubrel, 9));
}

#[test]
fn the_same_id_on_two_lanes_means_two_messages() {
    let mut lanes = lanes(2, true);
    let opened = lanes.grow();
    let mut ids = Vec::new();
    for lane in [1, opened] {
        let seen = deliver(&mut lanes, lane, &message(0, Qos::ExactlyOnce, 5));
        let seen = Publish::decode(&seen, Version::V5, Side::Client).expect("it is whole");
        ids.push(seen.packet_id.expect("it has one").value());
    }
    assert_ne!(ids[0], ids[1]);
    for (lane, id) in [(opened, ids[1]), (1, ids[0])] {
        lanes.write(&ack(AckKind::Pubrec, id));
        assert_eq!(take(&mut lanes, lane), ack(AckKind::Pubrec, 5));
        let released = deliver(&mut lanes, lane, &ack(AckKind::Pubrel, 5));
        assert_eq!(released, ack(AckKind::Pubrel, id));
        lanes.write(&ack(AckKind::Pubcomp, id));
        assert_eq!(take(&mut lanes, lane), ack(AckKind::Pubcomp, 5));
    }
    // Both are free again.
    let again = message(1, Qos::ExactlyOnce, 5);
    assert_eq!(deliver(&mut lanes, opened, &again), again);
}

#[test]
fn subscribe_is_split_and_subacks_are_merged() {
    let mut lanes = lanes(2, true);
    let requests = ["a", "b", "c"].map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce));
    let packet_id = PacketId::new(1).expect("it is above zero");
    lanes.write(&bytes(&Packet::Subscribe(Subscribe {
        packet_id,
        properties: SubscribeProperties::default(),
        requests: FilterRequests::new(&requests),
    })));
    let response = |codes: &[ReasonCode]| {
        bytes(&Packet::Suback(Suback {
            packet_id,
            properties: ReasonProperties::default(),
            codes: ReasonCodes::new(codes),
        }))
    };
    for (lane, filters) in [(1, vec!["a", "c"]), (2, vec!["b"])] {
        let sent = take(&mut lanes, lane);
        let sent = Packet::decode(&sent, Version::V5, Side::Server);
        let Ok(Packet::Subscribe(sent)) = sent else {
            unreachable!("{sent:?}");
        };
        let own = sent.requests.iter().map(|request| request.filter);
        assert_eq!(own.collect::<Vec<_>>(), filters);
        let own_stream = sent.properties.user_properties.iter();
        assert_eq!(own_stream.collect::<Vec<_>>(), [("quic-stream", "own")]);
    }
    let [granted, less] = [ReasonCode::GrantedQos1, ReasonCode::Success];
    assert!(deliver(&mut lanes, 2, &response(&[less])).is_empty());
    let whole = deliver(
        &mut lanes,
        1,
        &response(&[granted, ReasonCode::NotAuthorized]),
    );
    assert_eq!(whole, response(&[granted, less, ReasonCode::NotAuthorized]));
    assert_eq!(
        lanes.receive(1, &response(&[less])),
        Err(LaneError),
        "unsolicited SUBACK"
    );
}

#[test]
fn disconnect_waits_for_all_data_lanes() {
    let mut lanes = lanes(3, false);
    lanes.write(&message(0, Qos::AtMostOnce, 0));
    lanes.write(&message(1, Qos::AtMostOnce, 0));
    assert!(!lanes.is_finished(1), "there may be more");
    let disconnect = bytes(&Packet::Disconnect(Disconnect {
        reason: ReasonCode::Success,
        properties: DisconnectProperties::default(),
    }));
    lanes.write(&disconnect);
    assert!(!lanes.is_finished(1), "it is not sent");
    take(&mut lanes, 1);
    take(&mut lanes, 2);
    let finished = [0, 1, 2, 3].map(|lane| lanes.is_finished(lane));
    assert_eq!(finished, [false, true, true, false]);
    lanes.end(1);
    assert!(lanes.is_disconnecting() && lanes.unsent(0).is_empty());
    assert_eq!(lanes.left(), disconnect.len());
    lanes.end(2);
    assert_eq!(take(&mut lanes, 0), disconnect);
    assert!(!lanes.is_disconnecting() && lanes.is_finished(0));
}

#[test]
fn a_malformed_packet_is_an_error() {
    let mut lanes = lanes(1, false);
    assert_eq!(lanes.receive(1, &[0, 0]), Err(LaneError));
}
