//! Decodes the link frames that versions 0.1 and 0.2 have spooled for an unreachable node.

use std::sync::Arc;

use cluster_link::link::Payload;
use wire_message::{Message, MessageRef, PublisherId, Qos, TopicRef};
use wire_mqtt::{RawPublish, Version};

/// The QoS 1 and 2 messages in a spool entry, each with its shared subscription unless it is for all subscribers.
pub(super) fn messages(entry: &Message) -> Vec<(Arc<Message>, Option<u64>)> {
    let mut all = Vec::new();
    let mut add = |publish: RawPublish<'_>, publisher: u64, group: Option<u64>| {
        if let Ok(topic) = TopicRef::from_bytes_lenient(publish.topic)
            && publish.qos != Qos::AtMostOnce
        {
            let message = MessageRef {
                topic,
                payload: publish.payload,
                properties: publish.properties,
                qos: publish.qos,
                retain: publish.retain,
                publisher: PublisherId(publisher),
                ..entry.as_ref()
            };
            all.push((Arc::new(message.to_message()), group));
        }
    };
    match Payload::read(entry.payload()) {
        Ok(Some(Payload::Message(frame))) => {
            let publish = RawPublish {
                topic: frame.topic,
                properties: frame.properties,
                payload: frame.payload,
                qos: Qos::from_bits(frame.qos).unwrap_or(Qos::AtMostOnce),
                retain: frame.retain,
                packet_id: None,
            };
            if frame.plain {
                add(publish, frame.publisher, None);
            } else {
                // Zero marks a group whose copy was redispatched.
                for group in frame.groups.iter().filter(|it| **it != 0) {
                    add(publish, frame.publisher, Some(*group));
                }
            }
        }
        Ok(Some(Payload::Packets(frame))) => {
            let version = if frame.is_v5 {
                Version::V5
            } else {
                Version::V311
            };
            let mut rest = frame.bytes;
            while let Some((publish, size)) = RawPublish::parse(rest, version) {
                add(publish, frame.publisher, None);
                rest = &rest[size as usize..];
            }
        }
        _ => {}
    }
    all
}
