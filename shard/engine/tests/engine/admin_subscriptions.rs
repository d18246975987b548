//! Subscriptions that an operator creates despite the ACL.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{AdminQuery, AdminReply, AdminSubscription, ControlInput};
use shard_topics::Subscription;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::acl_cache::VersionedPolicy;
use super::admin_queries::admin_query;
use super::clients::settings_with_access;
use super::harness::Broker;

fn subscribe(broker: &mut Broker, filter: &str) {
    let subscription = AdminSubscription {
        record: None,
        client: "c".into(),
        filter: filter.into(),
        subscription: Subscription::default(),
    };
    let response = admin_query(broker, 0, AdminQuery::Subscribe(Box::new(subscription)));
    assert_eq!(response, AdminReply::Subscribed(Some(ReasonCode::Success)));
}

fn change(broker: &mut Broker, number: u64, about: &'static str) {
    let access = ControlInput::Access(Arc::new(VersionedPolicy::strict(number, about)));
    broker.control_input(0, access);
    broker.advance(Duration::from_millis(100));
}

#[test]
fn an_admin_subscription_is_suspended_only_by_a_change_that_affects_it() {
    let mut broker = Broker::with(settings_with_access(VersionedPolicy::strict(1, "")), 1);
    let connect = Connect {
        clean_start: false,
        ..Connect::new(Version::V311, "c")
    };
    let client = broker.connect(&connect);
    subscribe(&mut broker, "a");
    subscribe(&mut broker, "b");
    let left = Broker::allowed_subscriptions;
    change(&mut broker, 2, "d");
    assert_eq!(left(&broker), 2, "it was about another client");
    change(&mut broker, 3, "c/a");
    assert_eq!(left(&broker), 1);
    // Resuming rechecks all subscriptions, since the user may differ.
    broker.drop_connection(client);
    assert_eq!(left(&broker), 1);
    broker.connect(&connect);
    assert_eq!(broker.count(|it| it.client_revoked), 1 + 2);
    assert_eq!(broker.gauge(|it| it.subscriptions), 2);
}
