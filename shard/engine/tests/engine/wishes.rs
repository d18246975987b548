//! Subscriptions that operators make for clients that may not ask for them.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{AdminQuery, AdminReply, AdminSubscription, ControlInput};
use shard_topics::Subscription;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::settings_with_access;
use super::editions::Edition;
use super::harness::Broker;
use super::inquiries::inquire;

fn subscribe(broker: &mut Broker, filter: &str) {
    let wish = AdminSubscription {
        client: "c".into(),
        filter: filter.into(),
        subscription: Subscription::default(),
    };
    let told = inquire(broker, 0, AdminQuery::Subscribe(Box::new(wish)));
    assert_eq!(told, AdminReply::Subscribed(Some(ReasonCode::Success)));
}

fn change(broker: &mut Broker, number: u64, about: &'static str) {
    let access = ControlInput::Access(Arc::new(Edition::strict(number, about)));
    broker.control_input(0, access);
    broker.pass(Duration::from_millis(100));
}

#[test]
fn what_an_operator_has_subscribed_to_ends_with_a_change_that_is_about_it() {
    let mut broker = Broker::with(settings_with_access(Edition::strict(1, "")), 1);
    let connect = Connect {
        clean_start: false,
        ..Connect::new(Version::V311, "c")
    };
    let client = broker.connect(&connect);
    subscribe(&mut broker, "a");
    subscribe(&mut broker, "b");
    let left = |broker: &Broker| broker.engines[0].gauges().subscriptions;
    change(&mut broker, 2, "d");
    assert_eq!(left(&broker), 2, "it was about another client");
    change(&mut broker, 3, "c/a");
    assert_eq!(left(&broker), 1);
    // Whoever comes back may be another user.
    broker.lose(client);
    assert_eq!(left(&broker), 1);
    broker.connect(&connect);
    assert_eq!(left(&broker), 0);
}
