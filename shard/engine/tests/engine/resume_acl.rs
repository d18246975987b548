//! Re-authorization of a session's subscriptions and messages when it is resumed.
#![expect(
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a test fails by panicking"
)]

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRequest, AclRules, AclTrigger, AuthDecision, AutoSubscription,
    ControlInput, ControlOutput, CredentialKind, Discard, FlappingSettings, MqttSettings,
    Permission, Principal, Settings,
};
use shard_topics::RetainHandling;
use store_memory::Disk;
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{Ack, Connect, Packet, ReasonCode, Version};

use super::acl::{change, denying};
use super::clients::{id, mounted_at, persistent, settings_with_access, settings_with_listener};
use super::harness::{Broker, Client};

/// Allows all publishes, and subscriptions that start with the user name or `all`. Other subscriptions get `others`.
#[derive(Clone, Copy, Debug)]
struct UserPrefixPolicy {
    others: Permission,
}

impl AclRules for UserPrefixPolicy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        match action {
            AclAction::Publish { .. } => Permission::Allow,
            AclAction::Subscribe { filter, .. } => {
                let is_own = principal
                    .username
                    .is_some_and(|name| filter.starts_with(name));
                if is_own || filter.starts_with("all") {
                    Permission::Allow
                } else {
                    self.others
                }
            }
        }
    }
}

