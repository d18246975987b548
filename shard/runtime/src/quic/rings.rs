//! Inter-shard rings for QUIC and datagram gateways.
//!
//! They are separate from the entry rings because datagrams can arrive faster than entries and may be dropped.

use std::collections::VecDeque;

use shard_engine::Handover;
use shard_quic::{DetachedConnection, EndpointMessage};

use super::QuicClient;
use crate::gateway::PeerMessage;
use crate::growing_ring::{Consumer, Producer, growing_ring};
use crate::limits::QUIC_RING_MESSAGES;

/// A message in a QUIC ring.
pub(crate) enum QuicRingMessage {
    /// A connection that moves to its home shard.
    Handover(Box<QuicTransfer>),
    /// About a peer of a datagram gateway.
    Gateway(Box<PeerMessage>),
    /// For the endpoint of the QUIC listener with this number.
    Endpoint(usize, EndpointMessage),
}

/// A QUIC client in transit between two shards.
pub(crate) struct QuicTransfer {
    pub(crate) handover: Handover,
    pub(crate) client: QuicClient,
    /// Its connection, unless that has ended.
    pub(crate) detached: Option<DetachedConnection>,
    pub(crate) unread: Vec<u8>,
}

/// One shard's ends of the two rings between it and another.
pub(crate) struct QuicRings {
    producer: Producer<QuicRingMessage>,
    pub(crate) consumer: Consumer<QuicRingMessage>,
    /// Messages that found the ring full and must not be dropped. There are at most a few per connection.
    overflow: VecDeque<QuicRingMessage>,
}

impl QuicRings {
    /// Creates the ends for two shards.
    pub(crate) fn pair() -> (Self, Self) {
        let (producer, other_consumer) = growing_ring(QUIC_RING_MESSAGES);
        let (other_producer, consumer) = growing_ring(QUIC_RING_MESSAGES);
        let end = |producer, consumer| Self {
            producer,
            consumer,
            overflow: VecDeque::new(),
        };
        (end(producer, consumer), end(other_producer, other_consumer))
    }

    /// Sends `message` in order, buffering it if the ring is full. Returns `false` if it was a datagram and was dropped
    /// instead.
    pub(crate) fn push(&mut self, message: QuicRingMessage) -> bool {
        let refused = if self.overflow.is_empty() {
            match self.producer.push(message) {
                Ok(()) => return true,
                Err(rtrb::PushError::Full(refused)) => refused,
            }
        } else {
            message
        };
        let may_be_dropped = match &refused {
            QuicRingMessage::Handover(_) => false,
            QuicRingMessage::Gateway(message) => message.may_be_dropped(),
            QuicRingMessage::Endpoint(_, message) => message.may_be_dropped(),
        };
        if may_be_dropped {
            return false;
        }
        self.overflow.push_back(refused);
        true
    }

    pub(crate) fn has_overflow(&self) -> bool {
        !self.overflow.is_empty()
    }

    /// Moves buffered messages into the ring. Returns whether a retry is needed.
    pub(crate) fn flush_overflow(&mut self) -> bool {
        while self.producer.slots() > 0
            && let Some(message) = self.overflow.pop_front()
        {
            // Cannot fail: a slot is free, and this is the only producer.
            _ = self.producer.push(message);
        }
        !self.overflow.is_empty() && !self.producer.is_abandoned()
    }
}
