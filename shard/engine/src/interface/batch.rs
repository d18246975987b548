//! Batches of raw PUBLISH packets for one destination: collected once, then read in place.

use cluster_link::link::PacketsFreight;
use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos, TopicRef, append};
use wire_mqtt::{RawPublish, Version};

/// Packets as they came, one after the other; at most [`crate::PACKETS_BYTES_MAX`], if there are several.
///
/// Before them is room for what a frame to another node begins with, so that they become one without being copied.
#[derive(Clone, Debug, Default)]
pub(crate) struct BatchBuffer(Vec<u8>);

impl BatchBuffer {
    /// A copy of packets.
    pub(crate) fn copied(packets: &[u8]) -> Self {
        let mut copy = Vec::with_capacity(PacketsFreight::ROOM + packets.len());
        copy.resize(PacketsFreight::ROOM, 0);
        append(&mut copy, packets);
        Self(copy)
    }

    /// The packets.
    pub(crate) fn packets(&self) -> &[u8] {
        self.0.get(PacketsFreight::ROOM..).unwrap_or_default()
    }

    /// Bytes of the packets.
    #[inline]
    pub(crate) const fn len(&self) -> usize {
        self.0.len().saturating_sub(PacketsFreight::ROOM)
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a packet.
    #[inline]
    pub(crate) fn push(&mut self, packet: &[u8]) {
        if self.0.is_empty() {
            let beside = PacketsFreight::ROOM + PacketsFreight::END;
            self.0.reserve(beside + packet.len());
            self.0.resize(PacketsFreight::ROOM, 0);
        }
        append(&mut self.0, packet);
    }

    /// All packets, none of which stay. Many take their memory with them, few are copied out of it.
    pub(crate) fn take(&mut self) -> Self {
        let room = self.0.capacity();
        if self.0.len() + PacketsFreight::END > room / 2 {
            return Self(core::mem::replace(&mut self.0, Vec::with_capacity(room)));
        }
        let mut few = Vec::with_capacity(self.0.len() + PacketsFreight::END);
        append(&mut few, &self.0);
        self.0.clear();
        Self(few)
    }

    /// The packets as a frame for another node, of which `freight` says the rest.
    pub(crate) fn into_frame(self, freight: &PacketsFreight<'_>) -> Vec<u8> {
        let mut frame = self.0;
        freight.frame(&mut frame);
        frame
    }
}

/// Simple publishes of one client, wherever they stand.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublishBatchRef<'a> {
    /// Who published them, and when.
    pub(crate) sender: BatchOrigin,
    /// The packets, one after the other.
    pub(crate) bytes: &'a [u8],
}

impl<'a> PublishBatchRef<'a> {
    /// When they came to this node.
    pub(crate) const fn arrived_at(&self, now: Instant) -> Instant {
        if self.sender.is_far {
            now
        } else {
            self.sender.now
        }
    }

    /// The packet that begins at byte `at`, and its parts.
    #[expect(clippy::inline_always, reason = "its result must stay in registers")]
    #[inline(always)]
    pub(crate) fn parse(&self, at: usize) -> Option<(RawPublish<'a>, &'a [u8])> {
        let rest = self.bytes.get(at..)?;
        let (plain, size) = RawPublish::parse(rest, self.sender.version)?;
        // Nodes send only plain packets this way: nobody has checked others.
        (plain.is_plain() || !self.sender.is_far).then(|| (plain, &rest[..size as usize]))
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

    /// The message of one of the packets; `None` if its topic is none, which the sender has seen to.
    pub(crate) fn checked(&self, plain: &RawPublish<'a>) -> Option<MessageRef<'a>> {
        let topic = TopicRef::from_bytes(plain.topic).ok()?;
        let BatchOrigin { publisher, now, .. } = self.sender;
        Some(usual_message(plain, topic, publisher, now))
    }
}

/// Who publishes, and when: the same for all packets of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchOrigin {
    pub(crate) publisher: PublisherId,
    pub(crate) version: Version,
    pub(crate) now: Instant,
    /// Whether that is the time of another node.
    pub(crate) is_far: bool,
}

impl BatchOrigin {
    pub(crate) const fn new(publisher: PublisherId, version: Version, now: Instant) -> Self {
        Self {
            publisher,
            version,
            now,
            is_far: false,
        }
    }
}

/// Where the first byte of a PUBLISH has its quality of service.
pub(crate) const QOS_BITS: u8 = 6;

/// Simple publishes of one client for the receiver's sessions, in order: without expiry and topic alias, and
/// for no shared subscription. Those for another node have neither RETAIN nor properties.
#[derive(Clone, Debug)]
pub struct PublishBatch {
    /// Who published them.
    pub publisher: PublisherId,
    /// When they came.
    pub received_at: Instant,
    /// Whether another node has received them, by its own clock.
    pub is_far: bool,
    /// The publisher's version.
    pub version: Version,
    /// The highest quality of service among them.
    pub qos_max: Qos,
    /// Whether somebody waits until the receiver has them.
    pub is_awaited: bool,
    /// Whether some were sent without knowing that they have a subscriber. The receiver counts those that have none as dropped.
    pub has_guess: bool,
    /// The packets.
    pub(crate) buffer: BatchBuffer,
}

impl PublishBatch {
    /// What is read of them.
    pub(crate) fn borrowed(&self) -> PublishBatchRef<'_> {
        let sender = BatchOrigin {
            publisher: self.publisher,
            version: self.version,
            now: self.received_at,
            is_far: self.is_far,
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
pub(crate) const fn usual_message<'a>(
    plain: &RawPublish<'a>,
    topic: TopicRef<'a>,
    publisher: PublisherId,
    received_at: Instant,
) -> MessageRef<'a> {
    MessageRef {
        topic,
        payload: plain.payload,
        properties: plain.properties,
        qos: plain.qos,
        retain: plain.retain,
        expiry: Expiry::NEVER,
        received_at,
        publisher,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_packets_take_their_memory_along_and_few_leave_it_for_the_next() {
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
