//! Per-client diagnostics and slow subscribers.

use std::num::NonZeroU16;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, Cause, Diagnostic, PageRequest, Settings, SlowKind, SlowSettings,
};
use wire_message::Qos;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::acl::{change, denying};
use super::clients::expiring;
use super::harness::{Broker, Client};
use super::real_clients::diagnostics;

/// The cause, topic and count of each diagnostic, newest first.
fn summary(broker: &mut Broker, client: &str) -> Vec<(Cause, String, u64)> {
    let diagnostics = diagnostics(broker, client).into_iter();
    let summary = |it: Diagnostic| {
        (
            it.cause,
            it.topic.map_or_else(String::new, String::from),
            it.times,
        )
    };
    diagnostics.map(summary).collect()
}

/// A client whose session outlives its connection.
fn persistent_client(broker: &mut Broker, id: &str) -> Client {
    broker.connect(&expiring(id, 60))
}

#[test]
fn a_healthy_client_has_no_diagnostics() {
    let mut broker = Broker::with(Settings::default(), 2);
    let client = persistent_client(&mut broker, "c");
    broker.subscribe(client, "t", Qos::AtLeastOnce);
    broker.publish(client, "t", "x", Qos::AtLeastOnce);
    broker.take(client);
    broker.disconnect(client);
    assert_eq!(summary(&mut broker, "c"), []);
}

#[test]
fn drops_and_lost_connections_are_recorded() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 2;
    let mut broker = Broker::with(settings, 2);
    let client = persistent_client(&mut broker, "c");
    broker.subscribe(client, "t", Qos::AtLeastOnce);
    broker.drop_connection(client);
    let publisher = broker.client(Version::V5, "p");
    broker.advance(Duration::from_secs(1));
    for _ in 0..5 {
        broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    }
    // An entry on disk is evicted without reading its message.
    let topic = if super::STORED { "" } else { "t" };
    let expected = [
        (Cause::QueueFull, topic.to_owned(), 3),
        (Cause::ConnectionLost, String::new(), 1),
    ];
    assert_eq!(summary(&mut broker, "c"), expected);
    assert_eq!(summary(&mut broker, "p"), []);
    broker.advance(Duration::from_mins(1));
    assert_eq!(
        summary(&mut broker, "c")[0],
        (Cause::SessionEnded, String::new(), 1)
    );
}

#[test]
fn denials_are_recorded_with_their_topics() {
    let mut broker = Broker::with(denying(&["no"]), 2);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "no/1", "x", Qos::AtLeastOnce);
    broker.advance(Duration::from_secs(1));
    broker.subscribe(client, "no/2", Qos::AtMostOnce);
    broker.subscribe(client, "late/#", Qos::AtMostOnce);
    broker.advance(Duration::from_secs(1));
    change(&mut broker, &["no", "late"]);
    let expected = [
        (Cause::SubscriptionRevoked, "late/#".to_owned(), 1),
        (Cause::SubscribeDenied, "no/2".to_owned(), 1),
        (Cause::PublishDenied, "no/1".to_owned(), 1),
    ];
    assert_eq!(summary(&mut broker, "c"), expected);
    let refused = broker.connect(&Connect::new(Version::V5, "mallory"));
    assert!(broker.is_closed(refused));
    let found = diagnostics(&mut broker, "mallory");
    let first = (found[0].cause, found[0].reason);
    assert_eq!(
        (found.len(), first),
        (1, (Cause::ConnectRefused, Some(ReasonCode::Banned)))
    );
}

#[test]
fn slow_subscriber_latency_excludes_time_offline() {
    let mut broker = Broker::with(Settings::default(), 1);
    let slow = persistent_client(&mut broker, "slow");
    let offline = persistent_client(&mut broker, "away");
    let quick = broker.client(Version::V5, "quick");
    for client in [slow, offline, quick] {
        broker.subscribe(client, "t", Qos::AtLeastOnce);
    }
    broker.drop_connection(offline);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    broker.puback(quick, 1);
    broker.advance(Duration::from_secs(2));
    persistent_client(&mut broker, "away");
    assert_eq!(slow_clients(&mut broker, Duration::from_secs(1)), ["slow"]);
    assert_eq!(slow_clients(&mut broker, Duration::ZERO).len(), 2);
    assert!(slow_clients(&mut broker, Duration::from_secs(3)).is_empty());
}

/// The clients whose delivery latency exceeds `longer_than`.
pub(crate) fn slow_clients(broker: &mut Broker, longer_than: Duration) -> Vec<String> {
    let wanted = PageRequest {
        filter: longer_than,
        rows_max: 10,
        ..PageRequest::default()
    };
    let AdminReply::Slow(page) = broker.query(0, AdminQuery::Slow(wanted)) else {
        unreachable!("a query is answered immediately")
    };
    let names = page.rows.iter().map(|it| it.client.as_str().to_owned());
    names.collect()
}

/// A client with a Receive Maximum of 1.
fn slow_client(broker: &mut Broker, is_persistent: bool) -> Client {
    let mut connect = Connect::new(Version::V5, "slow");
    connect.properties.receive_maximum = NonZeroU16::new(1);
    connect.properties.session_expiry_interval_s = is_persistent.then_some(60);
    broker.connect(&connect)
}

#[test]
fn slow_subscriber_records_expire() {
    for (kind, expected_ms, is_persistent) in [
        (SlowKind::Whole, 3000, false),
        (SlowKind::Internal, 2000, true),
        (SlowKind::Response, 2000, false),
    ] {
        let mut broker = Broker::with(Settings::default(), 1);
        let settings = SlowSettings {
            kind,
            threshold: Duration::from_secs(1),
            keep: Duration::from_mins(1),
            rows_max: 10,
        };
        broker.query(0, AdminQuery::TrackSlow(Some(settings)));
        let slow = slow_client(&mut broker, is_persistent);
        let quick = broker.client(Version::V5, "quick");
        let publisher = broker.client(Version::V5, "p");
        for client in [slow, quick] {
            broker.subscribe(client, "t", Qos::AtLeastOnce);
        }
        for packet_id in 1..=2 {
            broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
            broker.puback(quick, packet_id);
        }
        // The second message waits for the first.
        for (packet_id, time_s) in [(1, 2), (2, 1)] {
            broker.advance(Duration::from_secs(time_s));
            broker.puback(slow, packet_id);
        }
        let records = |broker: &mut Broker| {
            let AdminReply::SlowRecords(rows) = broker.query(0, AdminQuery::SlowRecords) else {
                unreachable!("that was asked for")
            };
            rows
        };
        let rows = records(&mut broker);
        assert_eq!(rows.len(), 1, "{kind:?}: {rows:?}");
        assert_eq!((rows[0].client.as_str(), &*rows[0].topic), ("slow", "t"));
        let took_ms = rows[0].waits.as_millis();
        // The send time has a resolution of 34 ms.
        assert!(took_ms.abs_diff(expected_ms) <= 34, "{kind:?}: {took_ms}");
        broker.advance(Duration::from_mins(1));
        assert!(records(&mut broker).is_empty());
    }
}
