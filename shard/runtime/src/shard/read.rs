//! How much to read from a socket, so that large packets are not copied from buffer to buffer.

use wire_mqtt::{Frame, frame};

use crate::connections::Io;
use crate::limits::{LARGE_PACKET_BYTES, LARGE_READ_BYTES, READ_BYTES};

impl Io {
    /// Bytes to read from the socket in one turn.
    pub(super) fn read_limit(&self) -> usize {
        if !self.expects_large() {
            return READ_BYTES;
        }
        let kept = self.unread.as_ref().map(|unread| unread.as_slice().len());
        // No more than completes a packet that was cut off, so that the next ones are used where they are read.
        let missing = kept.map(|kept| (self.wanted as usize).saturating_sub(kept));
        missing.map_or(LARGE_READ_BYTES, |missing| {
            missing.clamp(1, LARGE_READ_BYTES)
        })
    }

    /// Whether the packet at the front is a large one, once `read` has been added to what was kept.
    pub(super) fn is_at_large(&self, read: &[u8]) -> bool {
        if self.unread.is_some() {
            return self.expects_large();
        }
        let is_large = |size| size >= LARGE_PACKET_BYTES;
        !self.layered
            && read.len() >= LARGE_PACKET_BYTES as usize
            && matches!(frame(read, u32::MAX), Ok(Frame::Whole { size }) if is_large(size))
    }

    /// The last read began with a large packet. If all of it was consumed, the next one is likely to as well.
    pub(super) fn expect_large(&mut self) {
        if self.unread.is_none() {
            self.wanted = LARGE_PACKET_BYTES;
        }
    }

    const fn expects_large(&self) -> bool {
        !self.layered && self.wanted >= LARGE_PACKET_BYTES
    }
}
