//! Queues at their limits: backpressure, refusal, eviction, and memory pressure.

use std::num::NonZeroU16;
use std::time::Duration;

use shard_engine::{ControlInput, MemoryPressure, Refused, Settings};
use shard_session::{Overflow, QueueLimits};
use store_memory::Disk;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Publish, ReasonCode, Version};

use super::clients::{id, persistent, topic};
use super::harness::{Broker, Client};
use super::stored::resume;
use super::stored_queue::{drain, numbers};

fn broker_with(shards: usize, change: impl FnOnce(&mut QueueLimits)) -> Broker {
    let mut settings = Settings::default();
    change(&mut settings.mqtt.queue);
    Broker::stored(settings, shards, Disk::new())
}

/// A subscriber to `t/#` with one message in flight at a time.
fn subscriber(broker: &mut Broker, mut connect: Connect<'_>) -> Client {
    connect.properties.receive_maximum = NonZeroU16::new(1);
    let client = broker.connect(&connect);
    broker.subscribe(client, "t/#", Qos::AtLeastOnce);
    client
}

/// A publisher that lives on another shard than the client `s`, if there are several.
fn publisher(broker: &mut Broker) -> Client {
    let names = (0..).map(|number| format!("p{number}"));
    let is_apart =
        |name: &String| broker.engines.len() == 1 || broker.home(name) != broker.home("s");
    let name = names.take(100).find(is_apart).expect("ids are spread");
    let client = broker.client(Version::V5, &name);
    broker.take(client);
    client
}

/// The reason code of the PUBACK for a message, if one came.
fn send(broker: &mut Broker, client: Client, topic: &str, payload: &str) -> Option<ReasonCode> {
    broker.publish(client, topic, payload, Qos::AtLeastOnce);
    last_reason(broker, client)
}

fn last_reason(broker: &mut Broker, client: Client) -> Option<ReasonCode> {
    let mut reason = None;
    broker.take_with(client, |packet| {
        if let Packet::Puback(ack) = packet {
            reason = Some(ack.reason);
        } else if let Packet::Disconnect(disconnect) = packet {
            reason = Some(disconnect.reason);
        } else if let Packet::Connack(connack) = packet {
            reason = Some(connack.reason);
        }
    });
    reason
}

/// Publishes until a message is not accepted, and returns how many were.
fn fill(broker: &mut Broker, client: Client) -> u32 {
    let mut is_taken = |number: &u32| {
        send(broker, client, "t/a", &number.to_string()) == Some(ReasonCode::Success)
    };
    (0..1_000)
        .find(|number| !is_taken(number))
        .expect("the queue has a limit")
}

fn set_pressure(broker: &mut Broker, pressure: MemoryPressure) {
    for shard in 0..broker.engines.len() {
        let input = ControlInput::MemoryPressure(pressure);
        broker.control_input(shard, input);
    }
}

#[test]
fn by_default_an_offline_session_keeps_thousands_of_messages() {
    let mut broker = broker_with(1, |_| {});
    let client = subscriber(&mut broker, persistent(Version::V5, "s"));
    broker.drop_connection(client);
    let publisher = publisher(&mut broker);
    for number in numbers(0..2_500) {
        assert_eq!(
            send(&mut broker, publisher, "t/a", &number),
            Some(ReasonCode::Success)
        );
    }
    let (client, _) = resume(&mut broker, "s");
    assert_eq!(drain(&mut broker, client), numbers(0..2_500));
}

#[test]
fn the_queue_of_a_connected_stored_session_continues_on_the_disk() {
    for crashes in [false, true] {
        let mut broker = broker_with(2, |queue| {
            (queue.spill_bytes, queue.memory_bytes_max) = (500, 100_000);
        });
        let mut client = subscriber(&mut broker, persistent(Version::V5, "s"));
        let publisher = publisher(&mut broker);
        // More than may be in memory: without the disk the publisher would be paused.
        for number in numbers(0..2_000) {
            assert_eq!(
                send(&mut broker, publisher, "t/a", &number),
                Some(ReasonCode::Success)
            );
        }
        if crashes {
            broker = Broker::stored(Settings::default(), 1, broker.crash());
            client = resume(&mut broker, "s").0;
        }
        assert_eq!(drain(&mut broker, client), numbers(0..2_000));
        assert_eq!(broker.queued(), 0);
    }
}

