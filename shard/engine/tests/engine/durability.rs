//! Which responses wait for durability.

use shard_engine::limits::ACK_QUEUE_PACKETS_MAX;
use shard_engine::{Durability, Input, ListenerId, Settings};
use store_memory::Disk;
use store_model::{DiskPressure, DiskSpace, Event, StoreState};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Publish, ReasonCode, Version};

use super::clients::{packet_ids, persistent, publish_packet, subscribe_packet};
use super::harness::{Broker, Client};
use super::stored::{restarted, resume, stored};

fn short_store_wait() -> Settings {
    Settings {
        store_wait_max: std::time::Duration::from_secs(5),
        ..Settings::default()
    }
}

#[test]
fn a_puback_waits_for_the_disk_if_a_stored_session_gets_the_message() {
    for shards in [1, 3] {
        let mut broker = stored(shards);
        broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.take(publisher);
        broker.is_store_stalled = true;
        broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
        broker.publish(publisher, "nobody", "2", Qos::AtLeastOnce);
        assert_eq!(broker.take(publisher), Vec::<String>::new());
        broker.resume_store();
        let acks = broker.take(publisher);
        assert_eq!(acks.len(), 2, "{acks:?}");
        assert!(acks.iter().all(|ack| ack.starts_with("Puback")), "{acks:?}");
    }
}

#[test]
fn a_puback_waits_for_a_shared_subscription_only_while_it_has_a_stored_member() {
    const GROUP: &str = "$share/g/work/+";
    for shards in [1, 2] {
        let mut broker = stored(shards);
        let [away, clean, kept, writer] =
            ["away", "clean", "kept", "writer"].map(|name| broker.id_on(0, name));
        broker.offline_subscriber(&away, "other", Qos::AtLeastOnce);
        broker.subscriber(&clean, GROUP, Qos::AtLeastOnce);
        let writer = broker.client(Version::V5, &writer);
        let publisher = broker.id_on(shards - 1, "p");
        let publisher = broker.client(Version::V5, &publisher);
        // How many of two messages are acknowledged while the members' shard has a write that is not durable.
        let unsynced_acks = |broker: &mut Broker| {
            broker.is_store_stalled = true;
            broker.publish(writer, "other", "x", Qos::AtLeastOnce);
            broker.publish(publisher, "work/1", "1", Qos::AtLeastOnce);
            broker.publish(publisher, "work/1", "2", Qos::AtLeastOnce);
            let early = acknowledged(broker, publisher).len();
            broker.resume_store();
            assert_eq!(early + acknowledged(broker, publisher).len(), 2);
            early
        };
        assert_eq!(unsynced_acks(&mut broker), 2, "{shards}");
        broker.persistent_subscriber(&kept, GROUP, Qos::AtLeastOnce);
        assert!(unsynced_acks(&mut broker) < 2, "{shards}");
        // A clean start ends the stored session.
        broker.client(Version::V5, &kept);
        assert_eq!(unsynced_acks(&mut broker), 2, "{shards}");
    }
}

#[test]
fn a_puback_waits_for_a_member_whose_session_was_promoted() {
    let mut settings = Settings::default();
    settings.listeners[0].durability = Durability::Memory;
    let mut broker = Broker::stored(settings, 2, Disk::new());
    let names = [0, 1].map(|shard| broker.id_on(shard, "c"));
    broker.persistent_subscriber(&names[0], "$share/g/work", Qos::AtLeastOnce);
    for engine in &mut broker.engines {
        engine.listen(ListenerId(0), Settings::default().listeners.remove(0));
    }
    let publisher = broker.client(Version::V5, &names[1]);
    broker.publish(publisher, "work", "1", Qos::AtLeastOnce);
    broker.take(publisher);
    assert!(resume(&mut broker, &names[0]).1);
    broker.is_store_stalled = true;
    broker.publish(publisher, "work", "2", Qos::AtLeastOnce);
    assert_eq!(acknowledged(&mut broker, publisher).len(), 0);
    broker.resume_store();
    assert_eq!(acknowledged(&mut broker, publisher).len(), 1);
    broker.client(Version::V5, &names[0]);
    broker.publish(publisher, "work", "3", Qos::AtLeastOnce);
    assert!(broker.take(publisher)[0].contains("NoMatchingSubscribers"));
}

/// Packet ids of the PUBACKs that a client got.
fn acknowledged(broker: &mut Broker, client: Client) -> Vec<u16> {
    let mut ids = Vec::new();
    broker.take_with(client, |packet| {
        if let Packet::Puback(ack) = packet {
            ids.push(ack.packet_id.value());
        }
    });
    ids
}

