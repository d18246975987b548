//! ACL checks on the shard, and the effect of policy changes on connected clients.

use std::sync::Arc;
use std::time::Duration;

use regex::Regex;
use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, ControlInput, ControlOutput, CredentialKind,
    DelayedSettings, ListenerSettings, Permission, Principal, RewriteAction, RewriteRule, Settings,
};
use store_memory::Disk;
use store_model::UnixMillis;
use wire_message::{Qos, TopicFilter};
use wire_mqtt::{Connect, FilterRequest, Packet, ReasonCode, Version};

use super::clients::{
    EXTERNAL_ACL, acl_answer, mounted_at, plain_will, settings_with_access, subscribe_packet,
};
use super::harness::Broker;

/// Denies topics with one of these prefixes, disconnects clients that use `trap`, and bans `mallory`.
#[derive(Clone, Debug)]
struct PrefixPolicy(Vec<&'static str>);

impl AclRules for PrefixPolicy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            action;
        if principal.grant.is_some_and(|grant| grant.superuser) {
            Permission::Allow
        } else if topic.starts_with("trap") {
            Permission::Disconnect
        } else if self.0.iter().any(|prefix| topic.starts_with(prefix)) {
            Permission::Deny
        } else {
            Permission::Allow
        }
    }
}

impl Access for PrefixPolicy {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        credential: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        match self.disconnect_reason(principal, now) {
            Some(reason) => AuthDecision::Refuse(reason),
            None if matches!(credential, CredentialKind::Password | CredentialKind::Both) => {
                AuthDecision::Defer
            }
            None => AuthDecision::Accept,
        }
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = [Some(principal.client), principal.username].contains(&Some("mallory"));
        let is_banned = is_banned && !self.0.is_empty();
        is_banned.then_some(ReasonCode::Banned)
    }

    fn permits_all(&self) -> bool {
        self.0.is_empty()
    }

    /// A rule is named after its prefix.
    fn is_decided_by(
        &self,
        rule: &str,
        _principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        action.topic().starts_with(rule)
    }
}

pub(crate) fn denying(prefixes: &[&'static str]) -> Settings {
    settings_with_access(PrefixPolicy(prefixes.to_vec()))
}

/// Replaces the policy on all shards, and waits for the recheck.
pub(crate) fn change(broker: &mut Broker, prefixes: &[&'static str]) {
    for shard in 0..broker.engines.len() {
        let access = Arc::new(PrefixPolicy(prefixes.to_vec()));
        broker.control_input(shard, ControlInput::Access(access));
    }
    broker.advance(Duration::from_millis(100));
}

#[test]
fn a_denied_publish_is_dropped_and_reported() {
    let mut broker = Broker::with(denying(&["no"]), 2);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    broker.take(watcher);
    for version in [Version::V311, Version::V5] {
        let client = broker.client(version, "c");
        broker.publish(client, "yes", "1", Qos::AtLeastOnce);
        assert_eq!(broker.payloads(watcher), ["1"]);
        broker.take(client);
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
            broker.publish(client, "no", "2", qos);
            let answers = broker.take(client);
            assert_eq!(
                answers.len(),
                usize::from(qos != Qos::AtMostOnce),
                "{answers:?}"
            );
            let response = answers
                .iter()
                .any(|answer| answer.contains("NotAuthorized"));
            assert_eq!(
                response,
                version == Version::V5 && qos != Qos::AtMostOnce,
                "{answers:?}"
            );
        }
        assert!(broker.payloads(watcher).is_empty());
        assert!(!broker.is_closed(client));
    }
}

#[test]
fn the_fast_path_does_not_bypass_the_acl() {
    for is_stored in [false, true] {
        let mut broker = Broker::stored(denying(&["no"]), 1, Disk::new());
        let mut connect = Connect::new(Version::V5, "watcher");
        connect.properties.session_expiry_interval_s = is_stored.then_some(3_600);
        let watcher = broker.connect(&connect);
        broker.subscribe(watcher, "#", Qos::AtLeastOnce);
        let client = broker.client(Version::V5, "c");
        // The first publish caches the route, so the others can take the fast path.
        for (payload, prefixes) in [("1", &["no"][..]), ("2", &["no"]), ("3", &["news"])] {
            change(&mut broker, prefixes);
            broker.take(client);
            broker.publish(client, "news", payload, Qos::AtLeastOnce);
            let response = broker.take(client).join("");
            let is_allowed = payload != "3";
            assert_eq!(
                response.contains("NotAuthorized"),
                !is_allowed,
                "{response}"
            );
            let due = if is_allowed {
                vec![payload]
            } else {
                Vec::new()
            };
            assert_eq!(broker.payloads(watcher), due);
        }
    }
}

#[test]
fn each_filter_of_a_subscribe_is_authorized() {
    let mut broker = Broker::with(denying(&["no"]), 1);
    let client = broker.client(Version::V5, "c");
    let wanted = ["no/#", "yes/#"].map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce));
    let codes = broker.subscribe_with(client, &wanted, None);
    assert_eq!(codes, [ReasonCode::NotAuthorized, ReasonCode::GrantedQos1]);
}

