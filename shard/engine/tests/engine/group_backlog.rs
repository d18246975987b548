//! A member of a shared subscription that has room gets the backlog of offline, ended and slow members.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AdminQuery, AdminReply, ControlInput, Discard, KnownGroups, MessageKey, QueueDefinition,
    Settings, SharedSubscription, StreamDefinition,
};
use shard_session::limits::WINDOW_INITIAL;
use shard_testkit::{Node, Start};
use shard_topics::Strategy;
use store_memory::{Disk, FaultPlan, MemoryStore};
use wire_message::{Instant, Qos};
use wire_mqtt::{Connect, Packet, Version};

use super::clients::{expiring, persistent};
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

/// A member that is sent one message at a time, and whose session expires after ten seconds.
fn worker(broker: &mut Broker, name: &str) -> Client {
    let mut connect = expiring(name, 10);
    connect.properties.receive_maximum = NonZeroU16::new(1);
    let client = broker.connect(&connect);
    broker.subscribe(client, GROUP, Qos::AtLeastOnce);
    client
}

/// The only member, `slow`, has been sent the first of 900 messages. With a store, most are only on the disk.
fn with_slow_member(shards: usize, strategy: Strategy) -> (Broker, Client) {
    let mut broker = Broker::configured(shards, |it| {
        it.shared.strategy = strategy;
        it.mqtt.queue.spill_bytes = 4096;
    });
    let slow = worker(&mut broker, "slow");
    let source = broker.client(Version::V5, "source");
    broker.publish_numbers(source, "jobs", 0..900, Qos::AtLeastOnce);
    (broker, slow)
}

fn discarded(broker: &Broker) -> u64 {
    broker.count(|it| it.discards.iter().map(|(_, count, _)| count).sum())
}

#[test]
fn an_added_member_takes_what_a_slow_one_has_not_been_sent() {
    for strategy in [
        Strategy::RoundRobin,
        Strategy::LeastInflight,
        Strategy::Local,
        Strategy::Random,
    ] {
        for (shards, home) in [(1, 0), (2, 0), (2, 1)] {
            let (mut broker, slow) = with_slow_member(shards, strategy);
            let name = broker.id_on(home, "added");
            let added = broker.subscriber(&name, GROUP, Qos::AtLeastOnce);
            assert_eq!(drain(&mut broker, added), numbers(900)[1..], "{strategy:?}");
            assert_eq!(drain(&mut broker, slow), ["0"]);
            assert_eq!(broker.count(|it| it.delivery_redispatched), 899);
        }
    }
}

#[test]
fn a_fast_member_does_not_idle_beside_a_slow_one() {
    for home in 0..2 {
        let mut broker = Broker::with(Settings::default(), 2);
        worker(&mut broker, "slow");
        let name = broker.id_on(home, "fast");
        let fast = broker.subscriber(&name, GROUP, Qos::AtLeastOnce);
        broker.advance(Duration::from_secs(2));
        let source = broker.client(Version::V5, "source");
        broker.publish_numbers(source, "jobs", 0..600, Qos::AtLeastOnce);
        assert_eq!(drain(&mut broker, fast).len(), 599);
        assert_eq!(broker.gauge(|it| it.queued_messages), 0);
    }
}

#[test]
fn pinned_messages_move_only_when_their_member_leaves() {
    for strategy in [
        Strategy::HashClientId,
        Strategy::HashTopic,
        Strategy::Sticky,
    ] {
        let (mut broker, slow) = with_slow_member(2, strategy);
        let idle = broker.subscriber("idle", GROUP, Qos::AtLeastOnce);
        broker.advance(Duration::from_secs(3));
        assert_eq!(broker.count(|it| it.delivery_redispatched), 0);
        broker.drop_connection(slow);
        assert_eq!(drain(&mut broker, idle), numbers(900), "{strategy:?}");
    }
}

#[test]
fn a_new_member_gets_what_the_last_one_has_left_unacknowledged() {
    let (mut broker, slow) = with_slow_member(2, Strategy::RoundRobin);
    broker.drop_connection(slow);
    // Redispatching takes several turns, and `subscriber` discards what arrives with the SUBACK.
    broker.advance(Duration::ZERO);
    let new = broker.subscriber("new", GROUP, Qos::AtLeastOnce);
    assert_eq!(drain(&mut broker, new), numbers(900));
    let slow = broker.connect(&expiring("slow", 10));
    assert_eq!(broker.take(slow).len(), 1, "only CONNACK");
    assert_eq!(broker.gauge(|it| it.waiting_bytes + it.queued_messages), 0);
}