#[test]
fn pubacks_keep_their_order_when_some_wait_for_the_disk() {
    let mut broker = stored(1);
    broker.offline_subscriber("away", "kept", Qos::AtLeastOnce);
    broker.subscriber("there", "passed", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    let mut bytes = Vec::new();
    let topics = ["passed", "kept", "passed", "kept", "kept", "passed"];
    for (number, name) in (1..).zip(topics) {
        let publish = Packet::Publish(publish_packet(name, b"x", Qos::AtLeastOnce, number));
        let encoded = publish.encode(Version::V5, &mut bytes);
        encoded.expect("it is a valid packet");
    }
    // The second time all routes are known.
    for _ in 0..2 {
        broker.is_store_stalled = true;
        broker.send_bytes(publisher, &bytes);
        assert_eq!(acknowledged(&mut broker, publisher), [1]);
        broker.resume_store();
        assert_eq!(acknowledged(&mut broker, publisher), [2, 3, 4, 5, 6]);
    }
    assert_eq!(broker.queued(), 6);
}

#[test]
fn acknowledgements_that_wait_for_the_disk_count_in_the_receive_maximum() {
    let mut settings = Settings::default();
    settings.mqtt.connect.receive_max = 3;
    settings.mqtt.inbound.receive_max = 3;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..2 {
        broker.is_store_stalled = true;
        for name in ["t", "free", "t"] {
            broker.publish(publisher, name, "x", Qos::AtLeastOnce);
        }
        broker.resume_store();
        assert_eq!(acknowledged(&mut broker, publisher).len(), 3);
    }
    broker.is_store_stalled = true;
    for name in ["t", "free", "t", "t"] {
        assert!(!broker.is_closed(publisher));
        broker.publish(publisher, name, "x", Qos::AtLeastOnce);
    }
    let response = broker.take(publisher);
    assert!(
        response[0].contains("ReceiveMaximumExceeded"),
        "{response:?}"
    );
}

#[test]
fn a_full_ack_queue_pauses_an_mqtt_3_client() {
    let mut broker = stored(1);
    broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V311, "p");
    let mut bytes = Vec::new();
    for number in 0..=ACK_QUEUE_PACKETS_MAX {
        let publish = Packet::Publish(publish_packet(
            if number == 0 { "t" } else { "free" },
            b"x",
            Qos::AtLeastOnce,
            9,
        ));
        let encoded = publish.encode(Version::V311, &mut bytes);
        encoded.expect("it is a valid packet");
    }
    broker.is_store_stalled = true;
    broker.send_bytes(publisher, &bytes);
    assert!(broker.is_paused(publisher));
    broker.resume_store();
    let acknowledged = acknowledged(&mut broker, publisher).len();
    assert_eq!(acknowledged, ACK_QUEUE_PACKETS_MAX + 1);
    assert!(!broker.is_paused(publisher));
}

