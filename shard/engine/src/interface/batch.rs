//! Batches of raw PUBLISH packets for one destination: collected once, then read in place.
//!
//! A *simple publish* is one that the fast path forwards undecoded. A *plain* packet also has neither RETAIN nor properties.

use cluster_link::link::PacketsPayload;
use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicRef, append};
use wire_mqtt::{RawPublish, Version};

use super::GroupPick;

/// Concatenated raw packets. Only a single packet may exceed [`crate::PACKETS_BYTES_MAX`].
///
/// The buffer starts with headroom for a cluster frame header, so that it can become a frame
/// without a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchBuffer(Vec<u8>);

impl BatchBuffer {
    /// A copy of packets.
    pub(crate) fn copied(packets: &[u8]) -> Self {
        let mut copy = Vec::with_capacity(PacketsPayload::ROOM + packets.len());
        copy.resize(PacketsPayload::ROOM, 0);
        append(&mut copy, packets);
        Self(copy)
    }

    pub(crate) fn packets(&self) -> &[u8] {
        self.0.get(PacketsPayload::ROOM..).unwrap_or_default()
    }

    /// The total size of the packets in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.0.len().saturating_sub(PacketsPayload::ROOM)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, packet: &[u8]) {
        if self.0.is_empty() {
            let overhead = PacketsPayload::ROOM + PacketsPayload::END;
            self.0.reserve(overhead + packet.len());
            self.0.resize(PacketsPayload::ROOM, 0);
        }
        append(&mut self.0, packet);
    }

    /// Takes all packets. Moves the allocation if it is more than half full, and copies otherwise.
    pub(crate) fn take(&mut self) -> Self {
        let room = self.0.capacity();
        if self.0.len() + PacketsPayload::END > room / 2 {
            return Self(core::mem::replace(&mut self.0, Vec::with_capacity(room)));
        }
        let mut few = Vec::with_capacity(self.0.len() + PacketsPayload::END);
        append(&mut few, &self.0);
        self.0.clear();
        Self(few)
    }

    /// Converts the buffer into a cluster frame with the given header.
    pub(crate) fn into_frame(self, header: &PacketsPayload<'_>) -> Vec<u8> {
        let mut frame = self.0;
        header.frame(&mut frame);
        frame
    }
}

/// A borrowed batch of one client's simple publishes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublishBatchRef<'a> {
    /// The publisher and the receive time.
    pub(crate) sender: BatchOrigin,
    /// The concatenated packets.
    pub(crate) bytes: &'a [u8],
}

impl<'a> PublishBatchRef<'a> {
    /// When the batch arrived on this node.
    pub(crate) const fn arrived_at(&self, now: Instant) -> Instant {
        if self.sender.is_remote {
            now
        } else {
            self.sender.now
        }
    }

    /// Whether the batch has waited so long that expiry intervals have changed, \[v5 3.3.2-6\].
    pub(crate) fn has_aged(&self, now: Instant) -> bool {
        now.since(self.sender.now).as_millis() >= 999
    }

    /// Parses the packet at byte offset `at`, and also returns its raw bytes.
    pub(crate) fn parse(&self, at: usize) -> Option<(RawPublish<'a>, &'a [u8])> {
        let rest = self.bytes.get(at..)?;
        let (plain, size) = RawPublish::parse(rest, self.sender.version)?;
        // Other nodes batch only plain packets. Anything else from them has not been validated.
        (plain.is_plain() || !self.sender.is_remote).then(|| (plain, &rest[..size as usize]))
    }

    /// Each packet's message.
    pub(crate) fn messages(self) -> impl Iterator<Item = MessageRef<'a>> {
        let mut at = 0;
        core::iter::from_fn(move || {
            let (plain, packet) = self.parse(at)?;
            at += packet.len();
            Some(self.checked(&plain))
        })
        .flatten()
    }

    /// The message of a packet, or `None` if the topic is invalid, which the sender has already
    /// ruled out.
    pub(crate) fn checked(&self, plain: &RawPublish<'a>) -> Option<MessageRef<'a>> {
        let topic = TopicRef::from_bytes_lenient(plain.topic).ok()?;
        let BatchOrigin { publisher, now, .. } = self.sender;
        Some(simple_message(plain, topic, publisher, now))
    }
}

/// The publisher and receive time that all packets of a batch share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchOrigin {
    pub(crate) publisher: PublisherId,
    pub(crate) version: Version,
    pub(crate) now: Instant,
    /// Whether `now` comes from another node's clock.
    pub(crate) is_remote: bool,
}

