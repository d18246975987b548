//! Graceful shutdown.

use std::time::Duration;

use shard_engine::limits::{DRAINED_PER_TURN_MAX, STOP_BACKLOG_MAX};
use shard_engine::{ControlOutput, Engine, Input, Settings};
use wire_message::Qos;
use wire_mqtt::{Connect, Version};

use super::clients::{packet_ids, plain_will};
use super::harness::{Broker, Client};

/// Connects clients with a will for `gone` to shard 0, and a subscriber to the last shard.
fn watched_devices(shards: usize, count: usize, qos: Qos) -> (Broker, Client) {
    let mut broker = Broker::with(Settings::default(), shards);
    let watcher = broker.subscriber(&broker.id_on(shards - 1, "watcher"), "gone", qos);
    for number in 0..count {
        let name = broker.id_on(0, &format!("device{number}-"));
        broker.connect(&Connect {
            will: Some(plain_will("gone", b"", qos)),
            ..Connect::new(Version::V5, &name)
        });
    }
    (broker, watcher)
}

fn has_stopped(broker: &Broker) -> bool {
    broker
        .control
        .iter()
        .any(|it| matches!(it, ControlOutput::Stopped))
}

#[test]
fn a_shutdown_does_bounded_work_per_turn_and_delivers_every_will_however_slow_its_turns() {
    let count = 5 * DRAINED_PER_TURN_MAX;
    let (mut broker, watcher) = watched_devices(1, count, Qos::AtLeastOnce);
    let (mut published, mut connected, mut received) = (0, count as u64 + 1, 0);
    broker.input(0, Input::Stop);
    for _ in 0..100 {
        let before = (published, connected);
        published = broker.count(|it| it.messages_publish);
        connected = broker.gauge(|it| it.live_connections);
        assert!(published - before.0 + before.1 - connected <= DRAINED_PER_TURN_MAX as u64);
        for id in packet_ids(&mut broker, watcher) {
            broker.puback(watcher, id);
            received += 1;
        }
        broker.now = broker.now + Duration::from_secs(1);
        broker.call(0, Engine::handle_timeout);
    }
    assert_eq!((received, connected), (count, 0));
    assert!(has_stopped(&broker));
}

#[test]
fn a_shutdown_waits_for_a_slow_shard_and_gives_up_on_one_that_hangs() {
    for hangs in [false, true] {
        let count = STOP_BACKLOG_MAX + 1000;
        let (mut broker, watcher) = watched_devices(2, count, Qos::AtMostOnce);
        broker.set_room(0);
        broker.engines[1].hold_stop(Duration::from_secs(5));
        broker.input(1, Input::Stop);
        broker.input(0, Input::Stop);
        broker.advance(Duration::from_millis(400));
        assert!(!broker.engines[0].has_published_wills());
        if !hangs {
            broker.set_room(1 << 20);
        }
        broker.advance(Duration::from_secs(2));
        assert!(has_stopped(&broker) && !broker.is_closed(watcher));
        assert_eq!(
            broker.payloads(watcher).len(),
            if hangs { 0 } else { count }
        );
        broker.engines[1].release_stop();
        broker.advance(Duration::from_secs(1));
        assert!(broker.is_closed(watcher));
    }
}

#[test]
fn a_request_behind_a_ping_is_not_read_during_shutdown() {
    let mut broker = Broker::new();
    let client = broker.subscriber("c", "t", Qos::AtMostOnce);
    broker.input(0, Input::Stop);
    broker.send_bytes(client, b"\xc0\0\x30\x04\0\x01t\0");
    assert_eq!(broker.take(client), ["Pingresp"]);
    assert!(broker.is_paused(client));
}

#[test]
fn no_publish_is_accepted_during_shutdown() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.input(0, Input::Stop);
    broker.publish(publisher, "t", "late", Qos::ExactlyOnce);
    assert_eq!(broker.take(publisher), [""; 0]);
    assert!(broker.messages(subscriber).is_empty());
    broker.advance(Duration::from_millis(500));
    for client in [publisher, subscriber] {
        let response = broker.take(client);
        assert!(
            response.len() == 1 && response[0].contains("ServerShuttingDown"),
            "{response:?}"
        );
        assert!(broker.is_closed(client));
    }
}
