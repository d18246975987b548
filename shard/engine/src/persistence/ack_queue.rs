//! A connection's outgoing packets that wait until what they acknowledge is durable.

use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::{PLAIN_ACK_BYTES, PacketId};

use super::waiters::Watermarks;
use crate::limits::ACK_QUEUE_PACKETS_MAX;

/// A connection's packets that wait for durability. Later packets queue behind them, so that
/// acknowledgements keep the order of their requests.
///
/// Bounded by flow control: the Receive Maximum for publishes, the in-flight window for deliveries,
/// and the unsent byte limit for QoS 0. At [`ACK_QUEUE_PACKETS_MAX`] packets, reading from the client
/// pauses.
#[derive(Debug)]
pub(crate) struct AckQueue {
    packets: VecDeque<(Watermarks, QueuedPacket)>,
    bytes: VecDeque<u8>,
    /// The number of queued deliveries.
    publishes: u32,
    /// The number of queued SUBACKs and UNSUBACKs.
    subscription_acks: u32,
    /// The number of PUBACKs coalesced into an earlier entry.
    joined: usize,
    /// When the front packet began to wait.
    since: Instant,
    /// Whether the front packet, a CONNACK, waits for the automatic subscriptions.
    is_held: bool,
}

/// A packet in an [`AckQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuedPacket {
    /// An encoded packet, with its length.
    Bytes(u32),
    /// A CONNACK, with its length. Deliveries may start after it.
    Connack(u32),
    /// A SUBACK or UNSUBACK, with its length. Retained messages must follow it.
    SubscriptionAck(u32),
    /// A PUBACK, with its length.
    Puback(u32),
    /// A number of four-byte PUBACKs that wait for the same watermarks.
    Pubacks(u32),
    /// A QoS 0 PUBLISH, with its length.
    Qos0(u32),
    /// PUBLISH of the delivery that is in flight under this packet id.
    Publish(PacketId),
}

/// The first byte of a PUBACK.
const PUBACK: u8 = 0x40;

impl AckQueue {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            // It is made for a packet, and growing from nothing costs more than allocating.
            packets: VecDeque::with_capacity(4),
            bytes: VecDeque::with_capacity(2 * PLAIN_ACK_BYTES as usize),
            publishes: 0,
            subscription_acks: 0,
            joined: 0,
            since: now,
            is_held: false,
        }
    }

    pub(crate) const fn hold(&mut self) {
        self.is_held = true;
    }

    pub(crate) const fn is_held(&self) -> bool {
        self.is_held
    }

    /// Ends the hold. The front packet then also waits for `waits`.
    pub(crate) fn release(&mut self, waits: &Watermarks) {
        self.is_held = false;
        if let Some((front, _)) = self.packets.front_mut() {
            front.join(waits);
        }
    }

    pub(crate) fn push(&mut self, waits: Watermarks, packet: QueuedPacket, bytes: &[u8]) {
        let is_delivery = matches!(packet, QueuedPacket::Qos0(_) | QueuedPacket::Publish(_));
        self.publishes += u32::from(is_delivery);
        self.subscription_acks += u32::from(matches!(packet, QueuedPacket::SubscriptionAck(_)));
        self.packets.push_back((waits, packet));
        self.bytes.extend(bytes);
    }

    /// Coalesces a successful PUBACK with the last entry, if that is a PUBACK with the same
    /// watermarks. Returns false otherwise.
    pub(crate) fn join(&mut self, waits: &Watermarks, id: PacketId) -> bool {
        let Some((last, packet)) = self.packets.back_mut() else {
            return false;
        };
        let count = match packet {
            QueuedPacket::Puback(PLAIN_ACK_BYTES) => 1,
            QueuedPacket::Pubacks(count) => *count,
            QueuedPacket::Bytes(_)
            | QueuedPacket::Connack(_)
            | QueuedPacket::Qos0(_)
            | QueuedPacket::SubscriptionAck(_)
            | QueuedPacket::Puback(..)
            | QueuedPacket::Publish(_) => return false,
        };
        if last != waits {
            return false;
        }
        *packet = QueuedPacket::Pubacks(count + 1);
        self.joined += 1;
        let [high, low] = id.value().to_be_bytes();
        self.bytes.extend(&[PUBACK, 2, high, low]);
        true
    }

    /// What the first packet waits for.
    pub(crate) fn front(&self) -> Option<&Watermarks> {
        self.packets.front().map(|(waits, _)| waits)
    }

    /// When the front packet began to wait.
    pub(crate) const fn since(&self) -> Instant {
        self.since
    }

    pub(crate) const fn restart(&mut self, now: Instant) {
        self.since = now;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether reading from the client must pause.
    pub(crate) fn is_full(&self) -> bool {
        self.room() == 0
    }

    /// The number of packets that can be added before the queue is full.
    pub(crate) fn room(&self) -> usize {
        ACK_QUEUE_PACKETS_MAX.saturating_sub(self.packets.len() + self.joined)
    }

    /// Whether a delivery is in the ack queue, so that later ones must queue behind it.
    pub(crate) const fn has_delivery(&self) -> bool {
        self.publishes > 0
    }

    /// Whether a SUBACK or UNSUBACK is queued, which retained messages must not overtake.
    pub(crate) const fn has_subscription_ack(&self) -> bool {
        self.subscription_acks > 0
    }

    /// Removes the front packet and appends its encoding to `bytes`.
    pub(crate) fn pop(&mut self, bytes: &mut Vec<u8>) -> Option<QueuedPacket> {
        let (_, packet) = self.packets.pop_front()?;
        let length = match packet {
            QueuedPacket::Bytes(length)
            | QueuedPacket::Connack(length)
            | QueuedPacket::Puback(length) => length,
            QueuedPacket::SubscriptionAck(length) => {
                self.subscription_acks -= 1;
                length
            }
            QueuedPacket::Qos0(length) => {
                self.publishes -= 1;
                length
            }
            QueuedPacket::Publish(_) => {
                self.publishes -= 1;
                0
            }
            QueuedPacket::Pubacks(count) => {
                self.joined -= count as usize - 1;
                count * PLAIN_ACK_BYTES
            }
        };
        let (front, back) = self.bytes.as_slices();
        let length = length as usize;
        let split = length.min(front.len());
        bytes.extend_from_slice(&front[..split]);
        bytes.extend_from_slice(&back[..length - split]);
        self.bytes.drain(..length);
        Some(packet)
    }
}
