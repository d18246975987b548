//! Builds spans for messages that carry a W3C trace context.
//!
//! A message with a `traceparent` user property yields one receive span, and one send span per
//! subscriber that lasts from receipt to delivery. The property is forwarded unchanged.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use serde_json::{Value, json};
use shard_engine::TraceEvent;
use store_model::UnixMillis;
use wire_mqtt::{Publish, Side};

use super::attribute;

/// The user property.
const PROPERTY: &str = "traceparent";

/// Receive spans kept as parents for send spans. Full: the oldest is evicted, and its send spans
/// have zero duration.
const RECENT_MAX: usize = 4096;

/// The publisher's span context.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Parent {
    trace: String,
    span: String,
}

impl Parent {
    /// Parses `00-<trace>-<span>-<flags>`; `None` if it is invalid or not sampled.
    fn parse(text: &str) -> Option<Self> {
        let is_hex = |part: &str, length| {
            let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
            part.len() == length && part.bytes().all(digit)
        };
        let mut parts = text.split('-');
        let (version, trace, span, flags) =
            (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        // Later versions may have more parts.
        let is_whole = version != "00" || parts.next().is_none();
        let is_valid =
            is_hex(version, 2) && version != "ff" && is_hex(trace, 32) && is_hex(span, 16);
        let is_nonzero = trace.contains(|c: char| c != '0') && span.contains(|c: char| c != '0');
        let is_sampled = is_hex(flags, 2) && u8::from_str_radix(flags, 16).ok()? & 1 == 1;
        (is_whole && is_valid && is_nonzero && is_sampled).then(|| Self {
            trace: trace.to_owned(),
            span: span.to_owned(),
        })
    }

    /// Extracts the context from a PUBLISH.
    fn of(event: &TraceEvent) -> Option<Self> {
        let reader = if event.is_from_client {
            Side::Server
        } else {
            Side::Client
        };
        let publish = Publish::decode(&event.packets, event.version, reader).ok()?;
        let mut properties = publish.properties.user_properties.iter();
        let (_, text) = properties.find(|(name, _)| name.eq_ignore_ascii_case(PROPERTY))?;
        Self::parse(text)
    }
}

/// Converts packet trace events to spans.
#[derive(Debug, Default)]
pub(super) struct Spans {
    /// The time and ID of recent receive spans.
    recent: BTreeMap<Parent, (UnixMillis, String)>,
    eviction_order: VecDeque<Parent>,
    random: RandomState,
    count: u64,
}

impl Spans {
    /// The span for an event, if its message is part of a sampled trace.
    pub(super) fn span_for(&mut self, event: &TraceEvent) -> Option<Value> {
        let parent = Parent::of(event)?;
        let topic = event.topic.as_ref()?.as_str();
        self.count += 1;
        // Zero is not a valid span ID.
        let id = format!("{:016x}", self.random.hash_one(self.count).max(1));
        let (name, kind, start, parent_id) = if event.is_from_client {
            self.remember(&parent, (event.at, id.clone()));
            // OTLP span kinds: 5 is consumer, 4 is producer.
            ("receive", 5, event.at, parent.span)
        } else {
            let received = self.recent.get(&parent).cloned();
            let (start, parent_id) = received.unwrap_or((event.at, parent.span));
            ("send", 4, start, parent_id)
        };
        let attributes = [
            ("messaging.system", "mqtt"),
            ("messaging.destination.name", topic),
            ("messaging.client.id", &*event.client),
        ];
        let nanoseconds = |time: UnixMillis| (u128::from(time.0) * 1_000_000).to_string();
        Some(json!({
            "traceId": parent.trace,
            "spanId": id,
            "parentSpanId": parent_id,
            "name": format!("{name} {topic}"),
            "kind": kind,
            "startTimeUnixNano": nanoseconds(start),
            "endTimeUnixNano": nanoseconds(event.at),
            "attributes": attributes.map(|(key, text)| attribute(key, &text.into())),
        }))
    }

    fn remember(&mut self, parent: &Parent, received: (UnixMillis, String)) {
        if self.recent.insert(parent.clone(), received).is_none() {
            self.eviction_order.push_back(parent.clone());
        }
        if self.eviction_order.len() > RECENT_MAX
            && let Some(oldest) = self.eviction_order.pop_front()
        {
            self.recent.remove(&oldest);
        }
    }
}

/// Builds the export request.
pub(super) fn request(spans: &[Value], resource: &Value) -> Value {
    let scope = json!({ "scope": { "name": "skein" }, "spans": spans });
    json!({ "resourceSpans": [{ "resource": resource, "scopeSpans": [scope] }] })
}

#[cfg(test)]
mod tests {
    use wire_message::TopicRef;
    use wire_mqtt::{Packet, PublishProperties, UserProperties, Version};

    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    const SPAN: &str = "b7ad6b7169203331";

    fn event(traceparent: &str, is_from_client: bool, at: u64) -> TraceEvent {
        let topic = TopicRef::new("a/b").expect("it is a topic");
        let pairs = [("other", "x"), ("traceparent", traceparent)];
        let publish = Publish {
            properties: PublishProperties {
                user_properties: UserProperties::new(&pairs),
                ..PublishProperties::default()
            },
            ..Publish::new(topic, b"x")
        };
        let mut packets = Vec::new();
        let encoded = Packet::Publish(publish).encode(Version::V5, &mut packets);
        encoded.expect("it is valid");
        TraceEvent {
            client: "c".into(),
            peer: "127.0.0.1:1".parse().expect("it is an address"),
            version: Version::V5,
            at: UnixMillis(at),
            is_from_client,
            packets,
            topic: Some(topic.to_owned()),
            acl_trace: None,
            publish: None,
            missed: 0,
        }
    }

    #[test]
    fn the_send_span_is_a_child_of_the_receive_span() {
        let mut spans = Spans::default();
        let text = format!("00-{TRACE}-{SPAN}-01");
        let received = spans
            .span_for(&event(&text, true, 5))
            .expect("it is followed");
        assert_eq!(received["traceId"], TRACE);
        assert_eq!(received["parentSpanId"], SPAN);
        assert_eq!(received["name"], "receive a/b");
        let sent = spans
            .span_for(&event(&text, false, 9))
            .expect("it is followed");
        assert_eq!(sent["parentSpanId"], received["spanId"]);
        assert_ne!(sent["spanId"], received["spanId"]);
        assert_eq!(sent["startTimeUnixNano"], "5000000");
        assert_eq!(sent["endTimeUnixNano"], "9000000");
    }

    #[test]
    fn invalid_and_unsampled_contexts_are_ignored() {
        for text in [
            String::new(),
            format!("00-{TRACE}-{SPAN}-00"),
            format!("00-{TRACE}-{SPAN}-01-more"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{}-{SPAN}-01", "0".repeat(32)),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
        ] {
            assert_eq!(
                Spans::default().span_for(&event(&text, true, 1)),
                None,
                "{text}"
            );
        }
        let later = format!("01-{TRACE}-{SPAN}-03-more");
        assert!(Spans::default().span_for(&event(&later, true, 1)).is_some());
    }

    #[test]
    fn the_span_cache_is_bounded() {
        let mut spans = Spans::default();
        for number in 1..2 * RECENT_MAX {
            let text = format!("00-{TRACE}-{number:016x}-01");
            spans.span_for(&event(&text, true, 1));
        }
        assert_eq!(
            (spans.recent.len(), spans.eviction_order.len()),
            (RECENT_MAX, RECENT_MAX)
        );
    }
}
