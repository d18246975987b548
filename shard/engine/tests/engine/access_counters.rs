//! Authentication and authorization counters.

use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, ControlInput, ControlOutput, Counters,
    CredentialKind, Grant, Permission, Principal,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::{EXTERNAL_AUTHENTICATION, acl_answer, settings_with_access};
use super::grants::{accept_authentication, with_password};
use super::harness::{Broker, Client};

/// Decides by the topic's first letter: `a` allows, `d` denies, `e` defers, and any other matches no rule.
#[derive(Debug)]
struct FirstLetterPolicy;

impl AclRules for FirstLetterPolicy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.evaluate(principal, action).0
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        match action.topic().as_bytes().first() {
            _ if principal.grant.is_some_and(|grant| grant.superuser) => (Permission::Allow, true),
            Some(b'a') => (Permission::Allow, true),
            Some(b'd') => (Permission::Deny, true),
            Some(b'e') => (Permission::Undecided, true),
            Some(_) | None => (Permission::Allow, false),
        }
    }
}

impl Access for FirstLetterPolicy {
    fn authenticate(
        &self,
        _principal: &Principal<'_>,
        credential: CredentialKind,
        _now: UnixMillis,
    ) -> AuthDecision {
        if credential == CredentialKind::Password {
            AuthDecision::Defer
        } else {
            AuthDecision::Accept
        }
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }
}

fn broker(shards: usize) -> Broker {
    Broker::with(settings_with_access(FirstLetterPolicy), shards)
}

/// The increase of each counter during `action`.
fn increase<const N: usize>(
    broker: &mut Broker,
    counters: [fn(&Counters) -> u64; N],
    action: impl FnOnce(&mut Broker),
) -> [u64; N] {
    let before = counters.map(|counter| broker.count(counter));
    action(broker);
    let after = counters.map(|counter| broker.count(counter));
    std::array::from_fn(|index| after[index] - before[index])
}

const ACL_COUNTERS: [fn(&Counters) -> u64; 6] = [
    |it| it.authorization_allow,
    |it| it.authorization_deny,
    |it| it.authorization_superuser,
    |it| it.authorization_nomatch,
    |it| it.authorization_cache_hit,
    |it| it.authorization_cache_miss,
];

/// Publishes three times: the first may wait for its route, and the others take the fast path.
fn publish(broker: &mut Broker, client: Client, topic: &str) {
    for _ in 0..3 {
        broker.publish(client, topic, "x", Qos::AtLeastOnce);
    }
}

#[test]
fn each_decision_is_counted_once_on_either_path() {
    for shards in [1, 2] {
        let mut broker = broker(shards);
        let watcher = broker.client(Version::V5, "watcher");
        let counts = increase(&mut broker, ACL_COUNTERS, |broker| {
            broker.subscribe(watcher, "#", Qos::AtLeastOnce);
            broker.subscribe(watcher, "d", Qos::AtLeastOnce);
        });
        assert_eq!(counts, [1, 1, 0, 1, 0, 0]);
        let client = broker.client(Version::V5, "c");
        for (topic, expected) in [
            ("a", [3, 0, 0, 0, 0, 0]),
            ("d", [0, 3, 0, 0, 0, 0]),
            ("x", [3, 0, 0, 3, 0, 0]),
        ] {
            let counts = increase(&mut broker, ACL_COUNTERS, |it| publish(it, client, topic));
            assert_eq!(counts, expected, "{topic}");
        }
        assert_eq!(broker.messages(watcher).len(), 6);
    }
}

#[test]
fn batched_publishes_are_counted_individually() {
    const PUBLISH: [u8; 7] = [0x30, 5, 0, 1, b'a', 0, b'x'];
    let mut broker = broker(2);
    let watcher = broker.subscriber("watcher", "a", Qos::AtMostOnce);
    let elsewhere = |id: &String| broker.home(id) != broker.home("watcher");
    let id = (0..99).map(|number| number.to_string()).find(elsewhere);
    let client = broker.client(Version::V5, &id.expect("there are two shards"));
    for _ in 0..2 {
        let counts = increase(&mut broker, ACL_COUNTERS, |broker| {
            broker.send_bytes(client, &PUBLISH.repeat(50));
        });
        assert_eq!(counts, [50, 0, 0, 0, 0, 0]);
    }
    assert_eq!(broker.messages(watcher).len(), 100);
}

#[test]
fn external_decisions_count_as_a_cache_miss_and_then_as_hits() {
    let mut broker = broker(1);
    broker.subscriber("watcher", "#", Qos::AtLeastOnce);
    let client = broker.client(Version::V5, "c");
    let counts = increase(&mut broker, ACL_COUNTERS, |broker| {
        broker.publish(client, "e", "x", Qos::AtLeastOnce);
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            unreachable!("expected a request to the control plane")
        };
        let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_secs(9));
        broker.control_and_settle(answer);
        publish(broker, client, "e");
    });
    assert_eq!(counts, [4, 0, 0, 0, 3, 1]);
}

#[test]
fn authentications_are_counted_by_outcome() {
    let counters: [fn(&Counters) -> u64; 3] = [
        |it| it.authentication_success,
        |it| it.authentication_success_anonymous,
        |it| it.authentication_failure,
    ];
    let mut broker = broker(1);
    let try_connect = |broker: &mut Broker| {
        broker.client(Version::V5, "nobody");
    };
    assert_eq!(increase(&mut broker, counters, try_connect), [1, 1, 0]);
    let try_connect = |broker: &mut Broker| {
        let client = broker.connect(&with_password("root"));
        let superuser = true;
        accept_authentication(
            broker,
            Grant {
                superuser,
                ..Grant::default()
            },
        );
        let counts = increase(broker, ACL_COUNTERS, |it| publish(it, client, "d"));
        assert_eq!(counts, [3, 0, 3, 0, 0, 0]);
    };
    assert_eq!(increase(&mut broker, counters, try_connect), [1, 0, 0]);
    let try_connect = |broker: &mut Broker| {
        broker.connect(&with_password("guess"));
        let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
            unreachable!("expected a request to the control plane")
        };
        broker.control_and_settle(ControlInput::Authenticated {
            connection,
            verdict: Err(ReasonCode::BadUserNameOrPassword),
            detail: None,
        });
    };
    assert_eq!(increase(&mut broker, counters, try_connect), [0, 0, 1]);
}

#[test]
fn nothing_is_counted_without_an_acl() {
    let access = EXTERNAL_AUTHENTICATION;
    let mut broker = Broker::with(settings_with_access(access), 1);
    broker.connect(&Connect::new(Version::V5, "c"));
    accept_authentication(&mut broker, Grant::default());
    let client = broker.connect(&Connect::new(Version::V5, "p"));
    accept_authentication(&mut broker, Grant::default());
    assert_eq!(
        increase(&mut broker, ACL_COUNTERS, |it| publish(it, client, "t")),
        [0; 6]
    );
}