#[test]
fn the_backlog_outlives_a_session_that_expires_or_is_discarded() {
    for (shards, expires) in [(1, true), (1, false), (3, true), (3, false)] {
        let (mut broker, slow) = with_slow_member(shards, Strategy::RoundRobin);
        broker.subscribe(slow, "own", Qos::AtLeastOnce);
        let busy = worker(&mut broker, "busy");
        let source = broker.client(Version::V5, "source");
        broker.publish(source, "own", "private", Qos::AtLeastOnce);
        let reason = if expires {
            broker.drop_connection(slow);
            Discard::SessionExpired
        } else {
            broker.client(Version::V5, "slow");
            Discard::SessionEnded
        };
        broker.advance(Duration::from_secs(20));
        assert_eq!(drain(&mut broker, busy), numbers(900));
        assert_eq!(broker.count(|it| it.discards.count(reason)), 1);
        assert_eq!(discarded(&broker), 1);
    }
}

#[test]
fn the_backlog_of_an_ended_session_survives_a_crash() {
    let (mut broker, _) = with_slow_member(2, Strategy::RoundRobin);
    worker(&mut broker, "busy");
    broker.client(Version::V5, "slow");
    broker.advance(Duration::from_secs(2));
    if let Some(store) = broker.store.take() {
        assert!(broker.count(|it| it.delivery_redispatched) < 450);
        broker = Broker::stored(Settings::default(), 3, store.crash());
        let (_, is_present) = broker.resume(&expiring("slow", 10));
        assert!(!is_present);
        // The other member is offline, and takes all.
        broker.advance(Duration::from_secs(2));
        assert_eq!(broker.gauge(|it| it.queued_messages), 899);
    }
    let busy = broker.connect(&expiring("busy", 10));
    assert_eq!(drain(&mut broker, busy), numbers(900));
}

#[test]
fn the_backlog_ends_with_the_last_member() {
    for shards in [1, 3] {
        let (mut broker, _) = with_slow_member(shards, Strategy::RoundRobin);
        let again = broker.client(Version::V5, "slow");
        broker.advance(Duration::ZERO);
        broker.subscribe(again, GROUP, Qos::AtLeastOnce);
        assert_eq!(drain(&mut broker, again), numbers(0));
        assert_eq!(discarded(&broker), 900);
    }
}

#[test]
fn a_member_that_unsubscribes_and_leaves_passes_on_what_it_was_not_sent() {
    let (mut broker, slow) = with_slow_member(2, Strategy::RoundRobin);
    let busy = worker(&mut broker, "busy");
    broker.advance(Duration::from_secs(1));
    broker.unsubscribe(slow, GROUP);
    broker.puback(slow, 1);
    broker.drop_connection(slow);
    broker.advance(Duration::from_secs(20));
    assert_eq!(drain(&mut broker, busy), numbers(900)[1..]);
}

/// A clean or persistent member that has been sent some of 100 messages, and has acknowledged none.
fn with_busy_member(shards: usize, expiry_s: u32) -> (Broker, Client) {
    let mut broker = Broker::with(Settings::default(), shards);
    let mut connect = expiring("leaving", expiry_s);
    connect.properties.receive_maximum = NonZeroU16::new(40);
    let leaving = broker.connect(&connect);
    broker.subscribe(leaving, GROUP, Qos::AtLeastOnce);
    let source = broker.client(Version::V5, "source");
    broker.publish_numbers(source, "jobs", 0..100, Qos::AtLeastOnce);
    broker.advance(Duration::from_secs(1));
    (broker, leaving)
}

#[test]
fn a_member_that_unsubscribes_and_leaves_passes_on_what_it_has_not_acknowledged() {
    for (shards, expiry_s) in [(1, 0), (1, 3600), (3, 0), (3, 3600)] {
        for (overlap_ms, draining_ms) in [(0, 0), (0, 10_000), (2_000, 0), (2_000, 10_000)] {
            let (mut broker, leaving) = with_busy_member(shards, expiry_s);
            let successor = worker(&mut broker, "successor");
            broker.advance(Duration::from_millis(overlap_ms));
            broker.unsubscribe(leaving, GROUP);
            // This group gets the number that the first one had in the index, if that is free.
            broker.subscribe(leaving, "$share/other/jobs", Qos::AtLeastOnce);
            broker.puback(leaving, 1);
            broker.advance(Duration::from_millis(draining_ms));
            broker.drop_connection(leaving);
            broker.advance(Duration::from_secs(2));
            assert_eq!(
                drain(&mut broker, successor),
                numbers(100)[1..],
                "{shards} {expiry_s} {overlap_ms} {draining_ms}"
            );
            assert_eq!(discarded(&broker), 0);
        }
    }
}

