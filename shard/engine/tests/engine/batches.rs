//! Packets that come in one read: shared ring entries, route prefetch, retained messages stored ahead.

use core::num::NonZeroU16;

use shard_engine::{AdminQuery, AdminReply, Settings};
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Packet, Publish, ReasonCode, UserProperties, Version};

use super::acl::denying;
use super::admin_queries::admin_query;
use super::clients::{id, subscribe_packet, topic};
use super::harness::{Broker, Client};

impl Broker {
    /// A new client whose home is `shard`.
    fn client_on(&mut self, shard: usize, version: Version, prefix: &str) -> Client {
        self.client(version, &self.id_on(shard, prefix))
    }

    /// Sends a publish for each of `topics` in one read. Payloads and packet ids count from 1.
    fn burst(&mut self, client: Client, topics: &[String], shape: impl Fn(u16, &mut Publish<'_>)) {
        let mut bytes = Vec::new();
        for (number, name) in (1..).zip(topics) {
            let payload = u16::to_string(&number);
            let mut publish = Publish::new(topic(name), payload.as_bytes());
            shape(number, &mut publish);
            publish.packet_id = (publish.qos != Qos::AtMostOnce).then(|| id(number));
            Packet::Publish(publish)
                .encode(Version::V5, &mut bytes)
                .expect("it is valid");
        }
        self.send_bytes(client, &bytes);
        self.settle();
    }

    fn reasons(&mut self, client: Client) -> Vec<ReasonCode> {
        let mut reasons = Vec::new();
        self.take_with(client, |packet| {
            if let Packet::Puback(ack) = packet {
                reasons.push(ack.reason);
            }
        });
        reasons
    }
}

fn topics(count: usize, name: impl Fn(usize) -> String) -> Vec<String> {
    (0..count).map(name).collect()
}

/// The messages that a burst to `topics` delivers.
fn numbered(topics: &[String]) -> Vec<(String, String)> {
    (1..)
        .zip(topics)
        .map(|(number, name): (u16, _)| (name.clone(), number.to_string()))
        .collect()
}

#[test]
fn a_read_of_new_topics_takes_few_round_trips_and_keeps_its_order() {
    let mut broker = Broker::with(Settings::default(), 4);
    let subscriber = broker.client_on(1, Version::V5, "s");
    let names = topics(100, |number| format!("cmd/{number}/x"));
    for number in 0..100 {
        broker.subscribe(subscriber, &format!("cmd/{number}/+"), Qos::AtMostOnce);
    }
    let publisher = broker.client_on(0, Version::V5, "p");
    let before = broker.entries;
    broker.burst(publisher, &names, |_, publish| {
        publish.qos = Qos::AtLeastOnce;
    });
    assert_eq!(broker.messages(subscriber), numbered(&names));
    assert_eq!(broker.reasons(publisher), [ReasonCode::Success; 100]);
    let entries = broker.entries - before;
    assert!(entries <= 10, "{entries} entries");
}

#[test]
fn one_off_topics_without_a_subscriber_count_as_dropped_on_whichever_shard() {
    for shard in [0, 1] {
        let settings = Settings {
            route_cache_topics: 4,
            ..Settings::default()
        };
        let mut broker = Broker::with(settings, 2);
        let subscriber = broker.client_on(shard, Version::V5, "s");
        broker.subscribe(subscriber, "req/+/yes", Qos::AtMostOnce);
        let publisher = broker.client_on(0, Version::V5, "p");
        broker.burst(
            publisher,
            &topics(4, |number| format!("req/{number}/yes")),
            |_, _| {},
        );
        broker.messages(subscriber);
        let name = |number: usize| format!("req/n{number}/{}", ["yes", "no"][number % 2]);
        let names = topics(60, name);
        let before = broker.count(|it| it.messages_dropped_no_subscribers);
        broker.burst(publisher, &names, |_, _| {});
        let wanted: Vec<_> = numbered(&names).into_iter().step_by(2).collect();
        assert_eq!(broker.messages(subscriber), wanted);
        assert_eq!(
            broker.count(|it| it.messages_dropped_no_subscribers) - before,
            30
        );
        let AdminReply::Drops(_, samples) = admin_query(&mut broker, shard, AdminQuery::Drops)
        else {
            unreachable!("drops were asked for")
        };
        assert_eq!(samples.len(), 1, "{samples:?}");
        assert!(samples[0].topic.ends_with("/no"), "{samples:?}");
    }
}

#[test]
fn messages_on_the_general_path_share_ring_entries() {
    let mut broker = Broker::with(Settings::default(), 2);
    let subscriber = broker.client_on(1, Version::V5, "s");
    broker.subscribe(subscriber, "t", Qos::AtMostOnce);
    let publisher = broker.client_on(0, Version::V5, "p");
    let names = topics(50, |_| "t".into());
    broker.burst(publisher, &names[..1], |_, _| {});
    broker.messages(subscriber);
    let before = broker.entries;
    broker.burst(publisher, &names, |_, publish| {
        publish.properties.expiry_interval_s = Some(60);
    });
    assert_eq!(broker.messages(subscriber), numbered(&names));
    assert_eq!(broker.entries - before, 1);
}

#[test]
fn properties_reach_clients_of_both_versions_and_overlapping_filters_give_one_copy() {
    let mut broker = Broker::with(Settings::default(), 2);
    let new = broker.client_on(1, Version::V5, "new");
    let old = broker.client_on(1, Version::V311, "old");
    let both = broker.client_on(0, Version::V5, "both");
    for (client, filter) in [(new, "a/b"), (old, "a/+"), (both, "a/b"), (both, "a/#")] {
        broker.subscribe(client, filter, Qos::AtMostOnce);
    }
    let publisher = broker.client_on(0, Version::V5, "p");
    let names = topics(6, |_| "a/b".into());
    let pairs: [&[_]; 2] = [&[("k", "even")], &[("k", "odd")]];
    for overlaps in [true, false] {
        broker.burst(publisher, &names, |number, publish| {
            publish.properties.user_properties =
                UserProperties::new(pairs[usize::from(number / 2 % 2)]);
        });
        let mut values = Vec::new();
        broker.take_publishes(new, |it| {
            values.extend(
                it.properties
                    .user_properties
                    .iter()
                    .map(|it| it.1.to_owned()),
            );
        });
        assert_eq!(values, ["even", "odd", "odd", "even", "even", "odd"]);
        assert_eq!(broker.messages(old), numbered(&names));
        assert_eq!(broker.messages(both).len(), if overlaps { 6 } else { 0 });
        broker.drop_connection(both);
    }
}

#[test]
fn aliased_publishes_get_their_topic_and_are_counted_as_they_came() {
    let mut broker = Broker::with(Settings::default(), 2);
    let subscriber = broker.client_on(1, Version::V5, "s");
    broker.subscribe(subscriber, "#", Qos::AtMostOnce);
    let publisher = broker.client_on(0, Version::V5, "p");
    let both = ["a".to_owned(), "a/long/topic".to_owned()];
    broker.burst(publisher, &both, |number, it| {
        it.properties.topic_alias = NonZeroU16::new(number);
    });
    broker.messages(subscriber);
    let names = topics(9, |number| both[number / 5].clone());
    let before = broker.count(|it| it.bytes_received);
    broker.burst(publisher, &names, |number, publish| {
        publish.topic = None;
        publish.properties.topic_alias = NonZeroU16::new(1 + (number - 1) / 5);
    });
    assert_eq!(broker.messages(subscriber), numbered(&names));
    assert_eq!(broker.count(|it| it.bytes_received) - before, 9 * 9);
}

#[test]
fn retained_publishes_of_one_read_are_all_delivered_and_each_topic_keeps_its_last() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        let mut broker = Broker::with(Settings::default(), 3);
        let subscriber = broker.client_on(1, Version::V5, "s");
        broker.subscribe(subscriber, "r/#", Qos::AtMostOnce);
        let publisher = broker.client_on(0, Version::V5, "p");
        let names = topics(60, |number| format!("r/{}", number / 10 % 4));
        let (entries, retained) = (broker.entries, broker.count(|it| it.messages_retained));
        broker.burst(publisher, &names, |_, publish| {
            (publish.qos, publish.retain) = (qos, true);
        });
        assert_eq!(broker.messages(subscriber), numbered(&names));
        assert_eq!(
            broker.reasons(publisher).len(),
            if qos == Qos::AtMostOnce { 0 } else { 60 }
        );
        // Each message may go to its topic's owner. The deliveries share entries.
        let entries = broker.entries - entries;
        assert!(entries <= 60 + 10, "{entries} entries");
        assert_eq!(broker.count(|it| it.messages_retained) - retained, 60);
        let late = broker.client(Version::V5, "late");
        let request = [FilterRequest::new("r/#", Qos::AtMostOnce)];
        broker.send(late, &Packet::Subscribe(subscribe_packet(1, &request)));
        let mut values = broker.messages(late);
        values.sort();
        let values: Vec<_> = values.iter().map(|(_, payload)| payload.as_str()).collect();
        assert_eq!(values, ["50", "60", "30", "40"]);
    }
}

