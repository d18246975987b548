//! Multiplexes the packets of one client over several QUIC streams.
//!
//! A QUIC stream is called a *lane* here, because *stream* means the messages of one publisher.
//! Lane 0 is the control stream and can carry any packet. Client-initiated data streams follow,
//! then broker-initiated ones. Each lane has its own packet id space.

mod deliveries;
mod subscribing;

use std::collections::BTreeMap;

use loadgen_plan::Transport;
use wire_mqtt::{Frame, PacketType, Publish, Side, Version, connect_version, frame};

use crate::limits::PACKET_BYTES_MAX;
use crate::stamp::Stamp;
use deliveries::Deliveries;
use subscribing::Subscribing;

/// The lanes of one connection, presented to the pool as a single packet sequence.
///
/// Message `n` of a publisher uses lane `1 + n % lanes`; see [`Transport::lanes`].
#[derive(Debug)]
pub struct Lanes {
    all: Vec<Lane>,
    /// Number of client-initiated data lanes.
    data_streams: u32,
    /// Whether the broker is asked to open lanes for subscriptions.
    requests_broker_streams: bool,
    version: Version,
    deliveries: Deliveries,
    /// The lane of each PUBREC by packet id; PUBREL must use the same lane.
    pubrel_routes: BTreeMap<u16, usize>,
    subscribing: Option<Subscribing>,
    /// Whole packets that the client has not read.
    arrived: Vec<u8>,
    /// DISCONNECT, deferred until the broker has read all data lanes.
    deferred_disconnect: Vec<u8>,
}

#[derive(Debug, Default)]
struct Lane {
    /// Packets that the transport has not taken.
    unsent: Vec<u8>,
    /// A partially received packet.
    pending: Vec<u8>,
    /// Whether anything was written to the lane.
    is_used: bool,
    /// Whether the broker has finished its side.
    is_peer_finished: bool,
}

/// A protocol violation by the broker on a QUIC stream; the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LaneError;

impl Lanes {
    /// Creates the lanes for a new connection; `None` in single-stream mode.
    #[must_use]
    pub fn new(transport: &Transport) -> Option<Self> {
        let data_streams = u32::from(transport.quic_streams);
        (data_streams > 0).then(|| Self {
            all: (0..=data_streams).map(|_| Lane::default()).collect(),
            data_streams,
            requests_broker_streams: transport.quic_own_streams,
            version: Version::V5,
            deliveries: Deliveries::default(),
            pubrel_routes: BTreeMap::new(),
            subscribing: None,
            arrived: Vec::new(),
            deferred_disconnect: Vec::new(),
        })
    }

    /// Whether the broker may open lanes, too.
    #[must_use]
    pub const fn allows_broker_lanes(&self) -> bool {
        self.requests_broker_streams
    }

    /// Adds a broker-initiated lane and returns its index.
    pub fn grow(&mut self) -> usize {
        self.all.push(Lane::default());
        self.all.len() - 1
    }

    /// The current number of lanes.
    #[must_use]
    pub const fn count(&self) -> usize {
        self.all.len()
    }

    /// Routes outgoing packets to their lanes.
    ///
    /// # Panics
    ///
    /// If the last packet is incomplete.
    pub fn write(&mut self, packets: &[u8]) {
        let mut rest = packets;
        while let Ok(Frame::Whole { size }) = frame(rest, u32::MAX) {
            let (packet, tail) = rest.split_at(size as usize);
            self.route(packet);
            rest = tail;
        }
        assert!(rest.is_empty(), "a pool writes whole packets");
    }

    /// The send buffer of a lane.
    #[must_use]
    pub fn unsent(&self, lane: usize) -> &[u8] {
        &self.all[lane].unsent
    }

    /// Removes the first `bytes` from the send buffer of a lane.
    pub fn sent(&mut self, lane: usize, bytes: usize) {
        let unsent = &mut self.all[lane].unsent;
        if bytes == unsent.len() {
            // Free the buffer while the lane is idle.
            *unsent = Vec::new();
        } else {
            unsent.drain(..bytes);
        }
    }

    /// Total number of unsent bytes.
    #[must_use]
    pub fn left(&self) -> usize {
        let unsent = self.all.iter().map(|lane| lane.unsent.len());
        unsent.sum::<usize>() + self.deferred_disconnect.len()
    }

    /// Whether the send side of a lane can be finished during a disconnect.
    #[must_use]
    pub fn is_finished(&self, lane: usize) -> bool {
        let (lane, is_first) = (&self.all[lane], lane == 0);
        let is_disconnecting = !self.deferred_disconnect.is_empty();
        lane.is_used && lane.unsent.is_empty() && is_disconnecting != is_first
    }

    /// Handles bytes received on a lane, which need not be aligned to packets.
    ///
    /// # Errors
    ///
    /// [`LaneError`].
    pub fn receive(&mut self, lane: usize, bytes: &[u8]) -> Result<(), LaneError> {
        let mut pending = core::mem::take(&mut self.all[lane].pending);
        pending.extend_from_slice(bytes);
        let mut rest = pending.as_slice();
        while let Frame::Whole { size } = frame(rest, PACKET_BYTES_MAX).map_err(|_| LaneError)? {
            let (packet, tail) = rest.split_at(size as usize);
            self.take(lane, packet)?;
            rest = tail;
        }
        self.all[lane].pending = rest.to_vec();
        Ok(())
    }

    /// Records that the broker finished a lane. If the client finished first, the broker has read
    /// all of it.
    pub fn end(&mut self, lane: usize) {
        self.all[lane].is_peer_finished = true;
        self.flush_disconnect();
    }

