//! Encoding of ring messages for another node as link frames, and their decoding.

use std::borrow::Cow;
use std::sync::Arc;

use cluster_link::link::{
    DeliveryTag, LinkError, MessagePayload, PacketsPayload, Payload, Rpc, Target,
};
use store_model::{UnixMillis, WallClock};
use wire_message::{
    Expiry, Instant, Message, MessageRef, Provenance, PublisherId, Qos, ShardId, TopicRef,
};
use wire_mqtt::{PlainPublish, Version};

use crate::interface::{BatchBuffer, BatchOrigin, PublishBatch, PublishBatchRef, RingMessage};

/// Frame overhead beyond the client's data, not counting shared subscription groups.
const FRAME_OVERHEAD_BYTES: usize = 64;

impl RingMessage {
    /// Appends the frame payload for this entry to `out`.
    ///
    /// # Panics
    ///
    /// If the entry is of a kind that never leaves the process.
    pub fn write_frame(&self, clock: WallClock, now: Instant, out: &mut Vec<u8>) {
        let payload = match self {
            Self::NodeInterest(update) => Payload::Interest(update.shard, update.content.clone()),
            Self::Rpc(envelope) => {
                Payload::Rpc(envelope.address.shard, Cow::Borrowed(&envelope.rpc))
            }
            Self::Packets(packets) => Payload::Packets(packets.payload(clock)),
            Self::Publish(publish) => {
                let message = &publish.message;
                let groups = publish.picks.iter().flat_map(|picks| &picks.groups);
                Payload::Message(MessagePayload {
                    topic: message.topic().as_str().as_bytes(),
                    properties: message.properties(),
                    payload: message.payload(),
                    publisher: message.publisher().0,
                    expiry_s: message.expiry().remaining_s(now),
                    qos: message.qos().bits(),
                    retain: message.retain(),
                    plain: publish.plain,
                    groups: groups.map(|group| group.hash).collect(),
                    received_at: Some(clock.at(message.received_at()).0),
                    tag: publish.tag(),
                    // A client waits for the acknowledgement, unless the message is confirmed apart from it.
                    is_lazy_ack: !publish.urgent
                        || message.qos() == Qos::AtMostOnce
                        || publish.tag().is_some_and(|it| it.transmission.is_some()),
                    provenance: message.provenance().as_bytes(),
                })
            }
            Self::Handover(_)
            | Self::Backpressure(_)
            | Self::ExclusiveClaim(..)
            | Self::ExclusiveRelease(..)
            | Self::Barrier(_)
            | Self::StoredBarrier(_)
            | Self::StoredBarrierPassed(_)
            | Self::InterestAdd(..)
            | Self::InterestRemove(_)
            | Self::NodeReconnected(_)
            | Self::Presence(_)
            | Self::Publishes(_)
            | Self::RetainedBarrier(_)
            | Self::RetainedBarrierPassed(..)
            | Self::RetainedQuery(..)
            | Self::RetainedStore(..)
            | Self::RouteQuery(..)
            | Self::Stream(_)
            | Self::StoreBehind(_) => unreachable!("{self:?} stays in its process"),
        };
        payload.write(out);
    }

    /// Estimates the size that [`Self::write_frame`] appends for a message. Not an upper bound.
    pub(super) fn frame_bytes(&self) -> usize {
        let content = if let Self::Packets(packets) = self {
            packets.buffer.len()
        } else if let Self::Publish(publish) = self {
            // This covers the frame overhead too.
            return publish.message.cost_bytes();
        } else {
            0
        };
        content + FRAME_OVERHEAD_BYTES
    }

    /// Whether the entry is buffered for an unreachable node: a QoS 1 or 2 message, or the reply to a barrier.
    #[must_use]
    pub fn is_reliable(&self) -> bool {
        if let Self::Rpc(envelope) = self {
            return matches!(envelope.rpc, Rpc::BarrierAck(_));
        }
        self.qos() != Qos::AtMostOnce
    }

