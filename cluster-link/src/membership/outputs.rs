//! Outputs of the membership state machine.

use core::net::SocketAddr;
use core::ops::Range;
use std::sync::Arc;

use super::Profile;
use crate::NodeId;

/// Another node, as this one knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's ID.
    pub node: NodeId,
    /// Its incarnation, which increases with every restart.
    pub run: u64,
    /// The node's advertised metadata.
    pub profile: Arc<Profile>,
}

/// A membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A live node's incarnation, address, name, weight or tags changed.
    Changed(Member),
    /// The node left or died.
    Down(NodeId),
    /// This node was permanently removed from the cluster, and stops gossiping.
    Removed,
    /// Another process runs a later incarnation of this node, so this one stops gossiping.
    ///
    /// Either two machines have the same data directory, or the incarnation number went backwards. In the latter case,
    /// restart with a number above `run`.
    Superseded {
        /// The later incarnation.
        run: u64,
    },
    /// A node joined or came back.
    Up(Member),
}

/// A reusable buffer of datagrams to send and events to report.
#[derive(Debug, Default)]
pub struct Outputs {
    /// What changed, in order.
    pub events: Vec<Event>,
    datagrams: Vec<(SocketAddr, Range<usize>)>,
    pub(crate) bytes: Vec<u8>,
}

impl Outputs {
    /// The datagrams and their destinations.
    pub fn datagrams(&self) -> impl Iterator<Item = (SocketAddr, &[u8])> {
        let datagrams = self.datagrams.iter();
        datagrams.map(|(to, range)| (*to, &self.bytes[range.clone()]))
    }

    /// Empties the buffer, once everything is done.
    pub fn clear(&mut self) {
        self.events.clear();
        self.datagrams.clear();
        self.bytes.clear();
    }

    /// Registers the bytes from `start` onward as one datagram.
    pub(crate) fn finish(&mut self, to: SocketAddr, start: usize) {
        self.datagrams.push((to, start..self.bytes.len()));
    }
}
