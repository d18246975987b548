//! Packet tracing and topic metrics.

use std::sync::Arc;

use shard_engine::limits::TRACE_BYTES_PER_S_MAX;
use shard_engine::{
    AdminQuery, AdminReply, ControlInput, ControlOutput, Settings, TraceEvent, TraceTarget,
};
use wire_message::{Qos, TopicFilter, TopicName, TopicRef};
use wire_mqtt::{Connect, Disconnect, Frame, Packet, Publish, ReasonCode, Side, Version, frame};

use super::acl::denying;
use super::harness::Broker;

fn trace(broker: &mut Broker, targets: &[TraceTarget]) {
    for shard in 0..broker.engines.len() {
        let input = ControlInput::Trace(Arc::from(targets));
        broker.control_input(shard, input);
    }
}

fn trace_events(broker: &mut Broker) -> Vec<TraceEvent> {
    let seen = broker.control.drain(..).filter_map(|output| {
        if let ControlOutput::Traced(event) = output {
            Some(*event)
        } else {
            None
        }
    });
    seen.collect()
}

/// The packets that one side sent, as text.
fn packets(trace_events: &[TraceEvent], is_from_client: bool) -> Vec<String> {
    let side = if is_from_client {
        Side::Server
    } else {
        Side::Client
    };
    let mut texts = Vec::new();
    for event in trace_events
        .iter()
        .filter(|it| it.is_from_client == is_from_client)
    {
        let mut rest = &event.packets[..];
        while let Frame::Whole { size } = frame(rest, u32::MAX).expect("whole packets") {
            let (packet, more) = rest.split_at(size as usize);
            let packet = Packet::decode(packet, event.version, side).expect("valid packets");
            texts.push(format!("{packet:?}"));
            rest = more;
        }
        assert!(rest.is_empty(), "traces have whole packets");
    }
    texts
}

#[test]
fn a_client_trace_has_exactly_that_clients_packets() {
    let mut broker = Broker::with(Settings::default(), 2);
    trace(&mut broker, &[TraceTarget::Client("c".into())]);
    let other = broker.client(Version::V5, "other");
    let client = broker.connect(&Connect::new(Version::V5, "c"));
    let mut got = broker.take(client);
    broker.subscribe(client, "a/#", Qos::ExactlyOnce);
    let large = "x".repeat(10_000);
    for payload in ["small", &large] {
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
            broker.publish(other, "a/b", payload, qos);
        }
    }
    got.extend(broker.take(client));
    broker.publish(client, "a/c", "own", Qos::AtMostOnce);
    got.extend(broker.take(client));
    broker.disconnect(client);
    let seen = trace_events(&mut broker);
    assert!(
        seen.iter()
            .all(|event| &*event.client == "c" && event.missed == 0)
    );
    let mut sent = packets(&seen, false);
    // `subscribe` has consumed the SUBACK.
    sent.retain(|packet| !packet.starts_with("Suback"));
    assert_eq!(sent, got);
    let kinds: Vec<_> = packets(&seen, true)
        .iter()
        .map(|packet| packet.split('(').next().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(kinds, ["Connect", "Subscribe", "Publish", "Disconnect"]);
    trace(&mut broker, &[]);
    broker.client(Version::V5, "c");
    assert_eq!(trace_events(&mut broker), []);
}

#[test]
fn an_address_trace_is_rate_limited() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V311, "c");
    trace(
        &mut broker,
        &[TraceTarget::Address("127.0.0.1".parse().expect("valid"))],
    );
    let half = "x".repeat(TRACE_BYTES_PER_S_MAX / 2);
    for _ in 0..5 {
        broker.publish(client, "a", &half, Qos::AtMostOnce);
    }
    assert_eq!(trace_events(&mut broker).len(), 2);
    broker.advance(std::time::Duration::from_secs(1));
    broker.publish(client, "a", "x", Qos::AtMostOnce);
    let seen = trace_events(&mut broker);
    assert_eq!((seen.len(), seen[0].missed), (1, 3));
}

