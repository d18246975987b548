//! Wills of sessions that are not stored, across a crash.

use std::time::Duration;

use wire_message::Qos;
use wire_mqtt::{Connect, Disconnect, Packet, ReasonCode, Version};

use super::harness::{Broker, Client};
use super::real_clients::{retained, with_will};
use super::stored::{restarted, stored};

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn device(retain: bool) -> Connect<'static> {
    with_will(&Connect::new(Version::V5, "device"), "state", retain)
}

/// Forces a sync of all earlier writes.
fn sync(broker: &mut Broker) {
    let client = broker.client(Version::V5, "sync");
    broker.send(client, &retained("sync", "x"));
}

fn crashed(mut broker: Broker) -> Broker {
    sync(&mut broker);
    let mut broker = restarted(broker, 2);
    broker.advance(SECOND);
    broker
}

#[test]
fn a_retained_will_of_a_clean_session_is_published_once_after_a_crash() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut broker = stored(2);
        let mut connect = device(true);
        if let Some(will) = &mut connect.will {
            will.qos = qos;
        }
        let client = broker.connect(&connect);
        broker.send(client, &retained("state", "online"));
        let mut broker = crashed(broker);
        assert_eq!(broker.retained_on("state"), ["offline"]);
        let other = broker.client(Version::V5, "other");
        broker.send(other, &retained("state", "repaired"));
        assert_eq!(crashed(broker).retained_on("state"), ["repaired"]);
    }
}

#[test]
fn a_will_that_was_withdrawn_or_published_does_not_come_after_a_crash() {
    for is_graceful in [true, false] {
        let mut broker = stored(2);
        let client = broker.connect(&device(true));
        if is_graceful {
            let disconnect = Disconnect::new(ReasonCode::Success);
            broker.send(client, &Packet::Disconnect(disconnect));
        } else {
            broker.drop_connection(client);
        }
        let other = broker.client(Version::V5, "other");
        broker.send(other, &retained("state", "later"));
        assert_eq!(crashed(broker).retained_on("state"), ["later"]);
    }
}

#[test]
fn a_recovered_will_expires_from_its_publication() {
    let mut broker = stored(2);
    broker.advance(Duration::from_hours(1));
    let mut connect = device(true);
    if let Some(will) = &mut connect.will {
        will.properties.expiry_interval_s = Some(10);
    }
    broker.connect(&connect);
    let mut broker = crashed(broker);
    assert_eq!(broker.retained_on("state"), ["offline"]);
    broker.advance(10 * SECOND);
    assert!(broker.retained_on("state").is_empty());
}

#[test]
fn connack_does_not_wait_for_the_write_of_a_will() {
    let mut broker = stored(1);
    broker.is_store_stalled = true;
    broker.connect(&device(false));
    assert_eq!(broker.count(|it| it.store_operations), 0);
    let client = broker.connect(&device(true));
    assert!(broker.take(client)[0].starts_with("Connack"));
    assert_eq!(broker.count(|it| it.store_operations), 1);
}

/// A device's second connection, while the will of its first cannot reach the returned subscriber.
fn behind_stuck_will() -> (Broker, Client, Client) {
    let mut broker = stored(2);
    let watcher = (0..)
        .map(|it| format!("watcher{it}"))
        .take(100)
        .find(|it| broker.home(it) != broker.home("device"));
    let watcher = broker.subscriber(
        &watcher.expect("some id lives there"),
        "state",
        Qos::AtMostOnce,
    );
    broker.connect(&device(false));
    let client = broker.open(broker.home("device"));
    broker.set_room(0);
    broker.send(client, &Packet::Connect(device(false)));
    (broker, client, watcher)
}

#[test]
fn a_disconnect_does_not_wait_behind_a_stuck_will() {
    let (mut broker, client, watcher) = behind_stuck_will();
    // PUBACK and DISCONNECT.
    broker.send_bytes(client, &[0x40, 2, 0, 1, 0xE0, 0]);
    assert!(broker.is_closed(client));
    broker.set_room(4096);
    broker.connect(&device(false));
    broker.advance(SECOND);
    assert_eq!(broker.messages(watcher).len(), 1, "only the first will");
}

#[test]
fn a_will_that_is_stuck_holds_the_next_connection_for_a_bounded_time() {
    let (mut broker, client, _) = behind_stuck_will();
    // A PUBACK is read, and does not end the wait.
    broker.send_bytes(client, &[0x40, 2, 0, 1]);
    broker.send(client, &Packet::Pingreq);
    assert_eq!(broker.take(client).len(), 1, "only CONNACK");
    broker.advance(Duration::from_mins(1));
    assert_eq!(broker.take(client), ["Pingresp"]);
}
