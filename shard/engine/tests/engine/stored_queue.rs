//! The queues and in-flight messages of persistent sessions.

use std::collections::BTreeSet;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ControlInput, Input, Settings};
use shard_session::Priorities;
use store_memory::{Disk, FaultPlan};
use store_model::{Answer, Event, RequestId};
use wire_message::{Expiry, MessageRef, Provenance, PublisherId, Qos, ShardId};
use wire_mqtt::{Connect, Packet, Publish, Version};

use super::clients::{id, persistent, publish_packet, topic};
use super::harness::{Broker, Client};
use super::stored::{restarted, resume, stored};

/// Takes QoS 1 deliveries and acknowledges them until none comes.
pub(crate) fn drain(broker: &mut Broker, client: Client) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let some = take_some(broker, client);
        if some.is_empty() {
            return all;
        }
        all.extend(some);
    }
}

/// Takes and acknowledges the deliveries received so far.
fn take_some(broker: &mut Broker, client: Client) -> Vec<String> {
    let (mut some, mut ids) = (Vec::new(), Vec::new());
    broker.take_publishes(client, |publish| {
        some.push(String::from_utf8_lossy(publish.payload).into_owned());
        ids.push(publish.packet_id.expect("QoS 1 has one").value());
    });
    for id in ids {
        broker.puback(client, id);
    }
    some
}

pub(crate) fn numbers(range: std::ops::Range<u32>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

fn large_queues() -> Settings {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 5_000;
    settings
}

#[test]
fn a_long_queue_is_read_page_by_page_and_in_order_while_more_comes() {
    let mut broker = Broker::stored(large_queues(), 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..1_000, Qos::AtLeastOnce);
    assert_eq!(broker.queued(), 1_000);
    let (subscriber, _) = resume(&mut broker, "s");
    broker.publish_numbers(publisher, "t", 1_000..1_100, Qos::AtLeastOnce);
    assert_eq!(drain(&mut broker, subscriber), numbers(0..1_100));
    broker.publish(publisher, "t", "1100", Qos::AtLeastOnce);
    assert_eq!(drain(&mut broker, subscriber), ["1100"]);
    assert_eq!(broker.queued(), 0);
    // Nothing is left on the disk either.
    let mut broker = Broker::stored(large_queues(), 1, broker.crash());
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, subscriber), Vec::<String>::new());
}

#[test]
fn inflight_messages_are_resent_first_with_their_packet_ids() {
    for crash in [false, true] {
        let mut broker = stored(1);
        let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.publish_numbers(publisher, "t", 0..4, Qos::AtLeastOnce);
        broker.puback(subscriber, 2);
        broker.drop_connection(subscriber);
        broker.publish(publisher, "t", "4", Qos::AtLeastOnce);
        if crash {
            broker = restarted(broker, 1);
        }
        let (subscriber, present) = resume(&mut broker, "s");
        assert!(present);
        let mut received = Vec::new();
        broker.take_publishes(subscriber, |publish| {
            let id = publish.packet_id.expect("QoS 1 has one").value();
            let payload = String::from_utf8_lossy(publish.payload).into_owned();
            received.push((payload, publish.dup, (!crash || publish.dup).then_some(id)));
        });
        let one = |payload: &str, dup, id| (payload.to_owned(), dup, id);
        let last = if crash { None } else { Some(5) };
        let expected = [
            one("0", true, Some(1)),
            one("2", true, Some(3)),
            one("3", true, Some(4)),
            one("4", false, last),
        ];
        assert_eq!(received, expected, "{crash}");
    }
}

#[test]
fn packet_ids_continue_at_a_random_offset_after_a_restart() {
    let mut broker = stored(1);
    broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "in flight", Qos::AtLeastOnce);
    let disk = broker.crash();
    let next_id = |draws: usize| {
        let mut broker = Broker::stored(Settings::default(), 1, disk.clone());
        for _ in 0..draws {
            // Assigning a client ID advances the random number generator.
            broker.client(Version::V5, "");
        }
        let (subscriber, _) = resume(&mut broker, "s");
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", "new", Qos::AtLeastOnce);
        let mut ids = Vec::new();
        broker.take_publishes(subscriber, |publish| ids.extend(publish.packet_id));
        assert_eq!((ids.len(), ids[0].value()), (2, 1));
        ids[1].value()
    };
    let ids: BTreeSet<u16> = (0..10).map(next_id).collect();
    assert_eq!(ids.len(), 10, "{ids:?}");
    assert!(
        ids.iter().all(|id| (16_384..=49_152).contains(id)),
        "{ids:?}"
    );
}