#[test]
fn a_topic_trace_has_publishes_in_both_directions() {
    let mut broker = Broker::with(Settings::default(), 2);
    let filter = TopicFilter::try_from("a/+").expect("valid");
    let mut connect = Connect::new(Version::V5, "s");
    // So that the second delivery has an alias in place of the topic.
    connect.properties.topic_alias_maximum = Some(1);
    let subscriber = broker.connect(&connect);
    broker.subscribe(subscriber, "#", Qos::AtMostOnce);
    let publisher = broker.client(Version::V311, "p");
    trace(&mut broker, &[TraceTarget::Topic(filter.clone())]);
    for topic in ["a/b", "other", "a/b"] {
        broker.publish(publisher, topic, topic, Qos::AtMostOnce);
    }
    let seen = trace_events(&mut broker);
    let of = |client: &str, is_from_client| {
        let is_match = |event: &&TraceEvent| {
            &*event.client == client && event.is_from_client == is_from_client
        };
        seen.iter().filter(is_match).count()
    };
    assert_eq!((of("p", true), of("s", false), seen.len()), (2, 2, 4));
    for event in &seen {
        let topic = event.topic.as_ref().map(TopicName::as_str);
        assert!(topic == Some("a/b") && TraceTarget::Topic(filter.clone()).wants(event));
        assert!(!TraceTarget::Client("p".into()).wants(event));
    }
}

#[test]
fn topic_counts_survive_changes_of_other_traces() {
    let mut broker = Broker::with(Settings::default(), 1);
    let client = broker.subscriber("c", "#", Qos::AtLeastOnce);
    let counted = TraceTarget::Counted(TopicFilter::try_from("a/+").expect("valid"));
    let counts = |broker: &mut Broker| {
        let AdminReply::TopicCounts(counts) = broker.query(0, AdminQuery::TopicCounts) else {
            unreachable!("a query is answered immediately")
        };
        counts
            .first()
            .map(|(_, counts)| (counts.received, counts.sent))
    };
    broker.publish(client, "a/b", "x", Qos::AtMostOnce);
    assert_eq!(counts(&mut broker), None);
    trace(&mut broker, std::slice::from_ref(&counted));
    for topic in ["a/b", "other", "a/c"] {
        broker.publish(client, topic, "x", Qos::AtMostOnce);
    }
    broker.publish(client, "a/b", "x", Qos::AtLeastOnce);
    assert!(
        trace_events(&mut broker).is_empty(),
        "counting emits no events"
    );
    trace(&mut broker, &[TraceTarget::Client("other".into()), counted]);
    assert_eq!(counts(&mut broker), Some(([2, 1, 0], [2, 1, 0])));
    // PUBLISH and DISCONNECT in one read.
    let one_shot = broker.client(Version::V311, "hasty");
    let topic = TopicRef::new("a/b").expect("valid");
    let mut bytes = Vec::new();
    for packet in [
        Packet::Publish(Publish::new(topic, b"x")),
        Packet::Disconnect(Disconnect::new(ReasonCode::Success)),
    ] {
        packet.encode(Version::V311, &mut bytes).expect("valid");
    }
    broker.send_bytes(one_shot, &bytes);
    assert_eq!(counts(&mut broker), Some(([3, 1, 0], [3, 1, 0])));
    trace(&mut broker, &[]);
    assert_eq!(counts(&mut broker), None);
}

#[test]
fn a_rule_trace_has_exactly_that_rules_decisions() {
    let mut broker = Broker::with(denying(&["no"]), 1);
    broker.subscriber("watcher", "yes", Qos::AtMostOnce);
    let client = broker.client(Version::V311, "c");
    broker.publish(client, "yes", "quick", Qos::AtMostOnce);
    trace(
        &mut broker,
        &[
            TraceTarget::Rule("no".into()),
            TraceTarget::Rule("yes".into()),
        ],
    );
    for topic in ["yes", "no/a", "other"] {
        broker.publish(client, topic, topic, Qos::AtMostOnce);
    }
    broker.subscribe(client, "no/b", Qos::AtMostOnce);
    let seen = trace_events(&mut broker);
    let decisions: Vec<_> = seen
        .iter()
        .map(|event| event.acl_trace.as_ref().expect("only rules are watched"))
        .map(|it| (&*it.rule, it.allowed.concat(), it.denied.concat()))
        .collect();
    let text = str::to_owned;
    assert_eq!(
        decisions,
        [
            ("yes", text("yes"), text("")),
            ("no", text(""), text("no/a")),
            ("no", text(""), text("no/b")),
        ]
    );
    let kinds: Vec<_> = packets(&seen, true)
        .iter()
        .map(|packet| packet.split('(').next().unwrap_or_default().to_owned())
        .collect();
    assert_eq!(kinds, ["Publish", "Publish", "Subscribe"]);
    assert!(
        TraceTarget::Rule("no".into()).wants(&seen[1])
            && !TraceTarget::Client("c".into()).wants(&seen[1])
    );
    trace(&mut broker, &[]);
    broker.publish(client, "no/a", "x", Qos::AtMostOnce);
    assert_eq!(trace_events(&mut broker), []);
}
