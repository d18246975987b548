//! Replacing a publish's topic alias by its topic, so that it can take the fast path.

use wire_message::{Expiry, Instant, MessageRef, PublisherId, Qos, TopicRef};
use wire_mqtt::forward::{self, Form};
use wire_mqtt::{Publish, RawPublish, Side, Version};

use crate::engine::Engine;
use crate::interface::Outputs;
use crate::key::ConnectionKey;
use crate::limits::{LOOKAHEAD_PACKETS_MAX, PACKETS_BYTES_MAX, SHARED_PAYLOAD_MIN};
use crate::routing::index;

/// Reusable buffer for packets whose topic alias is replaced by the topic.
#[derive(Debug, Default)]
pub(crate) struct Expanded {
    bytes: Vec<u8>,
    properties: Vec<u8>,
}

impl Expanded {
    /// Expands up to `packets_max` packets at the start of `input`: the first, and those with QoS 0 and the same properties that
    /// follow it. Returns how many bytes of `input` they are.
    fn fill<'t>(
        &mut self,
        input: &[u8],
        (packets_max, packet_bytes_max): (usize, u32),
        topic_of: impl FnOnce(u16) -> Option<TopicRef<'t>>,
    ) -> Option<u32> {
        let (first, size) = RawPublish::parse(input, Version::V5)
            .filter(|it| it.0.topic.is_empty() && !it.0.retain)?;
        let publish = Publish::decode(&input[..size as usize], Version::V5, Side::Server).ok()?;
        if publish.properties.expiry_interval_s.is_some() {
            return None;
        }
        let mut message = MessageRef {
            topic: topic_of(publish.properties.topic_alias?.get())?,
            payload: &[],
            properties: publish.properties.forward(&mut self.properties),
            qos: publish.qos,
            retain: false,
            // These are not encoded.
            expiry: Expiry::NEVER,
            received_at: Instant::ZERO,
            publisher: PublisherId::BROKER,
        };
        let form = Form {
            packet_id: publish.packet_id,
            ..Form::new(Version::V5, publish.qos)
        };
        self.bytes.clear();
        let mut taken = 0;
        for _ in 0..if first.qos == Qos::AtMostOnce {
            packets_max
        } else {
            1
        } {
            let Some((next, size)) = RawPublish::parse(&input[taken as usize..], Version::V5)
            else {
                break;
            };
            message.payload = next.payload;
            let expanded = forward::size(&message, &form);
            // The fast path must take all of them, or none.
            if !next.topic.is_empty()
                || next.retain
                || (next.qos, next.properties) != (first.qos, first.properties)
                || next.payload.len() >= SHARED_PAYLOAD_MIN
                || expanded.max(size as usize) > packet_bytes_max as usize
                || self.bytes.len() + expanded > PACKETS_BYTES_MAX
            {
                break;
            }
            forward::encode(&mut self.bytes, &message, &form);
            taken += size;
        }
        Some(taken)
    }
}

impl Engine {
    /// Handles a simple PUBLISH with a topic alias, and similar ones that follow it. Returns the
    /// bytes consumed, or `None` if nothing was applied.
    #[inline(never)]
    pub(super) fn publish_aliased(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        out: &mut Outputs,
    ) -> Option<u32> {
        // One first: expanding many would be wasted on a topic that the fast path declines.
        let first = self.publish_expanded(key, input, 1, out)?;
        let rest = &input[first as usize..];
        if input.first() != Some(&PUBLISH_QOS0) || !is_same_alias(input, rest) {
            return Some(first);
        }
        let more = self.publish_expanded(key, rest, LOOKAHEAD_PACKETS_MAX, out);
        Some(first + more.unwrap_or(0))
    }

    fn publish_expanded(
        &mut self,
        key: ConnectionKey,
        input: &[u8],
        packets_max: usize,
        out: &mut Outputs,
    ) -> Option<u32> {
        let connection = self.clients.connections.get(key)?;
        let aliases = &connection.aliases.as_ref()?.inbound;
        let limits = &self.clients.settings.zone(connection.zone).connect;
        let topic_of = |alias| aliases.get(alias, limits.topic_alias_max).ok();
        let bounds = (packets_max, limits.packet_bytes_max);
        let size = self.expanded.fill(input, bounds, topic_of)?;
        let bytes = core::mem::take(&mut self.expanded.bytes);
        let taken = self.publish_fast::<false>(key, &bytes, out);
        self.expanded.bytes = bytes;
        let taken = taken?;
        assert_eq!(
            taken,
            index(self.expanded.bytes.len()),
            "an expanded batch is consumed whole"
        );
        // Count the bytes as received, not as expanded.
        let connection = self.clients.connections.get_mut(key)?;
        for bytes in [
            &mut connection.received.bytes,
            &mut self.clients.counters.bytes_received,
        ] {
            *bytes = *bytes - u64::from(taken) + u64::from(size);
        }
        Some(size)
    }
}

/// The first byte of a QoS 0 PUBLISH without RETAIN.
const PUBLISH_QOS0: u8 = 0x30;

fn is_same_alias(one: &[u8], other: &[u8]) -> bool {
    let parse =
        |input| RawPublish::parse(input, Version::V5).map(|(it, _)| (it.topic, it.properties));
    parse(one) == parse(other)
}
