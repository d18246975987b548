//! What operators are told of a client's troubles.

use std::num::NonZeroU16;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, Cause, ControlInput, ControlOutput, ControlRequestId, Diagnostic,
    PageRequest, Settings, SlowKind, SlowSettings,
};
use wire_message::Qos;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::harness::{Broker, Client};
use super::real_clients::troubles;
use super::rights::{change, forbidding};

/// Causes, topics and how often, the newest first.
fn short(broker: &mut Broker, client: &str) -> Vec<(Cause, String, u64)> {
    let troubles = troubles(broker, client).into_iter();
    let short = |it: Diagnostic| {
        (
            it.cause,
            it.topic.map_or_else(String::new, String::from),
            it.times,
        )
    };
    troubles.map(short).collect()
}

/// A client whose session outlives its connection.
fn lasting(broker: &mut Broker, id: &str) -> Client {
    let mut connect = Connect::new(Version::V5, id);
    connect.clean_start = false;
    connect.properties.session_expiry_interval_s = Some(60);
    broker.connect(&connect)
}

#[test]
fn a_client_that_is_well_has_none() {
    let mut broker = Broker::with(Settings::default(), 2);
    let client = lasting(&mut broker, "c");
    broker.subscribe(client, "t", Qos::AtLeastOnce);
    broker.publish(client, "t", "x", Qos::AtLeastOnce);
    broker.take(client);
    broker.disconnect(client);
    assert_eq!(short(&mut broker, "c"), []);
}

#[test]
fn drops_and_lost_connections_are_told() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 2;
    let mut broker = Broker::with(settings, 2);
    let client = lasting(&mut broker, "c");
    broker.subscribe(client, "t", Qos::AtLeastOnce);
    broker.lose(client);
    let publisher = broker.client(Version::V5, "p");
    broker.pass(Duration::from_secs(1));
    for _ in 0..5 {
        broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    }
    // An entry on disk is evicted without reading its message.
    let topic = if super::STORED { "" } else { "t" };
    let expected = [
        (Cause::QueueFull, topic.to_owned(), 3),
        (Cause::ConnectionLost, String::new(), 1),
    ];
    assert_eq!(short(&mut broker, "c"), expected);
    assert_eq!(short(&mut broker, "p"), []);
    broker.pass(Duration::from_mins(1));
    assert_eq!(
        short(&mut broker, "c")[0],
        (Cause::SessionEnded, String::new(), 1)
    );
}

#[test]
fn denials_are_told_with_their_topics() {
    let mut broker = Broker::with(forbidding(&["no"]), 2);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "no/1", "x", Qos::AtLeastOnce);
    broker.pass(Duration::from_secs(1));
    broker.subscribe(client, "no/2", Qos::AtMostOnce);
    broker.subscribe(client, "late/#", Qos::AtMostOnce);
    broker.pass(Duration::from_secs(1));
    change(&mut broker, &["no", "late"]);
    let expected = [
        (Cause::SubscriptionRevoked, "late/#".to_owned(), 1),
        (Cause::SubscribeDenied, "no/2".to_owned(), 1),
        (Cause::PublishDenied, "no/1".to_owned(), 1),
    ];
    assert_eq!(short(&mut broker, "c"), expected);
    let refused = broker.connect(&Connect::new(Version::V5, "mallory"));
    assert!(broker.is_closed(refused));
    let found = troubles(&mut broker, "mallory");
    let first = (found[0].cause, found[0].reason);
    assert_eq!(
        (found.len(), first),
        (1, (Cause::ConnectRefused, Some(ReasonCode::Banned)))
    );
}

#[test]
fn who_keeps_messages_waiting_is_found_and_who_was_away_is_not() {
    let mut broker = Broker::with(Settings::default(), 1);
    let slow = lasting(&mut broker, "slow");
    let away = lasting(&mut broker, "away");
    let quick = broker.client(Version::V5, "quick");
    for client in [slow, away, quick] {
        broker.subscribe(client, "t", Qos::AtLeastOnce);
    }
    broker.lose(away);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    broker.puback(quick, 1);
    broker.pass(Duration::from_secs(2));
    lasting(&mut broker, "away");
    assert_eq!(slow_clients(&mut broker, Duration::from_secs(1)), ["slow"]);
    assert_eq!(slow_clients(&mut broker, Duration::ZERO).len(), 2);
    assert!(slow_clients(&mut broker, Duration::from_secs(3)).is_empty());
}

/// Clients that have kept a message waiting for longer than that.
pub(crate) fn slow_clients(broker: &mut Broker, longer_than: Duration) -> Vec<String> {
    let wanted = PageRequest {
        filter: longer_than,
        rows_max: 10,
        ..PageRequest::default()
    };
    let (question, inquiry) = (ControlRequestId(1), AdminQuery::Slow(wanted));
    let input = ControlInput::Query {
        id: question,
        query: inquiry,
    };
    broker.control_input(0, input);
    let Some(ControlOutput::Reply {
        reply: AdminReply::Slow(part),
        ..
    }) = broker.control.pop()
    else {
        unreachable!("an inquiry is answered at once")
    };
    let names = part.rows.iter().map(|it| it.client.as_str().to_owned());
    names.collect()
}

/// One that may have one message at a time.
fn patient(broker: &mut Broker, is_lasting: bool) -> Client {
    let mut connect = Connect::new(Version::V5, "slow");
    connect.properties.receive_maximum = NonZeroU16::new(1);
    connect.properties.session_expiry_interval_s = is_lasting.then_some(60);
    broker.connect(&connect)
}

#[test]
fn who_was_slow_is_known_for_a_while() {
    for (kind, expected_ms, is_lasting) in [
        (SlowKind::Whole, 3000, false),
        (SlowKind::Internal, 2000, true),
        (SlowKind::Response, 2000, false),
    ] {
        let mut broker = Broker::with(Settings::default(), 1);
        let ask = |broker: &mut Broker, inquiry| {
            let question = ControlRequestId(1);
            let input = ControlInput::Query {
                id: question,
                query: inquiry,
            };
            broker.control_input(0, input);
            match broker.control.pop() {
                Some(ControlOutput::Reply { reply: finding, .. }) => finding,
                other => unreachable!("an inquiry is answered at once: {other:?}"),
            }
        };
        let settings = SlowSettings {
            kind,
            threshold: Duration::from_secs(1),
            keep: Duration::from_mins(1),
            rows_max: 10,
        };
        ask(&mut broker, AdminQuery::TrackSlow(Some(settings)));
        let slow = patient(&mut broker, is_lasting);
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
            broker.pass(Duration::from_secs(time_s));
            broker.puback(slow, packet_id);
        }
        let kept = |broker: &mut Broker| {
            let AdminReply::SlowRecords(rows) = ask(broker, AdminQuery::SlowRecords) else {
                unreachable!("that was asked for")
            };
            rows
        };
        let rows = kept(&mut broker);
        assert_eq!(rows.len(), 1, "{kind:?}: {rows:?}");
        assert_eq!((rows[0].client.as_str(), &*rows[0].topic), ("slow", "t"));
        let took_ms = rows[0].waits.as_millis();
        // When it was sent is known to 34 ms.
        assert!(took_ms.abs_diff(expected_ms) <= 34, "{kind:?}: {took_ms}");
        broker.pass(Duration::from_mins(1));
        assert!(kept(&mut broker).is_empty());
    }
}