#[test]
fn a_disconnect_rule_disconnects_with_not_authorized() {
    for subscribes in [false, true] {
        let mut broker = Broker::with(denying(&["no"]), 1);
        let client = broker.client(Version::V5, "c");
        if subscribes {
            let wanted = [FilterRequest::new("trap", Qos::AtMostOnce)];
            let subscribe = subscribe_packet(1, &wanted);
            broker.send(client, &Packet::Subscribe(subscribe));
        } else {
            broker.publish(client, "trap", "x", Qos::AtMostOnce);
        }
        let response = broker.take(client);
        assert!(
            response[0].starts_with("Disconnect") && response[0].contains("NotAuthorized"),
            "{response:?}"
        );
        assert!(broker.is_closed(client));
    }
}

#[test]
fn prefixes_and_mount_points_do_not_bypass_the_acl() {
    let mounted = mounted_at("tenant/");
    for listener in [ListenerSettings::default(), mounted] {
        let settings = Settings {
            listeners: vec![listener],
            delayed: DelayedSettings {
                enabled: true,
                ..DelayedSettings::default()
            },
            ..denying(&["no", "$delayed", "$share", "tenant"])
        };
        let mut broker = Broker::with(settings, 1);
        let client = broker.client(Version::V5, "c");
        for (topic, allowed) in [
            ("$delayed/1/no", false),
            ("no", false),
            ("$delayed/1/yes", true),
        ] {
            broker.publish(client, topic, "x", Qos::AtLeastOnce);
            let answer = broker.take(client).remove(0);
            assert_eq!(
                answer.contains("NotAuthorized"),
                !allowed,
                "{topic}: {answer}"
            );
        }
        for (filter, allowed) in [
            ("$share/g/no", false),
            ("$queue/no", false),
            ("$share/g/yes", true),
        ] {
            let codes = broker.subscribe(client, filter, Qos::AtLeastOnce);
            assert_eq!(
                codes[0] == ReasonCode::NotAuthorized,
                !allowed,
                "{filter}: {codes:?}"
            );
        }
    }
}

#[test]
fn the_acl_sees_rewritten_topics() {
    let rule = RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("old/#").expect("valid"),
        pattern: Regex::new("^old/(.*)$").expect("valid"),
        destination: "no/$1".into(),
    };
    let settings = Settings {
        rewrite: vec![rule],
        ..denying(&["no"])
    };
    let mut broker = Broker::with(settings, 1);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "old/x", "x", Qos::AtLeastOnce);
    assert!(broker.take(client)[0].contains("NotAuthorized"));
    let will = broker.connect(&with_will("w", "old/x"));
    assert!(broker.take(will)[0].contains("NotAuthorized"));
}

#[test]
fn the_acl_sees_the_topic_of_a_will_that_is_rewritten_into_a_delayed_one() {
    let rule = RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("later/#").expect("valid"),
        pattern: Regex::new("^later/(.*)$").expect("valid"),
        destination: "$delayed/5/$1".into(),
    };
    let settings = Settings {
        rewrite: vec![rule],
        ..denying(&["no"])
    };
    let mut broker = Broker::with(settings, 1);
    for (topic, is_denied) in [("later/no", true), ("later/yes", false)] {
        let client = broker.connect(&with_will("w", topic));
        assert_eq!(broker.take(client)[0].contains("NotAuthorized"), is_denied);
    }
}

pub(crate) fn with_will<'a>(client: &'a str, text: &'a str) -> Connect<'a> {
    let mut connect = Connect::new(Version::V5, client);
    connect.will = Some(plain_will(text, b"gone", Qos::AtMostOnce));
    connect
}

#[test]
fn a_will_needs_publish_permission() {
    let mut broker = Broker::with(denying(&["no"]), 1);
    for (topic, allowed) in [("no", false), ("trap", false), ("yes", true)] {
        let client = broker.connect(&with_will("c", topic));
        let connack = broker.take(client).remove(0);
        assert_eq!(connack.contains("NotAuthorized"), !allowed, "{connack}");
        assert_eq!(broker.is_closed(client), !allowed);
    }
}

