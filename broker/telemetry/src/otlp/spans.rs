//! Publishes on their way through the broker, as spans of traces that their publishers began.
//!
//! A publisher that takes part in a trace says so in a user property, `traceparent`, as W3C's Trace Context has it. For
//! topics that are followed, each such message makes a span when it comes, and one for each subscriber, which lasts from
//! then until it is sent. Subscribers get the property as it came.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use serde_json::{Value, json};
use shard_engine::TraceEvent;
use store_model::UnixMillis;
use wire_mqtt::{Publish, Side};

use super::attribute;

/// The user property.
const PROPERTY: &str = "traceparent";

/// Messages whose coming is remembered for their subscribers. Full: the oldest are forgotten, and spans of theirs last no
/// time.
const KNOWN_MAX: usize = 4096;

/// A span of a publisher's.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Parent {
    trace: String,
    span: String,
}

impl Parent {
    /// Reads `00-<trace>-<span>-<flags>`; `None` if it is something else, or nobody wants to see the trace.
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
        let is_named = trace.contains(|c: char| c != '0') && span.contains(|c: char| c != '0');
        let is_sampled = is_hex(flags, 2) && u8::from_str_radix(flags, 16).ok()? & 1 == 1;
        (is_whole && is_valid && is_named && is_sampled).then(|| Self {
            trace: trace.to_owned(),
            span: span.to_owned(),
        })
    }

    /// That of a PUBLISH.
    fn of(sight: &TraceEvent) -> Option<Self> {
        let reader = if sight.is_from_client {
            Side::Server
        } else {
            Side::Client
        };
        let publish = Publish::decode(&sight.packets, sight.version, reader).ok()?;
        let mut properties = publish.properties.user_properties.iter();
        let (_, text) = properties.find(|(name, _)| name.eq_ignore_ascii_case(PROPERTY))?;
        Self::parse(text)
    }
}

/// Makes spans of what is seen.
#[derive(Debug, Default)]
pub(super) struct Spans {
    /// When messages came, and the spans that were made of that.
    known: BTreeMap<Parent, (UnixMillis, String)>,
    oldest: VecDeque<Parent>,
    random: RandomState,
    made: u64,
}

impl Spans {
    /// The span of what is seen, if it is part of a trace.
    pub(super) fn see(&mut self, sight: &TraceEvent) -> Option<Value> {
        let parent = Parent::of(sight)?;
        let topic = sight.topic.as_ref()?.as_str();
        self.made += 1;
        // Zero would be none.
        let id = format!("{:016x}", self.random.hash_one(self.made).max(1));
        let (name, kind, start, above) = if sight.is_from_client {
            self.remember(&parent, (sight.at, id.clone()));
            // As OTLP numbers one that takes a message, and one that sends one.
            ("receive", 5, sight.at, parent.span)
        } else {
            let came = self.known.get(&parent).cloned();
            let (start, above) = came.unwrap_or((sight.at, parent.span));
            ("send", 4, start, above)
        };
        let attributes = [
            ("messaging.system", "mqtt"),
            ("messaging.destination.name", topic),
            ("messaging.client.id", &*sight.client),
        ];
        let nanoseconds = |time: UnixMillis| (u128::from(time.0) * 1_000_000).to_string();
        Some(json!({
            "traceId": parent.trace,
            "spanId": id,
            "parentSpanId": above,
            "name": format!("{name} {topic}"),
            "kind": kind,
            "startTimeUnixNano": nanoseconds(start),
            "endTimeUnixNano": nanoseconds(sight.at),
            "attributes": attributes.map(|(key, text)| attribute(key, &text.into())),
        }))
    }

    fn remember(&mut self, parent: &Parent, came: (UnixMillis, String)) {
        if self.known.insert(parent.clone(), came).is_none() {
            self.oldest.push_back(parent.clone());
        }
        if self.oldest.len() > KNOWN_MAX
            && let Some(oldest) = self.oldest.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

/// Spans in one request.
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

    fn sight(traceparent: &str, is_from_client: bool, at: u64) -> TraceEvent {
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
            missed: 0,
        }
    }

    #[test]
    fn a_message_is_followed_from_its_publisher_to_its_subscriber() {
        let mut spans = Spans::default();
        let text = format!("00-{TRACE}-{SPAN}-01");
        let came = spans.see(&sight(&text, true, 5)).expect("it is followed");
        assert_eq!(came["traceId"], TRACE);
        assert_eq!(came["parentSpanId"], SPAN);
        assert_eq!(came["name"], "receive a/b");
        let sent = spans.see(&sight(&text, false, 9)).expect("it is followed");
        assert_eq!(sent["parentSpanId"], came["spanId"]);
        assert_ne!(sent["spanId"], came["spanId"]);
        assert_eq!(sent["startTimeUnixNano"], "5000000");
        assert_eq!(sent["endTimeUnixNano"], "9000000");
    }

    #[test]
    fn what_is_no_trace_or_not_wanted_is_passed_over() {
        for text in [
            String::new(),
            format!("00-{TRACE}-{SPAN}-00"),
            format!("00-{TRACE}-{SPAN}-01-more"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{}-{SPAN}-01", "0".repeat(32)),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
        ] {
            assert_eq!(Spans::default().see(&sight(&text, true, 1)), None, "{text}");
        }
        let later = format!("01-{TRACE}-{SPAN}-03-more");
        assert!(Spans::default().see(&sight(&later, true, 1)).is_some());
    }

    #[test]
    fn little_is_remembered() {
        let mut spans = Spans::default();
        for number in 1..2 * KNOWN_MAX {
            let text = format!("00-{TRACE}-{number:016x}-01");
            spans.see(&sight(&text, true, 1));
        }
        assert_eq!(
            (spans.known.len(), spans.oldest.len()),
            (KNOWN_MAX, KNOWN_MAX)
        );
    }
}
