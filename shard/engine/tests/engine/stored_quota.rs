//! What waits on the disk for clients that are away, in all sessions together.

use core::num::NonZeroU16;

use shard_engine::{Settings, Zone};
use store_memory::{Disk, FaultPlan};
use store_model::{Answer, Event};
use wire_message::{Qos, ShardId};
use wire_mqtt::{Connect, Version};

use super::clients::payloads;
use super::harness::Broker;
use super::stored::{persistent, resume};
use super::stored_queue::{drain, numbers};

impl Broker {
    /// Bytes that wait for absent clients, on all shards.
    fn waiting_bytes(&self) -> u64 {
        self.gauge(|it| it.waiting_bytes)
    }

    fn dropped_for_all(&self) -> u64 {
        let counters = self.engines.iter().map(shard_engine::Engine::counters);
        counters
            .map(|counters| counters.delivery_dropped_waiting_full)
            .sum()
    }

    /// Persistent sessions subscribed to `t`, whose clients are away.
    fn leave_subscribed(&mut self, names: &[String]) {
        for name in names {
            let (subscriber, _) = resume(self, name);
            self.subscribe(subscriber, "t", Qos::AtLeastOnce);
            self.lose(subscriber);
        }
    }
}

fn bounded(waiting_bytes_max: u64) -> Settings {
    Settings {
        waiting_bytes_max,
        ..Settings::default()
    }
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("s{number}")).collect()
}

#[test]
fn at_the_bound_new_messages_for_absent_clients_are_dropped_until_there_is_room() {
    let mut broker = Broker::stored(bounded(10_000), 1, Disk::new());
    broker.leave_subscribed(&names(1));
    let publisher = broker.client(Version::V5, "p");
    let present = broker.subscriber("present", "t", Qos::AtLeastOnce);
    for letter in ["a", "b", "c", "d"] {
        broker.publish(publisher, "t", &letter.repeat(4_000), Qos::AtLeastOnce);
    }
    assert_eq!((broker.queued(), broker.dropped_for_all()), (2, 2));
    assert!((8_000..10_000).contains(&broker.waiting_bytes()));
    assert_eq!(payloads(&mut broker, present).len(), 4);
    let (subscriber, _) = resume(&mut broker, "s0");
    assert_eq!(payloads(&mut broker, subscriber).len(), 2);
    assert_eq!(broker.waiting_bytes(), 0);
    broker.lose(subscriber);
    // In flight and not acknowledged, they wait again.
    assert!((8_000..10_000).contains(&broker.waiting_bytes()));
    let connect = Connect::new(Version::V5, "s0");
    broker.connect(&connect);
    assert_eq!(broker.waiting_bytes(), 0, "the session has ended");
}

#[test]
fn a_message_that_many_wait_for_counts_once() {
    let mut broker = Broker::stored(bounded(20_000), 1, Disk::new());
    let names = names(50);
    broker.leave_subscribed(&names);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", &"x".repeat(8_000), Qos::AtLeastOnce);
    assert_eq!((broker.queued(), broker.dropped_for_all()), (50, 0));
    assert!((11_000..13_000).contains(&broker.waiting_bytes()));
    for name in &names {
        let (subscriber, _) = resume(&mut broker, name);
        assert_eq!(payloads(&mut broker, subscriber).len(), 1);
        broker.puback(subscriber, 1);
        broker.lose(subscriber);
    }
    assert_eq!(broker.waiting_bytes(), 0);
}

#[test]
fn what_an_earlier_run_left_counts_before_anybody_comes() {
    for shards in [1, 2] {
        let mut broker = Broker::stored(bounded(20_000), 1, Disk::new());
        broker.leave_subscribed(&names(40));
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", &"x".repeat(8_000), Qos::AtLeastOnce);
        let before = broker.waiting_bytes();
        let mut broker = Broker::stored(bounded(20_000), shards, broker.crash());
        assert_eq!(broker.queued(), 40);
        let after = broker.waiting_bytes();
        assert!(after.abs_diff(before) < before / 4, "{before} {after}");
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", &"x".repeat(20_000), Qos::AtLeastOnce);
        assert_eq!(broker.dropped_for_all(), 40);
    }
}

