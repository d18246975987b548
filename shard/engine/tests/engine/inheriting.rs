//! Who comes back to a session gets what he may have, whoever had the session before.
#![expect(
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a test fails by panicking"
)]

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRequest, AclRules, AclTrigger, AuthDecision, AutoSubscription,
    ControlInput, ControlOutput, CredentialKind, FlappingSettings, MqttSettings, Permission,
    Principal, Settings,
};
use shard_topics::RetainHandling;
use store_memory::Disk;
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, ReasonCode, Version};

use super::clients::{id, mounted_at, payloads, settings_with_access, settings_with_listener};
use super::harness::{Broker, Client};

/// Everybody may publish everything, and subscribe to what begins with his name or with `all`. Somebody else decides
/// about other subscriptions, or nobody may have them.
#[derive(Clone, Copy, Debug)]
struct Own {
    others: Permission,
}

impl AclRules for Own {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        match intent {
            AclAction::Publish { .. } => Permission::Allow,
            AclAction::Subscribe { filter, .. } => {
                let is_own = who.username.is_some_and(|name| filter.starts_with(name));
                if is_own || filter.starts_with("all") {
                    Permission::Allow
                } else {
                    self.others
                }
            }
        }
    }
}

impl Access for Own {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(&self, _who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }
}

fn own(others: Permission) -> Settings {
    settings_with_access(Own { others })
}

fn lasting<'a>(client: &'a str, username: &'a str) -> Connect<'a> {
    Connect {
        username: Some(username),
        ..super::clients::lasting(client)
    }
}

fn come_back(broker: &mut Broker, username: &str) -> Client {
    broker.connect(&lasting("c", username))
}

fn subscriptions(broker: &Broker) -> u64 {
    broker.gauge(|it| it.subscriptions)
}

