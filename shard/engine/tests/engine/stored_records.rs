//! Whatever a store holds, the broker starts, and a bad record harms only its owner.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use shard_engine::{Engine, QueueDefinition, Settings, StreamDefinition};
use store_memory::{Disk, Image};
use store_model::{Family, SessionKey, SessionPart, Sink as _, Stored, Subscription};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Publish, Version};

use super::clients::{persistent, plain_will, publish_packet, subscribe_packet};
use super::harness::Broker;
use super::stored::{restarted, resume, stored};
use super::streams::plain;

const SHORT: &str = "$queue/+/jobs";
const LONG: &str = "$share/$queue/+/jobs";
const SECOND: Duration = Duration::from_secs(1);

fn subscriptions(broker: &mut Broker) -> Vec<(String, Qos)> {
    broker.advance(SECOND);
    let records = broker.store_mut().image().stored();
    let found = records.filter_map(|record| match record {
        Ok(Stored::Subscription(_, filter, it)) => Some((filter.to_owned(), it.qos)),
        _ => None,
    });
    found.collect()
}

/// Replaces the only subscription record by one for each spelling.
fn respell(disk: &Disk, spellings: &[(&str, Qos)]) -> Disk {
    let (before, mut image) = (disk.recovered(), disk.recovered());
    for (key, value) in before.prefixed(Family::Sessions, &[]) {
        let Ok(Stored::Subscription(session, _, old)) =
            Stored::decode(Family::Sessions, key, value)
        else {
            continue;
        };
        image.delete(Family::Sessions, key);
        for &(filter, qos) in spellings {
            let (part, mut key, mut value) =
                (SessionPart::Subscription(filter), Vec::new(), Vec::new());
            SessionKey { session, part }.write_to(&mut key);
            let exclusive = filter.starts_with("$exclusive/");
            Subscription {
                qos,
                exclusive,
                ..old
            }
            .write(&key, &mut value);
            image.put(Family::Sessions, &key, &value);
        }
    }
    Disk::holding(image)
}

#[test]
fn both_spellings_of_a_subscription_share_one_record_with_the_latest_options() {
    for [first, second] in [[SHORT, LONG], [LONG, SHORT]] {
        let mut broker = stored(2);
        let worker = broker.persistent_subscriber("w", first, Qos::ExactlyOnce);
        broker.subscribe(worker, second, Qos::AtLeastOnce);
        assert_eq!(
            subscriptions(&mut broker),
            [(SHORT.into(), Qos::AtLeastOnce)]
        );
        broker.unsubscribe(worker, first);
        assert_eq!(subscriptions(&mut broker), []);
    }
}

#[test]
fn a_store_with_several_spellings_loads_delivers_and_is_left_with_one() {
    let (low, high) = (Qos::AtMostOnce, Qos::AtLeastOnce);
    let cases: [(&str, &[(&str, Qos)]); 5] = [
        (SHORT, &[(SHORT, high), (LONG, high)]),
        (SHORT, &[(SHORT, high), (LONG, low)]),
        (SHORT, &[(SHORT, low), (LONG, high)]),
        (SHORT, &[(LONG, high)]),
        ("a/jobs", &[("a/jobs", high), ("$exclusive/a/jobs", low)]),
    ];
    for (kept, spellings) in cases {
        let mut broker = stored(2);
        broker.offline_subscriber("w", kept, high);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "a/jobs", "queued", high);
        let mut broker =
            Broker::stored(Settings::default(), 2, respell(&broker.crash(), spellings));
        assert_eq!(subscriptions(&mut broker), [(kept.into(), high)]);
        let (worker, _) = resume(&mut broker, "w");
        assert_eq!(broker.payloads(worker), ["queued"]);
        broker.drop_connection(worker);
        let (worker, _) = resume(&mut broker, "w");
        broker.unsubscribe(worker, kept);
        assert_eq!(subscriptions(&mut restarted(broker, 2)), []);
    }
}

fn start(disk: Disk) -> Broker {
    let queue = StreamDefinition {
        name: "q".into(),
        queue: Some(QueueDefinition::default()),
        ..plain()
    };
    let stream = StreamDefinition {
        is_last_value: true,
        ..plain()
    };
    let settings = Settings {
        streams: [stream, queue].into(),
        ..Settings::default()
    };
    let mut broker = Broker::stored(settings, 2, disk);
    wait(&mut broker);
    broker
}

fn wait(broker: &mut Broker) {
    broker.advance(SECOND);
    broker.engines.iter().for_each(Engine::check_invariants);
}