#[test]
fn a_full_journal_pauses_publishers_on_other_shards() {
    let mut broker = stored(2);
    let names = [0, 1].map(|shard| broker.id_on(shard, "c"));
    let subscriber = broker.persistent_subscriber(&names[0], "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, &names[1]);
    broker.is_store_stalled = true;
    let (payload, mut messages) = ("x".repeat(1 << 19), 0);
    while !broker.is_paused(publisher) {
        broker.publish(publisher, "t", &payload, Qos::AtLeastOnce);
        messages += 1;
        assert!(messages < 200, "the shard takes everything");
    }
    broker.resume_store();
    assert!(!broker.is_paused(publisher));
    // The in-flight window holds only some of them.
    let (mut unacknowledged, mut received) = (packet_ids(&mut broker, subscriber), 0);
    while let Some(id) = unacknowledged.pop() {
        received += 1;
        broker.puback(subscriber, id);
        unacknowledged.extend(packet_ids(&mut broker, subscriber));
    }
    assert_eq!(received, messages);
}

#[test]
fn a_message_for_clean_sessions_does_not_wait() {
    let mut broker = stored(2);
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.take(publisher);
    broker.is_store_stalled = true;
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    assert_eq!(broker.take(publisher).len(), 1);
    assert_eq!(broker.payloads(subscriber), ["1"]);
}

#[test]
fn connack_and_suback_of_a_stored_session_wait_for_the_disk() {
    let mut broker = stored(1);
    broker.is_store_stalled = true;
    let client = broker.connect(&persistent(Version::V5, "s"));
    let requests = [FilterRequest::new("t", Qos::AtLeastOnce)];
    broker.send(client, &Packet::Subscribe(subscribe_packet(7, &requests)));
    broker.send(client, &Packet::Pingreq);
    assert_eq!(broker.take(client), Vec::<String>::new());
    broker.resume_store();
    let packets = broker.take(client);
    let names: Vec<&str> = packets.iter().map(|packet| &packet[..4]).collect();
    assert_eq!(names, ["Conn", "Suba", "Ping"], "{packets:?}");
}

#[test]
fn a_durability_timeout_disconnects_with_0x97() {
    let mut broker = Broker::stored(short_store_wait(), 1, Disk::new());
    broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.take(publisher);
    broker.is_store_stalled = true;
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    broker.advance(std::time::Duration::from_secs(4));
    assert_eq!(broker.take(publisher), Vec::<String>::new());
    broker.advance(std::time::Duration::from_secs(2));
    // The message may still be delivered, so no PUBACK refuses it.
    assert!(broker.is_closed(publisher));
    let packets = broker.take(publisher);
    assert!(packets[0].starts_with("Disconnect"), "{packets:?}");
    assert!(packets[0].contains("QuotaExceeded"), "{packets:?}");
    let old = broker.client(Version::V311, "old");
    broker.publish(old, "t", "2", Qos::AtLeastOnce);
    broker.advance(std::time::Duration::from_secs(6));
    assert!(broker.is_closed(old));
    let late = broker.connect(&persistent(Version::V5, "late"));
    broker.advance(std::time::Duration::from_secs(6));
    let packets = broker.take(late);
    assert!(
        broker.is_closed(late) && packets[0].starts_with("Connack"),
        "{packets:?}"
    );
    assert!(packets[0].contains("QuotaExceeded"), "{packets:?}");
}

#[test]
fn a_full_store_parks_and_then_refuses_only_publishes_that_need_it() {
    let mut broker = Broker::stored(short_store_wait(), 1, Disk::new());
    let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    let old = broker.client(Version::V311, "old");
    let other = broker.client(Version::V5, "o");
    broker.take(publisher);
    broker.input(0, Input::Store(Event::State(StoreState::Full)));
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    broker.publish(old, "t", "2", Qos::AtLeastOnce);
    broker.publish(other, "free", "3", Qos::AtLeastOnce);
    assert!(broker.is_paused(publisher) && !broker.is_paused(other));
    assert_eq!(broker.take(other).len(), 1);
    broker.advance(std::time::Duration::from_secs(6));
    let packets = broker.take(publisher);
    assert!(packets[0].starts_with("Puback"), "{packets:?}");
    assert!(packets[0].contains("QuotaExceeded"), "{packets:?}");
    assert!(broker.is_closed(old), "MQTT 3 has no reason codes");
    assert_eq!(broker.payloads(subscriber), Vec::<String>::new());
    broker.publish(publisher, "t", "4", Qos::AtLeastOnce);
    assert!(broker.is_paused(publisher));
    broker.input(0, Input::Store(Event::State(StoreState::Healthy)));
    broker.settle();
    assert_eq!(broker.take(publisher).len(), 1);
    assert_eq!(broker.payloads(subscriber), ["4"]);
    let counters = broker.engines[0].counters();
    assert_eq!((counters.store_waits, counters.store_refused), (3, 2));
}

#[test]
fn a_returning_session_is_refused_in_time_by_a_full_store_and_keeps_its_queue() {
    let mut broker = Broker::stored(short_store_wait(), 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    broker.input(0, Input::Store(Event::State(StoreState::Full)));
    broker.is_store_stalled = true;
    let client = broker.connect(&persistent(Version::V5, "s"));
    broker.advance(std::time::Duration::from_secs(4));
    assert_eq!(broker.take(client), Vec::<String>::new());
    broker.advance(std::time::Duration::from_millis(1500));
    let packets = broker.take(client);
    assert!(packets[0].starts_with("Connack"), "{packets:?}");
    assert!(packets[0].contains("QuotaExceeded"), "{packets:?}");
    assert!(broker.is_closed(client));
    broker.is_store_stalled = false;
    broker.input(0, Input::Store(Event::State(StoreState::Healthy)));
    broker.settle();
    let (client, is_present) = resume(&mut broker, "s");
    assert!(is_present);
    assert_eq!(broker.payloads(client), ["1"]);
}

#[test]
fn a_full_store_gets_no_queued_or_delayed_messages() {
    let mut broker = Broker::stored(short_store_wait(), 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.input(0, Input::Store(Event::State(StoreState::Full)));
    let before = broker.engines[0].counters().store_operations;
    for _ in 0..10 {
        broker.publish(publisher, "t", "lost", Qos::AtMostOnce);
    }
    broker.publish(publisher, "$delayed/60/t", "late", Qos::AtMostOnce);
    assert!(broker.is_paused(publisher));
    let counters = broker.engines[0].counters();
    assert_eq!(counters.store_operations, before);
    assert_eq!(counters.delivery_dropped_waiting_full, 10);
    broker.input(0, Input::Store(Event::State(StoreState::Healthy)));
    broker.settle();
    assert!(!broker.is_paused(publisher));
    assert_eq!(broker.engines[0].gauges().delayed, 1);
}

#[test]
fn a_failed_store_makes_nothing_durable_and_takes_no_memory() {
    let mut broker = Broker::stored(short_store_wait(), 1, Disk::new());
    broker.input(0, Input::Store(Event::State(StoreState::Failed)));
    for round in 0..3 {
        let client = broker.connect(&persistent(Version::V5, "s"));
        broker.advance(std::time::Duration::from_secs(6));
        assert!(broker.is_closed(client), "{round}");
    }
    let clean = broker.client(Version::V5, "clean");
    assert!(!broker.is_closed(clean));
    assert_eq!(broker.engines[0].counters().store_batches, 0);
}

#[test]
fn relaxed_and_memory_durability_do_not_wait() {
    for durability in [Durability::Relaxed, Durability::Memory] {
        let mut settings = Settings::default();
        settings.listeners[0].durability = durability;
        let mut broker = Broker::stored(settings, 1, Disk::new());
        broker.is_store_stalled = true;
        let subscriber = broker.persistent_subscriber("s", "t", Qos::ExactlyOnce);
        let (publisher, _) = resume(&mut broker, "p");
        broker.take(publisher);
        broker.publish(publisher, "t", "1", Qos::ExactlyOnce);
        assert_eq!(broker.take(publisher).len(), 1, "{durability:?}");
        assert_eq!(broker.payloads(subscriber), ["1"]);
        broker.resume_store();
        let written = broker.engines[0].counters().store_operations > 0;
        assert_eq!(written, durability == Durability::Relaxed);
    }
}

#[test]
fn a_client_without_a_stored_session_connects_without_the_disk() {
    let mut broker = stored(1);
    broker.is_store_stalled = true;
    let stored = broker.connect(&persistent(Version::V5, "s"));
    assert_eq!(broker.take(stored), Vec::<String>::new());
    let clean = broker.client(Version::V5, "c");
    assert!(!broker.is_closed(clean));
}

#[test]
fn retained_messages_follow_a_durable_suback() {
    let mut broker = stored(1);
    let publisher = broker.client(Version::V5, "p");
    broker.retain(publisher, "r", "kept");
    let (subscriber, _) = resume(&mut broker, "s");
    broker.take(subscriber);
    let requests = [FilterRequest::new("r", Qos::AtLeastOnce)];
    broker.send(
        subscriber,
        &Packet::Subscribe(subscribe_packet(7, &requests)),
    );
    let packets = broker.take(subscriber);
    let names: Vec<&str> = packets.iter().map(|packet| &packet[..4]).collect();
    assert_eq!(names, ["Suba", "Publ"], "{packets:?}");
}

#[test]
fn a_puback_waits_only_while_a_stored_subscriber_exists() {
    for shards in [1, 2] {
        let mut broker = stored(shards);
        broker.subscriber("c", "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.take(publisher);
        let waits = |broker: &mut Broker| {
            broker.is_store_stalled = true;
            broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
            let waits = broker.take(publisher).is_empty();
            broker.resume_store();
            broker.take(publisher);
            waits
        };
        assert!(!waits(&mut broker));
        broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
        assert!(waits(&mut broker));
        let again = broker.client(Version::V5, "s");
        assert!(!broker.is_closed(again));
        assert!(!waits(&mut broker), "{shards}");
    }
}

#[test]
fn connack_waits_until_the_removal_of_the_session_is_durable() {
    let mut broker = stored(1);
    let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    broker.is_store_stalled = true;
    let mut disconnect = wire_mqtt::Disconnect::new(ReasonCode::Success);
    disconnect.properties.session_expiry_interval_s = Some(0);
    broker.send(subscriber, &Packet::Disconnect(disconnect));
    let again = broker.connect(&Connect::new(Version::V5, "s"));
    assert_eq!(broker.take(again), Vec::<String>::new());
    let (mut broker, crashed) = (restarted(broker, 1), again);
    let (_, present) = resume(&mut broker, "s");
    assert!(present, "{crashed:?} got no CONNACK");
}

#[test]
fn a_refused_qos_2_publish_is_new_when_it_is_resent() {
    let mut broker = stored(1);
    let connect = persistent(Version::V311, "p");
    let publisher = broker.connect(&connect);
    let publish = publish_packet("t", b"1", Qos::ExactlyOnce, 9);
    let subscriber = broker.persistent_subscriber("s", "t", Qos::ExactlyOnce);
    broker.input(0, Input::Store(Event::State(StoreState::Full)));
    broker.send(publisher, &Packet::Publish(publish));
    broker.advance(std::time::Duration::from_secs(20));
    assert!(broker.is_closed(publisher));
    broker.input(0, Input::Store(Event::State(StoreState::Healthy)));
    let publisher = broker.connect(&connect);
    broker.send(
        publisher,
        &Packet::Publish(Publish {
            dup: true,
            ..publish
        }),
    );
    broker.settle();
    assert_eq!(broker.payloads(subscriber), ["1"]);
}

#[test]
fn a_memory_session_is_persisted_when_resumed_on_a_durable_listener() {
    for shards in [1, 3] {
        let mut settings = Settings::default();
        settings.listeners[0].durability = Durability::Memory;
        let strict = Settings::default().listeners.remove(0);
        let mut broker = Broker::stored(settings, shards, Disk::new());
        let (subscriber, _) = resume(&mut broker, "s");
        for filter in ["t", "$share/g/work"] {
            broker.subscribe(subscriber, filter, Qos::AtLeastOnce);
        }
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", "sent", Qos::AtLeastOnce);
        broker.drop_connection(subscriber);
        broker.publish(publisher, "t", "waits", Qos::AtLeastOnce);
        for engine in &mut broker.engines {
            engine.listen(ListenerId(0), strict.clone());
        }
        broker.is_store_stalled = true;
        let subscriber = broker.connect(&persistent(Version::V5, "s"));
        assert_eq!(broker.take(subscriber), Vec::<String>::new());
        broker.resume_store();
        assert_eq!(broker.payloads(subscriber), ["sent", "waits"]);
        let publisher = broker.client(Version::V5, "p");
        broker.is_store_stalled = true;
        broker.publish(publisher, "t", "new", Qos::AtLeastOnce);
        assert_eq!(broker.take(publisher), Vec::<String>::new());
        broker.resume_store();
        assert_eq!(broker.take(publisher).len(), 1);
        broker.puback(subscriber, 1);
        let mut broker = restarted(broker, shards);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "work", "shared", Qos::AtLeastOnce);
        let (subscriber, present) = resume(&mut broker, "s");
        assert!(present);
        let received = broker.payloads(subscriber);
        assert_eq!(received, ["waits", "new", "shared"], "{shards}");
    }
}

impl Broker {
    /// Reports the use of the disk budget to all shards.
    pub(crate) fn set_disk_pressure(&mut self, pressure: DiskPressure) {
        let space = DiskSpace {
            pressure,
            room_bytes: 0,
            ..DiskSpace::UNLIMITED
        };
        for shard in 0..self.engines.len() {
            self.input(shard, Input::Store(Event::Space(space)));
        }
        self.settle();
    }
}

#[test]
fn an_exhausted_budget_refuses_new_messages_and_serves_consumers() {
    for shards in [1, 3] {
        let mut broker = Broker::stored(short_store_wait(), shards, Disk::new());
        broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", "kept", Qos::AtLeastOnce);
        broker.take(publisher);
        broker.set_disk_pressure(DiskPressure::Exhausted);
        // Only the first one waits.
        for wait_s in [6, 1] {
            broker.publish(publisher, "t", "refused", Qos::AtLeastOnce);
            broker.advance(std::time::Duration::from_secs(wait_s));
            assert!(broker.take(publisher)[0].contains("QuotaExceeded"));
        }
        let (subscriber, _) = resume(&mut broker, "s");
        assert_eq!(broker.payloads(subscriber), ["kept"]);
        broker.set_disk_pressure(DiskPressure::High);
        broker.set_disk_pressure(DiskPressure::Exhausted);
        broker.publish(publisher, "t", "waited", Qos::AtLeastOnce);
        assert!(broker.is_paused(publisher));
        broker.set_disk_pressure(DiskPressure::High);
        assert_eq!(broker.payloads(subscriber), ["waited"]);
    }
}