#[test]
fn a_run_of_retained_publishes_keeps_its_flag_only_for_retain_as_published() {
    let mut broker = Broker::with(Settings::default(), 2);
    let subscribers = [(0, false), (0, true), (1, false), (1, true)].map(|(shard, keeps)| {
        let client = broker.client_on(shard, Version::V5, &format!("{keeps}{shard}-"));
        let mut request = FilterRequest::new("r", Qos::AtMostOnce);
        request.retain_as_published = keeps;
        broker.send(client, &Packet::Subscribe(subscribe_packet(1, &[request])));
        (client, keeps)
    });
    let publisher = broker.client_on(0, Version::V5, "p");
    broker.burst(publisher, &topics(10, |_| "r".into()), |number, it| {
        it.retain = number != 7;
    });
    for (client, keeps) in subscribers {
        let mut flags = Vec::new();
        broker.take_publishes(client, |publish| flags.push(publish.retain));
        assert_eq!(
            flags,
            (1..=10)
                .map(|number| keeps && number != 7)
                .collect::<Vec<_>>()
        );
    }
}

#[test]
fn retained_publishes_beyond_the_limit_are_refused_one_by_one() {
    let mut settings = Settings::default();
    settings.retained.messages_max = 1;
    let mut broker = Broker::with(settings, 1);
    let subscriber = broker.client(Version::V5, "s");
    broker.subscribe(subscriber, "#", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    let names = ["a", "b", "b", "a"].map(String::from);
    broker.burst(publisher, &names, |_, publish| {
        (publish.qos, publish.retain) = (Qos::AtLeastOnce, true);
    });
    let (stored, refused) = (ReasonCode::Success, ReasonCode::QuotaExceeded);
    assert_eq!(
        broker.reasons(publisher),
        [stored, refused, refused, stored]
    );
    assert_eq!(broker.messages(subscriber).len(), 2);
    assert_eq!(broker.count(|it| it.messages_retained_dropped_full), 2);
}

#[test]
fn a_denied_publish_among_retained_ones_is_not_stored() {
    let mut broker = Broker::with(denying(&["a/secret"]), 2);
    let publisher = broker.client(Version::V5, "p");
    let names = ["a/1", "a/2", "a/secret", "a/3", "a/4"].map(String::from);
    broker.burst(publisher, &names, |_, publish| {
        (publish.qos, publish.retain) = (Qos::AtLeastOnce, true);
    });
    let reasons = broker.reasons(publisher);
    let denied = reasons
        .iter()
        .map(|reason| *reason == ReasonCode::NotAuthorized);
    assert_eq!(
        denied.collect::<Vec<_>>(),
        [false, false, true, false, false]
    );
    assert_eq!(broker.count(|it| it.messages_retained), 4);
}

#[test]
fn a_topic_over_the_limits_is_refused_behind_one_that_waits_for_its_route() {
    let mut settings = Settings::default();
    settings.mqtt.topic_levels_max = 2;
    for shard in [0, 1] {
        let mut broker = Broker::with(settings.clone(), 2);
        let subscriber = broker.client(Version::V5, "s");
        broker.subscribe(subscriber, "a/#", Qos::AtMostOnce);
        let publisher = broker.client_on(shard, Version::V5, "p");
        let names = ["a/1", "a/2/3", "a/4"].map(String::from);
        broker.burst(publisher, &names, |_, publish| {
            publish.qos = Qos::AtLeastOnce;
        });
        let (taken, refused) = (ReasonCode::Success, ReasonCode::TopicNameInvalid);
        assert_eq!(broker.reasons(publisher), [taken, refused, taken]);
    }
}
