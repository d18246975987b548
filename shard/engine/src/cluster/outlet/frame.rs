//! What an outlet knows of the frames that it keeps.

use cluster_link::link::Freight;
use wire_message::{Expiry, Instant};

use crate::cluster::frames::has_relied_on;
use crate::cluster::kept::DiskCopy;

/// A frame that the node has not said to be done with.
#[derive(Debug)]
pub(super) struct Frame {
    /// The entry that it is of.
    pub(super) entry: u64,
    /// Where it is on the disk, too.
    pub(super) copy: Option<DiskCopy>,
    /// Whether it was read from there: an earlier run may have sent it.
    pub(super) is_from_disk: bool,
    /// When what it holds expires.
    pub(super) expiry: Expiry,
}

/// A frame for a node that is away.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Offered<'a> {
    /// Its place among all frames of the link.
    pub(in crate::cluster) frame: u64,
    pub(in crate::cluster) content: &'a [u8],
    pub(in crate::cluster) expiry: Expiry,
    /// Whether the node may have it, and only has not said so.
    pub(in crate::cluster) may_have_come: bool,
}

impl Frame {
    /// Has `content` say how long it lives from now on.
    pub(super) fn age(&self, content: &mut [u8], now: Instant) {
        if let Some(left_s) = self.expiry.remaining_s(now)
            && let Ok(Some(Freight::Message(mut message))) = Freight::read(content)
        {
            message.expiry_s = Some(left_s);
            let mut aged = Vec::with_capacity(content.len());
            Freight::Message(message).write(&mut aged);
            content.copy_from_slice(&aged);
        }
    }
}

/// Whether somebody relies on what a frame holds: a message of QoS 1 or 2.
pub(super) fn is_relied_on(content: &[u8]) -> bool {
    match Freight::read(content) {
        Ok(Some(Freight::Message(message))) => message.qos > 0,
        Ok(Some(Freight::Packets(packets))) => has_relied_on(&packets),
        Ok(Some(Freight::Interest(..) | Freight::Letter(..)) | None) | Err(_) => false,
    }
}
