//! Sessions that outlive connections, and wills.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, Disconnect, Packet, ReasonCode, Version, Will, WillProperties};

use super::clients::{expiring, topic};
use super::harness::{Broker, Client};

fn resuming(broker: &mut Broker, id: &str, expiry_s: u32) -> (Client, bool) {
    broker.resume(&expiring(id, expiry_s))
}

#[test]
fn a_dormant_session_collects_messages_until_it_is_resumed() {
    for shards in [1, 2] {
        let mut broker = Broker::with(shard_engine::Settings::default(), shards);
        let (subscriber, present) = resuming(&mut broker, "s", 60);
        assert!(!present);
        broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
        broker.drop_connection(subscriber);
        let publisher = broker.client(Version::V5, "p");
        broker.publish_numbers(publisher, "t", 0..100, Qos::AtLeastOnce);
        let (subscriber, present) = resuming(&mut broker, "s", 60);
        assert!(present);
        let mut received = Vec::new();
        loop {
            let mut ids = Vec::new();
            broker.take_publishes(subscriber, |publish| {
                received.push(String::from_utf8_lossy(publish.payload).into_owned());
                ids.push(publish.packet_id.expect("QoS 1 has one").value());
            });
            if ids.is_empty() {
                break;
            }
            for id in ids {
                broker.puback(subscriber, id);
            }
        }
        let expected: Vec<String> = (0..100).map(|number| number.to_string()).collect();
        assert_eq!(received, expected);
    }
}

#[test]
fn a_long_qos_0_queue_is_delivered_completely() {
    let mut broker = Broker::new();
    let (subscriber, _) = resuming(&mut broker, "s", 60);
    broker.subscribe(subscriber, "t", Qos::AtMostOnce);
    broker.drop_connection(subscriber);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..900, Qos::AtMostOnce);
    let (subscriber, _) = resuming(&mut broker, "s", 60);
    // Send completions drive the queue, without a timer.
    broker.settle();
    assert_eq!(broker.messages(subscriber).len(), 900);
}

#[test]
fn v5_3_1_2_23_a_session_ends_when_its_expiry_has_passed() {
    let mut broker = Broker::new();
    let (client, _) = resuming(&mut broker, "s", 10);
    broker.drop_connection(client);
    broker.advance(Duration::from_secs(9));
    let (client, present) = resuming(&mut broker, "s", 10);
    assert!(present);
    broker.drop_connection(client);
    broker.advance(Duration::from_secs(12));
    assert_eq!(broker.engines[0].gauges().sessions, 0);
    assert!(!resuming(&mut broker, "s", 10).1);
}

#[test]
fn v5_4_4_0_1_unacknowledged_messages_are_sent_again_in_order_with_dup() {
    let mut broker = Broker::new();
    let (subscriber, _) = resuming(&mut broker, "s", 60);
    broker.subscribe(subscriber, "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    for payload in ["1", "2", "3"] {
        broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
    }
    broker.take(subscriber);
    broker.drop_connection(subscriber);
    let (subscriber, _) = resuming(&mut broker, "s", 60);
    let mut again = Vec::new();
    broker.take_publishes(subscriber, |publish| {
        again.push((publish.dup, publish.payload.to_vec()));
    });
    let expected: Vec<_> = [b"1", b"2", b"3"]
        .map(|payload| (true, payload.to_vec()))
        .into();
    assert_eq!(again, expected);
}

#[test]
fn only_mqtt_3_deliveries_are_retried_on_a_timer() {
    for (version, expected) in [(Version::V311, "2"), (Version::V5, "")] {
        let mut settings = shard_engine::Settings::default();
        settings.mqtt.retry_interval = Some(Duration::from_secs(10));
        let mut broker = Broker::with(settings, 1);
        let subscriber = broker.client(version, "s");
        broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.advance(Duration::from_secs(7));
        for payload in ["1", "2"] {
            broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
        }
        assert_eq!(broker.messages(subscriber).len(), 2);
        broker.puback(subscriber, 1);
        broker.advance(Duration::from_secs(9));
        assert!(broker.take(subscriber).is_empty(), "it has time");
        for _ in 0..3 {
            broker.advance(Duration::from_secs(2));
            let mut again = String::new();
            broker.take_publishes(subscriber, |publish| {
                assert!(publish.dup);
                again += std::str::from_utf8(publish.payload).expect("it is a number");
            });
            assert_eq!(again, expected, "{version:?}");
            broker.advance(Duration::from_secs(8));
            assert!(broker.take(subscriber).is_empty(), "{version:?}");
        }
    }
}