#[test]
fn a_will_can_be_authorized_externally() {
    for allowed in [false, true] {
        let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
        let client = broker.connect(&with_will("c", "t"));
        assert!(broker.take(client).is_empty() && broker.is_paused(client));
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            panic!("expected a request to the control plane");
        };
        let verdict = if allowed {
            Permission::Allow
        } else {
            Permission::Deny
        };
        let answer = acl_answer(connection, vec![verdict], Duration::ZERO);
        broker.control_input(0, answer);
        let connack = broker.take(client).remove(0);
        assert_eq!(connack.contains("NotAuthorized"), !allowed, "{connack}");
    }
}

#[test]
fn a_subscribe_decision_does_not_authorize_a_publish() {
    let settings = settings_with_access(EXTERNAL_ACL);
    // Some of the filters are another shard's, so that SUBSCRIBE waits after it is consumed.
    let mut broker = Broker::with(settings, 2);
    let client = broker.client(Version::V5, "c");
    let shard = broker.home("c");
    for filter in ["a", "b", "c", "d", "e", "f"] {
        for subscribes in [true, false] {
            if subscribes {
                let wanted = [FilterRequest::new(filter, Qos::AtMostOnce)];
                let subscribe = subscribe_packet(1, &wanted);
                broker.send(client, &Packet::Subscribe(subscribe));
            } else {
                broker.publish(client, filter, "x", Qos::AtMostOnce);
            }
            let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
                panic!("expected a request to the control plane for each: {filter} {subscribes}");
            };
            let answer = acl_answer(connection, vec![Permission::Allow], Duration::ZERO);
            broker.control_input(shard, answer);
            broker.settle();
        }
    }
}

/// Under the new policy, the same packet may need a different request.
#[test]
fn a_reply_from_before_a_policy_change_is_ignored() {
    let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "t", "x", Qos::AtLeastOnce);
    for (is_overtaken, verdict) in [(true, Permission::Allow), (false, Permission::Deny)] {
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            panic!("expected a request to the control plane");
        };
        if is_overtaken {
            let access = ControlInput::Access(Arc::new(EXTERNAL_ACL));
            broker.control_input(0, access);
        }
        let answer = acl_answer(connection, vec![verdict], Duration::from_secs(10));
        broker.control_and_settle(answer);
    }
    let answers = broker.take(client).concat();
    assert!(answers.contains("NotAuthorized"), "{answers}");
}

#[test]
fn a_decision_is_cached_for_its_ttl() {
    let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
    let client = broker.client(Version::V5, "c");
    let other = broker.client(Version::V5, "d");
    // Returns whether there was a request. The reply allows only `t`, with a TTL of ten seconds.
    let publish = |broker: &mut Broker, client, topic: &str, qos| {
        broker.publish(client, topic, "x", qos);
        let Some(ControlOutput::Authorize {
            connection,
            principal: requester,
            ..
        }) = broker.control.pop()
        else {
            return false;
        };
        assert!(["c", "d"].contains(&requester.client.as_str()));
        let verdict = if topic == "t" {
            Permission::Allow
        } else {
            Permission::Deny
        };
        let answer = acl_answer(connection, vec![verdict], Duration::from_secs(10));
        broker.control_input(0, answer);
        true
    };
    let (zero, one) = (Qos::AtMostOnce, Qos::AtLeastOnce);
    for (sender, topic, qos, is_requested) in [
        (client, "t", one, true),
        (client, "t", one, false),
        (client, "t", zero, true),
        (client, "u", one, true),
        (client, "u", one, false),
        (other, "t", one, true),
    ] {
        assert_eq!(
            publish(&mut broker, sender, topic, qos),
            is_requested,
            "{topic} {qos:?}"
        );
        let answers = broker.take(sender).concat();
        let is_refused = answers.contains("NotAuthorized");
        assert_eq!(is_refused, topic == "u", "{answers}");
    }
    broker.advance(Duration::from_secs(11));
    assert!(publish(&mut broker, client, "t", one), "the TTL has passed");
    assert!(!publish(&mut broker, client, "t", one));
    let access = ControlInput::Access(Arc::new(EXTERNAL_ACL));
    broker.control_input(0, access);
    assert!(
        publish(&mut broker, client, "t", one),
        "the policy has changed"
    );
}

