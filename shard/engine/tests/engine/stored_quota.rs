//! The disk quota for the queues of all offline sessions.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use shard_engine::limits::EVICTION_STEPS_MAX;
use shard_engine::{Discard, Input, QueuePool, Settings, Zone};
use shard_session::Overflow;
use store_memory::{Disk, FaultPlan};
use store_model::{Answer, DiskSpace, Event};
use wire_message::{Qos, ShardId};
use wire_mqtt::{Connect, Version};

use super::clients::persistent;
use super::harness::{Broker, Client};
use super::stored::resume;
use super::stored_queue::{drain, numbers};

impl Broker {
    /// The quota in use, over all shards.
    fn waiting_bytes(&self) -> u64 {
        self.gauge(|it| it.waiting_bytes)
    }

    fn quota_drops(&self) -> u64 {
        let counters = self.engines.iter().map(shard_engine::Engine::counters);
        counters
            .map(|counters| counters.delivery_dropped_waiting_full)
            .sum()
    }

    /// Creates offline sessions that subscribe to `t`.
    fn offline_subscribers(&mut self, names: &[String]) {
        for name in names {
            let (subscriber, _) = resume(self, name);
            self.subscribe(subscriber, "t", Qos::AtLeastOnce);
            self.drop_connection(subscriber);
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
fn messages_beyond_the_quota_are_dropped() {
    let mut broker = Broker::stored(bounded(10_000), 1, Disk::new());
    broker.offline_subscribers(&names(1));
    let publisher = broker.client(Version::V5, "p");
    let present = broker.subscriber("present", "t", Qos::AtLeastOnce);
    for letter in ["a", "b", "c", "d"] {
        broker.publish(publisher, "t", &letter.repeat(4_000), Qos::AtLeastOnce);
    }
    assert_eq!((broker.queued(), broker.quota_drops()), (2, 2));
    assert!((8_000..10_000).contains(&broker.waiting_bytes()));
    assert_eq!(broker.payloads(present).len(), 4);
    let (subscriber, _) = resume(&mut broker, "s0");
    assert_eq!(broker.payloads(subscriber).len(), 2);
    assert_eq!(broker.waiting_bytes(), 0);
    broker.drop_connection(subscriber);
    // Unacknowledged messages count again.
    assert!((8_000..10_000).contains(&broker.waiting_bytes()));
    let connect = Connect::new(Version::V5, "s0");
    broker.connect(&connect);
    assert_eq!(broker.waiting_bytes(), 0, "the session has ended");
}

#[test]
fn a_shared_message_counts_once() {
    let mut broker = Broker::stored(bounded(20_000), 1, Disk::new());
    let names = names(50);
    broker.offline_subscribers(&names);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", &"x".repeat(8_000), Qos::AtLeastOnce);
    assert_eq!((broker.queued(), broker.quota_drops()), (50, 0));
    assert!((11_000..13_000).contains(&broker.waiting_bytes()));
    for name in &names {
        let (subscriber, _) = resume(&mut broker, name);
        assert_eq!(broker.payloads(subscriber).len(), 1);
        broker.puback(subscriber, 1);
        broker.drop_connection(subscriber);
    }
    assert_eq!(broker.waiting_bytes(), 0);
}

#[test]
fn recovered_queues_count_before_their_clients_resume() {
    for shards in [1, 2] {
        let mut broker = Broker::stored(bounded(20_000), 1, Disk::new());
        broker.offline_subscribers(&names(40));
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", &"x".repeat(8_000), Qos::AtLeastOnce);
        let before = broker.waiting_bytes();
        let mut broker = Broker::stored(bounded(20_000), shards, broker.crash());
        assert_eq!(broker.queued(), 40);
        let after = broker.waiting_bytes();
        assert!(after.abs_diff(before) < before / 4, "{before} {after}");
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "t", &"x".repeat(20_000), Qos::AtLeastOnce);
        assert_eq!(broker.quota_drops(), 40);
    }
}

#[test]
fn inflight_messages_count_once_across_reconnects() {
    let mut settings = Settings::default();
    settings.mqtt.queue.bytes_max = 700_000;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    let mut narrow = persistent(Version::V5, "s");
    narrow.properties.receive_maximum = NonZeroU16::new(100);
    let subscriber = broker.connect(&narrow);
    broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
    broker.drop_connection(subscriber);
    let publisher = broker.client(Version::V5, "p");
    // More than one page.
    for _ in 0..500 {
        broker.publish(publisher, "t", &"x".repeat(1_000), Qos::AtLeastOnce);
    }
    let before = broker.waiting_bytes();
    for _ in 0..10 {
        let subscriber = broker.connect(&narrow);
        assert_eq!(broker.payloads(subscriber).len(), 100);
        broker.drop_connection(subscriber);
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
    let mut unlimited = settings.mqtt.clone();
    unlimited.queue.messages_max = u32::MAX;
    settings.zones = vec![unlimited];
    let listener = &mut settings.listeners[0];
    (listener.zone, listener.zone_name) = (Zone(1), "field".into());
    let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
    broker.offline_subscribers(&names(1));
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
        broker.offline_subscribers(&names(1));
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
fn resuming_does_not_wait_until_all_queues_are_measured() {
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    broker.offline_subscribers(&names(100));
    let mut broker = Broker::stored(Settings::default(), 1, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    broker.is_store_stalled = true;
    // No queue has been measured yet.
    broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
    broker.connect(&persistent(Version::V5, "s0"));
    let store = broker.store.as_mut().expect("there is a store");
    while store.step() {}
    let mut events = core::iter::from_fn(|| store.poll(ShardId(0)));
    let is_loaded = |event| matches!(event, Event::Answer(_, Answer::Flights(_)));
    assert!(events.any(is_loaded));
}

/// Slow and failing reads make requests for the same entries overlap.
#[test]
fn eviction_keeps_the_messages_of_other_sessions_despite_read_faults() {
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
        let faulty = FaultPlan {
            unreadable: 400,
            delay_steps_max: 20,
            ..calm
        };
        let store = broker.store.as_mut().expect("there is a store");
        store.change_plan(faulty);
        for burst in [1 + pattern % 4, 1 + pattern / 4 % 4, 1 + pattern / 16, 3, 9] {
            broker.is_store_stalled = true;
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

/// Publishes messages of 1,000 bytes, and lets the eviction catch up after each.
fn send_large(broker: &mut Broker, publisher: Client, to: &str, count: usize) {
    for _ in 0..count {
        broker.publish(publisher, to, &"x".repeat(1_000), Qos::AtLeastOnce);
        broker.advance(Duration::from_millis(200));
    }
}

fn received(broker: &mut Broker, id: &str) -> usize {
    let (client, _) = resume(broker, id);
    drain(broker, client).len()
}

#[test]
fn a_hundred_forgotten_sessions_cost_a_device_nothing() {
    let policies = [Overflow::Backpressure, Overflow::DropOldest];
    for (restarts, overflow) in [false, true].into_iter().zip(policies) {
        let mut settings = bounded(400_000);
        settings.mqtt.queue.overflow = overflow;
        let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
        for name in names(100) {
            broker.offline_subscriber(&name, "#", Qos::AtLeastOnce);
        }
        broker.offline_subscriber("valve", "valve", Qos::AtLeastOnce);
        let mut publisher = broker.client(Version::V5, "p");
        send_large(&mut broker, publisher, "readings", 70);
        assert!(broker.quota_drops() > 0, "the quota is full");
        if restarts {
            broker = Broker::stored(settings, 1, broker.crash());
            publisher = broker.client(Version::V5, "p");
        }
        // Their share of a shared message is a hundredth, so the valve soon uses more of the disk than any of them.
        for _ in 0..30 {
            send_large(&mut broker, publisher, "valve", 1);
            send_large(&mut broker, publisher, "readings", 1);
        }
        let bytes = broker.waiting_bytes();
        assert_eq!(received(&mut broker, "valve"), 30);
        assert!(bytes <= 400_000, "{overflow:?}: {bytes}");
    }
}

#[test]
fn the_longest_queue_is_found_among_many_sessions_and_loses_its_oldest_messages() {
    let mut broker = Broker::stored(bounded(50_000), 1, Disk::new());
    for name in names(2 * EVICTION_STEPS_MAX) {
        broker.connect(&persistent(Version::V5, &name));
    }
    for name in ["long", "short"] {
        broker.offline_subscriber(name, name, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "long", "oldest", Qos::AtLeastOnce);
    send_large(&mut broker, publisher, "long", 60);
    send_large(&mut broker, publisher, "short", 15);
    assert!(broker.waiting_bytes() <= 50_000);
    assert_eq!(received(&mut broker, "short"), 15);
    let (long, _) = resume(&mut broker, "long");
    let left = drain(&mut broker, long);
    assert!(left.len() > 20 && !left.contains(&"oldest".to_owned()));
    let lost = broker.count(|it| it.discards.count(Discard::DiskBudget));
    assert_eq!(left.len() as u64 + lost, 61);
}

#[test]
fn a_queue_that_drops_the_newest_keeps_what_it_has() {
    let mut settings = bounded(50_000);
    settings.mqtt.queue.overflow = Overflow::DropNewest;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    for name in ["long", "short"] {
        broker.offline_subscriber(name, name, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    send_large(&mut broker, publisher, "long", 60);
    let queued = broker.queued();
    send_large(&mut broker, publisher, "short", 15);
    assert_eq!(received(&mut broker, "short"), 15);
    assert_eq!(received(&mut broker, "long") as u64, queued);
}

#[test]
fn a_queue_that_refuses_publishers_gives_up_nothing() {
    let mut settings = bounded(50_000);
    settings.mqtt.queue.overflow = Overflow::RefusePublisher;
    let mut broker = Broker::stored(settings, 1, Disk::new());
    for name in ["long", "short"] {
        broker.offline_subscriber(name, name, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    send_large(&mut broker, publisher, "long", 60);
    send_large(&mut broker, publisher, "short", 15);
    let answers = broker.take(publisher);
    let refused = answers.iter().filter(|it| it.contains("QuotaExceeded"));
    let refused = refused.count();
    assert!(refused > 0 && broker.quota_drops() == 0);
    assert_eq!(received(&mut broker, "short"), 15);
    assert_eq!(received(&mut broker, "long"), 60 - refused);
}

#[test]
fn a_lower_limit_evicts_only_what_shorter_queues_need() {
    let mut broker = Broker::stored(bounded(u64::MAX), 1, Disk::new());
    for name in ["long", "short"] {
        broker.offline_subscriber(name, name, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    send_large(&mut broker, publisher, "long", 60);
    let mut broker = Broker::stored(bounded(10_000), 1, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    send_large(&mut broker, publisher, "short", 2);
    assert_eq!(received(&mut broker, "short"), 2);
    assert!((56..=58).contains(&received(&mut broker, "long")));
}

/// A broker whose limit follows the disk budget, with an offline session on each shard. Each subscribes to its name.
fn with_budget(shards: usize, budget_bytes: u64) -> (Broker, Client, Vec<String>) {
    let settings = Settings {
        queue_pool: Some(Arc::new(QueuePool::new(shards, true))),
        ..Settings::default()
    };
    let mut broker = Broker::stored(settings, shards, Disk::new());
    report_budget(&mut broker, budget_bytes);
    let on = |shard| names(100).into_iter().find(|it| broker.home(it) == shard);
    let sessions: Vec<String> = (0..shards).filter_map(on).collect();
    for name in &sessions {
        broker.offline_subscriber(name, name, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    (broker, publisher, sessions)
}

fn report_budget(broker: &mut Broker, budget_bytes: u64) {
    let space = DiskSpace {
        budget_bytes,
        ..DiskSpace::UNLIMITED
    };
    for shard in 0..broker.engines.len() {
        broker.input(shard, Input::Store(Event::Space(space)));
    }
    broker.settle();
}

#[test]
fn one_queue_may_use_half_of_the_budget_and_makes_room_for_those_of_other_shards() {
    let (mut broker, publisher, sessions) = with_budget(4, 200_000);
    send_large(&mut broker, publisher, &sessions[0], 80);
    assert_eq!(broker.quota_drops(), 0);
    send_large(&mut broker, publisher, &sessions[0], 30);
    // The first is more than a shard's part.
    for (name, count) in sessions[1..].iter().zip([30, 5, 5]) {
        send_large(&mut broker, publisher, name, count);
    }
    assert!(broker.waiting_bytes() <= 100_000);
    let counts = [0, 1, 2, 3].map(|it| received(&mut broker, &sessions[it]));
    assert!(counts[0] >= 40 && counts[1..] == [30, 5, 5], "{counts:?}");
}

#[test]
fn a_smaller_budget_evicts_nothing_and_a_larger_one_makes_room() {
    let (mut broker, publisher, sessions) = with_budget(2, 200_000);
    send_large(&mut broker, publisher, &sessions[0], 60);
    report_budget(&mut broker, 20_000);
    broker.advance(Duration::from_secs(1));
    assert_eq!(broker.quota_drops(), 0);
    send_large(&mut broker, publisher, &sessions[0], 1);
    assert_eq!(broker.quota_drops(), 1);
    report_budget(&mut broker, 400_000);
    send_large(&mut broker, publisher, &sessions[0], 60);
    assert_eq!(received(&mut broker, &sessions[0]), 120);
}

#[test]
fn a_large_recovered_message_does_not_make_small_ones_count_as_large() {
    let settings = bounded(200_000);
    let mut broker = Broker::stored(settings.clone(), 1, Disk::new());
    for (name, filter) in [
        ("valve", "fleet/#"),
        ("peer", "fleet/all"),
        ("long", "long"),
    ] {
        broker.offline_subscriber(name, filter, Qos::AtLeastOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    broker.publish(
        publisher,
        "fleet/all",
        &"x".repeat(10_000),
        Qos::AtLeastOnce,
    );
    let mut broker = Broker::stored(settings, 1, broker.crash());
    let publisher = broker.client(Version::V5, "p");
    broker.advance(Duration::from_secs(1));
    for _ in 0..60 {
        broker.publish(publisher, "fleet/valve", "open", Qos::AtLeastOnce);
        send_large(&mut broker, publisher, "long", 4);
    }
    assert!(broker.quota_drops() > 0, "the quota is full");
    assert_eq!(received(&mut broker, "valve"), 61);
}