impl Access for UserPrefixPolicy {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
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

fn prefix_settings(others: Permission) -> Settings {
    settings_with_access(UserPrefixPolicy { others })
}

fn connect_as<'a>(client: &'a str, username: &'a str) -> Connect<'a> {
    Connect {
        username: Some(username),
        ..persistent(Version::V5, client)
    }
}

fn resume_as(broker: &mut Broker, username: &str) -> Client {
    broker.connect(&connect_as("c", username))
}

fn subscriptions(broker: &Broker) -> u64 {
    broker.gauge(|it| it.subscriptions)
}

#[test]
fn the_queue_of_a_denied_subscription_is_not_delivered() {
    let mut broker = Broker::with(denying(&["x"]), 2);
    let alice = resume_as(&mut broker, "alice");
    for filter in ["alice/#", "$share/g/alice/x", "all/+"] {
        broker.subscribe(alice, filter, Qos::ExactlyOnce);
    }
    let publisher = broker.client(Version::V5, "p");
    // These are in flight at the disconnect; the first awaits only PUBCOMP.
    broker.publish(publisher, "alice/1", "taken over", Qos::ExactlyOnce);
    broker.pubrel(publisher, 9);
    broker.send(alice, &Packet::Pubrec(Ack::new(id(1), ReasonCode::Success)));
    broker.publish(publisher, "alice/2", "sent twice", Qos::AtLeastOnce);
    broker.publish(publisher, "alice/3", "sent once", Qos::ExactlyOnce);
    broker.pubrel(publisher, 9);
    broker.publish(publisher, "all/1", "for all", Qos::AtLeastOnce);
    broker.drop_connection(alice);
    // These are queued, and exceed one page of the store.
    for number in 0..400 {
        broker.publish(publisher, "alice/4", "secret", Qos::AtLeastOnce);
        if number % 100 == 0 {
            broker.publish(publisher, "all/2", "for all", Qos::AtLeastOnce);
        }
    }
    change(&mut broker, &["alice/#", "alice/x"]);
    let resumed = resume_as(&mut broker, "alice");
    let mut got = Vec::new();
    for _ in 0..10 {
        let mut answers = Vec::new();
        broker.take_with(resumed, |packet| match packet {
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
            broker.send(resumed, &packet);
        }
        broker.advance(Duration::from_millis(10));
    }
    assert_eq!(got, ["for all"; 5]);
    // Two in flight and 400 queued.
    assert_eq!(broker.count(|it| it.delivery_dropped_revoked), 402);
    assert_eq!(subscriptions(&broker), 3);
    broker.publish(publisher, "alice/5", "secret", Qos::AtLeastOnce);
    assert!(broker.payloads(resumed).is_empty());
    // The dropped messages do not come back with the permission.
    broker.drop_connection(resumed);
    change(&mut broker, &["x"]);
    let alice = resume_as(&mut broker, "alice");
    assert!(broker.payloads(alice).is_empty());
}

#[test]
fn only_the_same_user_gets_inflight_messages_of_an_ended_subscription() {
    let mut broker = Broker::with(prefix_settings(Permission::Deny), 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/1", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "alice/1", "x", Qos::AtLeastOnce);
    broker.unsubscribe(alice, "alice/1");
    broker.drop_connection(alice);
    for (username, due) in [
        ("alice", vec!["x"]),
        ("mallory", Vec::new()),
        ("alice", Vec::new()),
    ] {
        let client = resume_as(&mut broker, username);
        assert_eq!(broker.payloads(client), due, "{username}");
        broker.drop_connection(client);
    }
}

/// Takes the pending authorization request, with its user name.
fn take_request(
    broker: &mut Broker,
) -> Option<(shard_engine::ConnectionKey, String, Vec<AclRequest>)> {
    match broker.control.pop()? {
        ControlOutput::Authorize {
            connection,
            principal: requester,
            requests,
            trigger: AclTrigger::Resume,
        } => Some((connection, requester.username?.into(), requests)),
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
    broker.control_and_settle(answer);
}

fn subscribe_request(filter: &str) -> AclRequest {
    AclRequest::Subscribe {
        filter: filter.into(),
        qos: Qos::AtLeastOnce,
    }
}

#[test]
fn connack_waits_for_external_reauthorization() {
    for (verdict, due) in [
        (Permission::Allow, vec!["1", "2"]),
        (Permission::Deny, Vec::new()),
        (Permission::Disconnect, Vec::new()),
    ] {
        let mut broker = Broker::with(prefix_settings(Permission::Undecided), 1);
        let alice = resume_as(&mut broker, "alice");
        for filter in ["alice/#", "all/#"] {
            broker.subscribe(alice, filter, Qos::AtLeastOnce);
        }
        broker.drop_connection(alice);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "alice/1", "1", Qos::AtLeastOnce);
        broker.publish(publisher, "all/1", "2", Qos::AtLeastOnce);
        assert!(take_request(&mut broker).is_none());
        let mallory = resume_as(&mut broker, "mallory");
        assert!(broker.is_paused(mallory) && broker.take(mallory).is_empty());
        let (connection, username, requests) =
            take_request(&mut broker).expect("a pending request");
        assert_eq!(
            (&*username, requests),
            ("mallory", vec![subscribe_request("alice/#")])
        );
        answer(&mut broker, connection, vec![verdict]);
        assert_eq!(broker.payloads(mallory), due, "{verdict:?}");
        assert_eq!(broker.is_closed(mallory), due.is_empty(), "{verdict:?}");
        assert_eq!(subscriptions(&broker), 2, "{verdict:?}");
        assert!(take_request(&mut broker).is_none(), "it is asked once");
    }
}

#[test]
fn an_unavailable_authorizer_revokes_nothing() {
    let mut broker = Broker::with(prefix_settings(Permission::Undecided), 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.drop_connection(alice);
    for (verdicts, expected) in [
        (vec![Permission::Undecided], "ServerUnavailable"),
        (Vec::new(), "ServerUnavailable"),
        (vec![Permission::Allow], "session_present: true"),
    ] {
        let client = resume_as(&mut broker, "bob");
        let (connection, ..) = take_request(&mut broker).expect("a pending request");
        answer(&mut broker, connection, verdicts);
        let connack = broker.take(client).remove(0);
        assert!(connack.contains(expected), "{connack}");
        assert_eq!(subscriptions(&broker), 1);
    }
}

#[test]
fn a_policy_change_repeats_the_pending_request() {
    let mut broker = Broker::with(prefix_settings(Permission::Undecided), 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.drop_connection(alice);
    let client = resume_as(&mut broker, "bob");
    let (connection, ..) = take_request(&mut broker).expect("a pending request");
    let access = Arc::new(UserPrefixPolicy {
        others: Permission::Undecided,
    });
    broker.control_input(0, ControlInput::Access(access));
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.take(client).is_empty());
    let (connection, ..) = take_request(&mut broker).expect("a new request");
    answer(&mut broker, connection, vec![Permission::Deny]);
    assert!(broker.take(client)[0].contains("NotAuthorized"));
    assert_eq!(subscriptions(&broker), 1);
}

#[test]
fn a_subscription_change_repeats_the_pending_request() {
    let mut broker = Broker::with(prefix_settings(Permission::Undecided), 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    broker.drop_connection(alice);
    let bob = resume_as(&mut broker, "bob");
    let (connection, ..) = take_request(&mut broker).expect("a pending request");
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::ExactlyOnce);
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.take(bob).is_empty());
    let (_, _, requests) = take_request(&mut broker).expect("a new request");
    let now = AclRequest::Subscribe {
        filter: "alice/#".into(),
        qos: Qos::ExactlyOnce,
    };
    assert_eq!(requests, [now]);
}

#[test]
fn a_takeover_is_not_refused_for_the_flapping_that_it_causes() {
    let settings = Settings {
        mqtt: MqttSettings {
            flapping: Some(FlappingSettings {
                disconnects_max: 1,
                window: Duration::from_mins(1),
                ban: Duration::from_mins(5),
            }),
            ..MqttSettings::default()
        },
        ..prefix_settings(Permission::Undecided)
    };
    let mut broker = Broker::with(settings, 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "alice/#", Qos::AtLeastOnce);
    let bob = resume_as(&mut broker, "bob");
    let (connection, ..) = take_request(&mut broker).expect("a pending request");
    answer(&mut broker, connection, vec![Permission::Allow]);
    assert!(broker.is_closed(alice));
    let connack = broker.take(bob).remove(0);
    assert!(connack.contains("session_present: true"), "{connack}");
}

#[test]
fn a_session_does_not_cross_mount_points() {
    let mounted = mounted_at("${username}/");
    let mut broker = Broker::with(settings_with_listener(mounted), 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "#", Qos::AtLeastOnce);
    broker.publish(alice, "t", "sent", Qos::AtLeastOnce);
    assert_eq!(broker.payloads(alice), ["sent"]);
    broker.drop_connection(alice);
    let other = Connect {
        username: Some("alice"),
        ..Connect::new(Version::V5, "other")
    };
    let other = broker.connect(&other);
    broker.publish(other, "t", "waits", Qos::AtLeastOnce);
    let bob = resume_as(&mut broker, "bob");
    broker.publish(other, "t", "comes", Qos::AtLeastOnce);
    assert!(broker.payloads(bob).is_empty() && broker.is_closed(bob));
    let alice = resume_as(&mut broker, "alice");
    assert_eq!(broker.payloads(alice), ["sent", "waits", "comes"]);
}

#[test]
fn auto_subscriptions_are_exempt_from_the_acl() {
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
            ..prefix_settings(others)
        };
        let mut broker = Broker::stored(settings, 1, Disk::new());
        let alice = resume_as(&mut broker, "alice");
        broker.drop_connection(alice);
        let publisher = broker.client(Version::V5, "p");
        broker.publish(publisher, "inbox/alice", "x", Qos::AtLeastOnce);
        let alice = resume_as(&mut broker, "alice");
        assert_eq!(broker.payloads(alice), ["x"], "{others:?}");
        broker.drop_connection(alice);
        broker.publish(publisher, "inbox/alice", "y", Qos::AtLeastOnce);
        let bob = resume_as(&mut broker, "bob");
        if let Some((connection, ..)) = take_request(&mut broker) {
            answer(&mut broker, connection, vec![Permission::Deny]);
        }
        assert!(broker.payloads(bob).is_empty(), "{others:?}");
    }
}

/// Grants `r/#` with filtering, and gives this permission to its topics.
#[derive(Clone, Copy, Debug)]
struct FilteringPolicy(Permission);

impl AclRules for FilteringPolicy {
    fn permit(&self, _principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        match action {
            AclAction::Publish { .. } => Permission::Allow,
            AclAction::Subscribe { filter: "r/#", .. } => Permission::Deny,
            AclAction::Subscribe { .. } => self.0,
        }
    }
}

impl Access for FilteringPolicy {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(&self, _: &Principal<'_>, _: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }

    fn may_filter(&self, _: &Principal<'_>, _: &AclAction<'_>) -> bool {
        true
    }
}

#[test]
fn an_undecided_topic_of_a_filtered_subscription_is_a_loss_unless_it_can_wait() {
    let settings = settings_with_access(FilteringPolicy(Permission::Undecided));
    let mut broker = Broker::with(settings, 1);
    let alice = resume_as(&mut broker, "alice");
    broker.subscribe(alice, "r/#", Qos::AtLeastOnce);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "r/1", "lost", Qos::AtLeastOnce);
    broker.drop_connection(alice);
    broker.publish(publisher, "r/1", "kept", Qos::AtLeastOnce);
    let access = Arc::new(FilteringPolicy(Permission::Allow));
    broker.control_input(0, ControlInput::Access(access));
    broker.advance(Duration::from_millis(100));
    let resumed = resume_as(&mut broker, "alice");
    assert_eq!(broker.payloads(resumed), ["kept"]);
    assert_eq!(broker.count(|it| it.discards.count(Discard::Revoked)), 1);
}
