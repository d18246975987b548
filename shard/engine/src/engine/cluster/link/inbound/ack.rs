//! When the frames of an inbound link are acknowledged.
//!
//! Each acknowledgement wakes the sender, and costs both about as much as a message. So those of frames
//! that no client waits for are batched.

use crate::limits::LAZY_ACK_BYTES_MAX;

/// The frames of a link that may be acknowledged.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The highest frame number that may be acknowledged.
    pub(super) due: u64,
    /// The highest frame number received.
    last: u64,
    /// Bytes between the two.
    bytes: usize,
}

impl Progress {
    /// Starts with all frames up to `settled` acknowledged.
    pub(crate) const fn new(settled: u64) -> Self {
        Self {
            due: settled,
            last: settled,
            bytes: 0,
        }
    }

    /// Records a frame. A lazy acknowledgement is delayed until [`Self::release`].
    pub(crate) const fn record(&mut self, number: u64, bytes: usize, is_lazy_ack: bool) {
        (self.last, self.bytes) = (number, self.bytes + bytes);
        if !is_lazy_ack || self.bytes >= LAZY_ACK_BYTES_MAX {
            self.release();
        }
    }

    /// Allows all received frames to be acknowledged.
    pub(crate) const fn release(&mut self) {
        *self = Self::new(self.last);
    }
}
