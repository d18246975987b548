//! A connecting member of a shared subscription gets the backlog of the offline members.

use std::num::NonZeroU16;
use std::time::Duration;

use shard_engine::Settings;
use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::clients::persistent;
use super::harness::{Broker, Client};

const GROUP: &str = "$share/workers/jobs";
const MEMBERS: [&str; 3] = ["first", "second", "third"];

/// Messages `0..count` wait for a group whose members are all absent.
fn with_backlog(shards: usize, count: usize) -> Broker {
    let mut broker = Broker::with(Settings::default(), shards);
    for name in MEMBERS {
        let client = broker.connect(&persistent(Version::V5, name));
        broker.subscribe(client, GROUP, Qos::AtLeastOnce);
        broker.subscribe(client, name, Qos::AtLeastOnce);
        broker.drop_connection(client);
    }
    let source = broker.client(Version::V5, "source");
    broker.publish(source, "second", "private", Qos::AtLeastOnce);
    broker.publish_numbers(source, "jobs", 0..count, Qos::AtLeastOnce);
    broker
}

/// Receives and acknowledges until nothing more comes; the payloads, sorted as numbers.
fn drain(broker: &mut Broker, client: Client) -> Vec<String> {
    let mut payloads = Vec::new();
    loop {
        broker.advance(Duration::from_millis(200));
        let mut ids = Vec::new();
        broker.take_publishes(client, |publish| {
            ids.extend(publish.packet_id);
            payloads.push(String::from_utf8_lossy(publish.payload).into_owned());
        });
        if ids.is_empty() {
            payloads.sort_by_key(|it| it.parse::<usize>().ok());
            return payloads;
        }
        for id in ids {
            broker.puback(client, id.value());
        }
    }
}

fn numbers(count: usize) -> Vec<String> {
    (0..count).map(|it| it.to_string()).collect()
}

#[test]
fn a_returning_member_gets_the_whole_backlog() {
    for shards in [1, 3] {
        let mut broker = with_backlog(shards, 900);
        let first = broker.connect(&persistent(Version::V5, "first"));
        assert_eq!(drain(&mut broker, first), numbers(900));
        let queued = broker.engines.iter().map(|it| it.gauges().queued_messages);
        assert_eq!(queued.sum::<u64>(), 1);
        let second = broker.connect(&persistent(Version::V5, "second"));
        assert_eq!(drain(&mut broker, second), ["private"]);
    }
}

#[test]
fn the_backlog_moves_only_as_fast_as_it_is_acknowledged() {
    let mut broker = with_backlog(2, 900);
    let mut connect = Connect::new(Version::V5, "new");
    connect.properties.receive_maximum = NonZeroU16::new(10);
    let new = broker.connect(&connect);
    broker.subscribe(new, GROUP, Qos::AtLeastOnce);
    broker.advance(Duration::from_secs(1));
    assert!((1..=300).contains(&broker.count(|it| it.delivery_redispatched)));
    assert_eq!(drain(&mut broker, new), numbers(900));
}

#[test]
fn an_unacknowledged_qos_2_delivery_stays_with_its_member() {
    let mut broker = Broker::with(Settings::default(), 2);
    let [first, second] =
        ["first", "second"].map(|it| broker.connect(&persistent(Version::V5, it)));
    for client in [first, second] {
        broker.subscribe(client, GROUP, Qos::ExactlyOnce);
    }
    broker.drop_connection(first);
    let source = broker.client(Version::V5, "source");
    broker.publish(source, "jobs", "sent", Qos::ExactlyOnce);
    broker.drop_connection(second);
    // Whichever member this one waits for, the first gets it.
    let source = broker.client(Version::V5, "source");
    broker.publish(source, "jobs", "unsent", Qos::ExactlyOnce);
    let first = broker.connect(&persistent(Version::V5, "first"));
    broker.advance(Duration::from_secs(1));
    assert_eq!(broker.payloads(first), ["unsent"]);
    let second = broker.connect(&persistent(Version::V5, "second"));
    assert_eq!(broker.payloads(second), ["sent"]);
}

#[test]
fn the_backlog_moves_after_a_restart_too() {
    let mut broker = with_backlog(2, 30);
    if let Some(store) = broker.store.take() {
        broker = Broker::stored(Settings::default(), 3, store.crash());
    }
    let first = broker.connect(&persistent(Version::V5, "first"));
    assert_eq!(drain(&mut broker, first), numbers(30));
}
