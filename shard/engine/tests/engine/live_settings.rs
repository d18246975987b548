//! Settings that change while clients are connected.

use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use shard_engine::{ControlInput, RewriteAction, RewriteRule, Settings};
use wire_message::{Qos, TopicFilter};
use wire_mqtt::{FilterRequest, Packet, Publish, ReasonCode, Version};

use super::clients::{expiring, subscribe_packet, topic};
use super::harness::Broker;

/// Gives all shards the default settings with `edit` applied.
fn change(broker: &mut Broker, edit: impl FnOnce(&mut Settings)) {
    let mut settings = Settings::default();
    edit(&mut settings);
    let settings = Arc::new(settings);
    for shard in 0..broker.engines.len() {
        broker.control_input(shard, ControlInput::Settings(Arc::clone(&settings)));
    }
}

fn rewrite_to(destination: &str) -> Vec<RewriteRule> {
    vec![RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("x").expect("valid"),
        pattern: Regex::new("x").expect("valid"),
        destination: destination.into(),
    }]
}

#[test]
fn each_connection_keeps_the_limits_of_its_connack() {
    let mut broker = Broker::with(Settings::default(), 3);
    let mut clients = Vec::new();
    for step in 0..40_u16 {
        let limit = 100 + 20 * (step * 7 % 40);
        change(&mut broker, |it| {
            it.mqtt.connect.packet_bytes_max = limit.into();
        });
        let client = broker.client(Version::V5, &format!("c{step}"));
        if step % 3 == 0 {
            broker.drop_connection(client);
        } else {
            clients.push((client, usize::from(limit)));
        }
    }
    change(&mut broker, |it| {
        it.mqtt.connect.qos_max = Qos::AtMostOnce;
        it.mqtt.connect.wildcard_available = false;
    });
    for (client, limit) in clients {
        let codes = broker.subscribe(client, "a/#", Qos::AtLeastOnce);
        assert_eq!(codes, [ReasonCode::GrantedQos1]);
        broker.publish(client, "t", &"x".repeat(limit - 10), Qos::AtLeastOnce);
        assert!(!broker.is_closed(client), "{limit}");
        broker.publish(client, "t", &"x".repeat(limit), Qos::AtMostOnce);
        assert!(broker.take(client).concat().contains("PacketTooLarge"));
    }
}

#[test]
fn each_connection_keeps_its_rewrite_rules() {
    let mut broker = Broker::new();
    let reader = broker.client(Version::V5, "reader");
    broker.subscribe(reader, "#", Qos::AtMostOnce);
    let before = broker.client(Version::V5, "before");
    change(&mut broker, |it| it.rewrite = rewrite_to("y"));
    let during = broker.client(Version::V5, "during");
    change(&mut broker, |_| ());
    let after = broker.client(Version::V5, "after");
    for (client, expected) in [(before, "x"), (during, "y"), (after, "x")] {
        broker.publish(client, "x", "1", Qos::AtMostOnce);
        assert_eq!(broker.messages(reader)[0].0, expected);
    }
}

#[test]
fn a_new_rewrite_rule_does_not_expand_a_client_id_that_was_never_checked() {
    let mut broker = Broker::new();
    let wildcard = broker.client(Version::V5, "#");
    change(&mut broker, |it| it.rewrite = rewrite_to("own/${clientid}"));
    broker.subscribe(wildcard, "x", Qos::AtMostOnce);
    let owner = broker.client(Version::V5, "owner");
    broker.subscribe(owner, "own/owner", Qos::AtMostOnce);
    broker.publish(owner, "x", "private", Qos::AtMostOnce);
    assert_eq!(broker.payloads(owner), ["private"]);
    assert!(broker.payloads(wildcard).is_empty());
}

#[test]
fn a_queue_limit_applies_to_an_offline_session_at_once() {
    let mut broker = Broker::configured(1, |it| it.mqtt.queue.messages_max = 1);
    let away = broker.connect(&expiring("away", 60));
    broker.subscribe(away, "t", Qos::AtLeastOnce);
    broker.drop_connection(away);
    change(&mut broker, |it| it.mqtt.queue.messages_max = 2);
    let publisher = broker.client(Version::V5, "p");
    for payload in ["1", "2", "3"] {
        broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
    }
    let away = broker.connect(&expiring("away", 60));
    assert_eq!(broker.payloads(away), ["2", "3"]);
}

#[test]
fn retained_messages_above_a_new_limit_can_be_replaced_and_are_swept_at_the_new_interval() {
    let mut broker = Broker::new();
    let client = broker.client(Version::V5, "c");
    let retain = |broker: &mut Broker, name: &'static str, payload: &'static [u8]| {
        let publish = Publish {
            retain: true,
            ..Publish::new(topic(name), payload)
        };
        broker.send(client, &Packet::Publish(publish));
    };
    retain(&mut broker, "a", b"1");
    change(&mut broker, |it| {
        it.retained.bytes_max = 1;
        it.retained.expiry_default_s = Some(1);
        it.retained.sweep_interval = Duration::from_secs(2);
    });
    retain(&mut broker, "a", b"2");
    retain(&mut broker, "b", b"3");
    let reader = broker.client(Version::V5, "reader");
    let all = [FilterRequest::new("#", Qos::AtMostOnce)];
    broker.send(reader, &Packet::Subscribe(subscribe_packet(1, &all)));
    assert_eq!(broker.payloads(reader), ["2"]);
    broker.advance(Duration::from_secs(3));
    assert_eq!(broker.gauge(|it| it.retained), 0);
}
