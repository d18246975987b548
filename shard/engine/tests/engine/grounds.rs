//! Who was let in and what clients were allowed, as it is counted.

use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, ControlInput, ControlOutput, Counters,
    CredentialKind, Grant, Permission, Principal,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::{EXTERNAL_AUTHENTICATION, acl_answer, settings_with_access};
use super::grants::{answer, with_password};
use super::harness::{Broker, Client};

/// Allows topics that begin with `a`, denies those with `d` and leaves those with `e` to others. No rule is about the rest.
#[derive(Debug)]
struct Letters;

impl AclRules for Letters {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        self.evaluate(who, intent).0
    }

    fn evaluate(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> (Permission, bool) {
        match intent.topic().as_bytes().first() {
            _ if who.grant.is_some_and(|grant| grant.superuser) => (Permission::Allow, true),
            Some(b'a') => (Permission::Allow, true),
            Some(b'd') => (Permission::Deny, true),
            Some(b'e') => (Permission::Undecided, true),
            Some(_) | None => (Permission::Allow, false),
        }
    }
}

impl Access for Letters {
    fn authenticate(
        &self,
        _who: &Principal<'_>,
        proof: CredentialKind,
        _now: UnixMillis,
    ) -> AuthDecision {
        if proof == CredentialKind::Password {
            AuthDecision::Defer
        } else {
            AuthDecision::Accept
        }
    }

    fn disconnect_reason(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }
}

fn broker(shards: usize) -> Broker {
    Broker::with(settings_with_access(Letters), shards)
}

/// By how much these counters rise while something happens.
fn rise<const N: usize>(
    broker: &mut Broker,
    counters: [fn(&Counters) -> u64; N],
    happen: impl FnOnce(&mut Broker),
) -> [u64; N] {
    let before = counters.map(|counter| broker.count(counter));
    happen(broker);
    let after = counters.map(|counter| broker.count(counter));
    std::array::from_fn(|place| after[place] - before[place])
}

const RIGHTS: [fn(&Counters) -> u64; 6] = [
    |it| it.authorization_allow,
    |it| it.authorization_deny,
    |it| it.authorization_superuser,
    |it| it.authorization_nomatch,
    |it| it.authorization_cache_hit,
    |it| it.authorization_cache_miss,
];

/// Publishes three times: the first may have to wait for its route, others go the short way.
fn publish(broker: &mut Broker, client: Client, topic: &str) {
    for _ in 0..3 {
        broker.publish(client, topic, "x", Qos::AtLeastOnce);
    }
}

#[test]
fn each_right_is_counted_once_whichever_way_its_packet_takes() {
    for shards in [1, 2] {
        let mut broker = broker(shards);
        let watcher = broker.client(Version::V5, "watcher");
        let rights = rise(&mut broker, RIGHTS, |broker| {
            broker.subscribe(watcher, "#", Qos::AtLeastOnce);
            broker.subscribe(watcher, "d", Qos::AtLeastOnce);
        });
        assert_eq!(rights, [1, 1, 0, 1, 0, 0]);
        let client = broker.client(Version::V5, "c");
        for (topic, expected) in [
            ("a", [3, 0, 0, 0, 0, 0]),
            ("d", [0, 3, 0, 0, 0, 0]),
            ("x", [3, 0, 0, 3, 0, 0]),
        ] {
            let rights = rise(&mut broker, RIGHTS, |it| publish(it, client, topic));
            assert_eq!(rights, expected, "{topic}");
        }
        assert_eq!(broker.messages(watcher).len(), 6);
    }
}

#[test]
fn rights_to_publishes_that_follow_each_other_are_counted_one_by_one() {
    const PUBLISH: [u8; 7] = [0x30, 5, 0, 1, b'a', 0, b'x'];
    let mut broker = broker(2);
    let watcher = broker.subscriber("watcher", "a", Qos::AtMostOnce);
    let elsewhere = |id: &String| broker.home(id) != broker.home("watcher");
    let id = (0..99).map(|number| number.to_string()).find(elsewhere);
    let client = broker.client(Version::V5, &id.expect("there are two shards"));
    for _ in 0..2 {
        let rights = rise(&mut broker, RIGHTS, |broker| {
            broker.send_bytes(client, &PUBLISH.repeat(50));
        });
        assert_eq!(rights, [50, 0, 0, 0, 0, 0]);
    }
    assert_eq!(broker.messages(watcher).len(), 100);
}

#[test]
fn what_others_decide_is_counted_as_asked_and_then_as_known() {
    let mut broker = broker(1);
    broker.subscriber("watcher", "#", Qos::AtLeastOnce);
    let client = broker.client(Version::V5, "c");
    let rights = rise(&mut broker, RIGHTS, |broker| {
        broker.publish(client, "e", "x", Qos::AtLeastOnce);
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            unreachable!("the control side is asked")
        };
        let answer = acl_answer(connection, vec![Permission::Allow], Duration::from_secs(9));
        broker.tell_first(answer);
        publish(broker, client, "e");
    });
    assert_eq!(rights, [4, 0, 0, 0, 3, 1]);
}

#[test]
fn who_is_let_in_is_counted_by_what_it_has_proved() {
    let counters: [fn(&Counters) -> u64; 3] = [
        |it| it.authentication_success,
        |it| it.authentication_success_anonymous,
        |it| it.authentication_failure,
    ];
    let mut broker = broker(1);
    let come = |broker: &mut Broker| {
        broker.client(Version::V5, "nobody");
    };
    assert_eq!(rise(&mut broker, counters, come), [1, 1, 0]);
    let come = |broker: &mut Broker| {
        let client = broker.connect(&with_password("root"));
        let superuser = true;
        answer(
            broker,
            Grant {
                superuser,
                ..Grant::default()
            },
        );
        let rights = rise(broker, RIGHTS, |it| publish(it, client, "d"));
        assert_eq!(rights, [3, 0, 3, 0, 0, 0]);
    };
    assert_eq!(rise(&mut broker, counters, come), [1, 0, 0]);
    let come = |broker: &mut Broker| {
        broker.connect(&with_password("guess"));
        let Some(ControlOutput::Authenticate { connection, .. }) = broker.control.pop() else {
            unreachable!("the control side is asked")
        };
        broker.tell_first(ControlInput::Authenticated {
            connection,
            verdict: Err(ReasonCode::BadUserNameOrPassword),
        });
    };
    assert_eq!(rise(&mut broker, counters, come), [0, 0, 1]);
}

#[test]
fn nothing_is_counted_where_nobody_is_asked() {
    let outside = EXTERNAL_AUTHENTICATION;
    let mut broker = Broker::with(settings_with_access(outside), 1);
    broker.connect(&Connect::new(Version::V5, "c"));
    answer(&mut broker, Grant::default());
    let client = broker.connect(&Connect::new(Version::V5, "p"));
    answer(&mut broker, Grant::default());
    assert_eq!(
        rise(&mut broker, RIGHTS, |it| publish(it, client, "t")),
        [0; 6]
    );
}
