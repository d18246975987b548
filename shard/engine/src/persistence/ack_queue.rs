//! A connection's outgoing packets that wait until what they acknowledge is durable.

use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::{PLAIN_ACK_BYTES, PacketId};

use super::waiters::Watermarks;
use crate::limits::LINE_PACKETS_MAX;

/// The packets of one connection that wait, in order. What comes after one that waits waits too,
/// so that answers keep the order of what they answer.
///
/// Bounded by what the client may have open: its publishes by the Receive Maximum, its deliveries
/// by the window or, at quality of service 0, by the bytes that a client may leave unsent. Whoever has
/// [`LINE_PACKETS_MAX`] packets here all the same is not read.
#[derive(Debug)]
pub(crate) struct AckQueue {
    packets: VecDeque<(Watermarks, QueuedPacket)>,
    bytes: VecDeque<u8>,
    /// Deliveries among them.
    publishes: u32,
    /// SUBACKs and UNSUBACKs among them.
    promises: u32,
    /// PUBACKs that share the place of another one.
    joined: usize,
    /// Since when the first one waits.
    since: Instant,
}

/// A packet in an [`AckQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuedPacket {
    /// An encoded packet of so many bytes.
    Bytes(u32),
    /// CONNACK, of so many bytes: deliveries may follow.
    Connack(u32),
    /// SUBACK or UNSUBACK, of so many bytes: retained messages come after it.
    Promise(u32),
    /// PUBACK of so many bytes; if it is a promise, for this packet id.
    Puback(Option<PacketId>, u32),
    /// So many PUBACKs of four bytes that are promises, and wait for the same.
    Pubacks(u32),
    /// PUBLISH of quality of service 0, of so many bytes.
    Once(u32),
    /// PUBLISH of the delivery that is in flight under this packet id.
    Publish(PacketId),
}

/// The first byte of a PUBACK.
const PUBACK: u8 = 0x40;

impl AckQueue {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            packets: VecDeque::new(),
            bytes: VecDeque::new(),
            publishes: 0,
            promises: 0,
            joined: 0,
            since: now,
        }
    }

    pub(crate) fn push(&mut self, waits: Watermarks, packet: QueuedPacket, bytes: &[u8]) {
        let is_delivery = matches!(packet, QueuedPacket::Once(_) | QueuedPacket::Publish(_));
        self.publishes += u32::from(is_delivery);
        self.promises += u32::from(matches!(packet, QueuedPacket::Promise(_)));
        self.packets.push_back((waits, packet));
        self.bytes.extend(bytes);
    }

    /// Puts a PUBACK of success to the last one, if that waits for the same; false if it needs a place of its own.
    pub(crate) fn join(&mut self, waits: &Watermarks, id: PacketId) -> bool {
        let Some((last, packet)) = self.packets.back_mut() else {
            return false;
        };
        let count = match packet {
            QueuedPacket::Puback(Some(_), PLAIN_ACK_BYTES) => 1,
            QueuedPacket::Pubacks(count) => *count,
            QueuedPacket::Bytes(_)
            | QueuedPacket::Connack(_)
            | QueuedPacket::Once(_)
            | QueuedPacket::Promise(_)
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

    /// The packets whose PUBACKs stand here; `None` if anything else does.
    pub(crate) fn promised(&self) -> Option<Vec<PacketId>> {
        let (mut ids, mut at) = (Vec::new(), 0);
        for (_, packet) in &self.packets {
            let bytes = match packet {
                QueuedPacket::Puback(Some(id), bytes) => {
                    ids.push(*id);
                    *bytes
                }
                QueuedPacket::Pubacks(count) => {
                    let bytes = count * PLAIN_ACK_BYTES;
                    for ack in (at..at + bytes as usize).step_by(PLAIN_ACK_BYTES as usize) {
                        let id = [self.bytes[ack + 2], self.bytes[ack + 3]];
                        ids.extend(PacketId::new(u16::from_be_bytes(id)));
                    }
                    bytes
                }
                QueuedPacket::Bytes(_)
                | QueuedPacket::Connack(_)
                | QueuedPacket::Once(_)
                | QueuedPacket::Promise(_)
                | QueuedPacket::Puback(None, _)
                | QueuedPacket::Publish(_) => return None,
            };
            at += bytes as usize;
        }
        Some(ids)
    }

    /// What the first packet waits for.
    pub(crate) fn front(&self) -> Option<&Watermarks> {
        self.packets.front().map(|(waits, _)| waits)
    }

    /// Since when it waits.
    pub(crate) const fn since(&self) -> Instant {
        self.since
    }

    pub(crate) const fn restart(&mut self, now: Instant) {
        self.since = now;
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the client is not to add to it.
    pub(crate) fn is_full(&self) -> bool {
        self.packets.len() + self.joined >= LINE_PACKETS_MAX
    }

    /// Whether deliveries wait, behind which others must stand.
    pub(crate) const fn delivers(&self) -> bool {
        self.publishes > 0
    }

    /// Whether a SUBACK waits, before which no retained message may come.
    pub(crate) const fn promises(&self) -> bool {
        self.promises > 0
    }

    /// Takes the first packet out, its bytes into `bytes`.
    pub(crate) fn pop(&mut self, bytes: &mut Vec<u8>) -> Option<QueuedPacket> {
        let (_, packet) = self.packets.pop_front()?;
        let length = match packet {
            QueuedPacket::Bytes(length)
            | QueuedPacket::Connack(length)
            | QueuedPacket::Puback(_, length) => length,
            QueuedPacket::Promise(length) => {
                self.promises -= 1;
                length
            }
            QueuedPacket::Once(length) => {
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