#[test]
fn a_session_that_is_not_stored_pauses_its_publishers_and_misses_nothing() {
    for shards in [1, 3] {
        let mut broker = broker_with(shards, |queue| queue.memory_bytes_max = 2_000);
        let client = subscriber(&mut broker, Connect::new(Version::V5, "s"));
        let publisher = publisher(&mut broker);
        let taken = fill(&mut broker, publisher);
        assert!(broker.is_paused(publisher));
        let other = broker.client(Version::V5, "other");
        let elsewhere = send(&mut broker, other, "u", "x");
        assert_eq!(elsewhere, Some(ReasonCode::NoMatchingSubscribers));
        broker.advance(Duration::from_secs(4));
        assert_eq!(drain(&mut broker, client), numbers(0..taken + 1));
        assert_eq!(
            last_reason(&mut broker, publisher),
            Some(ReasonCode::Success)
        );
        broker.advance(Duration::from_secs(4));
        assert!(!broker.is_closed(client));
        assert_eq!(broker.count(|it| it.delivery_dropped), 0);
    }
}

#[test]
fn a_slow_consumer_is_disconnected_and_its_publishers_go_on() {
    for shards in [1, 3] {
        let mut broker = broker_with(shards, |queue| queue.memory_bytes_max = 2_000);
        let client = subscriber(&mut broker, Connect::new(Version::V5, "s"));
        let publisher = publisher(&mut broker);
        let taken = fill(&mut broker, publisher);
        broker.advance(Duration::from_millis(4_900));
        assert!(broker.is_paused(publisher) && !broker.is_closed(client));
        broker.advance(Duration::from_millis(200));
        assert_eq!(
            last_reason(&mut broker, client),
            Some(ReasonCode::QuotaExceeded)
        );
        assert!(broker.is_closed(client) && !broker.is_paused(publisher));
        assert_eq!(broker.count(|it| it.client_slow_consumer), 1);
        assert_eq!(
            broker.count(|it| it.delivery_dropped_acknowledged),
            u64::from(taken)
        );
    }
}

#[test]
fn a_client_is_not_paused_by_its_own_queue_and_ends_at_the_hard_bound() {
    let mut broker = broker_with(1, |queue| {
        (queue.memory_bytes_max, queue.bytes_max) = (2_000, 20_000);
    });
    let client = subscriber(&mut broker, Connect::new(Version::V5, "s"));
    assert!(fill(&mut broker, client) > 200);
    assert!(broker.is_closed(client));
    assert_eq!(broker.count(|it| it.messages_paused), 0);
    assert_eq!(broker.count(|it| it.client_slow_consumer), 1);
}

#[test]
fn a_full_queue_can_refuse_publishers_until_it_has_drained() {
    for shards in [1, 3] {
        let mut broker = broker_with(shards, |queue| {
            (queue.messages_max, queue.overflow) = (10, Overflow::RefusePublisher);
        });
        let client = subscriber(&mut broker, persistent(Version::V5, "s"));
        broker.drop_connection(client);
        let publisher = publisher(&mut broker);
        assert_eq!(fill(&mut broker, publisher), 10);
        broker.advance(Duration::from_secs(20));
        let refused = Some(ReasonCode::QuotaExceeded);
        assert_eq!(send(&mut broker, publisher, "t/b", "x"), refused);
        let old = broker.client(Version::V311, "old");
        assert_eq!(send(&mut broker, old, "t/c", "x"), None);
        assert!(broker.is_closed(old), "3.1.1 has no reason codes");
        let (client, _) = resume(&mut broker, "s");
        assert_eq!(drain(&mut broker, client), numbers(0..10));
        assert_eq!(
            send(&mut broker, publisher, "t/b", "x"),
            Some(ReasonCode::Success)
        );
        assert_eq!(broker.count(|it| it.delivery_dropped), 0);
    }
}

#[test]
fn drop_oldest_keeps_the_newest_of_a_burst_that_outruns_the_disk() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce] {
        let mut broker = broker_with(1, |queue| queue.messages_max = 100);
        let client = subscriber(&mut broker, persistent(Version::V5, "s"));
        broker.drop_connection(client);
        let publisher = publisher(&mut broker);
        let numbered = numbers(0..900);
        let packet = |number| {
            Packet::Publish(Publish {
                qos,
                packet_id: (qos != Qos::AtMostOnce).then(|| id(1)),
                ..Publish::new(topic("t/a"), String::as_bytes(number))
            })
        };
        let packets: Vec<_> = numbered.iter().map(packet).collect();
        let burst: Vec<_> = packets.iter().map(|packet| (publisher, packet)).collect();
        broker.send_at_once(&burst);
        let (client, _) = resume(&mut broker, "s");
        // The window opens for a client that does not acknowledge.
        broker.advance(Duration::from_secs(3));
        assert_eq!(broker.payloads(client), numbers(800..900));
        let lost = broker.count(|it| it.delivery_dropped_acknowledged);
        assert_eq!(lost, if qos == Qos::AtMostOnce { 0 } else { 800 });
    }
}

