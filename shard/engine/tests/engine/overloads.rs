//! Overload protection.

use std::num::NonZeroU32;
use std::time::Duration;

use shard_engine::{Grant, ListenerId, OverloadSettings, Settings};
use wire_mqtt::{Connect, ConnectProperties, Packet, ReasonCode, Version};

use super::acl::denying;
use super::grants::{accept_authentication, with_password};
use super::harness::{Broker, Client};

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn settings(others: Settings) -> Settings {
    Settings {
        overload: Some(OverloadSettings {
            delay_max: SECOND / 10,
            patience: SECOND,
        }),
        ..others
    }
}

/// Records turns of this length until the overload state changes.
pub(crate) fn turn(broker: &mut Broker, shard: usize, busy: Duration) {
    let engine = &mut broker.engines[shard];
    let changed = (0..1000).find(|_| engine.record_turn(busy, Duration::ZERO));
    assert!(changed.is_some_and(|turns| turns > 1), "{changed:?}");
}

/// Connects, and returns the client, the reason code and the `retry-after` value.
fn try_connect(broker: &mut Broker, connect: &Connect<'_>) -> (Client, ReasonCode, Option<u64>) {
    let client = broker.connect(connect);
    let mut response = Vec::new();
    broker.take_with(client, |packet| {
        if let Packet::Connack(connack) = packet {
            let mut properties = connack.properties.user_properties.iter();
            let after = properties.find(|(name, _)| *name == "retry-after");
            let after = after.map(|(_, text)| text.parse().expect("it is a number"));
            response.push((connack.reason, after));
        }
    });
    assert_eq!(response.len(), 1, "{response:?}");
    (client, response[0].0, response[0].1)
}

#[test]
fn an_overloaded_shard_takes_no_new_clients_and_serves_those_that_it_has() {
    let mut broker = Broker::with(settings(Settings::default()), 2);
    let names = ["a", "b", "c", "d", "e", "f"];
    let on = |shard: usize, broker: &Broker| {
        let mut names = names.iter().filter(|name| broker.home(name) == shard);
        *names.next().expect("both shards have some")
    };
    let (busy, idle) = (on(0, &broker), on(1, &broker));
    let present = broker.client(Version::V5, busy);
    turn(&mut broker, 0, SECOND);
    assert!(broker.engines[0].is_overloaded() && !broker.engines[0].has_room(ListenerId(0)));
    // A takeover is refused too.
    let mut waits = Vec::new();
    for _ in 0..20 {
        let (client, reason, after) = try_connect(&mut broker, &Connect::new(Version::V5, busy));
        assert!(reason == ReasonCode::ServerBusy && broker.is_closed(client));
        waits.push(after.expect("a retry hint"));
    }
    assert!(waits.iter().all(|after| (5..30).contains(after)));
    assert!(waits.iter().any(|after| *after != waits[0]), "{waits:?}");
    let (client, reason, after) = try_connect(&mut broker, &Connect::new(Version::V311, busy));
    assert_eq!((reason.v3_return_code(), after), (3, None));
    assert!(broker.is_closed(client));
    assert_eq!(broker.engines[0].counters().client_overload_refused, 21);
    broker.send(present, &Packet::Pingreq);
    assert_eq!(broker.take(present), ["Pingresp"]);
    // A handover to another shard is not affected.
    let (_, reason, _) = try_connect(&mut broker, &Connect::new(Version::V5, idle));
    assert_eq!(reason, ReasonCode::Success);
    turn(&mut broker, 0, SECOND / 100);
    let (_, reason, _) = try_connect(&mut broker, &Connect::new(Version::V5, busy));
    assert_eq!(reason, ReasonCode::Success);
}

#[test]
fn v5_3_2_2_20_advice_that_does_not_fit_is_left_out() {
    let mut broker = Broker::with(settings(Settings::default()), 1);
    turn(&mut broker, 0, SECOND);
    let connect = |maximum_packet_size| Connect {
        properties: ConnectProperties {
            maximum_packet_size: NonZeroU32::new(maximum_packet_size),
            ..ConnectProperties::default()
        },
        ..Connect::new(Version::V5, "c")
    };
    for (size, has_hint) in [(100, true), (20, false)] {
        let (_, reason, after) = try_connect(&mut broker, &connect(size));
        assert_eq!(
            (reason, after.is_some()),
            (ReasonCode::ServerBusy, has_hint)
        );
    }
}

#[test]
fn a_client_that_is_already_authenticating_is_accepted() {
    let mut broker = Broker::with(settings(denying(&[])), 1);
    let client = broker.connect(&with_password("c"));
    turn(&mut broker, 0, SECOND);
    accept_authentication(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Success"));
    // The next client is refused before authentication.
    let (_, reason, _) = try_connect(&mut broker, &with_password("d"));
    assert!(reason == ReasonCode::ServerBusy && broker.control.is_empty());
}
