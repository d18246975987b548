//! What new rules leave to others is asked about, for clients that have it already.
#![expect(clippy::panic, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    AclRequest, AclTrigger, AdminQuery, AdminReply, ConnectionKey, ControlInput, ControlOutput,
    ControlRequestId, Permission,
};
use wire_message::Qos;
use wire_mqtt::{Connect, FilterRequest, Packet, Version};

use super::clients::{plain_will, settings_with_access, subscribe_packet};
use super::editions::Edition;
use super::harness::{Broker, Client};

const LATER: Duration = Duration::from_millis(100);

fn broker() -> Broker {
    let settings = settings_with_access(Edition::new(1, ""));
    Broker::with(settings, 1)
}

fn change(broker: &mut Broker, access: Edition) {
    let access = ControlInput::Access(Arc::new(access));
    broker.control_input(0, access);
    broker.pass(LATER);
}

/// What the control side is asked: about whom, and what. Nothing else is asked at the same time.
fn question(broker: &mut Broker) -> Option<(ConnectionKey, AclTrigger, String)> {
    let asked = broker.control.pop()?;
    assert!(broker.control.is_empty(), "{:?}", broker.control);
    let ControlOutput::Authorize {
        connection,
        principal,
        requests,
        trigger,
    } = asked
    else {
        panic!("{asked:?}");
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
    (connection, occasion): (ConnectionKey, AclTrigger),
    verdicts: &[Permission],
) {
    broker.tell_first(ControlInput::Authorized {
        connection,
        trigger: occasion,
        verdicts: verdicts.to_vec(),
        ttl: Duration::ZERO,
    });
}

/// Answers what is asked for a review, and says what that was.
fn review(broker: &mut Broker, verdicts: &[Permission]) -> String {
    let (connection, occasion, text) = question(broker).expect("it asks");
    assert_eq!(occasion, AclTrigger::Recheck);
    answer(broker, (connection, occasion), verdicts);
    text
}

/// Has a client subscribe to what others allow it.
fn subscribe(broker: &mut Broker, client: Client, filters: &[&str]) {
    for filter in filters {
        let wanted = [FilterRequest::new(filter, Qos::AtMostOnce)];
        let subscribe = subscribe_packet(1, &wanted);
        broker.send(client, &Packet::Subscribe(subscribe));
        let (connection, occasion, _) = question(broker).expect("it asks");
        assert_eq!(occasion, AclTrigger::Packet);
        answer(broker, (connection, occasion), &[Permission::Allow]);
    }
    broker.take(client);
}

fn subscriptions(broker: &Broker) -> u64 {
    broker.engines[0].gauges().subscriptions
}

#[test]
fn only_what_a_change_is_about_is_judged_again_and_ends_if_somebody_says_so() {
    let mut broker = broker();
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    for client in clients {
        subscribe(&mut broker, client, &["a", "$share/g/b", "b"]);
    }
    change(&mut broker, Edition::new(2, "c/b"));
    assert_eq!(subscriptions(&broker), 6, "until somebody says no");
    let verdicts = [Permission::Allow, Permission::Disconnect];
    assert_eq!(review(&mut broker, &verdicts), "c: b b");
    assert!(question(&mut broker).is_none() && !broker.is_closed(clients[0]));
    assert_eq!(subscriptions(&broker), 5);
    assert_eq!(broker.count(|it| it.client_revoked), 1);
    change(&mut broker, Edition::new(3, "nobody"));
    assert!(question(&mut broker).is_none());
}

#[test]
fn one_client_after_the_other_is_asked_about() {
    let mut broker = broker();
    for number in 0..300 {
        let client = broker.client(Version::V5, &format!("c{number:03}"));
        subscribe(&mut broker, client, &["a"]);
    }
    // Those about whom somebody has spoken already are asked about again, and the others not twice.
    change(&mut broker, Edition::new(2, "c"));
    let mut asked: Vec<_> = (0..100)
        .map(|_| review(&mut broker, &[Permission::Allow]))
        .collect();
    change(&mut broker, Edition::new(3, "c0"));
    while !broker.control.is_empty() {
        asked.push(review(&mut broker, &[Permission::Deny]));
    }
    assert_eq!(asked.len(), 400);
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn who_is_silent_takes_nothing_away_and_is_asked_again() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a", "b"]);
    change(&mut broker, Edition::new(2, "c"));
    assert_eq!(review(&mut broker, &[Permission::Undecided]), "c: a b");
    assert!(question(&mut broker).is_none());
    broker.pass(Duration::from_secs(9));
    assert!(question(&mut broker).is_none());
    broker.pass(Duration::from_secs(2));
    assert_eq!(subscriptions(&broker), 2);
    assert_eq!(review(&mut broker, &[Permission::Deny; 2]), "c: a b");
    broker.pass(Duration::from_mins(1));
    assert!(question(&mut broker).is_none());
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn a_client_does_not_wait_for_what_is_asked_about_it() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a"]);
    change(&mut broker, Edition::new(2, "c"));
    let (connection, occasion, _) = question(&mut broker).expect("it asks");
    broker.publish(client, "a", "x", Qos::AtMostOnce);
    let (_, packet, _) = question(&mut broker).expect("it asks");
    assert_eq!(packet, AclTrigger::Packet);
    answer(&mut broker, (connection, packet), &[Permission::Allow]);
    assert_eq!(broker.messages(client).len(), 1);
    answer(&mut broker, (connection, occasion), &[Permission::Deny]);
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn what_is_said_about_who_is_gone_or_somewhere_else_counts_for_nothing() {
    let mut broker = broker();
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    for client in clients {
        subscribe(&mut broker, client, &["a"]);
    }
    change(&mut broker, Edition::new(2, ""));
    let (connection, occasion, text) = question(&mut broker).expect("it asks");
    assert_eq!(text, "c: a");
    broker.lose(clients[0]);
    answer(&mut broker, (connection, occasion), &[Permission::Deny]);
    let (connection, occasion, text) = question(&mut broker).expect("it asks");
    assert_eq!(text, "d: a");
    broker.relocate(clients[1], "10.0.0.1:5000");
    answer(&mut broker, (connection, occasion), &[Permission::Deny]);
    assert_eq!(subscriptions(&broker), 1);
    assert_eq!(review(&mut broker, &[Permission::Allow]), "d: a");
    assert_eq!(subscriptions(&broker), 1);
}

#[test]
fn wills_are_judged_as_well() {
    let mut broker = broker();
    let watcher = broker.client(Version::V5, "watcher");
    subscribe(&mut broker, watcher, &["#"]);
    for (verdict, published) in [(Permission::Allow, 1), (Permission::Deny, 0)] {
        let mut connect = Connect::new(Version::V5, "c");
        connect.will = Some(plain_will("w", b"gone", Qos::AtMostOnce));
        let client = broker.connect(&connect);
        let (connection, occasion, _) = question(&mut broker).expect("it asks");
        answer(&mut broker, (connection, occasion), &[Permission::Allow]);
        // Nobody counts, so that it may concern everybody.
        change(&mut broker, Edition::new(0, ""));
        let mut asked = [verdict, Permission::Allow].map(|_| {
            let (connection, occasion, text) = question(&mut broker).expect("it asks");
            let is_will = text == "c: will w";
            let verdict = if is_will { verdict } else { Permission::Allow };
            answer(&mut broker, (connection, occasion), &[verdict]);
            text
        });
        asked.sort();
        assert_eq!(asked, ["c: will w", "watcher: #"]);
        broker.lose(client);
        assert_eq!(broker.messages(watcher).len(), published, "{verdict:?}");
    }
}

#[test]
fn an_operator_can_have_everything_judged_again() {
    let mut broker = broker();
    let client = broker.client(Version::V5, "c");
    subscribe(&mut broker, client, &["a", "b"]);
    let (question, inquiry) = (ControlRequestId(1), AdminQuery::ClearAclCache(None));
    let forget = ControlInput::Query {
        id: question,
        query: inquiry,
    };
    broker.control_input(0, forget);
    broker.control.clear();
    broker.pass(LATER);
    let verdicts = [Permission::Allow, Permission::Deny];
    assert_eq!(review(&mut broker, &verdicts), "c: a b");
    assert_eq!(subscriptions(&broker), 1);
}

#[test]
fn an_operator_can_have_one_client_judged_again() {
    let mut broker = broker();
    for name in ["c", "d"] {
        let client = broker.client(Version::V5, name);
        subscribe(&mut broker, client, &["a"]);
    }
    let forget = |client: &str| ControlInput::Query {
        id: ControlRequestId(1),
        query: AdminQuery::ClearAclCache(Some(client.into())),
    };
    for (client, is_here) in [("x", false), ("d", true)] {
        broker.control_input(0, forget(client));
        let is_found = |output: &ControlOutput| {
            let expected = AdminReply::Done(is_here);
            matches!(output, ControlOutput::Reply { reply: finding, .. } if *finding == expected)
        };
        assert!(broker.control.iter().any(is_found), "{client}");
        broker.control.retain(|output| !is_found(output));
    }
    assert_eq!(review(&mut broker, &[Permission::Deny]), "d: a");
    assert!(broker.control.is_empty(), "nobody else is asked about");
    assert_eq!(subscriptions(&broker), 1);
}