#[test]
fn a_qos_2_message_comes_once_however_long_its_publisher_was_away() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::AtMostOnce);
    let (publisher, _) = resuming(&mut broker, "p", 7_200);
    broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
    broker.drop_connection(publisher);
    broker.advance(Duration::from_hours(1));
    let (publisher, _) = resuming(&mut broker, "p", 7_200);
    broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
    assert_eq!(broker.messages(subscriber).len(), 1);
    // The PUBREL timeout restarts with the connection.
    let timeouts = |broker: &Broker| broker.count(|it| it.messages_dropped_await_pubrel_timeout);
    broker.advance(Duration::from_mins(4));
    assert_eq!(timeouts(&broker), 0);
    broker.advance(Duration::from_mins(2));
    assert_eq!(timeouts(&broker), 1);
}

fn with_will(id: &str, delay_s: u32, expiry_s: u32) -> Connect<'_> {
    let mut connect = expiring(id, expiry_s);
    connect.will = Some(Will {
        topic: topic("will"),
        payload: b"gone",
        qos: Qos::AtLeastOnce,
        retain: false,
        properties: WillProperties {
            delay_interval_s: Some(delay_s),
            ..WillProperties::default()
        },
    });
    connect
}

#[test]
fn a_will_is_published_when_its_delay_or_the_session_is_over() {
    for (delay_s, expiry_s, due_s) in [(0, 60, 0), (10, 60, 10), (60, 10, 10), (10, 0, 0)] {
        let mut broker = Broker::with(shard_engine::Settings::default(), 2);
        let watcher = broker.subscriber("w", "will", Qos::AtMostOnce);
        let client = broker.connect(&with_will("c", delay_s, expiry_s));
        broker.drop_connection(client);
        if due_s > 0 {
            broker.advance(Duration::from_millis(due_s * 1_000 - 100));
            assert!(broker.messages(watcher).is_empty(), "{delay_s} {expiry_s}");
        }
        broker.advance(Duration::from_secs(1));
        assert_eq!(broker.messages(watcher).len(), 1, "{delay_s} {expiry_s}");
    }
}

#[test]
fn the_message_expiry_limit_applies_to_wills() {
    for (own, expected) in [(None, 30), (Some(90), 30), (Some(20), 20)] {
        let mut settings = shard_engine::Settings::default();
        settings.mqtt.message_expiry_max_s = Some(30);
        let mut broker = Broker::with(settings, 1);
        let watcher = broker.subscriber("w", "will", Qos::AtMostOnce);
        let mut connect = with_will("c", 0, 0);
        if let Some(will) = &mut connect.will {
            will.properties.expiry_interval_s = own;
        }
        let client = broker.connect(&connect);
        broker.drop_connection(client);
        let mut expiries = Vec::new();
        broker.take_publishes(watcher, |publish| {
            expiries.push(publish.properties.expiry_interval_s);
        });
        assert_eq!(expiries, [Some(expected)], "{own:?}");
    }
}

#[test]
fn v5_3_1_3_9_a_client_that_comes_back_in_time_takes_its_will_back() {
    let mut broker = Broker::new();
    let watcher = broker.subscriber("w", "will", Qos::AtMostOnce);
    let client = broker.connect(&with_will("c", 10, 60));
    broker.drop_connection(client);
    broker.advance(Duration::from_secs(5));
    resuming(&mut broker, "c", 60);
    broker.advance(Duration::from_secs(20));
    assert!(broker.messages(watcher).is_empty());
}

#[test]
fn v5_3_1_2_10_a_client_that_says_goodbye_takes_its_will_back() {
    for (reason, wills) in [
        (ReasonCode::Success, 0),
        (ReasonCode::DisconnectWithWill, 1),
    ] {
        let mut broker = Broker::new();
        let watcher = broker.subscriber("w", "will", Qos::AtMostOnce);
        let client = broker.connect(&with_will("c", 0, 60));
        broker.send(client, &Packet::Disconnect(Disconnect::new(reason)));
        broker.advance(Duration::from_secs(1));
        assert_eq!(broker.messages(watcher).len(), wills);
    }
}

#[test]
fn ended_sessions_leak_nothing() {
    let mut broker = Broker::with(shard_engine::Settings::default(), 3);
    let mut clients = Vec::new();
    for number in 0..20 {
        let client = broker.client(Version::V5, &format!("c{number}"));
        for filter in ["a/b", "+/x", "#", "a/+/c", "$share/g/a/#"] {
            broker.subscribe(client, filter, Qos::AtLeastOnce);
        }
        clients.push(client);
    }
    for client in clients {
        broker.drop_connection(client);
    }
    for engine in &broker.engines {
        let gauges = engine.gauges();
        assert_eq!(
            (gauges.sessions, gauges.connections, gauges.topics),
            (0, 0, 0)
        );
        assert_eq!((gauges.subscriptions, gauges.subscriptions_shared), (0, 0));
    }
}
