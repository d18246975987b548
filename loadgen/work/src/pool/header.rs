//! Pre-encoded PUBLISH headers.

use loadgen_plan::{Publishing, Size, TemplateContext};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{
    Packet, PacketId, Publish, PublishProperties, UserProperties, Version, varint_size,
};

use super::group::MessageSettings;
use super::publisher::Outgoing;

/// The flag in the first byte of a retransmitted PUBLISH.
pub(super) const DUP: u8 = 0b1000;

/// The headers of a publisher that uses a topic alias.
#[derive(Debug)]
pub(super) struct Alias {
    /// With topic and alias.
    establishing: PublishHeader,
    /// With the alias alone.
    without_topic: PublishHeader,
    is_known: bool,
}

/// The encoded part of a PUBLISH that precedes the payload.
#[derive(Debug, Default)]
pub(super) struct PublishHeader {
    /// The variable header, preceded by the fixed header if the payload size is constant.
    bytes: Box<[u8]>,
    /// Offset of the topic length; zero if the fixed header is not included.
    topic_at: u16,
    /// Offset of the packet id.
    packet_id_at: u16,
    /// Bytes from the start of the correlation data to the end; zero if there are none.
    correlation_from_end: u16,
}

impl PublishHeader {
    /// Encodes the header for one publisher.
    pub(super) fn new(
        publishing: &Publishing,
        variables: &TemplateContext,
        version: Version,
    ) -> Self {
        Self::with_alias(publishing, variables, version, None)
    }

    /// Encodes a header. `alias` holds the topic alias, and whether the topic is sent with it.
    fn with_alias(
        publishing: &Publishing,
        variables: &TemplateContext,
        version: Version,
        alias: Option<(u16, bool)>,
    ) -> Self {
        let topic = publishing.topic.text(variables);
        let response = publishing
            .response
            .as_ref()
            .map(|response| response.text(variables));
        let pairs = publishing.user_properties.iter();
        let pairs = pairs
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect::<Vec<_>>();
        let encode = |correlation: &[u8; 8]| {
            let with_topic = alias.is_none_or(|(_, with_topic)| with_topic);
            let topic = TopicRef::new(&topic).expect("the audience has checked all topics");
            let properties = PublishProperties {
                expiry_interval_s: publishing.expiry_s,
                topic_alias: alias.and_then(|(alias, _)| core::num::NonZeroU16::new(alias)),
                response_topic: response
                    .as_deref()
                    .and_then(|text| TopicRef::new(text).ok()),
                correlation_data: response.as_ref().map(|_| correlation.as_slice()),
                user_properties: UserProperties::new(&pairs),
                ..PublishProperties::default()
            };
            let publish = Publish {
                qos: publishing.qos,
                packet_id: PacketId::new(1),
                topic: with_topic.then_some(topic),
                properties,
                ..Publish::new(topic, &[])
            };
            let mut packet = Vec::new();
            let encoded = Packet::Publish(publish).encode(version, &mut packet);
            encoded.expect("the plan's fields fit a packet");
            let remaining = u32::try_from(packet.len()).unwrap_or(u32::MAX);
            // Derive the size of the Remaining Length field. A header never needs all four bytes.
            let fixed = 1
                + (1..4)
                    .find(|&size| varint_size(remaining - 1 - size) == size)
                    .expect("header sizes are validated");
            packet.split_off(fixed as usize)
        };
        let (bytes, ones) = (encode(&[0; 8]), encode(&[0xff; 8]));
        let differs = bytes.iter().zip(&ones).position(|(zero, one)| zero != one);
        let from_end = differs.map_or(0, |at| bytes.len() - at);
        let topic_end = 2 + usize::from(u16::from_be_bytes([bytes[0], bytes[1]]));
        Self::assemble(
            publishing,
            &bytes[2..topic_end],
            &bytes[topic_end..],
            from_end,
        )
    }

    /// The same header with the topic expanded for `variables`.
    pub(super) fn with_topic(&self, publishing: &Publishing, variables: &TemplateContext) -> Self {
        let topic = publishing.topic.text(variables);
        let rest = &self.bytes[self.packet_id_at()..];
        Self::assemble(
            publishing,
            topic.as_bytes(),
            rest,
            self.correlation_from_end.into(),
        )
    }

    /// Joins a topic and the encoded packet id and properties in `rest`.
    fn assemble(publishing: &Publishing, topic: &[u8], rest: &[u8], from_end: usize) -> Self {
        let narrow = |bytes: usize| u16::try_from(bytes).expect("header sizes are validated");
        let variable = 2 + topic.len() + rest.len();
        let mut bytes = Vec::new();
        if let (&Size::Fixed(payload), None) = (&publishing.size, &publishing.payload) {
            let remaining = length_u32(variable) + payload;
            bytes.reserve_exact(1 + varint_size(remaining) as usize + variable);
            put_fixed_header(
                first_byte(publishing.qos, publishing.retain),
                remaining,
                &mut bytes,
            );
        }
        let topic_at = bytes.len();
        bytes.reserve_exact(variable);
        bytes.extend_from_slice(&narrow(topic.len()).to_be_bytes());
        bytes.extend_from_slice(topic);
        bytes.extend_from_slice(rest);
        Self {
            bytes: bytes.into_boxed_slice(),
            topic_at: narrow(topic_at),
            packet_id_at: narrow(topic_at + 2 + topic.len()),
            correlation_from_end: narrow(from_end),
        }
    }