/// Stores a record of each kind that a standalone broker loads.
fn fill(broker: &mut Broker) {
    let will = Some(plain_will("t/will", b"gone", Qos::ExactlyOnce));
    let connect = Connect {
        will,
        ..persistent(Version::V5, "owner")
    };
    let (owner, _) = broker.resume(&connect);
    let requests = ["t/#", "$share/g/t/a", "$stream/s", "$queue/q"]
        .map(|it| FilterRequest::new(it, Qos::ExactlyOnce));
    let mut subscribe = subscribe_packet(1, &requests);
    subscribe.properties.subscription_id = Some(7);
    broker.send(owner, &Packet::Subscribe(subscribe));
    wait(broker);
    broker.drop_connection(owner);
    let neighbour = broker.id_on(broker.home("owner"), "neighbour");
    broker.offline_subscriber(&neighbour, "t/b", Qos::AtLeastOnce);
    let (publisher, _) = resume(broker, "publisher");
    broker.publish(publisher, "t/b", "shared", Qos::AtLeastOnce);
    broker.resume(&connect);
    broker.publish(publisher, "$delayed/5/t/a", "later", Qos::AtLeastOnce);
    let mut publish = Publish {
        retain: true,
        ..publish_packet("t/a", b"sent", Qos::ExactlyOnce, 9)
    };
    publish.properties.content_type = Some("text");
    broker.send(publisher, &Packet::Publish(publish));
    wait(broker);
}

/// Starts on `image`, uses and ends the sessions of [`fill`], and expects the bystander to notice nothing.
fn use_store(image: Image) {
    let mut broker = start(Disk::holding(image));
    let clients = ["owner", "publisher"].map(|id| broker.connect(&persistent(Version::V5, id)));
    let other = broker.subscriber("other", "$share/g/t/a", Qos::AtMostOnce);
    let requests = ["t/#", "$stream/s@earliest"].map(|it| FilterRequest::new(it, Qos::AtLeastOnce));
    broker.send(other, &Packet::Subscribe(subscribe_packet(2, &requests)));
    let repeated = publish_packet("t/a", b"sent", Qos::ExactlyOnce, 9);
    broker.send(clients[1], &Packet::Publish(repeated));
    broker.pubrel(clients[1], 9);
    wait(&mut broker);
    for id in 1..10 {
        if !broker.is_closed(clients[0]) {
            broker.puback(clients[0], id);
        }
    }
    broker.now = broker.now + 10 * SECOND;
    wait(&mut broker);
    let successor = broker.connect(&Connect {
        clean_start: true,
        ..persistent(Version::V5, "owner")
    });
    broker.publish(successor, "b", "new", Qos::AtLeastOnce);
    wait(&mut broker);
    let (bystander, _) = resume(&mut broker, "bystander");
    let payloads = broker.payloads(bystander);
    assert!(
        ["queued", "new"]
            .iter()
            .all(|it| payloads.contains(&(*it).into()))
    );
}

/// Copies of `image` in which a record is missing, or has one wrong byte under a valid checksum.
fn mutations(image: &Image, family: Family, key: &[u8]) -> Vec<(String, Image)> {
    let record = [key, image.value(family, key).expect("it exists")].concat();
    let mut without = image.clone();
    without.delete(family, key);
    let mut all = vec![("missing".to_owned(), without.clone())];
    for position in 0..record.len() {
        for mask in [0x01, 0x42, 0xff] {
            let (mut changed, mut image) = (record.clone(), without.clone());
            changed[position] ^= mask;
            let (key, value) = changed.split_at_mut(key.len());
            let checksum = crc32c::crc32c(&[key, &value[..1], &value[5..]].concat());
            value[1..5].copy_from_slice(&checksum.to_le_bytes());
            // The reader skips a record that it cannot decode, which is the case above.
            if Stored::decode(family, key, value).is_ok() && image.value(family, key).is_none() {
                image.put(family, key, value);
                all.push((format!("byte {position} ^ {mask:#x}"), image));
            }
        }
    }
    all
}

#[test]
#[ignore = "slow: runs in scripts/test --ci"]
fn no_missing_record_or_wrong_field_harms_another_client() {
    let mut broker = stored(2);
    broker.offline_subscriber("bystander", "b", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "b", "queued", Qos::AtLeastOnce);
    let disk = broker.crash();
    let (spared, mut broker) = (disk.recovered(), start(disk));
    fill(&mut broker);
    let (image, mut failures) = (broker.store_mut().image().clone(), Vec::new());
    use_store(image.clone());
    for family in [
        Family::Sessions,
        Family::Queue,
        Family::Bodies,
        Family::Flight,
        Family::Receipts,
        Family::Retained,
        Family::Delayed,
        Family::Streams,
    ] {
        let keys = image.prefixed(family, &[]).map(|(key, _)| key);
        let keys: Vec<_> = keys
            .filter(|it| spared.value(family, it).is_none())
            .collect();
        assert!(!keys.is_empty(), "no record in {family:?}");
        for key in keys {
            for (change, image) in mutations(&image, family, key) {
                if catch_unwind(AssertUnwindSafe(|| use_store(image))).is_err() {
                    failures.push(format!("{family:?} {key:02x?}: {change}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
