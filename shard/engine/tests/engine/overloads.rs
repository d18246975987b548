//! Shards that can't keep up.

use std::num::NonZeroU32;
use std::time::Duration;

use shard_engine::{Grant, ListenerId, OverloadSettings, Settings};
use wire_mqtt::{Connect, ConnectProperties, Packet, ReasonCode, Version};

use super::grants::{answer, with_password};
use super::harness::{Broker, Client};
use super::rights::forbidding;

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

/// Turns of the shard's loop that take so long, until the shard makes something of it.
pub(crate) fn turn(broker: &mut Broker, shard: usize, busy: Duration) {
    let engine = &mut broker.engines[shard];
    let changed = (0..1000).find(|_| engine.record_turn(busy, Duration::ZERO));
    assert!(changed.is_some_and(|turns| turns > 1), "{changed:?}");
}

/// What a client is told that wants to connect: the code, and when to try again.
fn come(broker: &mut Broker, connect: &Connect<'_>) -> (Client, ReasonCode, Option<u64>) {
    let client = broker.connect(connect);
    let mut told = Vec::new();
    broker.take_with(client, |packet| {
        if let Packet::Connack(connack) = packet {
            let mut advice = connack.properties.user_properties.iter();
            let after = advice.find(|(name, _)| *name == "retry-after");
            let after = after.map(|(_, text)| text.parse().expect("it is a number"));
            told.push((connack.reason, after));
        }
    });
    assert_eq!(told.len(), 1, "{told:?}");
    (client, told[0].0, told[0].1)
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
    // Also not in the place of the one that is there.
    let mut waits = Vec::new();
    for _ in 0..20 {
        let (client, reason, after) = come(&mut broker, &Connect::new(Version::V5, busy));
        assert!(reason == ReasonCode::ServerBusy && broker.is_closed(client));
        waits.push(after.expect("it is told when to come again"));
    }
    assert!(waits.iter().all(|after| (5..30).contains(after)));
    assert!(waits.iter().any(|after| *after != waits[0]), "{waits:?}");
    let (client, reason, after) = come(&mut broker, &Connect::new(Version::V311, busy));
    assert_eq!((reason.v3_return_code(), after), (3, None));
    assert!(broker.is_closed(client));
    assert_eq!(broker.engines[0].counters().client_overload_refused, 21);
    broker.send(present, &Packet::Pingreq);
    assert_eq!(broker.take(present), ["Pingresp"]);
    // Whoever lives on the other shard only passes by.
    let (_, reason, _) = come(&mut broker, &Connect::new(Version::V5, idle));
    assert_eq!(reason, ReasonCode::Success);
    turn(&mut broker, 0, SECOND / 100);
    let (_, reason, _) = come(&mut broker, &Connect::new(Version::V5, busy));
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
    for (size, is_told) in [(100, true), (20, false)] {
        let (_, reason, after) = come(&mut broker, &connect(size));
        assert_eq!((reason, after.is_some()), (ReasonCode::ServerBusy, is_told));
    }
}

#[test]
fn a_client_whose_password_is_being_checked_comes_in() {
    let mut broker = Broker::with(settings(forbidding(&[])), 1);
    let client = broker.connect(&with_password("c"));
    turn(&mut broker, 0, SECOND);
    answer(&mut broker, Grant::default());
    assert!(broker.take(client)[0].contains("Success"));
    // The next one is not even asked about.
    let (_, reason, _) = come(&mut broker, &with_password("d"));
    assert!(reason == ReasonCode::ServerBusy && broker.control.is_empty());
}
