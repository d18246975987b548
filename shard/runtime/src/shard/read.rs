//! Chooses read sizes that avoid copying large packets between buffers.

use wire_mqtt::{Frame, frame};

use crate::connections::Io;
use crate::limits::{LARGE_PACKET_BYTES, LARGE_READ_BYTES, READ_BYTES};

impl Io {
    /// Bytes to read from the socket in one turn.
    pub(super) fn read_limit(&self) -> usize {
        if !self.expects_large() {
            return READ_BYTES;
        }
        let buffered = self.unread.as_ref().map(|unread| unread.as_slice().len());
        // Read only the rest of an incomplete packet, so that the following ones can be parsed in place.
        let missing = buffered.map(|buffered| (self.wanted as usize).saturating_sub(buffered));
        missing.map_or(LARGE_READ_BYTES, |missing| {
            missing.clamp(1, LARGE_READ_BYTES)
        })
    }

    /// Whether the buffered input followed by `read` begins with a large packet.
    pub(super) fn starts_with_large_packet(&self, read: &[u8]) -> bool {
        if self.unread.is_some() {
            return self.expects_large();
        }
        let is_large = |size| size >= LARGE_PACKET_BYTES;
        !self.layered
            && read.len() >= LARGE_PACKET_BYTES as usize
            && matches!(frame(read, u32::MAX), Ok(Frame::Whole { size }) if is_large(size))
    }

    /// Predicts another large packet after a read that began with one and was fully consumed.
    pub(super) fn expect_large(&mut self) {
        if self.unread.is_none() {
            self.wanted = LARGE_PACKET_BYTES;
        }
    }

    const fn expects_large(&self) -> bool {
        !self.layered && self.wanted >= LARGE_PACKET_BYTES
    }
}