#[test]
fn the_last_member_keeps_its_backlog_when_it_unsubscribes_and_returns() {
    for shards in [1, 3] {
        let (mut broker, leaving) = with_busy_member(shards, 3600);
        broker.unsubscribe(leaving, GROUP);
        broker.drop_connection(leaving);
        broker.advance(Duration::from_secs(10));
        let back = broker.connect(&expiring("leaving", 3600));
        assert_eq!(drain(&mut broker, back), numbers(100));
    }
}

#[test]
fn the_backlog_of_the_last_member_is_discarded_for_the_reason_of_its_end() {
    let (mut broker, slow) = with_slow_member(2, Strategy::RoundRobin);
    broker.drop_connection(slow);
    broker.advance(Duration::from_secs(20));
    assert_eq!(
        broker.count(|it| it.discards.count(Discard::SessionExpired)),
        900
    );
}

#[test]
fn a_backlog_that_is_both_in_memory_and_stored_is_discarded_once() {
    for shards in [1, 3] {
        let mut broker = Broker::with(Settings::default(), shards);
        worker(&mut broker, "slow");
        let source = broker.client(Version::V5, "source");
        broker.publish_numbers(source, "jobs", 0..900, Qos::AtLeastOnce);
        broker.client(Version::V5, "slow");
        broker.advance(Duration::from_secs(1));
        assert_eq!(discarded(&broker), 900);
    }
}

#[test]
fn a_queue_is_counted_when_its_session_ends_before_or_just_after_a_start() {
    for reason in [Discard::SessionExpired, Discard::SessionEnded] {
        let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
        let away = broker.connect(&expiring("away", 10));
        broker.subscribe(away, "own", Qos::AtLeastOnce);
        broker.drop_connection(away);
        let source = broker.client(Version::V5, "source");
        broker.publish_numbers(source, "own", 0..7, Qos::AtLeastOnce);
        let start = Start {
            disk: broker.store.take().map(MemoryStore::crash),
            ..Start::new(1)
        };
        if reason == Discard::SessionExpired {
            broker.now = Instant::from_secs(2_000);
        }
        *broker = Node::boot(start, Settings::default(), broker.now, |_| {});
        broker.is_store_stalled = true;
        let again = broker.open(0);
        broker.send(again, &Packet::Connect(Connect::new(Version::V5, "away")));
        broker.resume_store();
        assert_eq!(broker.count(|it| it.discards.count(reason)), 7);
        assert_eq!(discarded(&broker), 7);
    }
}

#[test]
fn what_a_member_leaves_just_before_a_crash_reaches_the_others() {
    for shards in [1, 3] {
        let (mut broker, leaving) = with_busy_member(shards, 3600);
        let successor = broker.connect(&expiring("successor", 3600));
        broker.subscribe(successor, GROUP, Qos::AtLeastOnce);
        broker.drop_connection(successor);
        broker.unsubscribe(leaving, GROUP);
        if let Some(store) = broker.store.take() {
            broker = Broker::stored(Settings::default(), 2, store.crash());
        } else {
            broker.drop_connection(leaving);
        }
        let successor = broker.connect(&expiring("successor", 3600));
        assert_eq!(drain(&mut broker, successor), numbers(100));
    }
}

#[test]
fn what_a_member_has_left_reaches_the_others_once_its_queue_can_be_read() {
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    let leaving = broker.connect(&expiring("leaving", 3600));
    broker.subscribe(leaving, GROUP, Qos::AtLeastOnce);
    let source = broker.client(Version::V5, "source");
    broker.publish_numbers(source, "jobs", 0..5, Qos::AtLeastOnce);
    let successor = broker.connect(&expiring("successor", 3600));
    broker.subscribe(successor, GROUP, Qos::AtLeastOnce);
    broker.drop_connection(successor);
    broker.unsubscribe(leaving, GROUP);
    let start = Start {
        disk: broker.store.take().map(MemoryStore::crash),
        ..Start::new(1)
    };
    *broker = Node::boot(start, Settings::default(), broker.now, |_| {});
    for unreadable in [1_000, 0] {
        let plan = FaultPlan {
            unreadable,
            ..FaultPlan::calm(1)
        };
        broker
            .store
            .as_mut()
            .expect("there is a store")
            .change_plan(plan);
        broker.settle();
        broker.advance(Duration::from_secs(3));
    }
    let successor = broker.connect(&expiring("successor", 3600));
    assert_eq!(drain(&mut broker, successor), numbers(5));
}

