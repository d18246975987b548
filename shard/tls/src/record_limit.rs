//! The record size that a client with a small buffer has asked for.

use crate::direction::{ContentType, header};
use crate::limits::RECORD_PLAIN_MAX;
use crate::reader::Reader;

/// The smallest limit that RFC 8449 allows, less the content type of TLS 1.3.
const BYTES_MIN: u16 = 63;

/// Size of the type and length of a handshake message.
const MESSAGE_HEADER_BYTES: usize = 4;

/// The maximum plaintext in a record for one client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLimit {
    bytes: u16,
    /// Whether the client can read a handshake message that spans records. Mbed TLS 2 cannot,
    /// whatever it asks for, so its buffer holds a whole message in any case.
    reassembles: bool,
}

impl RecordLimit {
    /// The limit of the protocol.
    pub(crate) const NONE: Self = Self {
        bytes: 1 << 14,
        reassembles: true,
    };

    pub(crate) fn new(bytes: u16, reassembles: bool) -> Self {
        Self {
            bytes: bytes.clamp(BYTES_MIN, Self::NONE.bytes),
            reassembles,
        }
    }

    pub(crate) const fn bytes(self) -> u16 {
        self.bytes
    }

    /// Rewrites the unencrypted handshake records with which the flight in `wire[start..]` begins,
    /// so that a message is split only if it exceeds the limit by itself. The handshake transcript
    /// does not cover record boundaries.
    pub(crate) fn reframe(self, wire: &mut Vec<u8>, start: usize) {
        if self.bytes == Self::NONE.bytes {
            return;
        }
        let content = ContentType::Handshake as u8;
        let flight = wire.split_off(start);
        let (mut records, mut messages) = (Reader(&flight), Vec::new());
        while records.0.first() == Some(&content) {
            let body = records.array::<3>().and_then(|_| records.vector::<2>());
            messages.extend_from_slice(body.expect("a flight consists of whole records"));
        }
        let piece_bytes = if self.reassembles {
            self.bytes.into()
        } else {
            RECORD_PLAIN_MAX
        };
        let mut rest = messages.as_slice();
        while !rest.is_empty() {
            let body = Reader(&rest[1..]).vector::<3>();
            let end = body.map_or(rest.len(), |body| MESSAGE_HEADER_BYTES + body.len());
            for piece in rest[..end].chunks(piece_bytes) {
                wire.extend(header(content, piece.len()));
                wire.extend_from_slice(piece);
            }
            rest = &rest[end..];
        }
        wire.extend_from_slice(records.0);
    }
}
