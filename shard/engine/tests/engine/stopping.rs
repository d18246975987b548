//! The end of the process, as clients see it.

use std::time::Duration;

use shard_engine::Input;
use wire_message::Qos;
use wire_mqtt::Version;

use super::harness::Broker;

#[test]
fn nothing_more_is_taken_from_clients_that_are_about_to_be_told_to_go() {
    let mut broker = Broker::new();
    let subscriber = broker.subscriber("s", "t", Qos::ExactlyOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.input(0, Input::Stop);
    broker.publish(publisher, "t", "late", Qos::ExactlyOnce);
    assert_eq!(broker.take(publisher), [""; 0]);
    assert!(broker.messages(subscriber).is_empty());
    broker.pass(Duration::from_millis(500));
    for client in [publisher, subscriber] {
        let told = broker.take(client);
        assert!(
            told.len() == 1 && told[0].contains("ServerShuttingDown"),
            "{told:?}"
        );
        assert!(broker.is_closed(client));
    }
}