#[test]
fn a_qos_2_delivery_that_ends_with_its_session_is_counted_as_lost() {
    for (shards, expiry_s) in [(1, 0), (1, 10), (3, 0), (3, 10)] {
        let mut broker = Broker::with(Settings::default(), shards);
        let mut connect = expiring("leaving", expiry_s);
        connect.properties.receive_maximum = NonZeroU16::new(2);
        let leaving = broker.connect(&connect);
        broker.subscribe(leaving, GROUP, Qos::ExactlyOnce);
        let source = broker.client(Version::V5, "source");
        for number in numbers(5) {
            broker.publish(source, "jobs", &number, Qos::ExactlyOnce);
            broker.pubrel(source, 9);
        }
        let other = broker.subscriber("other", GROUP, Qos::AtLeastOnce);
        broker.drop_connection(leaving);
        broker.advance(Duration::from_secs(20));
        assert_eq!(drain(&mut broker, other), numbers(5)[2..]);
        assert_eq!(broker.count(|it| it.discards.count(Discard::GroupQos2)), 2);
        assert_eq!(discarded(&broker), 2, "{shards} {expiry_s}");
    }
}

#[test]
fn a_member_that_acknowledges_nothing_gets_only_its_first_window() {
    for shards in [1, 3] {
        let mut broker = Broker::with(Settings::default(), shards);
        let hung = broker.subscriber("hung", GROUP, Qos::AtLeastOnce);
        let healthy = broker.subscriber("healthy", GROUP, Qos::AtLeastOnce);
        let source = broker.client(Version::V5, "source");
        let mut done = 0;
        for round in 0..20 {
            let numbers = round * 100..(round + 1) * 100;
            broker.publish_numbers(source, "jobs", numbers, Qos::AtLeastOnce);
            done += drain(&mut broker, healthy).len();
        }
        let held = broker.payloads(hung).len();
        assert_eq!(held, WINDOW_INITIAL as usize, "{shards}");
        assert_eq!(done + held, 2_000);
    }
}

/// Tells all shards about the `known` groups. Returns the groups that they have seen, and how many messages these have missed.
fn gaps(broker: &mut Broker, known: &[SharedSubscription]) -> (Vec<SharedSubscription>, u64) {
    let known = Arc::new(KnownGroups::new(known.to_vec()));
    let (mut seen, mut missed) = (Vec::new(), 0);
    for shard in 0..broker.engines.len() {
        let AdminReply::Gaps(report) = broker.query(shard, AdminQuery::Gaps(Arc::clone(&known)))
        else {
            unreachable!("the reply matches the query")
        };
        seen.extend(report.seen);
        missed += report.missed.iter().map(|(_, count)| count).sum::<u64>();
    }
    (seen, missed)
}

#[test]
fn the_messages_that_a_group_misses_are_counted() {
    for shards in [1, 3] {
        let mut broker = Broker::with(Settings::default(), shards);
        gaps(&mut broker, &[]);
        let member = broker.subscriber("member", GROUP, Qos::AtLeastOnce);
        let (known, _) = gaps(&mut broker, &[]);
        let (name, filter) = ("workers".into(), "jobs".into());
        assert_eq!(known, [SharedSubscription { name, filter }]);
        let source = broker.client(Version::V5, "source");
        broker.publish_numbers(source, "jobs", 0..3, Qos::AtLeastOnce);
        assert_eq!(gaps(&mut broker, &known).1, 0);
        broker.drop_connection(member);
        broker.advance(Duration::from_secs(1));
        assert_eq!(gaps(&mut broker, &known).1, 3, "the backlog");
        broker.publish_numbers(source, "jobs", 0..5, Qos::AtLeastOnce);
        broker.publish(source, "jobs", "not acknowledged", Qos::AtMostOnce);
        broker.publish(source, "other", "not matched", Qos::AtLeastOnce);
        assert_eq!(gaps(&mut broker, &known).1, 5, "the gap");
    }
}

#[test]
fn a_queue_adopts_the_backlog_of_its_group() {
    for shards in [1, 3] {
        let mut broker = with_backlog(shards, 900);
        if broker.store.is_none() {
            return;
        }
        // The harness does not return the slots of its rings.
        broker.set_room(1 << 20);
        let queue = StreamDefinition {
            name: "workers".into(),
            filter: "jobs".try_into().expect("the filter is valid"),
            age_max: Duration::MAX,
            bytes_max: u64::MAX,
            messages_max: u64::MAX,
            key: MessageKey::Topic,
            is_last_value: false,
            queue: Some(QueueDefinition::default()),
        };
        for shard in 0..shards {
            broker.control_input(shard, ControlInput::Streams(Arc::new([queue.clone()])));
        }
        broker.advance(Duration::from_secs(10));
        assert_eq!(broker.gauge(|it| it.queued_messages), 1);
        let first = broker.connect(&persistent(Version::V5, "first"));
        assert_eq!(drain(&mut broker, first), numbers(900));
        assert_eq!(discarded(&broker), 0);
    }
}
