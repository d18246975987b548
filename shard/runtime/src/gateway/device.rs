//! A translator and the MQTT packets staged for it.

use std::net::SocketAddr;
use std::sync::Arc;

use shard_engine::ConnectionKey;
use shard_gateway::Translator;
use wire_message::Instant;
use wire_mqtt::{Frame, Packet, Side, Version, frame};

use super::{GatewayTransport, PeerKey};

/// The owner of a gateway timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A datagram peer, by the bits of its [`PeerKey`].
    Peer(u64),
    /// A stream, by the bits of its [`ConnectionKey`].
    Stream(u64),
}

impl From<PeerKey> for Timer {
    fn from(key: PeerKey) -> Self {
        Self::Peer(key.to_bits())
    }
}

impl From<ConnectionKey> for Timer {
    fn from(key: ConnectionKey) -> Self {
        Self::Stream(key.to_bits())
    }
}

/// The protocol side of one client.
pub(crate) struct Device {
    pub(crate) translator: Box<dyn Translator>,
    /// Packets of the engine that are translated at the end of the turn.
    pub(crate) staged: Vec<u8>,
}

impl Device {
    pub(crate) fn new(gateway: &GatewayTransport) -> Self {
        Self {
            translator: Arc::clone(&gateway.protocol).translator(),
            staged: Vec::new(),
        }
    }

    /// Appends MQTT bytes and patches in `packet_id` at its offset. Returns whether nothing was staged before.
    pub(crate) fn stage(
        &mut self,
        bytes: &[u8],
        packet_id: Option<(usize, [u8; 2])>,
        spare: &mut Vec<Vec<u8>>,
    ) -> bool {
        let start = self.staged.len();
        if start == 0 {
            self.staged = spare.pop().unwrap_or_default();
        }
        self.staged.extend_from_slice(bytes);
        if let Some((at, id)) = packet_id {
            self.staged[start + at..][..id.len()].copy_from_slice(&id);
        }
        start == 0
    }
}

/// Decodes the packets in the engine's output.
pub(crate) fn packets(mut bytes: &[u8]) -> impl Iterator<Item = Packet<'_>> {
    let whole = core::iter::from_fn(move || {
        let Ok(Frame::Whole { size }) = frame(bytes, u32::MAX) else {
            return None;
        };
        bytes.split_off(..size as usize)
    });
    // A topic may have a control character. A skipped delivery would stay in flight forever.
    whole.filter_map(|packet| Packet::decode_lenient(packet, Version::V5, Side::Client).ok())
}

/// The innermost layer of a connection to a stream gateway.
pub(crate) struct Stream {
    pub(crate) device: Device,
    pub(crate) peer: SocketAddr,
    /// [`GatewayTransport::number`].
    pub(crate) number: usize,
    /// The deadline of its timer, if one is set.
    pub(crate) armed: Option<Instant>,
    /// MQTT bytes that are translated and not yet reported to the engine as sent.
    pub(crate) unreported: u32,
}

impl Stream {
    pub(crate) fn new(gateway: &GatewayTransport, peer: SocketAddr) -> Self {
        Self {
            device: Device::new(gateway),
            peer,
            number: gateway.number,
            armed: None,
            unreported: 0,
        }
    }

    pub(crate) fn is_congested(&self) -> bool {
        self.device.translator.is_congested()
    }

    /// Converts the progress of the translated bytes (`sent`, with `left` remaining) to a proportional number of MQTT
    /// bytes.
    pub(crate) fn sent(&mut self, sent: u32, left: u32) -> u32 {
        let part = u64::from(self.unreported) * u64::from(sent);
        let part = part.checked_div(u64::from(sent) + u64::from(left));
        let part = part.and_then(|part| u32::try_from(part).ok());
        let share = part.unwrap_or(self.unreported);
        self.unreported -= share;
        share
    }
}