#[test]
fn new_rules_suspend_subscriptions_that_are_no_longer_allowed() {
    let mut broker = Broker::with(denying(&[]), 2);
    // More than one turn rechecks.
    let clients: Vec<_> = (0..600)
        .map(|number| {
            let client = broker.subscriber(&format!("c{number}"), "now/no", Qos::AtLeastOnce);
            broker.subscribe(client, "$share/g/now/no", Qos::AtLeastOnce);
            broker.subscribe(client, "yes", Qos::AtLeastOnce);
            client
        })
        .collect();
    let publisher = broker.client(Version::V5, "p");
    change(&mut broker, &["now"]);
    let revoked = broker.count(|it| it.client_revoked);
    assert_eq!(revoked, 1200);
    assert_eq!(broker.gauge(|it| it.subscriptions), 1800);
    broker.publish(publisher, "now/no", "x", Qos::AtMostOnce);
    broker.publish(publisher, "yes", "y", Qos::AtMostOnce);
    for client in &clients {
        assert_eq!(broker.payloads(*client), ["y"]);
    }
    change(&mut broker, &[]);
    broker.unsubscribe(clients[0], "$share/g/now/no");
    broker.publish(publisher, "now/no", "x", Qos::AtMostOnce);
    assert_eq!(broker.payloads(clients[0]), ["x"]);
}

#[test]
fn frequent_policy_changes_do_not_starve_the_recheck() {
    let mut broker = Broker::with(denying(&[]), 1);
    let clients = 2500;
    for number in 0..clients {
        broker.subscriber(&format!("c{number}"), "no", Qos::AtMostOnce);
    }
    for _ in 0..8 {
        let access = Arc::new(PrefixPolicy(vec!["no"]));
        let access = ControlInput::Access(access);
        broker.control_input(0, access);
        broker.advance(Duration::from_millis(8));
    }
    let revoked = broker.engines[0].counters().client_revoked;
    assert_eq!(revoked, clients);
}

#[test]
fn new_rules_hold_for_the_next_publish() {
    let mut broker = Broker::with(denying(&[]), 1);
    let client = broker.subscriber("c", "a", Qos::AtMostOnce);
    for _ in 0..3 {
        broker.publish(client, "a", "1", Qos::AtMostOnce);
    }
    assert_eq!(broker.payloads(client).len(), 3);
    let access = Arc::new(PrefixPolicy(vec!["a"]));
    broker.control_input(0, ControlInput::Access(access));
    broker.publish(client, "a", "2", Qos::AtMostOnce);
    assert!(broker.payloads(client).is_empty());
}

#[test]
fn new_rules_revoke_wills_and_disconnect_banned_clients() {
    let mut broker = Broker::with(denying(&[]), 1);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    let client = broker.connect(&with_will("c", "now/no"));
    let banned = broker.client(Version::V5, "mallory");
    change(&mut broker, &["now"]);
    let response = broker.take(banned).pop().expect("a DISCONNECT");
    assert!(
        response.contains("AdministrativeAction") && broker.is_closed(banned),
        "{response}"
    );
    assert!(!broker.is_closed(client));
    broker.drop_connection(client);
    assert!(broker.messages(watcher).is_empty());
}

#[test]
fn a_revoked_will_is_not_published_on_a_ban_or_after_its_delay() {
    let mut broker = Broker::with(denying(&[]), 1);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    broker.connect(&with_will("mallory", "now/no"));
    for (client, text) in [("c", "now/no"), ("d", "yes")] {
        let mut connect = with_will(client, text);
        connect.properties.session_expiry_interval_s = Some(3_600);
        let will = connect.will.as_mut().expect("it has one");
        will.properties.delay_interval_s = Some(60);
        let client = broker.connect(&connect);
        broker.drop_connection(client);
    }
    change(&mut broker, &["now"]);
    broker.advance(Duration::from_mins(2));
    let expected = [("yes".to_owned(), "gone".to_owned())];
    assert_eq!(broker.messages(watcher), expected);
}

#[test]
fn new_rules_apply_to_a_resumed_session() {
    let mut broker = Broker::with(denying(&[]), 1);
    let connect = Connect {
        clean_start: false,
        ..Connect::new(Version::V311, "c")
    };
    let client = broker.connect(&connect);
    broker.subscribe(client, "now/no", Qos::AtMostOnce);
    broker.drop_connection(client);
    change(&mut broker, &["now"]);
    let client = broker.connect(&connect);
    assert!(broker.take(client)[0].contains("session_present: true"));
    assert_eq!(broker.allowed_subscriptions(), 0);
}

#[test]
fn a_recheck_suspends_without_disconnecting() {
    let mut broker = Broker::with(denying(&[]), 1);
    let client = broker.subscriber("c", "trap", Qos::AtMostOnce);
    change(&mut broker, &["x"]);
    assert!(!broker.is_closed(client));
    assert_eq!(broker.allowed_subscriptions(), 0);
}
