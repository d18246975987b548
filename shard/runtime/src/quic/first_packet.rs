//! Restricts 0-RTT data to the first MQTT packet.

use shard_quic::{Endpoint, QuicKey, ReadError, StreamId, StreamRead};
use wire_mqtt::{Frame, frame};

/// Maximum size of an MQTT fixed header.
const HEADER_BYTES_MAX: usize = 5;

/// Read progress in a client's first packet. Nothing after it is read until the handshake completes.
///
/// An attacker can record 0-RTT data and replay it while blocking the client. A replayed CONNECT is tolerated, but a
/// replayed PUBLISH must have no effect.
///
/// # Specification
///
/// RFC 8446 section 8 and appendix E.5; RFC 9001 section 9.2.
#[derive(Debug, Default)]
pub(crate) struct FirstPacket {
    header: Vec<u8>,
    bytes: usize,
}

impl FirstPacket {
    /// Reads the available bytes of the packet.
    ///
    /// # Errors
    ///
    /// Same as [`Endpoint::read`].
    pub(crate) fn read(
        &mut self,
        endpoint: &mut Endpoint,
        (quic, stream): (QuicKey, StreamId),
        buffer: &mut [u8],
    ) -> Result<StreamRead, ReadError> {
        let mut read = StreamRead {
            bytes: 0,
            finished: false,
        };
        loop {
            let wanted = self.wanted().min(buffer.len() - read.bytes);
            if wanted == 0 || read.finished {
                return Ok(read);
            }
            let target = &mut buffer[read.bytes..][..wanted];
            let taken = endpoint.read(quic, stream, target)?;
            self.advance(&target[..taken.bytes]);
            read.bytes += taken.bytes;
            read.finished = taken.finished;
            if taken.bytes < wanted {
                return Ok(read);
            }
        }
    }

    /// A lower bound on the packet's missing bytes; 0 if it is complete or malformed.
    fn wanted(&self) -> usize {
        match frame(&self.header, u32::MAX) {
            Ok(Frame::More { wanted }) => (wanted as usize).saturating_sub(self.bytes),
            Ok(Frame::Whole { .. }) | Err(_) => 0,
        }
    }

    fn advance(&mut self, read: &[u8]) {
        let missing = HEADER_BYTES_MAX - self.header.len();
        self.header.extend(read.iter().take(missing));
        self.bytes += read.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_stops_after_the_first_packet() {
        for body in [0, 1, 127, 128, 20_000] {
            let mut packet = vec![0x10];
            let mut length = body;
            while length >= 128 {
                packet.push(u8::try_from(length % 128).expect("seven bits") | 0x80);
                length /= 128;
            }
            packet.push(u8::try_from(length).expect("seven bits"));
            packet.resize(packet.len() + body, 0);
            for at_once in [1, 3, usize::MAX] {
                let (mut first, mut read) = (FirstPacket::default(), 0);
                while first.wanted() > 0 {
                    let next = read + first.wanted().min(at_once);
                    first.advance(&packet[read..next]);
                    read = next;
                }
                assert_eq!(read, packet.len(), "{body} bytes, {at_once} at once");
            }
        }
    }

    #[test]
    fn reading_stops_at_a_malformed_header() {
        let mut first = FirstPacket::default();
        first.advance(&[0, 0]);
        assert_eq!(first.wanted(), 0);
    }
}
