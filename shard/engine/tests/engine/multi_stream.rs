//! Multi-stream clients with blocked streams.

use std::time::Duration;

use shard_engine::{Input, StreamInfo};
use shard_session::StreamReport;
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, PacketId, Publish, Version};

use super::clients::id;
use super::harness::{Broker, Client};

impl Broker {
    pub(crate) fn enable_multi_stream(&mut self, client: Client) -> Option<StreamInfo> {
        let (shard, connection) = self.location_of(client);
        self.engines[shard].enable_multi_stream(connection)
    }

    /// Reports blocked and dropped deliveries, as the transport would.
    fn mark_blocked(&mut self, client: Client, report: StreamReport) {
        let ((shard, connection), report) = (self.location_of(client), Box::new(report));
        self.input(shard, Input::StreamReport { connection, report });
    }

    /// Requests a blocked delivery again.
    fn recall(&mut self, client: Client, id: PacketId) -> bool {
        let (shard, connection) = self.location_of(client);
        self.call(shard, |engine, now, _| engine.recall(connection, id, now))
    }
}

/// A multi-stream subscriber to `#` with a Receive Maximum of 2.
fn multi_stream_subscriber(broker: &mut Broker) -> Client {
    let mut connect = Connect::new(Version::V5, "several");
    connect.properties.receive_maximum = core::num::NonZeroU16::new(2);
    let client = broker.connect(&connect);
    broker.subscribe(client, "#", Qos::AtLeastOnce);
    let stream_info = broker.enable_multi_stream(client).expect("it is connected");
    assert_eq!(stream_info.blocked_limits.window, 2);
    broker.take(client);
    client
}

#[test]
fn blocked_deliveries_free_their_window_slots() {
    let mut broker = Broker::new();
    let (client, publisher) = (
        multi_stream_subscriber(&mut broker),
        broker.client(Version::V5, "p"),
    );
    for payload in ["1", "2", "3", "4"] {
        broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
    }
    assert_eq!(broker.payloads(client), ["1", "2"]);
    let blocked = vec![id(1), id(2)];
    broker.mark_blocked(
        client,
        StreamReport {
            blocked,
            ..StreamReport::default()
        },
    );
    assert_eq!(broker.payloads(client), ["3", "4"]);
    assert!(broker.recall(client, id(1)) && !broker.recall(client, id(1)));
    let recalled = StreamReport {
        recalled: true,
        ..StreamReport::default()
    };
    broker.mark_blocked(client, recalled);
    assert!(broker.payloads(client).is_empty(), "the window is full");
    let ack = wire_mqtt::Ack::new(id(3), wire_mqtt::ReasonCode::Success);
    broker.send(client, &Packet::Puback(ack));
    assert_eq!(broker.payloads(client), ["1"]);
}

#[test]
fn blocked_deliveries_are_dropped_on_expiry_or_overflow() {
    let mut settings = shard_engine::Settings::default();
    settings.mqtt.queue.overflow = shard_session::Overflow::DropOldest;
    let mut broker = Broker::with(settings, 1);
    let (client, publisher) = (
        multi_stream_subscriber(&mut broker),
        broker.client(Version::V5, "p"),
    );
    let mut publish = Publish::new(wire_message::TopicRef::new("t").expect("valid"), b"1");
    (publish.qos, publish.packet_id) = (Qos::AtLeastOnce, Some(id(1)));
    publish.properties.expiry_interval_s = Some(1);
    broker.send(publisher, &Packet::Publish(publish));
    broker.publish(publisher, "t", "2", Qos::AtLeastOnce);
    let report = StreamReport {
        blocked: vec![id(1), id(2)],
        dropped: vec![id(2)],
        dropped_qos0: 3,
        recalled: false,
    };
    broker.mark_blocked(client, report);
    broker.advance(Duration::from_secs(2));
    assert!(!broker.recall(client, id(1)) && !broker.recall(client, id(2)));
    let counters = broker.engines[0].counters();
    assert_eq!(counters.delivery_dropped_expired, 1);
    assert_eq!(counters.delivery_dropped_queue_full, 4);
    assert_eq!(counters.delivery_dropped, 5);
}

#[test]
fn by_default_a_client_whose_stream_overflows_is_a_slow_consumer() {
    let mut broker = Broker::new();
    let (client, publisher) = (
        multi_stream_subscriber(&mut broker),
        broker.client(Version::V5, "p"),
    );
    broker.publish(publisher, "t", "1", Qos::AtLeastOnce);
    let report = StreamReport {
        blocked: vec![id(1)],
        dropped: vec![id(1)],
        ..StreamReport::default()
    };
    broker.mark_blocked(client, report);
    assert!(broker.is_closed(client));
    assert_eq!(broker.count(|it| it.client_slow_consumer), 1);
}
