//! Graceful shutdown.

use std::time::Duration;

use shard_engine::Input;
use wire_message::Qos;
use wire_mqtt::Version;

use super::harness::Broker;

#[test]
fn no_publish_is_accepted_during_shutdown() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.input(0, Input::Stop);
    broker.publish(publisher, "t", "late", Qos::ExactlyOnce);
    assert_eq!(broker.take(publisher), [""; 0]);
    assert!(broker.messages(subscriber).is_empty());
    broker.advance(Duration::from_millis(500));
    for client in [publisher, subscriber] {
        let response = broker.take(client);
        assert!(
            response.len() == 1 && response[0].contains("ServerShuttingDown"),
            "{response:?}"
        );
        assert!(broker.is_closed(client));
    }
}