#[test]
fn a_full_offline_queue_drops_its_oldest() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 10;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..50, Qos::AtLeastOnce);
    assert_eq!(broker.queued(), 10);
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, subscriber), numbers(40..50));
}

#[test]
fn a_full_recovered_queue_drops_its_oldest_but_keeps_inflight_messages() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 10;
    let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
    let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..2, Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    broker.publish_numbers(publisher, "t", 2..12, Qos::AtLeastOnce);
    let mut broker = Broker::stored(settings, 2, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    // These arrive before the queue has been measured.
    broker.is_store_stalled = true;
    broker.publish_numbers(publisher, "t", 12..15, Qos::AtLeastOnce);
    broker.resume_store();
    assert_eq!(broker.queued(), 10);
    broker.publish_numbers(publisher, "t", 15..17, Qos::AtLeastOnce);
    assert_eq!(broker.queued(), 10);
    let (subscriber, _) = resume(&mut broker, "s");
    let kept = [numbers(0..2), numbers(7..17)].concat();
    assert_eq!(drain(&mut broker, subscriber), kept);
}

#[test]
fn a_lowered_limit_keeps_the_newest_messages() {
    let mut settings = Settings::default();
    let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..400, Qos::AtLeastOnce);
    settings.mqtt.queue.messages_max = 10;
    let mut broker = Broker::stored(settings, 1, broker.crash());
    assert_eq!(broker.queued(), 400);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "400", Qos::AtLeastOnce);
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, subscriber), numbers(391..401));
}

#[test]
fn inflight_messages_do_not_count_in_the_queue_limit() {
    for crash in [false, true] {
        let mut settings = Settings::default();
        settings.mqtt.queue.messages_max = 5;
        let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
        let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
        let publisher = broker.client(Version::V5, "p");
        broker.publish_numbers(publisher, "t", 0..8, Qos::AtLeastOnce);
        broker.drop_connection(subscriber);
        broker.publish_numbers(publisher, "t", 8..13, Qos::AtLeastOnce);
        if crash {
            broker = Broker::stored(settings, 1, broker.crash());
        }
        assert_eq!(broker.queued(), 5, "{crash}");
        let (subscriber, _) = resume(&mut broker, "s");
        assert_eq!(drain(&mut broker, subscriber), numbers(0..13), "{crash}");
    }
}

#[test]
fn a_queue_far_above_its_bound_is_shortened_once_the_disk_can_be_read() {
    let mut settings = Settings::default();
    settings.mqtt.queue.bytes_max = 20_000;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    let publish = |broker: &mut Broker, letter: &str| {
        broker.publish(publisher, "t", &letter.repeat(4_000), Qos::AtLeastOnce);
    };
    broker.is_store_stalled = true;
    for _ in 0..12 {
        publish(&mut broker, "a");
    }
    // Fail the read of the oldest entries.
    let unreadable = Event::Answer(RequestId(0), Answer::Unreadable);
    broker.input(0, Input::Store(unreadable));
    broker.resume_store();
    for letter in ["b", "c"] {
        publish(&mut broker, letter);
    }
    let (subscriber, _) = resume(&mut broker, "s");
    let kept = drain(&mut broker, subscriber);
    assert_eq!(kept.len(), 4);
    assert!(kept[3].starts_with('c'));
}

#[test]
fn a_priority_message_during_session_load_goes_first() {
    let mut settings = Settings::default();
    let urgent = topic("t/urgent");
    settings.mqtt.queue.priorities = Priorities::new(vec![(urgent.to_owned(), 9)], 0);
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t/+", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t/1", 0..3, Qos::AtLeastOnce);
    broker.is_store_stalled = true;
    let subscriber = broker.connect(&persistent(Version::V5, "s"));
    let store = broker.store.as_mut().expect("there is a store");
    while store.step() {}
    let read: Vec<Event> = std::iter::from_fn(|| store.poll(ShardId(0))).collect();
    let message = MessageRef {
        topic: urgent,
        payload: b"urgent",
        properties: &[],
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry: Expiry::NEVER,
        received_at: broker.now,
        publisher: PublisherId(0),
        provenance: Provenance::NONE,
    };
    let message = ControlInput::Publish(Arc::new(message.to_message()));
    // The message arrives after the queue is loaded and before CONNECT is retried.
    broker.call(0, |engine, now, out| {
        for event in read {
            engine.handle_input(Input::Store(event), now, out);
        }
        engine.handle_input(Input::Control(Box::new(message)), now, out);
    });
    broker.resume_store();
    let received = drain(&mut broker, subscriber);
    assert_eq!(received, ["urgent", "0", "1", "2"]);
}

