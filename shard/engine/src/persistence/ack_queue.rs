//! Packets that stand in line with their connection until what they promise is durable.

mod slots;

use std::collections::VecDeque;

use wire_message::Instant;
use wire_mqtt::PacketId;

use super::waiters::Watermarks;

/// The packets of one connection that wait, in order. What comes after one that waits waits too,
/// so that answers keep the order of what they answer.
///
/// Bounded by what the client may have open: its publishes by the Receive Maximum, its deliveries
/// by the window or, at quality of service 0, by the bytes that a client may leave unsent. Whoever has
/// [`LINE_PACKETS_MAX`] packets here all the same is not read.
#[derive(Debug)]
pub(crate) struct AckQueue {
    pub(crate) places: VecDeque<(Watermarks, QueuedPacket)>,
    pub(crate) bytes: VecDeque<u8>,
    /// Deliveries among them.
    publishes: u32,
    /// SUBACKs and UNSUBACKs among them.
    promises: u32,
    /// PUBACKs that share the place of another one.
    joined: usize,
    /// Since when the first one waits.
    pub(crate) since: Instant,
}

/// A packet in line.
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
