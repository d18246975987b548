//! The accepting shard's end of a stream.

use std::collections::BTreeSet;

use shard_replication::{Endpoint, MalformedFrame, PartitionId};
use wire_mqtt::{Frame, Packet, PacketId, PacketType, ReasonCode, Side, Version, frame_lenient};

use super::codec::Stream;
use crate::engine::StreamInfo;
use crate::engine::cluster::replicated::limits::PROXY_WINDOW_BYTES;
use crate::key::ConnectionKey;
use crate::routing::index;

/// A connection whose session runs on another node.
#[derive(Debug)]
pub(super) struct Proxied {
    pub(super) leader: Endpoint,
    pub(super) partition: PartitionId,
    pub(super) stage: Stage,
    pub(super) client: ClientState,
    /// Forwarded bytes for which the leader has not returned credit.
    in_flight: u32,
    pub(super) multi_stream: Option<Box<MultiStream>>,
}

/// The progress of the client's CONNECT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It is about to be sent to the leader.
    New,
    /// It is parked, and the leader has a copy.
    Opening,
    /// The leader has consumed its copy, so the original is skipped.
    Accepted,
    /// It is consumed, and further packets are forwarded.
    Established,
    /// The leader or the channel is gone, and the connection waits for its turn to be closed.
    Lost,
}

/// What the leader has told the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientState {
    AwaitsConnack,
    Connected,
    /// It has a refusal or a DISCONNECT, which nothing may follow.
    Disconnected,
}

/// The session state that a multi-stream transport reads synchronously.
#[derive(Debug)]
pub(super) struct MultiStream {
    pub(super) info: StreamInfo,
    /// Packet IDs that may await PUBREL. A superfluous one only makes the transport choose another.
    pub(super) awaited: BTreeSet<PacketId>,
}

impl Proxied {
    pub(super) const fn new(leader: Endpoint, partition: PartitionId) -> Self {
        Self {
            leader,
            partition,
            stage: Stage::New,
            client: ClientState::AwaitsConnack,
            in_flight: 0,
            multi_stream: None,
        }
    }

    pub(super) const fn stream(&self, key: ConnectionKey) -> Stream {
        Stream {
            peer: self.leader,
            id: key.to_bits(),
        }
    }

    /// Whether the client's next packet can be consumed.
    pub(super) const fn is_ready(&self) -> bool {
        matches!(self.stage, Stage::Accepted | Stage::Established)
            && self.in_flight < PROXY_WINDOW_BYTES
    }

    pub(super) const fn credit(&mut self, bytes: u32) {
        self.in_flight = self.in_flight.saturating_sub(bytes);
    }

    /// Closes the window for good: no credit that is outstanding can reopen it.
    pub(super) const fn close_window(&mut self) {
        self.in_flight = u32::MAX;
    }

    /// Charges leading whole packets to the window until it is full, and returns them.
    pub(super) fn admit<'a>(&mut self, bytes: &'a [u8], packet_bytes_max: u32) -> &'a [u8] {
        let mut rest = bytes;
        while self.is_ready()
            && let Some(packet) = take_packet(&mut rest, packet_bytes_max)
        {
            self.in_flight += index(packet.len());
            if let Some(multi_stream) = &mut self.multi_stream {
                multi_stream.observe(packet);
            }
        }
        &bytes[..bytes.len() - rest.len()]
    }

    /// Follows the client's state through the leader's packets, which must be whole.
    pub(super) fn observe(&mut self, mut packets: &[u8]) -> Result<(), MalformedFrame> {
        while !packets.is_empty() {
            let packet = take_packet(&mut packets, u32::MAX).ok_or(MalformedFrame)?;
            let kind = PacketType::of(packet[0]);
            if kind == Some(PacketType::Connack) && is_success(packet) {
                self.client = ClientState::Connected;
            } else if matches!(kind, Some(PacketType::Connack | PacketType::Disconnect)) {
                self.client = ClientState::Disconnected;
            }
        }
        Ok(())
    }
}

impl MultiStream {
    fn observe(&mut self, packet: &[u8]) {
        // Only PUBLISH with QoS 2, and PUBREL.
        if !matches!(packet[0] & 0xf6, 0x34 | 0x62) {
            return;
        }
        match Packet::decode(packet, self.info.version, Side::Server) {
            Ok(Packet::Publish(publish)) => self.awaited.extend(publish.packet_id),
            Ok(Packet::Pubrel(ack)) => _ = self.awaited.remove(&ack.packet_id),
            Ok(_) | Err(_) => {}
        }
    }
}

/// Whether the first DISCONNECT among whole packets withdraws the will: it has no reason code, or zero.
pub(super) fn has_normal_disconnect(mut packets: &[u8]) -> bool {
    let mut all = core::iter::from_fn(|| take_packet(&mut packets, u32::MAX));
    all.find(|it| PacketType::of(it[0]) == Some(PacketType::Disconnect))
        .is_some_and(|packet| {
            let decoded = Packet::decode(packet, Version::V5, Side::Server);
            matches!(decoded, Ok(Packet::Disconnect(it)) if it.reason == ReasonCode::Success)
        })
}

pub(super) fn take_packet<'a>(bytes: &mut &'a [u8], packet_bytes_max: u32) -> Option<&'a [u8]> {
    let Ok(Frame::Whole { size }) = frame_lenient(bytes, packet_bytes_max) else {
        return None;
    };
    bytes.split_off(..size as usize)
}

/// In every version, the reason code of a CONNACK follows the Remaining Length and one byte of flags.
fn is_success(connack: &[u8]) -> bool {
    let mut from_length_end = connack[1..].iter().skip_while(|byte| **byte >= 0x80);
    from_length_end.nth(2) == Some(&0)
}

/// With its key, in a half-full B-tree node, an entry stays below 100 bytes.
const _: () = assert!(size_of::<Proxied>() <= 40);