    /// The highest QoS among the entry's messages.
    pub(crate) fn qos(&self) -> Qos {
        if let Self::Packets(packets) = self {
            packets.qos_max
        } else if let Self::Publish(publish) = self {
            publish.message.qos()
        } else {
            Qos::AtMostOnce
        }
    }

    /// The number of the entry's QoS 1 and 2 messages.
    pub(crate) fn acknowledged_messages(&self) -> u64 {
        if let Self::Packets(packets) = self {
            packets
                .messages()
                .filter(|it| it.qos != Qos::AtMostOnce)
                .count() as u64
        } else {
            u64::from(self.qos() != Qos::AtMostOnce)
        }
    }

    /// The expiry of the entry's message.
    pub(crate) fn expiry(&self) -> Expiry {
        if let Self::Publish(publish) = self {
            publish.message.expiry()
        } else {
            Expiry::NEVER
        }
    }
}

impl PublishBatch {
    fn payload(&self, clock: WallClock) -> PacketsPayload<'_> {
        PacketsPayload {
            publisher: self.publisher.0,
            is_v5: self.version == Version::V5,
            bytes: self.buffer.packets(),
            received_at: Some(clock.at(self.received_at).0),
            is_lazy_ack: !self.is_awaited,
        }
    }

    /// Builds the same frame as [`RingMessage::write_frame`] in place, without copying the packets.
    pub(crate) fn into_frame(mut self, clock: WallClock) -> Vec<u8> {
        let buffer = core::mem::take(&mut self.buffer);
        buffer.into_frame(&self.payload(clock))
    }
}

fn publishes<'a>(packets: &PacketsPayload<'a>) -> impl Iterator<Item = PlainPublish<'a>> + use<'a> {
    let (version, mut rest) = (version(packets), packets.bytes);
    core::iter::from_fn(move || {
        let (plain, size) = PlainPublish::parse(rest, version)?;
        rest = &rest[size as usize..];
        Some(plain)
    })
}

/// Voids the QoS 0 publishes in a frame, because they may have been delivered already, \[v5 4.3.1\]. Returns their number.
///
/// A buffered frame must keep its length, so nothing is removed: the topic is zeroed, and the
/// receiver skips the packet as invalid.
pub(super) fn void_qos0_publishes(content: &mut [u8]) -> u64 {
    match Payload::read(content) {
        Ok(Some(Payload::Message(message))) if message.qos == 0 => {
            let is_wanted = message.plain || message.groups.iter().any(|hash| *hash != 0);
            change_message(content, |message| {
                message.plain = false;
                message.groups.fill(0);
            });
            u64::from(is_wanted)
        }
        Ok(Some(Payload::Packets(_))) => void_packets(content, Qos::AtMostOnce),
        _ => 0,
    }
}

/// Voids all publishes in a frame. A transmission still reaches its groups, for which the receiver fences it.
pub(super) fn void_publishes(content: &mut [u8]) {
    change_message(content, |message| message.plain = false);
    void_packets(content, Qos::ExactlyOnce);
}

/// Zeroes the topics of a frame's packets up to a QoS, and returns their number.
fn void_packets(content: &mut [u8], qos_max: Qos) -> u64 {
    let Ok(Some(Payload::Packets(packets))) = Payload::read(content) else {
        return 0;
    };
    let wanted = publishes(&packets).filter(|it| it.qos <= qos_max && !it.topic.starts_with(&[0]));
    let start = |topic: &[u8]| topic.as_ptr().addr() - content.as_ptr().addr();
    let topics: Vec<_> = wanted.map(|it| (start(it.topic), it.topic.len())).collect();
    for (start, length) in &topics {
        content[*start..][..*length].fill(0);
    }
    topics.len() as u64
}

