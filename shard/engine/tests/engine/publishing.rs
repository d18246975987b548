//! Messages from publishers to subscribers.

use shard_engine::{ControlInput, Input};
use wire_message::{Expiry, MessageRef, Provenance, PublisherId, Qos};
use wire_mqtt::{FilterRequest, Packet, Publish, Version};

use super::clients::{expiring, id, publish_packet, subscribe_packet, topic};
use super::harness::Broker;

fn pairs(messages: &[(&str, &str)]) -> Vec<(String, String)> {
    messages
        .iter()
        .map(|(topic, payload)| ((*topic).into(), (*payload).into()))
        .collect()
}

#[test]
fn a_message_reaches_subscribers_of_every_version_on_every_shard() {
    for shards in [1, 2, 4] {
        let mut broker = Broker::with(shard_engine::Settings::default(), shards);
        let mut subscribers = Vec::new();
        for (number, version) in [Version::V31, Version::V311, Version::V5]
            .into_iter()
            .cycle()
            .take(12)
            .enumerate()
        {
            let subscriber = broker.client(version, &format!("s{number}"));
            let filter = ["a/b", "a/+", "#", "a/#"][number % 4];
            broker.subscribe(subscriber, filter, Qos::ExactlyOnce);
            subscribers.push(subscriber);
        }
        let publisher = broker.client(Version::V311, "p");
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
            broker.publish(publisher, "a/b", "hello", qos);
            for subscriber in &subscribers {
                assert_eq!(broker.messages(*subscriber), pairs(&[("a/b", "hello")]));
            }
            broker.pubrel(publisher, 9);
        }
    }
}

#[test]
fn v5_4_3_3_10_a_repeated_qos_2_publish_is_delivered_once() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 2);
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
    broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
    assert_eq!(broker.messages(subscriber), pairs(&[("t", "1")]));
    broker.pubrel(publisher, 9);
    broker.publish(publisher, "t", "2", Qos::ExactlyOnce);
    assert_eq!(broker.messages(subscriber), pairs(&[("t", "2")]));
}

#[test]
fn puback_reports_no_matching_subscribers() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 2);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    assert!(broker.take(publisher)[0].contains("NoMatchingSubscribers"));
}

#[test]
fn v5_3_3_4_2_overlapping_subscriptions_give_one_copy_with_all_identifiers() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 2);
    let subscriber = broker.client(Version::V5, "s");
    for (filter, qos, number) in [("a/b", Qos::AtMostOnce, 1), ("a/+", Qos::ExactlyOnce, 2)] {
        let request = FilterRequest::new(filter, qos);
        broker.subscribe_with(subscriber, &[request], Some(number));
    }
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "a/b", "x", Qos::AtLeastOnce);
    let mut seen = Vec::new();
    broker.take_publishes(subscriber, |publish| {
        let mut ids: Vec<u32> = publish.properties.subscription_ids.iter().collect();
        ids.sort_unstable();
        seen.push((publish.qos, ids));
    });
    assert_eq!(seen, [(Qos::AtLeastOnce, vec![1, 2])]);
}

#[test]
fn retained_messages_reach_later_subscribers_by_exact_and_wildcard_filters() {
    for shards in [1, 3] {
        let mut broker = Broker::with(shard_engine::Settings::default(), shards);
        let publisher = broker.client(Version::V5, "p");
        for number in 0..300 {
            broker.retain(publisher, &format!("r/{number}"), &number.to_string());
        }
        let exact = broker.client(Version::V5, "e");
        broker.send(exact, &Packet::Pingreq);
        broker.take(exact);
        let wildcard = broker.client(Version::V311, "w");
        for (client, filter, expected) in [(exact, "r/7", 1), (wildcard, "r/+", 300)] {
            let requests = [FilterRequest::new(filter, Qos::AtMostOnce)];
            broker.send(client, &Packet::Subscribe(subscribe_packet(1, &requests)));
            broker.advance(std::time::Duration::from_secs(1));
            assert_eq!(
                broker.messages(client).len(),
                expected,
                "{filter} of {shards} shards"
            );
        }
    }
}

#[test]
fn an_empty_retained_message_clears_the_topic() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 2);
    let publisher = broker.client(Version::V5, "p");
    broker.retain(publisher, "r", "x");
    broker.retain(publisher, "r", "");
    let subscriber = broker.subscriber("s", "r", Qos::AtMostOnce);
    assert!(broker.messages(subscriber).is_empty());
    assert_eq!(broker.gauge(|it| it.retained), 0);
}

#[test]
fn topic_aliases_are_resolved() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "long/topic", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    let mut publish = Publish::new(topic("long/topic"), b"1");
    publish.properties.topic_alias = std::num::NonZeroU16::new(3);
    broker.send(publisher, &Packet::Publish(publish));
    broker.send(
        publisher,
        &Packet::Publish(Publish {
            topic: None,
            payload: b"2",
            ..publish
        }),
    );
    let expected = pairs(&[("long/topic", "1"), ("long/topic", "2")]);
    assert_eq!(broker.messages(subscriber), expected);
}

