//! What shards tell each other about QUIC and datagram gateways, in rings of their own.
//!
//! A client's datagrams may come faster than the engines' entries, and unlike those they may be dropped.

use std::collections::VecDeque;

use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::Handover;
use shard_quic::{Departed, EndpointMessage};

use super::QuicClient;
use crate::gateway::PeerMessage;
use crate::limits::CROSSINGS;

/// What goes through the ring.
pub(crate) enum Crossing {
    /// A connection on its way to its home.
    Adopt(Box<QuicTransfer>),
    /// About a peer of a datagram gateway.
    Gateway(Box<PeerMessage>),
    /// For the endpoint of the QUIC listener with this number.
    Message(usize, EndpointMessage),
}

/// A QUIC client between two shards.
pub(crate) struct QuicTransfer {
    pub(crate) handover: Handover,
    pub(crate) client: QuicClient,
    /// Its connection, unless that has ended.
    pub(crate) departed: Option<Departed>,
    pub(crate) unread: Vec<u8>,
}

/// One shard's ends of the two rings between it and another.
pub(crate) struct Crossings {
    out: Producer<Crossing>,
    pub(crate) into: Consumer<Crossing>,
    /// What must arrive and found no room; a few words for each connection at the most.
    waiting: VecDeque<Crossing>,
}

impl Crossings {
    /// The ends of both shards, which are alike.
    pub(crate) fn pair() -> (Self, Self) {
        let (out, other_into) = RingBuffer::new(CROSSINGS);
        let (other_out, into) = RingBuffer::new(CROSSINGS);
        let end = |out, into| Self {
            out,
            into,
            waiting: VecDeque::new(),
        };
        (end(out, into), end(other_out, other_into))
    }

    /// Sends `crossing` behind those before, now or when there is room; false if it was a datagram and is lost.
    pub(crate) fn push(&mut self, crossing: Crossing) -> bool {
        let refused = if self.waiting.is_empty() {
            match self.out.push(crossing) {
                Ok(()) => return true,
                Err(rtrb::PushError::Full(refused)) => refused,
            }
        } else {
            crossing
        };
        let may_be_dropped = match &refused {
            Crossing::Adopt(_) => false,
            Crossing::Gateway(message) => message.may_be_dropped(),
            Crossing::Message(_, message) => message.may_be_dropped(),
        };
        if may_be_dropped {
            return false;
        }
        self.waiting.push_back(refused);
        true
    }

    /// Whether something found no room.
    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Sends what found no room before; whether something still waits for it.
    pub(crate) fn push_waiting(&mut self) -> bool {
        while self.out.slots() > 0
            && let Some(crossing) = self.waiting.pop_front()
        {
            // There is room, and nobody else pushes.
            _ = self.out.push(crossing);
        }
        !self.waiting.is_empty() && !self.out.is_abandoned()
    }
}