#[test]
fn what_waits_for_one_user_is_not_given_to_another() {
    let mut broker = Broker::with(own(Permission::Deny), 2);
    let alice = come_back(&mut broker, "alice");
    for filter in ["alice/#", "$share/g/alice/x", "all/+"] {
        broker.subscribe(alice, filter, Qos::ExactlyOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    // These are on their way when she goes: the first she has taken over, but for the last word.
    broker.publish(publisher, "alice/1", "taken over", Qos::ExactlyOnce);
    broker.pubrel(publisher, 9);
    broker.send(alice, &Packet::Pubrec(Ack::new(id(1), ReasonCode::Success)));
    broker.publish(publisher, "alice/2", "sent twice", Qos::AtLeastOnce);
    broker.publish(publisher, "alice/3", "sent once", Qos::ExactlyOnce);
    broker.pubrel(publisher, 9);
    broker.publish(publisher, "all/1", "for all", Qos::AtLeastOnce);
    broker.lose(alice);
    // And these wait: more than are read from a disk at once.
    for number in 0..400 {
        broker.publish(publisher, "alice/4", "secret", Qos::AtLeastOnce);
        if number % 100 == 0 {
            broker.publish(publisher, "all/2", "for all", Qos::AtLeastOnce);
        }
    }
    let mallory = come_back(&mut broker, "mallory");
    let mut got = Vec::new();
    for _ in 0..10 {
        let mut answers = Vec::new();
        broker.take_with(mallory, |packet| match packet {
            Packet::Connack(connack) => assert!(connack.session_present),
            Packet::Publish(publish) => {
                got.push(String::from_utf8_lossy(publish.payload).into_owned());
                answers.push((publish.packet_id.expect("not zero"), true));
            }
            Packet::Pubrel(ack) => answers.push((ack.packet_id, false)),
            other => panic!("{other:?}"),
        });
        for (id, is_publish) in answers {
            let ack = Ack::new(id, ReasonCode::Success);
            let packet = if is_publish {
                Packet::Puback(ack)
            } else {
                Packet::Pubcomp(ack)
            };
            broker.send(mallory, &packet);
        }
        broker.pass(Duration::from_millis(10));
    }
    assert_eq!(got, ["for all"; 5]);
    // What was under way, but for the message that she had taken over, and what waited.
    assert_eq!(broker.count(|it| it.delivery_dropped_revoked), 402);
    assert_eq!(subscriptions(&broker), 1);
    broker.publish(publisher, "alice/5", "secret", Qos::AtLeastOnce);
    broker.publish(publisher, "alice/x", "secret", Qos::AtLeastOnce);
    assert!(payloads(&mut broker, mallory).is_empty());
    // Nothing of it comes back with her name.
    broker.lose(mallory);
    let alice = come_back(&mut broker, "alice");
    assert!(payloads(&mut broker, alice).is_empty());
}

#[test]
fn the_same_user_gets_what_was_sent_before_he_unsubscribed() {
    let mut broker = Broker::with(own(Permission::Deny), 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/1", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "alice/1", "x", Qos::AtLeastOnce);
    broker.unsubscribe(alice, "alice/1");
    broker.lose(alice);
    for (username, due) in [
        ("alice", vec!["x"]),
        ("mallory", Vec::new()),
        ("alice", Vec::new()),
    ] {
        let client = come_back(&mut broker, username);
        assert_eq!(payloads(&mut broker, client), due, "{username}");
        broker.lose(client);
    }
}

/// What the control side is asked, and by whom.
fn question(broker: &mut Broker) -> Option<(shard_engine::ConnectionKey, String, Vec<AclRequest>)> {
    match broker.control.pop()? {
        ControlOutput::Authorize {
            connection,
            principal: asker,
            requests: wishes,
            trigger: AclTrigger::Resume,
        } => Some((connection, asker.username?.into(), wishes)),
        other => panic!("{other:?}"),
    }
}

fn answer(broker: &mut Broker, connection: shard_engine::ConnectionKey, verdicts: Vec<Permission>) {
    let answer = ControlInput::Authorized {
        connection,
        trigger: AclTrigger::Resume,
        verdicts,
        ttl: Duration::ZERO,
    };
    broker.tell_first(answer);
}

fn wish(filter: &str) -> AclRequest {
    AclRequest::Subscribe {
        filter: filter.into(),
        qos: Qos::AtLeastOnce,
    }
}

#[test]
fn who_decides_elsewhere_is_asked_again_before_the_client_is_connected() {
    for (verdict, subscribed, due) in [
        (Permission::Allow, 2, vec!["1", "2"]),
        (Permission::Deny, 1, vec!["2"]),
        (Permission::Disconnect, 1, vec!["2"]),
    ] {
        let mut broker = Broker::with(own(Permission::Undecided), 1);
        let alice = come_back(&mut broker, "alice");
        for filter in ["alice/#", "all/#"] {
            broker.subscribe(alice, filter, Qos::AtLeastOnce);
        }
        broker.lose(alice);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "alice/1", "1", Qos::AtLeastOnce);
        broker.publish(publisher, "all/1", "2", Qos::AtLeastOnce);
        assert!(question(&mut broker).is_none());
        let mallory = come_back(&mut broker, "mallory");
        assert!(broker.is_paused(mallory) && broker.take(mallory).is_empty());
        let (connection, who, wishes) = question(&mut broker).expect("it asks");
        assert_eq!((&*who, wishes), ("mallory", vec![wish("alice/#")]));
        answer(&mut broker, connection, vec![verdict]);
        assert_eq!(payloads(&mut broker, mallory), due, "{verdict:?}");
        assert_eq!(subscriptions(&broker), subscribed, "{verdict:?}");
        assert!(question(&mut broker).is_none(), "it is asked once");
    }
}

#[test]
fn nobody_loses_a_subscription_because_who_decides_is_silent() {
    let mut broker = Broker::with(own(Permission::Undecided), 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.lose(alice);
    for (verdicts, told) in [
        (vec![Permission::Undecided], "ServerUnavailable"),
        (Vec::new(), "ServerUnavailable"),
        (vec![Permission::Allow], "session_present: true"),
    ] {
        let client = come_back(&mut broker, "bob");
        let (connection, ..) = question(&mut broker).expect("it asks");
        answer(&mut broker, connection, verdicts);
        let connack = broker.take(client).remove(0);
        assert!(connack.contains(told), "{connack}");
        assert_eq!(subscriptions(&broker), 1);
    }
}

/// An answer that others gave, or about what the session had then, is none about what it has.
#[test]
fn an_answer_counts_for_what_was_asked_only() {
    let mut broker = Broker::with(own(Permission::Undecided), 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.lose(alice);
    let client = come_back(&mut broker, "bob");
    let (connection, ..) = question(&mut broker).expect("it asks");
    let access = Arc::new(Own {
        others: Permission::Undecided,
    });
    broker.control_input(0, ControlInput::Access(access));
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.take(client).is_empty());
    let (connection, ..) = question(&mut broker).expect("it asks those who decide now");
    answer(&mut broker, connection, vec![Permission::Deny]);
    assert!(broker.take(client)[0].contains("session_present: true"));
    assert_eq!(subscriptions(&broker), 0);
}

/// While one waits, the other may be back, and gone again.
#[test]
fn an_answer_is_none_about_what_has_changed_since() {
    let mut broker = Broker::with(own(Permission::Undecided), 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.lose(alice);
    let bob = come_back(&mut broker, "bob");
    let (connection, ..) = question(&mut broker).expect("it asks");
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::ExactlyOnce);
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.take(bob).is_empty());
    let (_, _, wishes) = question(&mut broker).expect("it asks for what there is now");
    let now = AclRequest::Subscribe {
        filter: "alice/#".into(),
        qos: Qos::ExactlyOnce,
    };
    assert_eq!(wishes, [now]);
}

#[test]
fn who_has_taken_a_connection_stays_however_often_that_was_done() {
    let settings = Settings {
        mqtt: MqttSettings {
            flapping: Some(FlappingSettings {
                disconnects_max: 1,
                window: Duration::from_mins(1),
                ban: Duration::from_mins(5),
            }),
            ..MqttSettings::default()
        },
        ..own(Permission::Undecided)
    };
    let mut broker = Broker::with(settings, 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    let bob = come_back(&mut broker, "bob");
    let (connection, ..) = question(&mut broker).expect("it asks");
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.is_closed(alice));
    let connack = broker.take(bob).remove(0);
    assert!(connack.contains("session_present: true"), "{connack}");
}

#[test]
fn a_session_does_not_lead_into_another_users_place() {
    let mounted = mounted_at("${username}/");
    let mut broker = Broker::with(settings_with_listener(mounted), 1);
    let alice = come_back(&mut broker, "alice");
    broker.subscribe(alice, "#", Qos::AtLeastOnce);
    broker.publish(alice, "t", "sent", Qos::AtLeastOnce);
    assert_eq!(payloads(&mut broker, alice), ["sent"]);
    broker.lose(alice);
    let other = Connect {
        username: Some("alice"),
        ..Connect::new(Version::V5, "other")
    };
    let other = broker.connect(&other);
    broker.publish(other, "t", "waits", Qos::AtLeastOnce);
    let bob = come_back(&mut broker, "bob");
    broker.publish(other, "t", "comes", Qos::AtLeastOnce);
    assert!(payloads(&mut broker, bob).is_empty());
    assert_eq!(subscriptions(&broker), 0);
}

#[test]
fn what_the_broker_subscribes_its_clients_to_stays_whatever_the_rules_say() {
    let inbox = AutoSubscription {
        filter: "inbox/${username}".into(),
        qos: Qos::AtLeastOnce,
        retain_handling: RetainHandling::Never,
        retain_as_published: false,
        no_local: false,
    };
    for others in [Permission::Deny, Permission::Undecided] {
        let settings = Settings {
            auto_subscribe: vec![inbox.clone()],
            ..own(others)
        };
        let mut broker = Broker::stored(settings, 1, Disk::new());
        let alice = come_back(&mut broker, "alice");
        broker.lose(alice);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "inbox/alice", "x", Qos::AtLeastOnce);
        let alice = come_back(&mut broker, "alice");
        assert_eq!(payloads(&mut broker, alice), ["x"], "{others:?}");
        broker.lose(alice);
        broker.publish(publisher, "inbox/alice", "y", Qos::AtLeastOnce);
        let bob = come_back(&mut broker, "bob");
        if let Some((connection, ..)) = question(&mut broker) {
            answer(&mut broker, connection, vec![Permission::Deny]);
        }
        assert!(payloads(&mut broker, bob).is_empty(), "{others:?}");
    }
}