#[test]
fn a_stored_queue_evicts_qos_0_first() {
    let mut broker = broker_with(1, |queue| queue.bytes_max = 5_000);
    let client = subscriber(&mut broker, persistent(Version::V5, "s"));
    broker.drop_connection(client);
    let publisher = publisher(&mut broker);
    for number in numbers(0..20) {
        broker.publish(publisher, "t/a", &number, Qos::AtLeastOnce);
        for _ in 0..5 {
            let large = number.repeat(1_500 / number.len());
            broker.publish(publisher, "t/a", &large, Qos::AtMostOnce);
        }
    }
    let (client, _) = resume(&mut broker, "s");
    let (small, large): (Vec<_>, Vec<_>) = broker
        .payloads(client)
        .into_iter()
        .partition(|it| it.len() < 3);
    assert_eq!(small, numbers(0..20));
    assert_eq!(large, ["19".repeat(750), "19".repeat(750)]);
    assert_eq!(broker.count(|it| it.delivery_dropped_acknowledged), 0);
}

#[test]
fn memory_pressure_refuses_new_state() {
    let mut broker = broker_with(2, |_| {});
    let client = subscriber(&mut broker, Connect::new(Version::V5, "s"));
    let publisher = publisher(&mut broker);
    let (taken, refused) = (Some(ReasonCode::Success), Some(ReasonCode::QuotaExceeded));
    let retained = Packet::Publish(Publish {
        qos: Qos::AtLeastOnce,
        packet_id: Some(id(1)),
        retain: true,
        ..Publish::new(topic("t/a"), b"x")
    });

    set_pressure(&mut broker, MemoryPressure::High);
    let new = broker.connect(&Connect::new(Version::V5, "new"));
    assert_eq!(last_reason(&mut broker, new), Some(ReasonCode::ServerBusy));
    assert_eq!(
        broker.subscribe(client, "u", Qos::AtMostOnce),
        [ReasonCode::QuotaExceeded]
    );
    broker.send(publisher, &retained);
    assert_eq!(last_reason(&mut broker, publisher), refused);
    assert_eq!(send(&mut broker, publisher, "$delayed/5/t/a", "x"), refused);
    assert_eq!(send(&mut broker, publisher, "t/a", "x"), taken);

    set_pressure(&mut broker, MemoryPressure::Critical);
    assert_eq!(send(&mut broker, publisher, "t/a", "x"), refused);

    set_pressure(&mut broker, MemoryPressure::Normal);
    broker.send(publisher, &retained);
    assert_eq!(last_reason(&mut broker, publisher), taken);
    assert_eq!(broker.count(|it| it.memory_refused), 5);
}

#[test]
fn no_socket_is_accepted_while_memory_is_exhausted() {
    let mut broker = broker_with(1, |_| {});
    set_pressure(&mut broker, MemoryPressure::Exhausted);
    assert_eq!(broker.try_open().err(), Some(Refused::Memory));
    set_pressure(&mut broker, MemoryPressure::Critical);
    assert_eq!(broker.try_open().err(), None);
}

#[test]
fn memory_pressure_disconnects_the_largest_session_first() {
    let mut broker = broker_with(1, |_| {});
    let large = subscriber(&mut broker, Connect::new(Version::V5, "s"));
    let mut connect = Connect::new(Version::V5, "small");
    connect.properties.receive_maximum = NonZeroU16::new(1);
    let small = broker.connect(&connect);
    broker.subscribe(small, "u", Qos::AtLeastOnce);
    let publisher = publisher(&mut broker);
    for topic in ["t/a"; 12].into_iter().chain(["u"; 2]) {
        send(&mut broker, publisher, topic, &"x".repeat(500_000));
    }
    set_pressure(&mut broker, MemoryPressure::High);
    for _ in 0..10 {
        broker.advance(Duration::from_secs(1));
    }
    assert_eq!(
        last_reason(&mut broker, large),
        Some(ReasonCode::QuotaExceeded)
    );
    assert!(!broker.is_closed(small) && !broker.is_closed(publisher));
    set_pressure(&mut broker, MemoryPressure::Critical);
    for _ in 0..3 {
        broker.advance(Duration::from_secs(1));
    }
    assert!(broker.is_closed(small) && !broker.is_closed(publisher));
}