impl BatchOrigin {
    pub(crate) const fn new(publisher: PublisherId, version: Version, now: Instant) -> Self {
        Self {
            publisher,
            version,
            now,
            is_remote: false,
        }
    }
}

/// The QoS mask for the first byte of a PUBLISH.
pub(crate) const QOS_BITS: u8 = 6;

/// The identifier of the Message Expiry Interval property.
pub(crate) const EXPIRY_PROPERTY: u8 = 0x02;

/// Splits a leading expiry interval, in seconds, from encoded properties.
pub(crate) const fn split_expiry(properties: &[u8]) -> (Option<u32>, &[u8]) {
    match properties.split_first_chunk::<5>() {
        Some(([EXPIRY_PROPERTY, interval @ ..], rest)) => {
            (Some(u32::from_be_bytes(*interval)), rest)
        }
        _ => (None, properties),
    }
}

/// Publishes of one client for the receiver's sessions, in order. They have no topic alias, and an expiry interval only as
/// their first property. Those for another node have neither RETAIN nor properties.
#[derive(Clone, Debug)]
pub struct PublishBatch {
    /// The publisher.
    pub publisher: PublisherId,
    /// When the packets were received.
    pub received_at: Instant,
    /// Whether another node received them. If so, `received_at` comes from its clock.
    pub is_remote: bool,
    /// The publisher's version.
    pub version: Version,
    /// The highest QoS in the batch.
    pub qos_max: Qos,
    /// Whether an acknowledgement waits for the receiver to confirm the batch.
    pub is_awaited: bool,
    /// Whether some were sent without knowing that they have a subscriber. The receiver counts those that have none as dropped.
    pub is_speculative: bool,
    /// The packets.
    pub(crate) buffer: BatchBuffer,
    /// Set if the messages were routed one by one. They then have one topic.
    pub(crate) recipients: Option<Box<Recipients>>,
}

/// The sessions of the receiving shard that a batch is for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recipients {
    /// Whether non-shared subscriptions get the messages.
    pub(crate) plain: bool,
    /// Whether they may include stored sessions, so that the sender needs a durability notification.
    pub(crate) stored: bool,
    /// The shared subscriptions for which the receiver picks one member each.
    pub(crate) picks: Vec<GroupPick>,
    /// For each pick, the offset of its packet in the batch.
    pub(crate) offsets: Vec<u32>,
}

impl Recipients {
    /// Room for the picks of a usual run, which would otherwise be moved twice as they grow.
    pub(crate) fn boxed() -> Box<Self> {
        Box::new(Self {
            picks: Vec::with_capacity(16),
            offsets: Vec::with_capacity(16),
            ..Self::default()
        })
    }
}

impl PublishBatch {
    /// Borrows the batch.
    pub(crate) fn borrowed(&self) -> PublishBatchRef<'_> {
        let sender = BatchOrigin {
            publisher: self.publisher,
            version: self.version,
            now: self.received_at,
            is_remote: self.is_remote,
        };
        let bytes = self.buffer.packets();
        PublishBatchRef { sender, bytes }
    }

    /// Each packet's message.
    pub fn messages(&self) -> impl Iterator<Item = MessageRef<'_>> {
        self.borrowed().messages()
    }
}

/// The message of a simple publish.
pub(crate) fn simple_message<'a>(
    plain: &RawPublish<'a>,
    topic: TopicRef<'a>,
    publisher: PublisherId,
    received_at: Instant,
) -> MessageRef<'a> {
    let (interval_s, properties) = split_expiry(plain.properties);
    MessageRef {
        topic,
        payload: plain.payload,
        properties,
        qos: plain.qos,
        retain: plain.retain,
        expiry: Expiry::after(interval_s, received_at),
        received_at,
        publisher,
        provenance: Provenance::NONE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn take_moves_a_large_batch_and_copies_a_small_one() {
        let mut collected = BatchBuffer::default();
        for count in [50, 100, 1, 100] {
            assert!(collected.is_empty() && collected.packets().is_empty());
            (0..count).for_each(|_| collected.push(&[7; 30]));
            let (memory, room) = (collected.0.as_ptr(), collected.0.capacity());
            let taken = collected.take();
            assert_eq!(
                (taken.packets(), taken.len()),
                (&[7; 3000][..count * 30], count * 30)
            );
            assert_eq!(taken.0.as_ptr() == memory, count > 1, "{count} packets");
            assert_eq!(collected.0.capacity(), room, "the next ones need as much");
        }
    }
}
