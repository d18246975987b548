//! The published message.

use crate::topic_name::trusted;
use crate::{Expiry, Instant, Provenance, Qos, TopicRef, append};

/// Identifies a message's publisher, for No Local and for ordering.
///
/// A hash of the client ID. [`PublisherId::BROKER`] stands for the broker
/// itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PublisherId(pub u64);

impl PublisherId {
    /// The broker itself: `$SYS` topics and publishes from the control plane.
    pub const BROKER: Self = Self(0);

    /// The ID of its message with this serial number.
    #[must_use]
    pub const fn message_id(self, serial: u64) -> u128 {
        (self.0 as u128) << 64 | serial as u128
    }
}

/// A message whose parts are borrowed: from the packet it came in, or from a [`Message`].
///
/// `properties` are the PUBLISH properties that travel with the message to its receivers (payload
/// format, content type, response topic, correlation data, user properties), already encoded for
/// MQTT 5.0 without their length, in the publisher's order. Message expiry, topic alias and
/// subscription identifiers are not among them: each hop writes its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageRef<'a> {
    /// The topic.
    pub topic: TopicRef<'a>,
    /// The payload.
    pub payload: &'a [u8],
    /// Encoded properties to forward, without their length.
    pub properties: &'a [u8],
    /// As published; a delivery may lower it.
    pub qos: Qos,
    /// The RETAIN flag as published.
    pub retain: bool,
    /// When the message expires.
    pub expiry: Expiry,
    /// When the broker received it; in a cluster by the clock of the node that did.
    pub received_at: Instant,
    /// The publisher.
    pub publisher: PublisherId,
    /// Its serial number and the publisher's names, as far as they are recorded.
    pub provenance: Provenance<'a>,
}

impl MessageRef<'_> {
    /// The ID that rules see, if the message has a serial number.
    #[must_use]
    pub fn id(&self) -> Option<u128> {
        let serial = self.provenance.serial()?;
        Some(self.publisher.message_id(serial.value()))
    }

    /// The [`Message::cost_bytes`] of an owned copy.
    #[must_use]
    pub fn cost_bytes(&self) -> usize {
        let body = self.topic.as_str().len() + self.properties.len() + self.payload.len();
        size_of::<Message>() + body
    }

    /// An owned copy, two allocations.
    #[must_use]
    pub fn to_message(&self) -> Message {
        let topic = self.topic.as_str().as_bytes();
        let provenance = self.provenance.as_bytes();
        let content_bytes = topic.len() + self.properties.len() + self.payload.len();
        let mut body = Vec::with_capacity(content_bytes + provenance.len());
        body.extend_from_slice(topic);
        body.extend_from_slice(self.properties);
        append(&mut body, self.payload);
        if !provenance.is_empty() {
            body.extend_from_slice(provenance);
        }
        Message {
            topic_bytes: u32_len(topic.len()),
            properties_bytes: u32_len(self.properties.len()),
            content_bytes: u32_len(content_bytes),
            body: body.into_boxed_slice(),
            qos: self.qos,
            retain: self.retain,
            expiry: self.expiry,
            received_at: self.received_at,
            arrived_at: self.received_at,
            publisher: self.publisher,
        }
    }
}

/// A published message, immutable; shards and queues share it behind an `Arc`.
///
/// Topic, properties, payload and provenance share one allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    body: Box<[u8]>,
    topic_bytes: u32,
    properties_bytes: u32,
    /// The size of the body before the provenance.
    content_bytes: u32,
    expiry: Expiry,
    received_at: Instant,
    arrived_at: Instant,
    publisher: PublisherId,
    qos: Qos,
    retain: bool,
}

#[expect(
    clippy::indexing_slicing,
    reason = "the lengths are those of parts of the body"
)]
impl Message {
    /// The message, borrowed.
    #[must_use]
    pub fn as_ref(&self) -> MessageRef<'_> {
        MessageRef {
            topic: self.topic(),
            payload: self.payload(),
            properties: self.properties(),
            qos: self.qos,
            retain: self.retain,
            expiry: self.expiry,
            received_at: self.received_at,
            publisher: self.publisher,
            provenance: self.provenance(),
        }
    }

    /// The topic.
    ///
    /// # Panics
    ///
    /// Never: a message is made from a checked topic.
    #[must_use]
    pub fn topic(&self) -> TopicRef<'_> {
        let text = core::str::from_utf8(self.topic_bytes());
        trusted(text.expect("a message is made from a checked topic"))
    }

    /// The topic as bytes, which sort as its text does. Unlike [`Self::topic`], this does not read them.
    #[must_use]
    pub fn topic_bytes(&self) -> &[u8] {
        &self.body[..self.topic_bytes as usize]
    }

    /// Encoded properties to forward; see [`MessageRef::properties`].
    #[must_use]
    pub fn properties(&self) -> &[u8] {
        let start = self.topic_bytes as usize;
        &self.body[start..start + self.properties_bytes as usize]
    }

    /// The payload.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.body[(self.topic_bytes + self.properties_bytes) as usize..self.content_bytes as usize]
    }

    /// See [`MessageRef::provenance`].
    #[must_use]
    pub fn provenance(&self) -> Provenance<'_> {
        Provenance(&self.body[self.content_bytes as usize..])
    }

    /// Quality of service as published.
    #[must_use]
    pub const fn qos(&self) -> Qos {
        self.qos
    }

    /// The RETAIN flag as published.
    #[must_use]
    pub const fn retain(&self) -> bool {
        self.retain
    }

    /// When the message expires.
    #[must_use]
    pub const fn expiry(&self) -> Expiry {
        self.expiry
    }

    /// When the broker received it; see [`MessageRef::received_at`].
    #[must_use]
    pub const fn received_at(&self) -> Instant {
        self.received_at
    }

    /// When the message reached this node, by the local clock. Queueing time is measured from it.
    #[must_use]
    pub const fn arrived_at(&self) -> Instant {
        self.arrived_at
    }

    /// Sets the local arrival time of a message forwarded by another node.
    #[must_use]
    pub const fn with_arrival(mut self, at: Instant) -> Self {
        self.arrived_at = at;
        self
    }

    /// The publisher.
    #[must_use]
    pub const fn publisher(&self) -> PublisherId {
        self.publisher
    }

    /// Bytes of memory the message holds, without its provenance: what queue limits in bytes count.
    #[must_use]
    pub fn cost_bytes(&self) -> usize {
        size_of::<Self>() + self.content_bytes as usize
    }
}

fn u32_len(length: usize) -> u32 {
    u32::try_from(length).expect("an MQTT packet has less than 256 MiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_round_trips_its_parts() {
        let parts = MessageRef {
            topic: TopicRef::new("a/ü").expect("valid"),
            payload: b"payload",
            properties: &[0x01, 0x01],
            qos: Qos::ExactlyOnce,
            retain: true,
            expiry: Expiry::after(Some(3), Instant::ZERO),
            received_at: Instant::from_secs(1),
            publisher: PublisherId(7),
            provenance: Provenance::NONE,
        };
        let message = parts.to_message();
        assert_eq!(message.as_ref(), parts);
        assert!(message.cost_bytes() > 13);
        assert_eq!(parts.cost_bytes(), message.cost_bytes());
    }

    #[test]
    fn provenance_takes_no_room_unless_it_is_recorded() {
        assert_eq!(size_of::<Message>(), 64);
    }
}