/// Settings that prioritize `t/urgent`, and a CONNECT with a Receive Maximum of 10.
fn with_priorities() -> (Settings, Connect<'static>) {
    let mut settings = large_queues();
    let urgent = topic("t/urgent").to_owned();
    settings.mqtt.queue.priorities = Priorities::new(vec![(urgent, 9)], 0);
    let mut connect = persistent(Version::V5, "s");
    connect.properties.receive_maximum = NonZeroU16::new(10);
    (settings, connect)
}

/// An offline session with one message in flight and 1,500 queued at a higher priority.
fn left_in_flight(settings: Settings, connect: &Connect<'_>) -> Broker {
    let mut broker = Broker::stored(settings, 1, Disk::new());
    let subscriber = broker.connect(connect);
    broker.subscribe(subscriber, "t/+", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t/1", "sent", Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    broker.publish_numbers(publisher, "t/urgent", 0..1_500, Qos::AtLeastOnce);
    broker
}

#[test]
fn inflight_messages_are_loaded_without_scanning_the_queue() {
    let (settings, connect) = with_priorities();
    let mut broker = left_in_flight(settings, &connect);
    let answers = |broker: &Broker| broker.store.as_ref().map_or(0, |it| it.stats().answers);
    let before = answers(&broker);
    let subscriber = broker.connect(&connect);
    assert_eq!(answers(&broker) - before, 3);
    let expected = [vec!["sent".to_owned()], numbers(0..1_500)].concat();
    assert_eq!(drain(&mut broker, subscriber), expected);
    assert_eq!(broker.queued(), 0);
}

/// The in-flight message is kept, and does not prevent the eviction of others.
#[test]
fn a_queue_is_bounded_though_the_least_urgent_entry_is_in_flight() {
    let (mut settings, connect) = with_priorities();
    settings.mqtt.queue.messages_max = 10;
    let mut broker = left_in_flight(settings, &connect);
    assert_eq!(broker.queued(), 10);
    let subscriber = broker.connect(&connect);
    let expected = [vec!["sent".to_owned()], numbers(1_490..1_500)].concat();
    assert_eq!(drain(&mut broker, subscriber), expected);
}

#[test]
fn a_priority_message_during_a_read_failure_is_not_skipped() {
    let (settings, connect) = with_priorities();
    let mut broker = Broker::stored(settings, 1, Disk::new());
    let subscriber = broker.connect(&connect);
    broker.subscribe(subscriber, "t/+", Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t/1", 0..400, Qos::AtLeastOnce);
    let subscriber = broker.connect(&connect);
    let mut received = Vec::new();
    for round in 0..20 {
        // Stall the store before the second page is requested.
        broker.is_store_stalled = round > 16;
        received.extend(take_some(&mut broker, subscriber));
    }
    broker.publish(publisher, "t/urgent", "urgent", Qos::AtLeastOnce);
    let calm = FaultPlan::calm(1);
    let unreadable = FaultPlan {
        unreadable: 1_000,
        ..calm
    };
    for plan in [unreadable, calm] {
        let store = broker.store.as_mut().expect("there is a store");
        store.change_plan(plan);
        broker.resume_store();
    }
    broker.advance(Duration::from_secs(2));
    received.extend(drain(&mut broker, subscriber));
    let place = received.iter().position(|payload| payload == "urgent");
    let place = place.expect("it comes");
    assert!(place < 300, "{place}");
    received.remove(place);
    assert_eq!(received, numbers(0..400));
}

#[test]
fn order_holds_across_qos_levels() {
    let mut broker = stored(1);
    let subscriber = broker.persistent_subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.drop_connection(subscriber);
    broker.publish(publisher, "t", "0", Qos::ExactlyOnce);
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    let (subscriber, _) = resume(&mut broker, "s");
    broker.is_store_stalled = true;
    broker.pubrel(publisher, 9);
    broker.publish(publisher, "t", "2", Qos::ExactlyOnce);
    broker.publish(publisher, "t", "3", Qos::AtLeastOnce);
    broker.resume_store();
    assert_eq!(broker.payloads(subscriber), ["0", "1", "2", "3"]);
}

#[test]
fn eviction_catches_up_with_a_burst() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 10;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.is_store_stalled = true;
    broker.publish_numbers(publisher, "t", 0..30, Qos::AtLeastOnce);
    broker.resume_store();
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, subscriber), numbers(20..30));
}

