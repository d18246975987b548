//! Chooses read sizes by the size of a connection's packets, so that a burst takes one read and is processed in
//! the read buffer, without a copy.

use wire_mqtt::{Frame, frame};

use crate::connections::Io;
use crate::limits::{LARGE_READ_BYTES, READ_BYTES, READ_PACKETS};

impl Io {
    /// Bytes to read from the socket in one turn.
    pub(super) fn read_limit(&self) -> usize {
        if self.layered {
            return READ_BYTES;
        }
        (self.wanted as usize)
            .saturating_mul(READ_PACKETS)
            .clamp(READ_BYTES, LARGE_READ_BYTES)
    }

    /// The size of the first packet of the buffered input followed by `read`, or 0 if it is unknown.
    pub(super) fn first_packet_bytes(&self, read: &[u8]) -> u32 {
        if self.unread.is_some() {
            return self.wanted;
        }
        match frame(read, u32::MAX) {
            Ok(Frame::Whole { size }) => size,
            Ok(Frame::More { .. }) | Err(_) => 0,
        }
    }

    /// Predicts the size of the next packet after a read that was fully consumed.
    pub(super) fn expect_packet(&mut self, bytes: u32) {
        if self.unread.is_none() {
            self.wanted = bytes;
        }
    }
}
