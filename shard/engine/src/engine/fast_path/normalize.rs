//! Re-encodes MQTT 5.0 publishes as subscribers get them: with the topic instead of its alias, and with the expiry interval as the first property.

use wire_message::{Expiry, Instant, MessageRef, Provenance, PublisherId, Qos, TopicRef};
use wire_mqtt::forward::{self, Form};
use wire_mqtt::{Publish, RawPublish, Side, Version};

use super::run::packets;
use crate::interface::EXPIRY_PROPERTY;
use crate::limits::{PACKETS_BYTES_MAX, SHARED_PAYLOAD_MIN};
use crate::routing::index;

/// Whether the first packet may need normalizing. The properties are searched, not decoded.
pub(super) fn is_needed(input: &[u8]) -> bool {
    RawPublish::parse(input, Version::V5).is_some_and(|(it, _)| {
        let expiry_at = || {
            it.properties
                .iter()
                .position(|byte| *byte == EXPIRY_PROPERTY)
        };
        !it.retain
            && it.payload.len() < SHARED_PAYLOAD_MIN
            && (it.topic.is_empty() || expiry_at() > Some(0))
    })
}

/// Whether `next` begins with a packet that continues the run at the start of `input`.
pub(super) fn is_repeated(input: &[u8], next: &[u8]) -> bool {
    let parse = |input| RawPublish::parse(input, Version::V5).map(|(it, _)| it);
    parse(next).is_some_and(|next| {
        next.qos != Qos::ExactlyOnce && parse(input).is_some_and(|first| is_alike(&first, &next))
    })
}

fn is_alike(one: &RawPublish<'_>, other: &RawPublish<'_>) -> bool {
    (one.qos, one.retain, one.topic, one.properties)
        == (other.qos, other.retain, other.topic, other.properties)
}

/// Holds the buffer for the properties that are forwarded.
#[derive(Debug, Default)]
pub(super) struct Normalizer(Vec<u8>);

impl Normalizer {
    /// Replaces `output` with up to `packets_max` packets of the run at the start of `input`. Returns their size in `input`.
    pub(super) fn encode<'t>(
        &mut self,
        input: &[u8],
        (packets_max, packet_bytes_max): (usize, u32),
        topic_of: impl FnOnce(u16) -> Option<TopicRef<'t>>,
        output: &mut Vec<u8>,
    ) -> Option<u32> {
        let (first, size) = RawPublish::parse(input, Version::V5)?;
        let publish = Publish::decode(&input[..size as usize], Version::V5, Side::Server).ok()?;
        let topic = match (publish.topic, publish.properties.topic_alias) {
            (None, Some(alias)) => topic_of(alias.get())?,
            (Some(topic), None) => topic,
            // The general path defines aliases.
            _ => return None,
        };
        let mut message = MessageRef {
            topic,
            payload: &[],
            properties: publish.properties.forward(&mut self.0),
            qos: publish.qos,
            retain: false,
            // These are not encoded.
            expiry: Expiry::NEVER,
            received_at: Instant::ZERO,
            publisher: PublisherId::BROKER,
            provenance: Provenance::NONE,
        };
        let mut form = Form::new(Version::V5, publish.qos);
        form.expiry_remaining_s = publish.properties.expiry_interval_s;
        output.clear();
        let mut taken = 0;
        for (next, packet) in packets(input, Version::V5).take(packets_max) {
            let is_full = output.len() + packet.len() > PACKETS_BYTES_MAX;
            if is_full
                || packet.len() > packet_bytes_max as usize
                || taken > 0 && !is_alike(&first, &next)
            {
                break;
            }
            (message.payload, form.packet_id) = (next.payload, next.packet_id.map(|(_, id)| id));
            forward::encode(output, &message, &form);
            taken += packet.len();
        }
        Some(index(taken))
    }
}
