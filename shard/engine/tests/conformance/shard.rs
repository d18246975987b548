//! A one-shard test broker whose clients inspect raw packets.

use std::time::Duration;

use shard_engine::Settings;
use wire_message::Qos;
use wire_mqtt::{
    Ack, Connect, FilterRequest, Filters, Packet, PacketId, PacketType, Publish, ReasonCode, Side,
    Unsubscribe, UserProperties, Version,
};

use crate::engine::clients::{id, subscribe_packet, topic};
use crate::engine::harness::{Broker, Client, packets};

pub(crate) struct Shard(Broker);

/// The client side of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    client: Client,
    version: Version,
}

impl Shard {
    pub(crate) fn new(settings: Settings) -> Self {
        Self(Broker::with(settings, 1))
    }

    /// Opens a connection without sending CONNECT.
    pub(crate) fn dial(&mut self, version: Version) -> Peer {
        let client = self.0.open(0);
        Peer { client, version }
    }

    /// Connects a client, which must be accepted.
    pub(crate) fn connect(&mut self, connect: &Connect<'_>) -> Peer {
        let peer = self.dial(connect.version);
        self.send(peer, &Packet::Connect(*connect));
        let answer = self.packet(peer);
        let accepted = matches!(
            decode(&answer, peer.version),
            Packet::Connack(connack) if connack.reason == ReasonCode::Success
        );
        assert!(accepted, "refused: {answer:?}");
        peer
    }

    pub(crate) fn send(&mut self, peer: Peer, packet: &Packet<'_>) {
        let mut bytes = Vec::new();
        packet.encode(peer.version, &mut bytes).expect("valid");
        self.send_bytes(peer, &bytes);
    }

    pub(crate) fn send_bytes(&mut self, peer: Peer, bytes: &[u8]) {
        self.0.send_bytes(peer.client, bytes);
    }

    pub(crate) fn drop_connection(&mut self, peer: Peer) {
        self.0.drop_connection(peer.client);
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        self.0.advance(time);
    }

    /// The packets received since the last call.
    pub(crate) fn packets(&mut self, peer: Peer) -> Vec<Vec<u8>> {
        let bytes = self.0.take_bytes(peer.client);
        packets(&bytes).map(<[u8]>::to_vec).collect()
    }

    /// The only packet received since the last call.
    pub(crate) fn packet(&mut self, peer: Peer) -> Vec<u8> {
        let mut packets = self.packets(peer);
        assert_eq!(packets.len(), 1, "{packets:?}");
        packets.remove(0)
    }

    pub(crate) fn is_closed(&self, peer: Peer) -> bool {
        self.0.is_closed(peer.client)
    }

    /// Subscribes to one filter. SUBACK must be the only response, and grant `qos`.
    pub(crate) fn subscribe(&mut self, peer: Peer, filter: &str, qos: Qos) {
        self.send(peer, &subscribe(1, &[FilterRequest::new(filter, qos)]));
        let answer = self.packet(peer);
        assert_eq!(kind(&answer), PacketType::Suback);
        assert_eq!(answer.last(), Some(&qos.bits()));
    }
}

pub(crate) fn decode(packet: &[u8], version: Version) -> Packet<'_> {
    Packet::decode(packet, version, Side::Client).expect("the shard sends valid packets")
}

pub(crate) fn kind(packet: &[u8]) -> PacketType {
    PacketType::of(packet[0]).expect("the shard sends valid packets")
}

pub(crate) fn kinds(packets: &[Vec<u8>]) -> Vec<PacketType> {
    packets.iter().map(|packet| kind(packet)).collect()
}

/// The PUBLISH in `packet`.
pub(crate) fn publish_in(packet: &[u8], version: Version) -> Publish<'_> {
    Publish::decode(packet, version, Side::Client).expect("the shard sends a valid PUBLISH")
}

pub(crate) fn ack(value: u16) -> Ack<'static> {
    Ack::new(id(value), ReasonCode::Success)
}

pub(crate) fn publish<'a>(
    name: &'a str,
    payload: &'a [u8],
    qos: Qos,
    packet_id: u16,
) -> Publish<'a> {
    let mut publish = Publish::new(topic(name), payload);
    publish.qos = qos;
    publish.packet_id = PacketId::new(packet_id).filter(|_| qos != Qos::AtMostOnce);
    publish
}

pub(crate) fn subscribe<'a>(packet_id: u16, requests: &'a [FilterRequest<'a>]) -> Packet<'a> {
    Packet::Subscribe(subscribe_packet(packet_id, requests))
}

pub(crate) fn unsubscribe<'a>(packet_id: u16, filters: &'a [&'a str]) -> Packet<'a> {
    Packet::Unsubscribe(Unsubscribe {
        packet_id: id(packet_id),
        user_properties: UserProperties::NONE,
        filters: Filters::new(filters),
    })
}
