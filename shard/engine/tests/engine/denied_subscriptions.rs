//! Subscriptions that the ACL denies for a while: they stay, deliver nothing, and continue afterwards.

use std::time::Duration;

use shard_engine::Discard;
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::Version;

use super::acl::{change, denying};
use super::clients::persistent;
use super::harness::{Broker, Client};

/// The policy denies by prefix, so these filters are denied while their topics can be published.
const DENIED: &[&str] = &["t/+", "t/#"];

fn lost(broker: &Broker) -> u64 {
    broker.count(|it| it.discards.count(Discard::Revoked))
}

fn stored_subscriber(broker: &mut Broker, id: &str, filter: &str) -> Client {
    let (client, _) = broker.resume(&persistent(Version::V5, id));
    broker.subscribe(client, filter, Qos::AtLeastOnce);
    client
}

fn publish(broker: &mut Broker, topic: &str, payload: &str) {
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, topic, payload, Qos::AtLeastOnce);
    broker.advance(Duration::from_millis(200));
}

#[test]
fn a_denied_subscription_survives_a_crash_and_continues_when_it_is_allowed() {
    let mut broker = Broker::stored(denying(&["x"]), 2, Disk::new());
    let client = stored_subscriber(&mut broker, "c", "t/#");
    change(&mut broker, DENIED);
    publish(&mut broker, "t/1", "withheld");
    assert!(broker.payloads(client).is_empty());
    assert_eq!(lost(&broker), 1);
    let disk = broker.store.take().expect("it has a store").crash();
    let mut broker = Broker::stored(denying(DENIED), 2, disk);
    let client = broker.connect(&persistent(Version::V5, "c"));
    publish(&mut broker, "t/1", "withheld");
    change(&mut broker, &[]);
    publish(&mut broker, "t/1", "delivered");
    assert_eq!(broker.payloads(client), ["delivered"]);
    assert_eq!(lost(&broker), 1);
}

#[test]
fn a_client_that_is_offline_until_the_denial_ends_loses_nothing() {
    let mut broker = Broker::stored(denying(&["x"]), 1, Disk::new());
    let client = stored_subscriber(&mut broker, "c", "t/#");
    change(&mut broker, DENIED);
    broker.drop_connection(client);
    publish(&mut broker, "t/1", "queued");
    change(&mut broker, &["x"]);
    let client = broker.connect(&persistent(Version::V5, "c"));
    assert_eq!(broker.payloads(client), ["queued"]);
    assert_eq!(lost(&broker), 0);
}

#[test]
fn an_allowed_subscription_delivers_what_a_denied_one_also_matches() {
    let mut broker = Broker::with(denying(&["x"]), 1);
    let client = broker.subscriber("c", "t/#", Qos::AtLeastOnce);
    broker.subscribe(client, "t/before", Qos::AtLeastOnce);
    change(&mut broker, DENIED);
    broker.subscribe(client, "t/after", Qos::AtLeastOnce);
    broker.unsubscribe(client, "t/before");
    for topic in ["t/before", "t/after", "t/other"] {
        publish(&mut broker, topic, topic);
    }
    assert_eq!(broker.payloads(client), ["t/after"]);
    assert_eq!(lost(&broker), 2);
}

#[test]
fn unsubscribing_from_a_denied_filter_does_not_release_its_queue() {
    let mut broker = Broker::with(denying(&["x"]), 1);
    let mut connect = persistent(Version::V5, "c");
    connect.properties.receive_maximum = core::num::NonZeroU16::new(1);
    let (client, _) = broker.resume(&connect);
    broker.subscribe(client, "t/#", Qos::AtLeastOnce);
    publish(&mut broker, "t/1", "sent");
    publish(&mut broker, "t/1", "queued");
    change(&mut broker, DENIED);
    assert_eq!(broker.payloads(client), ["sent"]);
    broker.unsubscribe(client, "t/#");
    broker.puback(client, 1);
    assert!(broker.payloads(client).is_empty());
    assert_eq!(broker.gauge(|it| it.queued_messages), 0);
}

#[test]
fn a_denied_member_takes_nothing_from_an_offline_one_on_any_shard() {
    for (shards, home) in [(1, 0), (2, 0), (2, 1)] {
        let mut broker = Broker::stored(denying(&["x"]), shards, Disk::new());
        let (away, denied) = (broker.id_on(home, "away"), broker.id_on(0, "denied"));
        let client = stored_subscriber(&mut broker, &away, "$share/g/t/#");
        broker.drop_connection(client);
        let member = stored_subscriber(&mut broker, &denied, "$share/g/t/#");
        change(&mut broker, DENIED);
        for _ in 0..8 {
            publish(&mut broker, "t/1", "job");
        }
        assert!(broker.payloads(member).is_empty());
        assert_eq!(
            (broker.gauge(|it| it.queued_messages), lost(&broker)),
            (8, 0),
            "{shards}, {home}"
        );
        // The member returns to the group, and takes over what waits for the absent one.
        change(&mut broker, &["x"]);
        publish(&mut broker, "t/1", "job");
        broker.advance(Duration::from_secs(2));
        assert_eq!(broker.payloads(member), ["job"; 9], "{shards}, {home}");
    }
}

#[test]
fn a_denied_member_can_disconnect_resume_and_leave() {
    let mut broker = Broker::stored(denying(&["x"]), 2, Disk::new());
    let client = stored_subscriber(&mut broker, "c", "$share/g/t/#");
    change(&mut broker, DENIED);
    let taker = broker.connect(&persistent(Version::V5, "c"));
    assert!(broker.is_closed(client));
    broker.drop_connection(taker);
    publish(&mut broker, "t/1", "queued");
    change(&mut broker, &["x"]);
    let client = broker.connect(&persistent(Version::V5, "c"));
    assert_eq!(broker.payloads(client), ["queued"]);
    broker.puback(client, 1);
    change(&mut broker, DENIED);
    broker.unsubscribe(client, "$share/g/t/#");
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t/1", "x", Qos::AtLeastOnce);
    let answer = broker.take(publisher).concat();
    assert!(answer.contains("NoMatchingSubscribers"), "{answer}");
}