    /// Whether a DISCONNECT is deferred.
    #[must_use]
    pub const fn is_disconnecting(&self) -> bool {
        !self.deferred_disconnect.is_empty()
    }

    /// Bytes that the client has not read.
    #[must_use]
    pub const fn arrived(&self) -> usize {
        self.arrived.len()
    }

    /// Moves received bytes into `buffer` and returns their number.
    pub fn read(&mut self, buffer: &mut [u8]) -> usize {
        let bytes = buffer.len().min(self.arrived.len());
        buffer[..bytes].copy_from_slice(&self.arrived[..bytes]);
        self.arrived.drain(..bytes);
        bytes
    }

    fn route(&mut self, packet: &[u8]) {
        let kind = packet.first().and_then(|first| PacketType::of(*first));
        match kind {
            Some(PacketType::Connect) => {
                self.version = connect_version(packet).unwrap_or(self.version);
                self.push(0, packet);
            }
            Some(PacketType::Publish) => self.push(self.lane_of(packet), packet),
            Some(PacketType::Subscribe) => self.subscribe(packet),
            Some(PacketType::Puback | PacketType::Pubcomp) => self.acknowledge(packet, true),
            Some(PacketType::Pubrec) => self.acknowledge(packet, false),
            Some(PacketType::Pubrel) => {
                let id = variable_header_at(packet).and_then(|at| u16_at(packet, at));
                // A PUBREL left from an earlier connection may use any lane.
                let lane = id.and_then(|id| self.pubrel_routes.remove(&id));
                self.push(lane.unwrap_or(0), packet);
            }
            Some(PacketType::Disconnect) => {
                self.deferred_disconnect.extend_from_slice(packet);
                self.flush_disconnect();
            }
            _ => self.push(0, packet),
        }
    }

    fn push(&mut self, lane: usize, packet: &[u8]) {
        let lane = &mut self.all[lane];
        lane.is_used = true;
        lane.unsent.extend_from_slice(packet);
    }

    /// Selects the lane of a PUBLISH by the sequence number in its payload.
    fn lane_of(&self, packet: &[u8]) -> usize {
        let publish = Publish::decode(packet, self.version, Side::Server).ok();
        let stamp = publish.and_then(|publish| Stamp::parse(publish.payload, 0));
        // A payload without a stamp clears a retained message.
        stamp.map_or(0, |stamp| 1 + (stamp.sequence % self.data_streams) as usize)
    }

    /// Sends an acknowledgement on the lane of its PUBLISH, with the original packet id.
    fn acknowledge(&mut self, packet: &[u8], is_last: bool) {
        let Some((at, id)) =
            variable_header_at(packet).and_then(|at| Some((at, u16_at(packet, at)?)))
        else {
            return;
        };
        let (lane, original_id) = self.deliveries.route(id, is_last);
        let start = self.all[lane].unsent.len();
        self.push(lane, packet);
        set_id(&mut self.all[lane].unsent[start..], at, original_id);
    }

    /// Sends DISCONNECT once the broker has read all data lanes, because it ignores them
    /// afterwards.
    fn flush_disconnect(&mut self) {
        let mut others = self.all.iter().skip(1);
        if self.is_disconnecting() && others.all(|lane| lane.is_peer_finished || !lane.is_used) {
            let deferred_disconnect = core::mem::take(&mut self.deferred_disconnect);
            self.push(0, &deferred_disconnect);
        }
    }

    /// Forwards a packet to the client, making its packet id unique across lanes.
    fn take(&mut self, lane: usize, packet: &[u8]) -> Result<(), LaneError> {
        let kind = packet.first().and_then(|first| PacketType::of(*first));
        let start = variable_header_at(packet).ok_or(LaneError)?;
        let place = match kind {
            Some(PacketType::Publish) if packet[0] & 0b110 != 0 => {
                let topic = u16_at(packet, start).ok_or(LaneError)?;
                Some(start + 2 + usize::from(topic))
            }
            Some(PacketType::Pubrel) => Some(start),
            Some(PacketType::Pubrec) => {
                let is_refused = packet.get(start + 2).is_some_and(|reason| *reason >= 0x80);
                if let Some(id) = u16_at(packet, start).filter(|_| !is_refused) {
                    self.pubrel_routes.insert(id, lane);
                }
                None
            }
            Some(PacketType::Suback) => return self.handle_suback(lane, packet),
            _ => None,
        };
        let first = self.arrived.len();
        self.arrived.extend_from_slice(packet);
        if let Some(at) = place {
            let original_id = u16_at(packet, at).ok_or(LaneError)?;
            let id = self
                .deliveries
                .client_side_id(lane, original_id)
                .ok_or(LaneError)?;
            set_id(&mut self.arrived[first..], at, id);
        }
        Ok(())
    }
}

/// Offset of the variable header.
fn variable_header_at(packet: &[u8]) -> Option<usize> {
    let length = packet.get(1..)?.iter().position(|byte| byte & 0x80 == 0)?;
    Some(length + 2)
}

/// Reads a big-endian `u16` at offset `at`.
fn u16_at(packet: &[u8], at: usize) -> Option<u16> {
    let bytes = packet.get(at..at + 2)?.try_into().ok()?;
    Some(u16::from_be_bytes(bytes))
}

fn set_id(packet: &mut [u8], at: usize, id: u16) {
    if let Some(place) = packet.get_mut(at..at + 2) {
        place.copy_from_slice(&id.to_be_bytes());
    }
}

#[cfg(test)]
mod tests;
