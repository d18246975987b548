//! Handshake with a raw relay: a 16-byte greeting replaces CONNECT, and one byte replaces CONNACK.

use wire_message::Qos;

use super::ClientPool;
use super::group::MessageSettings;
use crate::Out;

/// The first bytes of each connection.
const MAGIC: &[u8; 4] = b"RLY1";

/// The relay's answer.
pub(super) const ACCEPTED: u8 = 0x06;

const SINK: u8 = 0;
const SOURCE: u8 = 1;

impl ClientPool {
    /// Writes the greeting: magic, role, three zeros, channel, and bytes per acknowledgement.
    pub(super) fn write_relay_greeting(&mut self, local: u32, out: &mut Out) {
        let (client, index) = self.number(local);
        let publisher = self.members[local as usize].publisher;
        let (role, entries, frame) = match publisher {
            None => (SINK, self.audience.of_client(client.0), 0),
            Some(at) => {
                let publisher = &self.publishers[at as usize];
                let settings = self.groups[usize::from(publisher.group)].settings.as_ref();
                let acknowledged = |settings: &&MessageSettings| settings.qos != Qos::AtMostOnce;
                let frame = settings.filter(acknowledged).map_or(0, |settings| {
                    let bytes = settings.payload_bytes(publisher.stream, 0, self.plan.seed);
                    publisher.header.packet_bytes(bytes)
                });
                (SOURCE, self.audience.of_stream(publisher.stream), frame)
            }
        };
        // Each pair has its own channel; other scenarios share channel 0.
        let entry = entries.first().map(|id| self.audience.entry(*id));
        let pair = entry.is_some_and(|entry| entry.clients.len() == 1 && entry.streams.len() == 1);
        let channel = if pair { index } else { 0 };
        out.bytes.extend_from_slice(MAGIC);
        out.bytes.extend_from_slice(&[role, 0, 0, 0]);
        out.bytes.extend_from_slice(&channel.to_le_bytes());
        out.bytes.extend_from_slice(&frame.to_le_bytes());
    }
}