    /// Offset of the packet id in [`Self::bytes`].
    pub(super) fn packet_id_at(&self) -> usize {
        self.packet_id_at.into()
    }

    /// Bytes of a PUBLISH with a payload of `payload` bytes.
    pub(super) fn packet_bytes(&self, payload: u32) -> u32 {
        let remaining = length_u32(self.bytes.len()) - u32::from(self.topic_at) + payload;
        1 + varint_size(remaining) + remaining
    }

    /// Appends a retained PUBLISH of QoS 0 without payload and properties to the same topic.
    pub(super) fn write_empty(&self, version: Version, out: &mut Vec<u8>) {
        let topic = &self.bytes[usize::from(self.topic_at)..usize::from(self.packet_id_at)];
        let properties: &[u8] = if version == Version::V5 { &[0] } else { &[] };
        let first = first_byte(Qos::AtMostOnce, true);
        put_fixed_header(first, length_u32(topic.len() + properties.len()), out);
        out.extend_from_slice(topic);
        out.extend_from_slice(properties);
    }

    /// The complete header, provided that the payload size is constant.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Bytes from the start of the correlation data to the end, if there are any.
    pub(super) fn correlation_from_end(&self) -> Option<usize> {
        (self.correlation_from_end > 0).then(|| usize::from(self.correlation_from_end))
    }

    /// Appends the fixed and variable header for a payload of `payload` bytes.
    pub(super) fn write(
        &self,
        settings: &MessageSettings,
        message: &Outgoing,
        payload: u32,
        out: &mut Vec<u8>,
    ) {
        out.reserve(payload as usize + self.bytes.len() + 8);
        let packet = out.len();
        if self.topic_at == 0 {
            let first = first_byte(settings.qos, settings.retain);
            put_fixed_header(first, length_u32(self.bytes.len()) + payload, out);
        }
        let start = out.len();
        out.extend_from_slice(&self.bytes);
        if let Some(packet_id) = message.packet_id {
            let at = start + usize::from(self.packet_id_at);
            out[at..at + 2].copy_from_slice(&packet_id.value().to_be_bytes());
            out[packet] |= u8::from(message.dup) * DUP;
        }
    }
}

/// Offset of the packet id in an encoded PUBLISH with this topic.
pub(super) fn packet_id_at(packet: &[u8], topic: &[u8]) -> usize {
    let length_bytes = 1 + packet[1..].iter().take_while(|byte| **byte >= 0x80).count();
    1 + length_bytes + 2 + topic.len()
}

/// The first byte of a PUBLISH without DUP.
fn first_byte(qos: Qos, retain: bool) -> u8 {
    0x30 | qos.bits() << 1 | u8::from(retain)
}

/// Narrows a header length to `u32`.
fn length_u32(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("header sizes are validated")
}

/// Appends a packet's first byte and its remaining length.
fn put_fixed_header(first: u8, remaining: u32, out: &mut Vec<u8>) {
    if remaining < 0x80 {
        out.extend_from_slice(&[first, low7(remaining)]);
    } else if remaining < 0x4000 {
        out.extend_from_slice(&[first, low7(remaining) | 0x80, low7(remaining >> 7)]);
    } else {
        out.push(first);
        let mut left = remaining;
        while left >= 0x80 {
            out.push(low7(left) | 0x80);
            left >>= 7;
        }
        out.push(low7(left));
    }
}

const fn low7(number: u32) -> u8 {
    (number & 0x7f) as u8
}

impl Alias {
    /// Alias 1 for the topic of a publisher.
    pub(super) fn new(
        publishing: &Publishing,
        variables: &TemplateContext,
        version: Version,
    ) -> Self {
        let header = |with_topic| {
            PublishHeader::with_alias(publishing, variables, version, Some((1, with_topic)))
        };
        Self {
            establishing: header(true),
            without_topic: header(false),
            is_known: false,
        }
    }

    /// The header of the next message. The first message establishes the alias.
    pub(super) fn next(&mut self) -> &PublishHeader {
        if core::mem::replace(&mut self.is_known, true) {
            &self.without_topic
        } else {
            &self.establishing
        }
    }

    /// The header without a topic, once the broker knows the alias.
    pub(super) fn established(&self) -> Option<&PublishHeader> {
        self.is_known.then_some(&self.without_topic)
    }
}
