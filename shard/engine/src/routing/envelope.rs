//! A message during fan-out: encoded once per form, copied at most once.

use std::sync::Arc;

use cluster_link::link::DeliveryTag;
use shard_session::Delivery;
use store_model::{Number, StoredReceipt};
use wire_message::{Instant, Message, MessageRef, Qos, TopicRef};
use wire_mqtt::forward::Form;
use wire_mqtt::{PacketId, Version, forward};

use crate::interface::DedupTag;
use crate::key::ConnectionKey;
use crate::limits::SHARED_PAYLOAD_MIN;

/// The number of cached encodings: MQTT 5 or 3, times QoS, times RETAIN.
const FORMS: usize = 12;

/// A message being delivered, with its cached encodings.
#[derive(Debug)]
pub(crate) struct Envelope<'a> {
    message: MessageRef<'a>,
    owned: Option<Arc<Message>>,
    /// By version, quality of service and RETAIN; empty ones have no bytes.
    forms: [Encoded; FORMS],
    expiry_remaining_s: Option<u32>,
    /// The deduplication tag of a QoS 2 message that must not be stored twice.
    pub(crate) dedup: Option<Box<DedupTag>>,
    /// Restricts delivery to the sessions of some leader epochs.
    pub(crate) tag: Option<DeliveryTag>,
    /// The outbox record that is being forwarded.
    pub(crate) outbox_record: Option<Number>,
    /// Whether a client waits for durability.
    pub(crate) is_urgent: bool,
    /// That client's connection, if the message is its own PUBLISH or a rule's output for it.
    pub(crate) waiting_publisher: Option<ConnectionKey>,
    /// Whether the broker has yet to accept the message, so that the disk budget applies.
    pub(crate) is_new: bool,
    /// The PUBLISH as received, if other shards are to get that in a batch instead of a shared message.
    pub(crate) packet: Option<(&'a [u8], Version)>,
    /// When the message came to this node.
    arrived_at: Instant,
}

/// An encoded PUBLISH in the output's bytes; without its payload if that is shared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoded {
    pub(crate) start: u32,
    pub(crate) end: u32,
    /// The offset of the packet ID, or 0 if there is none.
    packet_id_at: u32,
    /// Bytes of the whole packet.
    pub(crate) packet_bytes: u32,
}

/// The options of a delivery that differ by subscriber.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryOptions<'a> {
    pub(crate) qos: Qos,
    pub(crate) retain: bool,
    /// Identifiers of the subscriptions that matched.
    pub(crate) ids: &'a [u32],
    /// The shared subscription that the message came through.
    pub(crate) group: Option<u32>,
    /// The hash of its group and filter; 0: none.
    pub(crate) group_hash: u64,
}

impl<'a> DeliveryOptions<'a> {
    /// The options of a non-shared delivery with the subscription identifiers `ids`.
    pub(crate) fn of(delivery: &Delivery, ids: &'a [u32]) -> Self {
        Self {
            qos: delivery.qos(),
            retain: delivery.retain(),
            ids,
            group: None,
            group_hash: 0,
        }
    }

    /// The delivery for a window or queue.
    pub(crate) fn delivery(&self, envelope: &mut Envelope<'_>) -> Delivery {
        let message = envelope.owned().clone();
        let delivery =
            Delivery::new(message, self.qos, self.retain).with_subscription_ids(self.ids);
        match self.group {
            Some(group) => delivery.with_group(group),
            None => delivery,
        }
    }
}

impl<'a> Envelope<'a> {
    /// Wraps a message that borrows from its packet.
    pub(crate) fn borrowed(message: MessageRef<'a>, now: Instant) -> Self {
        let expiry_remaining_s = message.expiry.remaining_s(now);
        Self {
            message,
            owned: None,
            forms: [Encoded::EMPTY; FORMS],
            expiry_remaining_s,
            dedup: None,
            tag: None,
            outbox_record: None,
            is_urgent: false,
            waiting_publisher: None,
            is_new: false,
            packet: None,
            arrived_at: message.received_at,
        }
    }