/// Edits a frame's message in place. Does nothing if the encoded length would change.
pub(super) fn change_message(content: &mut [u8], change: impl FnOnce(&mut MessagePayload<'_>)) {
    let Ok(Some(Payload::Message(mut message))) = Payload::read(content) else {
        return;
    };
    change(&mut message);
    let mut changed = Vec::with_capacity(content.len());
    Payload::Message(message).write(&mut changed);
    if changed.len() == content.len() {
        content.copy_from_slice(&changed);
    }
}

/// When the sending node received a message.
fn origin_received_at(at: Option<u64>, clock: WallClock, now: Instant) -> Instant {
    at.map_or(now, |at| clock.instant(UnixMillis(at)))
}

const fn version(packets: &PacketsPayload<'_>) -> Version {
    if packets.is_v5 {
        Version::V5
    } else {
        Version::V311
    }
}

/// The decoded messages of a frame.
#[derive(Debug)]
pub(crate) enum DecodedPayload {
    /// An RPC, which must stay in order with the messages.
    Rpc(ShardId, Option<Box<Rpc>>),
    Message {
        message: Arc<Message>,
        /// Whether ordinary subscriptions get it.
        plain: bool,
        /// Shared subscriptions of which a member gets it.
        groups: Vec<u64>,
        /// The replicated sessions that get it.
        tag: Option<DeliveryTag>,
    },
    /// No messages, or a payload type unknown to this version.
    Nothing,
    Packets {
        packets: PublishBatch,
        /// Bytes already routed.
        done: usize,
    },
}

impl DecodedPayload {
    /// Leaves a transmission that `is_fenced` only to the ordinary subscriptions of clean sessions, which no retransmission reaches.
    pub(super) fn fence(mut self, is_fenced: impl FnOnce(DeliveryTag) -> bool) -> Self {
        if let Self::Message {
            groups,
            tag: Some(tag),
            ..
        } = &mut self
            && is_fenced(*tag)
        {
            if matches!(tag.target, Target::Partition(..)) {
                return Self::Nothing;
            }
            groups.clear();
            (tag.epochs, tag.transmission) = (tag.epochs.without_leaders(), None);
            tag.target = Target::Subscribers;
        }
        self
    }

    pub(crate) fn message(
        payload: MessagePayload<'_>,
        clock: WallClock,
        now: Instant,
    ) -> Result<Self, LinkError> {
        let topic =
            TopicRef::from_bytes_lenient(payload.topic).map_err(|_| LinkError::Malformed)?;
        let message = MessageRef {
            topic,
            payload: payload.payload,
            properties: payload.properties,
            qos: Qos::from_bits(payload.qos).ok_or(LinkError::Malformed)?,
            retain: payload.retain,
            expiry: Expiry::after(payload.expiry_s, now),
            received_at: origin_received_at(payload.received_at, clock, now),
            publisher: PublisherId(payload.publisher),
            provenance: Provenance::new(payload.provenance),
        };
        Ok(Self::Message {
            message: Arc::new(message.to_message().with_arrival(now)),
            plain: payload.plain,
            // Zero marks the group of a voided message.
            groups: payload.groups.into_iter().filter(|it| *it != 0).collect(),
            tag: payload.tag,
        })
    }

    pub(crate) fn packets(packets: &PublishBatchRef<'_>, done: usize) -> Self {
        let BatchOrigin {
            publisher,
            version,
            now,
            is_remote,
        } = packets.sender;
        let packets = PublishBatch {
            publisher,
            received_at: now,
            is_remote,
            version,
            // Unused: the batch is never forwarded to another node.
            qos_max: Qos::AtMostOnce,
            is_awaited: false,
            recipients: None,
            is_speculative: false,
            buffer: BatchBuffer::copied(packets.bytes),
        };
        Self::Packets { packets, done }
    }
}

/// Borrows the packets of a frame as a batch.
pub(super) fn packets<'a>(
    payload: &PacketsPayload<'a>,
    clock: WallClock,
    now: Instant,
) -> PublishBatchRef<'a> {
    let sender = BatchOrigin {
        publisher: PublisherId(payload.publisher),
        version: version(payload),
        now: origin_received_at(payload.received_at, clock, now),
        is_remote: true,
    };
    let bytes = payload.bytes;
    PublishBatchRef { sender, bytes }
}
