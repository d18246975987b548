//! The unacknowledged frames of an outbound link, and the changes that are made to them in place.

use wire_message::{Expiry, Instant};

use super::OutboundLink;
use crate::engine::cluster::link::codec::{change_message, void_publishes, void_qos0_publishes};
use crate::engine::cluster::link::receipts::Expected;

/// A frame that the node has not acknowledged.
#[derive(Debug)]
pub(super) struct Frame {
    /// The number of its ring entry.
    pub(super) entry: u64,
    /// The expiry of its message.
    pub(super) expiry: Expiry,
}

impl OutboundLink {
    /// Updates the remaining expiry interval in all frames.
    pub(crate) fn update_expiry(&mut self, now: Instant) {
        let frames = self.frames.iter().zip(self.sender.contents_mut());
        frames.for_each(|(frame, content)| frame.update_expiry(content, now));
        self.is_stale = false;
    }

    /// Keeps the messages of some frames, in ascending order, from clean sessions.
    pub(in crate::engine::cluster::link) fn void_frames(&mut self, void: &[Expected]) {
        let frames = self.frames.iter().zip(self.sender.contents_mut());
        for (frame, content) in
            frames.take_while(|(it, _)| Some(it.entry) <= void.last().map(|it| it.entry))
        {
            if void
                .binary_search_by_key(&frame.entry, |it| it.entry)
                .is_ok()
            {
                void_publishes(content);
            }
        }
    }

    /// Records the peer's incarnation. After a restart, voids the QoS 0 messages already sent,
    /// which it may have delivered.
    pub(crate) fn set_peer_incarnation(&mut self, run: Option<u64>) {
        if core::mem::replace(&mut self.peer_incarnation, run) != run {
            let sent = self.sender.settled()..self.sender.written();
            for (content, _) in self.sender.contents_mut().zip(sent) {
                void_qos0_publishes(content);
            }
        }
    }
}

impl Frame {
    /// Updates the remaining expiry interval in `content`.
    fn update_expiry(&self, content: &mut [u8], now: Instant) {
        if let Some(left_s) = self.expiry.remaining_s(now) {
            change_message(content, |message| message.expiry_s = Some(left_s));
        }
    }
}