#[test]
fn a_duplicate_publish_sets_its_alias() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let connect = expiring("p", 60);
    let publisher = broker.connect(&connect);
    broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
    broker.drop_connection(publisher);
    // Aliases end with the connection, so the retransmission sets it again.
    let publisher = broker.connect(&connect);
    let mut publish = Publish {
        dup: true,
        ..publish_packet("t", b"1", Qos::ExactlyOnce, 9)
    };
    publish.properties.topic_alias = std::num::NonZeroU16::new(3);
    broker.send(publisher, &Packet::Publish(publish));
    let next = Publish {
        dup: false,
        topic: None,
        packet_id: Some(id(10)),
        payload: b"2",
        ..publish
    };
    broker.send(publisher, &Packet::Publish(next));
    assert!(!broker.is_closed(publisher));
    let expected = pairs(&[("t", "1"), ("t", "2")]);
    assert_eq!(broker.messages(subscriber), expected);
}

#[test]
fn the_owner_of_a_prefix_is_not_asked_for_each_device_and_subscriptions_apply_at_suback() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 4);
    let publishers = [0, 1, 2, 3].map(|shard| {
        let id = broker.id_on(shard, "p");
        broker.client(Version::V5, &id)
    });
    let (mut subscribers, mut devices) = (Vec::new(), 0..);
    for filter in ["fleet/+/state", "$share/g/fleet/+/state", "fleet/#"] {
        let id = format!("s{}", subscribers.len());
        subscribers.push(broker.subscriber(&id, filter, Qos::AtMostOnce));
        let before = broker.count(|it| it.route_misses);
        for device in devices.by_ref().take(400) {
            let topic = format!("fleet/{device}/state");
            broker.publish(publishers[device % 4], &topic, "x", Qos::AtLeastOnce);
        }
        let queries = broker.count(|it| it.route_misses) - before;
        assert!(queries <= 30, "{queries} queries after {filter}");
        for subscriber in &subscribers {
            assert_eq!(broker.messages(*subscriber).len(), 400, "{filter}");
        }
    }
}

#[test]
fn internal_publishes_keep_their_order_when_filters_are_cached_during_a_query() {
    for shard in 0..2 {
        let mut broker = Broker::with(shard_engine::Settings::default(), 2);
        let subscriber = broker.subscriber("s", "fleet/+/state", Qos::AtMostOnce);
        let payloads: Vec<_> = (0..100).map(|number: u32| number.to_string()).collect();
        let publish = |broker: &mut Broker, to: &str, payload: &str| {
            let message = MessageRef {
                topic: topic(to),
                payload: payload.as_bytes(),
                properties: &[],
                qos: Qos::AtMostOnce,
                retain: false,
                expiry: Expiry::NEVER,
                received_at: broker.now,
                publisher: PublisherId::BROKER,
                provenance: Provenance::NONE,
            };
            let publish = ControlInput::Publish(message.to_message().into());
            broker.input(shard, Input::Control(Box::new(publish)));
        };
        for device in 0..20 {
            publish(&mut broker, &format!("fleet/{device}/other"), "x");
        }
        for payload in &payloads {
            publish(&mut broker, "fleet/0/state", payload);
            let now = broker.now;
            broker.deliver(now, |_, _| true);
        }
        broker.settle();
        assert_eq!(broker.payloads(subscriber), payloads);
    }
}

#[test]
fn a_publish_that_joins_an_older_route_query_reaches_a_new_subscriber() {
    let seed = shard_testkit::Start::SEED;
    let owner = |text: &str| {
        shard_topics::TopicKey::new(topic(text), seed)
            .owner(2)
            .index()
    };
    let here = 1 - owner("fleet");
    let topics = (0..1_000).map(|device| format!("fleet/{device}/state"));
    let topics: Vec<_> = topics.filter(|it| owner(it) == here).take(20).collect();
    let mut broker = Broker::with(shard_engine::Settings::default(), 2);
    broker.subscriber("backend", "fleet/+/alarm", Qos::AtMostOnce);
    let clients = (0..22).map(|number| {
        let id = broker.id_on(here, &format!("c{number}-"));
        broker.client(Version::V5, &id)
    });
    let clients: Vec<_> = clients.collect();
    let publish = |to, payload| {
        Packet::Publish(Publish {
            qos: Qos::AtLeastOnce,
            packet_id: Some(id(1)),
            ..Publish::new(topic(to), payload)
        })
    };
    // These queries bring the filters of `fleet`. The SUBACK needs no other shard, and so precedes their replies.
    let mut packets: Vec<_> = topics
        .iter()
        .map(|to| publish(to.as_str(), b"before".as_slice()))
        .collect();
    let requests = [FilterRequest::new(&topics[19], Qos::AtMostOnce)];
    packets.push(Packet::Subscribe(subscribe_packet(1, &requests)));
    packets.push(publish(topics[19].as_str(), b"after".as_slice()));
    broker.send_at_once(&clients.iter().copied().zip(&packets).collect::<Vec<_>>());
    assert_eq!(broker.payloads(clients[20]).pop().as_deref(), Some("after"));
}
