//! External rechecks of existing subscriptions and wills after a policy change.
#![expect(clippy::panic, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AclRequest, AclTrigger, AdminQuery, AdminReply, ConnectionKey, ControlInput, ControlOutput,
    ControlRequestId, Permission,
};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Version};

use super::acl_cache::VersionedPolicy;
use super::clients::{plain_will, settings_with_access, subscribe_packet};
use super::harness::{Broker, Client};

const LATER: Duration = Duration::from_millis(100);

fn broker() -> Broker {
    let settings = settings_with_access(VersionedPolicy::new(1, ""));
    Broker::with(settings, 1)
}

fn change(broker: &mut Broker, access: VersionedPolicy) {
    let access = ControlInput::Access(Arc::new(access));
    broker.control_input(0, access);
    broker.advance(LATER);
}

/// Takes the only pending authorization request, with its client and topics as text.
fn take_request(broker: &mut Broker) -> Option<(ConnectionKey, AclTrigger, String)> {
    let requested = broker.control.pop()?;
    assert!(broker.control.is_empty(), "{:?}", broker.control);
    let ControlOutput::Authorize {
        connection,
        principal,
        requests,
        trigger,
    } = requested
    else {
        panic!("{requested:?}");
    };
    let topics = requests.iter().map(|request| match request {
        AclRequest::Publish { topic, .. } => format!("will {topic}"),
        AclRequest::Subscribe { filter, .. } => filter.to_string(),
    });
    let topics = topics.collect::<Vec<_>>().join(" ");
    let text = format!("{}: {topics}", principal.client.as_str());
    Some((connection, trigger, text))
}

fn answer(
    broker: &mut Broker,
    (connection, trigger): (ConnectionKey, AclTrigger),
    verdicts: &[Permission],
) {
    broker.control_and_settle(ControlInput::Authorized {
        connection,
        trigger,
        verdicts: verdicts.to_vec(),
        ttl: Duration::ZERO,
    });
}

/// Answers the pending recheck, and returns its text.
fn answer_recheck(broker: &mut Broker, verdicts: &[Permission]) -> String {
    let (connection, trigger, text) = take_request(broker).expect("a pending request");
    assert_eq!(trigger, AclTrigger::Recheck);
    answer(broker, (connection, trigger), verdicts);
    text
}

/// Subscribes, and allows each request.
fn subscribe(broker: &mut Broker, client: Client, filters: &[&str]) {
    for filter in filters {
        let wanted = [FilterRequest::new(filter, Qos::AtMostOnce)];
        let subscribe = subscribe_packet(1, &wanted);
        broker.send(client, &Packet::Subscribe(subscribe));
        let (connection, trigger, _) = take_request(broker).expect("a pending request");
        assert_eq!(trigger, AclTrigger::Packet);
        answer(broker, (connection, trigger), &[Permission::Allow]);
    }
    broker.take(client);
}

fn subscriptions(broker: &Broker) -> u64 {
    broker.allowed_subscriptions()
}

#[test]
fn only_affected_subscriptions_are_rechecked_and_suspended() {
    let mut broker = broker();
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    for client in clients {
        subscribe(&mut broker, client, &["a", "$share/g/b", "b"]);
    }
    change(&mut broker, VersionedPolicy::new(2, "c/b"));
    assert_eq!(subscriptions(&broker), 6, "until the reply");
    let verdicts = [Permission::Allow, Permission::Disconnect];
    assert_eq!(answer_recheck(&mut broker, &verdicts), "c: b b");
    assert!(take_request(&mut broker).is_none() && !broker.is_closed(clients[0]));
    assert_eq!(subscriptions(&broker), 5);
    assert_eq!(broker.count(|it| it.client_revoked), 1);
    change(&mut broker, VersionedPolicy::new(3, "nobody"));
    assert_eq!(answer_recheck(&mut broker, &[Permission::Deny]), "c: b");
    assert!(take_request(&mut broker).is_none());
}

#[test]
fn clients_are_rechecked_one_at_a_time() {
    let mut broker = broker();
    for number in 0..300 {
        let client = broker.client(Version::V5, &format!("c{number:03}"));
        subscribe(&mut broker, client, &["a"]);
    }
    // A second change repeats the finished rechecks, but not the pending ones.
    change(&mut broker, VersionedPolicy::new(2, "c"));
    let mut requested: Vec<_> = (0..100)
        .map(|_| answer_recheck(&mut broker, &[Permission::Allow]))
        .collect();
    change(&mut broker, VersionedPolicy::new(3, "c0"));
    while !broker.control.is_empty() {
        requested.push(answer_recheck(&mut broker, &[Permission::Deny]));
    }
    assert_eq!(requested.len(), 400);
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn an_undecided_recheck_revokes_nothing_and_is_retried() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a", "b"]);
    change(&mut broker, VersionedPolicy::new(2, "c"));
    assert_eq!(
        answer_recheck(&mut broker, &[Permission::Undecided]),
        "c: a b"
    );
    assert!(take_request(&mut broker).is_none());
    broker.advance(Duration::from_secs(9));
    assert!(take_request(&mut broker).is_none());
    broker.advance(Duration::from_secs(2));
    assert_eq!(subscriptions(&broker), 2);
    assert_eq!(
        answer_recheck(&mut broker, &[Permission::Deny; 2]),
        "c: a b"
    );
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn a_backend_is_asked_about_a_denied_subscription_until_it_allows_it() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a"]);
    change(&mut broker, VersionedPolicy::new(2, "c/a"));
    for (verdict, delivered) in [
        (Permission::Deny, 0),
        (Permission::Undecided, 0),
        (Permission::Deny, 0),
        (Permission::Allow, 1),
    ] {
        assert_eq!(answer_recheck(&mut broker, &[verdict]), "c: a");
        broker.publish(client, "a", "x", Qos::AtMostOnce);
        let (connection, trigger, _) = take_request(&mut broker).expect("a pending request");
        answer(&mut broker, (connection, trigger), &[Permission::Allow]);
        assert_eq!(broker.messages(client).len(), delivered, "{verdict:?}");
        broker.advance(Duration::from_secs(11));
    }
    assert!(take_request(&mut broker).is_none());
    assert_eq!(broker.count(|it| it.client_revoked), 1);
}