#[test]
fn what_is_in_flight_counts_once_however_often_its_client_comes() {
    let mut settings = Settings::default();
    settings.mqtt.queue.bytes_max = 700_000;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    let mut narrow = persistent(Version::V5, "s");
    narrow.properties.receive_maximum = NonZeroU16::new(100);
    let subscriber = broker.connect(&narrow);
    broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
    broker.lose(subscriber);
    let publisher = broker.client(Version::V5, "p");
    // More than is read at once.
    for _ in 0..500 {
        broker.publish(publisher, "t", &"x".repeat(1_000), Qos::AtLeastOnce);
    }
    let before = broker.waiting_bytes();
    for _ in 0..10 {
        let subscriber = broker.connect(&narrow);
        assert_eq!(payloads(&mut broker, subscriber).len(), 100);
        broker.lose(subscriber);
    }
    let after = broker.waiting_bytes();
    assert!(after.abs_diff(before) < before / 10, "{before} {after}");
    broker.publish(publisher, "t", "last", Qos::AtLeastOnce);
    assert_eq!(broker.queued(), 401);
}

#[test]
fn a_restart_leaves_a_queue_as_long_as_its_zone_allows() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 10;
    let mut patient = settings.mqtt.clone();
    patient.queue.messages_max = u32::MAX;
    settings.zones = vec![patient];
    let listener = &mut settings.listeners[0];
    (listener.zone, listener.zone_name) = (Zone(1), "field".into());
    let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
    broker.leave_subscribed(&names(1));
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..50 {
        broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    }
    let mut broker = Broker::stored(settings, 2, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    assert_eq!(broker.queued(), 51);
}

#[test]
fn a_restart_leaves_a_queue_as_large_as_it_was() {
    let mut settings = Settings::default();
    settings.mqtt.queue.bytes_max = 5_000;
    let queued = [false, true].map(|restart| {
        let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
        broker.leave_subscribed(&names(1));
        let mut publisher = broker.client(Version::V5, "p");
        for _ in 0..100 {
            broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
        }
        if restart {
            broker = Broker::stored(settings.clone(), 1, broker.crash());
            publisher = broker.client(Version::V5, "p");
        }
        broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
        broker.queued()
    });
    assert!(queued[0] > 20 && queued[0] == queued[1], "{queued:?}");
}

#[test]
fn who_comes_back_after_a_start_does_not_wait_until_all_queues_are_measured() {
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    broker.leave_subscribed(&names(100));
    let mut broker = Broker::stored(Settings::default(), 1, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    broker.store_rests = true;
    // Of none of them it is known how much waits.
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    broker.connect(&persistent(Version::V5, "s0"));
    let store = broker.store.as_mut().expect("there is a store");
    while store.step() {}
    let mut told = core::iter::from_fn(|| store.poll(ShardId(0)));
    let is_loaded = |event| matches!(event, Event::Answer(_, Answer::Flights(_)));
    assert!(told.any(is_loaded));
}

/// The disk answers late, and not always, so that questions for the same entries may be under way together.
#[test]
fn what_a_full_queue_loses_others_keep_however_late_the_disk_answers() {
    for pattern in 0..64_usize {
        let mut settings = Settings::default();
        settings.mqtt.queue.messages_max = 10;
        let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
        for (name, filter) in [("full", "t/+"), ("other", "t/few")] {
            broker.offline_subscriber(name, filter, Qos::AtLeastOnce);
        }
        let publisher = broker.client(Version::V5, "p");
        broker.publish_numbers(publisher, "t/few", 0..8, Qos::AtLeastOnce);
        let mut broker = Broker::stored(settings, 1, broker.crash());
        let publisher = broker.client(Version::V5, "p");
        let calm = FaultPlan::calm(pattern as u64);
        let troubled = FaultPlan {
            unreadable: 400,
            delay_steps_max: 20,
            ..calm
        };
        let store = broker.store.as_mut().expect("there is a store");
        store.change_plan(troubled);
        for burst in [1 + pattern % 4, 1 + pattern / 4 % 4, 1 + pattern / 16, 3, 9] {
            broker.store_rests = true;
            for _ in 0..burst {
                broker.publish(publisher, "t/more", "more", Qos::AtLeastOnce);
            }
            broker.resume_store();
        }
        let store = broker.store.as_mut().expect("there is a store");
        store.change_plan(calm);
        broker.publish(publisher, "t/more", "more", Qos::AtLeastOnce);
        let (subscriber, _) = resume(&mut broker, "other");
        assert_eq!(drain(&mut broker, subscriber), numbers(0..8), "{pattern}");
        let (subscriber, _) = resume(&mut broker, "full");
        let left = drain(&mut broker, subscriber);
        assert!(
            left.len() <= 10 && left.iter().all(|one| one == "more"),
            "{pattern}: {left:?}"
        );
    }
}
