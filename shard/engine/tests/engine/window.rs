//! The in-flight window is bounded in bytes, and adapts to a client that names no Receive Maximum.

use core::num::NonZeroU16;
use core::time::Duration;

use shard_session::Overflow;
use shard_session::limits::{WINDOW_BYTES_MAX, WINDOW_INITIAL};
use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, Publish, ReasonCode, Version};

use super::clients::{id, packet_ids, persistent, topic};
use super::harness::{Broker, Client};

const INITIAL: usize = WINDOW_INITIAL as usize;

#[test]
fn large_messages_wait_until_earlier_ones_are_acknowledged() {
    const FIT: usize = 20;
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    let payload = "x".repeat(WINDOW_BYTES_MAX.div_ceil(FIT));
    for _ in 0..FIT + 2 {
        broker.publish(publisher, "t", &payload, Qos::AtLeastOnce);
    }
    let sent = packet_ids(&mut broker, subscriber);
    assert_eq!(sent.len(), FIT);
    for (id, follow) in sent.into_iter().zip([1, 1, 0]) {
        broker.puback(subscriber, id);
        assert_eq!(packet_ids(&mut broker, subscriber).len(), follow);
    }
}

/// A subscriber to `t`, to which `count` messages have been published.
fn with_backlog(broker: &mut Broker, connect: &Connect<'_>, count: usize) -> Client {
    let (subscriber, _) = broker.resume(connect);
    broker.subscribe(subscriber, "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish_numbers(publisher, "t", 0..count, Qos::AtLeastOnce);
    subscriber
}

/// Acknowledges one message per `interval` while there are any. Returns their number, and the most that were unread.
fn consume(broker: &mut Broker, client: Client, interval: Duration) -> (usize, usize) {
    let (mut ids, mut done, mut most) = (packet_ids(broker, client), 0, 0);
    while let Some(&next) = ids.get(done) {
        most = most.max(ids.len() - done);
        broker.advance(interval);
        broker.puback(client, next);
        ids.extend(packet_ids(broker, client));
        done += 1;
    }
    (done, most)
}

const SLOW: Duration = Duration::from_millis(50);

#[test]
fn a_slow_client_keeps_a_small_window_and_a_fast_one_gets_all() {
    for version in [Version::V311, Version::V5] {
        for (interval, most) in [(SLOW, INITIAL), (Duration::ZERO, 1_024)] {
            let mut broker = Broker::new();
            let client = with_backlog(&mut broker, &persistent(version, "s"), 1_100);
            assert_eq!(consume(&mut broker, client, interval), (1_100, most));
        }
    }
}

#[test]
fn a_burst_of_pubcomps_does_not_open_the_window() {
    let mut broker = Broker::new();
    let client = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..200 {
        broker.publish(publisher, "t", "x", Qos::ExactlyOnce);
        broker.pubrel(publisher, 9);
    }
    let ack = |number: &u16| Ack::new(id(*number), ReasonCode::Success);
    for _ in 0..5 {
        let ids = packet_ids(&mut broker, client);
        assert!((1..=INITIAL).contains(&ids.len()), "{}", ids.len());
        for number in &ids {
            broker.advance(SLOW);
            broker.send(client, &Packet::Pubrec(ack(number)));
        }
        for number in &ids {
            broker.send(client, &Packet::Pubcomp(ack(number)));
        }
    }
}

#[test]
fn a_receive_maximum_is_used_at_once() {
    let (mut broker, mut connect) = (Broker::new(), persistent(Version::V5, "s"));
    connect.properties.receive_maximum = NonZeroU16::new(100);
    let client = with_backlog(&mut broker, &connect, 200);
    assert_eq!(consume(&mut broker, client, SLOW), (200, 100));
}

#[test]
fn silence_opens_the_window_and_retransmissions_start_small_again() {
    let (mut broker, connect) = (Broker::new(), persistent(Version::V311, "s"));
    let mut client = with_backlog(&mut broker, &connect, 1_100);
    for _ in 0..2 {
        broker.advance(Duration::from_secs(4));
        assert_eq!(packet_ids(&mut broker, client).len(), 1_024);
        broker.drop_connection(client);
        client = broker.connect(&connect);
    }
    assert_eq!(consume(&mut broker, client, SLOW), (1_100, INITIAL));
}

#[test]
fn silence_opens_the_window_for_retained_messages() {
    let mut broker = Broker::new();
    let publisher = broker.client(Version::V5, "p");
    for number in 0..100 {
        let name = format!("t/{number}");
        let publish = Publish {
            qos: Qos::AtLeastOnce,
            packet_id: Some(id(1)),
            retain: true,
            ..Publish::new(topic(&name), b"x")
        };
        broker.send(publisher, &Packet::Publish(publish));
    }
    broker.subscriber("s", "t/+", Qos::AtLeastOnce);
    assert_eq!(
        broker.engines[0].counters().messages_delivered,
        u64::from(WINDOW_INITIAL)
    );
    broker.advance(Duration::from_secs(2));
    assert_eq!(broker.engines[0].counters().messages_delivered, 100);
}

#[test]
fn a_limited_queue_takes_as_large_a_burst_as_with_a_fixed_window() {
    let policies = [
        Overflow::DropNewest,
        Overflow::DropOldest,
        Overflow::RefusePublisher,
    ];
    // The last queue is mostly on the disk, if there is one.
    let limits = [
        (1, u64::MAX, u64::MAX),
        (u32::MAX, 4_000, u64::MAX),
        (50, u64::MAX, 500),
    ];
    for overflow in policies {
        for bounds in limits {
            let [adaptive, fixed] = [0, u16::MAX].map(|receive_maximum| {
                let mut broker = Broker::configured(1, |settings| {
                    settings.mqtt.connect.inflight_max = 200;
                    let queue = &mut settings.mqtt.queue;
                    (queue.messages_max, queue.bytes_max, queue.spill_bytes) = bounds;
                    queue.overflow = overflow;
                });
                let mut connect = persistent(Version::V5, "s");
                connect.properties.receive_maximum = NonZeroU16::new(receive_maximum);
                let client = with_backlog(&mut broker, &connect, 300);
                consume(&mut broker, client, Duration::ZERO).0
            });
            assert!((201..300).contains(&fixed), "{fixed}");
            assert_eq!(adaptive, fixed, "{overflow:?}, {bounds:?}");
        }
    }
}
