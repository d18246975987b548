//! The unacknowledged frames of an outbound link, and the changes that are made to them in place.

use cluster_link::link::Freight;
use wire_message::{Expiry, Instant};

use super::OutboundLink;
use crate::engine::cluster::link::codec::{
    change_message, has_reliable_publish, void_qos0_publishes,
};
use crate::interface::SpoolRef;

/// A frame that the node has not acknowledged.
#[derive(Debug)]
pub(super) struct Frame {
    /// The number of its ring entry.
    pub(super) entry: u64,
    /// The position of its spooled copy.
    pub(super) copy: Option<SpoolRef>,
    /// Whether it was read from the spool, so that an earlier incarnation may have sent it.
    pub(super) is_from_disk: bool,
    /// The expiry of its message.
    pub(super) expiry: Expiry,
}

/// A frame for a node that is away.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offered<'a> {
    /// Its index among all frames of the link.
    pub(crate) frame: u64,
    pub(crate) content: &'a [u8],
    pub(crate) expiry: Expiry,
    /// Whether the node may have received it without acknowledging it.
    pub(crate) maybe_received: bool,
}

impl OutboundLink {
    /// The payload and expiry of each unacknowledged frame.
    pub(crate) fn contents(&self) -> impl Iterator<Item = (&[u8], Expiry)> {
        let expiries = self.frames.iter().map(|frame| frame.expiry);
        self.sender.contents().zip(expiries)
    }

    /// The next frame to consider for shared subscription failover.
    pub(crate) fn next_offer(&mut self) -> Option<Offered<'_>> {
        self.offers.start = self.offers.start.max(self.released);
        let frame = self.offers.next().filter(|_| self.is_away())?;
        let place = usize::try_from(frame - self.released).ok()?;
        let kept = self.frames.get(place)?;
        Some(Offered {
            frame,
            content: self.sender.content(place)?,
            expiry: kept.expiry,
            maybe_received: kept.is_from_disk || frame < self.sender.written(),
        })
    }

    /// Removes a group from a frame after its copy was redispatched.
    pub(crate) fn void_group(&mut self, frame: u64, group: u64) {
        let place = frame.checked_sub(self.released);
        let place = place.and_then(|place| usize::try_from(place).ok());
        let content = place.and_then(|place| self.sender.content_mut(place));
        let Some(content) = content else { return };
        change_message(content, |message| {
            let hashes = message.groups.iter_mut();
            hashes
                .filter(|hash| **hash == group)
                .for_each(|hash| *hash = 0);
        });
    }

    /// Updates the remaining expiry interval in all frames.
    pub(crate) fn age(&mut self, now: Instant) {
        let frames = self.frames.iter().zip(self.sender.contents_mut());
        frames.for_each(|(frame, content)| frame.age(content, now));
        self.is_stale = false;
    }

    /// Records the peer's incarnation. After a restart, voids the QoS 0 messages already sent,
    /// which it may have delivered.
    pub(crate) fn reach(&mut self, run: Option<u64>) {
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
    fn age(&self, content: &mut [u8], now: Instant) {
        if let Some(left_s) = self.expiry.remaining_s(now) {
            change_message(content, |message| message.expiry_s = Some(left_s));
        }
    }
}

/// Whether a frame contains a QoS 1 or 2 message.
pub(super) fn is_relied_on(content: &[u8]) -> bool {
    match Freight::read(content) {
        Ok(Some(Freight::Message(message))) => message.qos > 0,
        Ok(Some(Freight::Packets(packets))) => has_reliable_publish(&packets),
        Ok(Some(Freight::Interest(..) | Freight::Letter(..)) | None) | Err(_) => false,
    }
}