#[test]
fn retained_messages_in_flight_are_not_lost_with_the_connection() {
    for crash in [false, true] {
        let mut broker = stored(1);
        let publisher = broker.client(Version::V5, "p");
        let kept = Publish {
            retain: true,
            ..publish_packet("r", b"kept", Qos::ExactlyOnce, 9)
        };
        broker.send(publisher, &Packet::Publish(kept));
        let subscriber = broker.persistent_subscriber("s", "r", Qos::ExactlyOnce);
        broker.settle();
        broker.drop_connection(subscriber);
        if crash {
            broker = restarted(broker, 2);
        }
        let (subscriber, _) = resume(&mut broker, "s");
        let again = broker.take(subscriber);
        assert_eq!(again.len(), 2, "{again:?}");
        assert!(again[1].contains("dup: true"), "{again:?}");
    }
}

#[test]
fn retained_replay_resumes_after_a_disconnect() {
    for crash in [false, true] {
        let mut broker = stored(2);
        let publisher = broker.client(Version::V5, "p");
        for number in 0..200 {
            let name = format!("r/{number:03}");
            let kept = Publish {
                retain: true,
                ..Publish::new(topic(&name), name.as_bytes())
            };
            let kept = Publish {
                qos: Qos::AtLeastOnce,
                packet_id: Some(id(9)),
                ..kept
            };
            broker.send(publisher, &Packet::Publish(kept));
        }
        let mut narrow = persistent(Version::V5, "s");
        narrow.properties.receive_maximum = NonZeroU16::new(10);
        let subscriber = broker.connect(&narrow);
        broker.subscribe(subscriber, "r/#", Qos::AtLeastOnce);
        // It acknowledges nothing, so its window is full.
        broker.drop_connection(subscriber);
        if crash {
            broker = restarted(broker, 3);
        }
        let subscriber = broker.connect(&narrow);
        let seen: BTreeSet<String> = drain(&mut broker, subscriber).into_iter().collect();
        assert_eq!(seen.len(), 200, "{crash}");
        // The finished replay does not start again.
        broker = restarted(broker, 1);
        let subscriber = broker.connect(&narrow);
        assert_eq!(drain(&mut broker, subscriber), Vec::<String>::new());
    }
}

#[test]
fn inflight_messages_are_not_loaded_twice() {
    let mut broker = stored(1);
    let subscriber = broker.persistent_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..3, Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    // A message arrives while a session with only in-flight messages is loading.
    let late = broker.connect_while(&persistent(Version::V5, "s"), |broker| {
        broker.publish(publisher, "t", "3", Qos::AtLeastOnce);
    });
    assert_eq!(drain(&mut broker, late), numbers(0..4));
}

#[test]
fn a_stored_qos_0_message_is_not_repeated_after_a_crash() {
    let mut broker = stored(1);
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "1", Qos::AtMostOnce);
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(broker.payloads(subscriber), ["1"]);
    let mut broker = restarted(broker, 1);
    let (subscriber, _) = resume(&mut broker, "s");
    assert_eq!(broker.payloads(subscriber), Vec::<String>::new());
}

#[test]
fn a_dormant_queue_keeps_its_bound_in_bytes() {
    let mut settings = Settings::default();
    settings.mqtt.queue.bytes_max = 20_000;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    broker.offline_subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.is_store_stalled = true;
    for number in 0..8_u8 {
        let payload = char::from(b'0' + number).to_string().repeat(4_000);
        broker.publish(publisher, "t", &payload, Qos::AtLeastOnce);
    }
    broker.resume_store();
    let (subscriber, _) = resume(&mut broker, "s");
    let first: Vec<String> = drain(&mut broker, subscriber)
        .iter()
        .map(|payload| payload[..1].to_owned())
        .collect();
    assert_eq!(first, ["4", "5", "6", "7"]);
}
