//! A subscription that ends or is replaced before its SUBACK.

use shard_engine::{AdminQuery, AdminSubscription};
use shard_topics::Subscription;
use wire_message::Qos;
use wire_mqtt::{FilterRequest, Packet, RetainHandling, Version};

use super::clients::{persistent, subscribe_packet};
use super::harness::Broker;
use super::stored::{restarted, resume, stored};

/// The QoS of the deliveries that the session `s` gets for a QoS 2 message after a restart.
fn qos_after_restart(broker: Broker, topic: &str) -> Vec<Qos> {
    let mut broker = restarted(broker, 2);
    let (subscriber, _) = resume(&mut broker, "s");
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, topic, "x", Qos::ExactlyOnce);
    let mut levels = Vec::new();
    broker.take_publishes(subscriber, |publish| levels.push(publish.qos));
    levels
}

#[test]
fn an_ended_subscription_leaves_nothing_to_the_next_with_its_id() {
    let mut broker = stored(2);
    let publisher = broker.client(Version::V5, "p");
    broker.retain(publisher, "a/old", "retained");
    let subscriber = broker.connect(&persistent(Version::V5, "s"));
    let requests = [FilterRequest::new("+/old", Qos::AtLeastOnce)];
    let subscribe = Packet::Subscribe(subscribe_packet(1, &requests));
    // Every shard must confirm a filter that starts with a wildcard.
    broker.send_unsettled(subscriber, &subscribe);
    let home = broker.home("s");
    let unsubscribe = AdminQuery::Unsubscribe("s".into(), "+/old".into(), None);
    broker.query(home, unsubscribe);
    let next = AdminSubscription {
        record: None,
        client: "s".into(),
        filter: "new/#".into(),
        subscription: Subscription {
            qos: Qos::ExactlyOnce,
            retain_handling: shard_topics::RetainHandling::Never,
            ..Subscription::default()
        },
    };
    broker.query(home, AdminQuery::Subscribe(Box::new(next)));
    broker.settle();
    assert_eq!(broker.messages(subscriber), []);
    assert_eq!(qos_after_restart(broker, "new/a"), [Qos::ExactlyOnce]);
}

#[test]
fn a_retained_replay_does_not_store_replaced_options() {
    let mut broker = stored(2);
    let subscriber = broker.connect(&persistent(Version::V5, "s"));
    let replacement = FilterRequest {
        retain_handling: RetainHandling::Never,
        ..FilterRequest::new("t", Qos::ExactlyOnce)
    };
    let requests = [FilterRequest::new("t", Qos::AtLeastOnce), replacement];
    let subscribe = Packet::Subscribe(subscribe_packet(1, &requests));
    broker.send(subscriber, &subscribe);
    assert_eq!(qos_after_restart(broker, "t"), [Qos::ExactlyOnce]);
}
