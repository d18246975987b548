//! The in-flight window is bounded in bytes.

use shard_session::limits::WINDOW_BYTES_MAX;
use wire_message::Qos;
use wire_mqtt::Version;

use super::clients::packet_ids;
use super::harness::Broker;

#[test]
fn large_messages_wait_until_earlier_ones_are_acknowledged() {
    const FIT: usize = 32;
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    let payload = "x".repeat(WINDOW_BYTES_MAX / FIT);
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