#[test]
fn a_recheck_does_not_block_its_client() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a"]);
    change(&mut broker, VersionedPolicy::new(2, "c"));
    let (connection, trigger, _) = take_request(&mut broker).expect("a pending request");
    broker.publish(client, "a", "x", Qos::AtMostOnce);
    let (_, packet, _) = take_request(&mut broker).expect("a pending request");
    assert_eq!(packet, AclTrigger::Packet);
    answer(&mut broker, (connection, packet), &[Permission::Allow]);
    assert_eq!(broker.messages(client).len(), 1);
    answer(&mut broker, (connection, trigger), &[Permission::Deny]);
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn a_reply_is_ignored_after_a_disconnect_or_migration() {
    let mut broker = broker();
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    for client in clients {
        subscribe(&mut broker, client, &["a"]);
    }
    change(&mut broker, VersionedPolicy::new(2, ""));
    let (connection, trigger, text) = take_request(&mut broker).expect("a pending request");
    assert_eq!(text, "c: a");
    broker.drop_connection(clients[0]);
    answer(&mut broker, (connection, trigger), &[Permission::Deny]);
    let (connection, trigger, text) = take_request(&mut broker).expect("a pending request");
    assert_eq!(text, "d: a");
    broker.migrate(clients[1], "10.0.0.1:5000");
    answer(&mut broker, (connection, trigger), &[Permission::Deny]);
    assert_eq!(subscriptions(&broker), 1);
    assert_eq!(answer_recheck(&mut broker, &[Permission::Allow]), "d: a");
    assert_eq!(subscriptions(&broker), 1);
}

#[test]
fn a_denial_is_ignored_after_an_unsubscribe() {
    for filter in ["a", "a/#", "$share/g/a"] {
        let mut broker = broker();
        let client = broker.client(Version::V5, "c");
        subscribe(&mut broker, client, &[filter]);
        change(&mut broker, VersionedPolicy::new(2, "c"));
        broker.unsubscribe(client, filter);
        answer_recheck(&mut broker, &[Permission::Deny]);
        assert!(!broker.is_closed(client));
        assert_eq!(broker.count(|it| it.client_revoked), 0);
    }
}

#[test]
fn wills_are_rechecked() {
    let mut broker = broker();
    let watcher = broker.client(Version::V5, "watcher");
    subscribe(&mut broker, watcher, &["#"]);
    for (verdict, published) in [(Permission::Allow, 1), (Permission::Deny, 0)] {
        let mut connect = Connect::new(Version::V5, "c");
        connect.will = Some(plain_will("w", b"gone", Qos::AtMostOnce));
        let client = broker.connect(&connect);
        let (connection, trigger, _) = take_request(&mut broker).expect("a pending request");
        answer(&mut broker, (connection, trigger), &[Permission::Allow]);
        // An unversioned policy may affect every client.
        change(&mut broker, VersionedPolicy::new(0, ""));
        let mut requested = [verdict, Permission::Allow].map(|_| {
            let (connection, trigger, text) = take_request(&mut broker).expect("a pending request");
            let is_will = text == "c: will w";
            let verdict = if is_will { verdict } else { Permission::Allow };
            answer(&mut broker, (connection, trigger), &[verdict]);
            text
        });
        requested.sort();
        assert_eq!(requested, ["c: will w", "watcher: #"]);
        broker.drop_connection(client);
        assert_eq!(broker.messages(watcher).len(), published, "{verdict:?}");
    }
}

#[test]
fn clearing_the_acl_cache_rechecks_all_clients() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a", "b"]);
    let (request_id, query) = (ControlRequestId(1), AdminQuery::ClearAclCache(None));
    let clear = ControlInput::Query {
        id: request_id,
        query,
    };
    broker.control_input(0, clear);
    broker.control.clear();
    broker.advance(LATER);
    let verdicts = [Permission::Allow, Permission::Deny];
    assert_eq!(answer_recheck(&mut broker, &verdicts), "c: a b");
    assert_eq!(subscriptions(&broker), 1);
}

#[test]
fn clearing_the_cache_of_one_client_rechecks_only_that() {
    let mut broker = broker();
    for name in ["c", "d"] {
        let client = broker.client(Version::V5, name);
        subscribe(&mut broker, client, &["a"]);
    }
    let clear = |client: &str| ControlInput::Query {
        id: ControlRequestId(1),
        query: AdminQuery::ClearAclCache(Some(client.into())),
    };
    for (client, is_here) in [("x", false), ("d", true)] {
        broker.control_input(0, clear(client));
        let is_found = |output: &ControlOutput| {
            let expected = AdminReply::Done(is_here);
            matches!(output, ControlOutput::Reply { reply, .. } if *reply == expected)
        };
        assert!(broker.control.iter().any(is_found), "{client}");
        broker.control.retain(|output| !is_found(output));
    }
    assert_eq!(answer_recheck(&mut broker, &[Permission::Deny]), "d: a");
    assert!(broker.control.is_empty(), "no other recheck");
    assert_eq!(subscriptions(&broker), 1);
}