    /// Sets the local arrival time of a message from another node.
    pub(crate) const fn arrived(mut self, at: Instant) -> Self {
        self.arrived_at = at;
        self
    }

    /// Wraps a reference-counted message.
    pub(crate) fn shared(message: &'a Arc<Message>, now: Instant) -> Self {
        Self {
            owned: Some(Arc::clone(message)),
            ..Self::borrowed((**message).as_ref(), now)
        }
    }

    pub(crate) const fn message(&self) -> &MessageRef<'a> {
        &self.message
    }

    /// Whether an acknowledgement waits for the message.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_urgent && self.message.qos != Qos::AtMostOnce
    }

    /// The dedup records of attempts before a crash.
    pub(crate) fn earlier_records(&self) -> &[StoredReceipt] {
        self.dedup
            .as_ref()
            .map_or(&[], |dedup| &dedup.earlier_records)
    }

    /// The owned message, copied on the first call only.
    pub(crate) fn owned(&mut self) -> &Arc<Message> {
        self.owned.get_or_insert_with(|| {
            Arc::new(self.message.to_message().with_arrival(self.arrived_at))
        })
    }

    /// Whether the payload is sent by reference instead of being copied.
    pub(crate) const fn has_shared_payload(&self) -> bool {
        self.message.payload.len() >= SHARED_PAYLOAD_MIN
    }

    /// The packet for receivers of `version` with these `options`, encoded on the first call only.
    pub(crate) fn encoded(
        &mut self,
        version: Version,
        options: &DeliveryOptions<'_>,
        bytes: &mut Vec<u8>,
    ) -> Encoded {
        if !options.ids.is_empty() && version == Version::V5 {
            return self.encode(&self.form(version, options), 0, bytes);
        }
        let number = usize::from(version == Version::V5) * 6
            + usize::from(options.qos.bits()) * 2
            + usize::from(options.retain);
        if self.forms[number].packet_bytes > 0 {
            return self.forms[number];
        }
        let encoded = self.encode(&self.form(version, options), 0, bytes);
        self.forms[number] = encoded;
        encoded
    }

    /// Encodes without caching, as needed for topic aliases, retransmissions and mount points.
    /// Strips the first `mount` bytes of the topic if a valid topic remains.
    pub(crate) fn encode(&self, form: &Form<'_>, mount: usize, bytes: &mut Vec<u8>) -> Encoded {
        let start = index(bytes.len());
        let mut message = self.message;
        let inner = message.topic.as_str().get(mount..).unwrap_or_default();
        if mount > 0
            && let Ok(topic) = TopicRef::new(inner)
        {
            message.topic = topic;
        }
        let forwarded = if self.has_shared_payload() {
            forward::encode_head(bytes, &message, form)
        } else {
            forward::encode(bytes, &message, form)
        };
        Encoded {
            start,
            end: index(bytes.len()),
            packet_id_at: forwarded.packet_id_at.unwrap_or(0),
            packet_bytes: forwarded.head + index(self.message.payload.len()),
        }
    }

    /// The form for a receiver, without packet id, alias and DUP.
    pub(crate) fn form<'f>(&self, version: Version, options: &DeliveryOptions<'f>) -> Form<'f> {
        Form {
            retain: options.retain,
            subscription_ids: options.ids,
            expiry_remaining_s: self.expiry_remaining_s,
            ..Form::new(version, options.qos)
        }
    }
}

impl Encoded {
    const EMPTY: Self = Self {
        start: 0,
        end: 0,
        packet_id_at: 0,
        packet_bytes: 0,
    };

    /// The offset and packet ID for the driver to patch in.
    pub(crate) fn patch(&self, id: Option<PacketId>) -> Option<(u32, PacketId)> {
        id.map(|id| (self.packet_id_at, id))
    }
}

/// Converts a byte offset or length to `u32`.
#[expect(
    clippy::cast_possible_truncation,
    reason = "`try_from` takes three times the instructions"
)]
pub(crate) fn index(position: usize) -> u32 {
    assert!(
        position >> u32::BITS == 0,
        "one call of the engine makes less than 4 GiB of output"
    );
    position as u32
}
