//! What a snapshot on the shard decides, and what new ones change for clients that are there.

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
    EXTERNAL_ACL, acl_answer, mounted_at, payloads, plain_will, settings_with_access,
    subscribe_packet,
};
use super::harness::Broker;

/// Denies what begins with one of these words; who touches `trap` has to go, and so has who is called
/// `mallory`.
#[derive(Clone, Debug)]
struct Forbidden(Vec<&'static str>);

impl AclRules for Forbidden {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            intent;
        if who.grant.is_some_and(|grant| grant.superuser) {
            Permission::Allow
        } else if topic.starts_with("trap") {
            Permission::Disconnect
        } else if self.0.iter().any(|word| topic.starts_with(word)) {
            Permission::Deny
        } else {
            Permission::Allow
        }
    }
}

impl Access for Forbidden {
    fn authenticate(
        &self,
        who: &Principal<'_>,
        proof: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        match self.disconnect_reason(who, now) {
            Some(reason) => AuthDecision::Refuse(reason),
            None if matches!(proof, CredentialKind::Password | CredentialKind::Both) => {
                AuthDecision::Defer
            }
            None => AuthDecision::Accept,
        }
    }

    fn disconnect_reason(&self, who: &Principal<'_>, _now: UnixMillis) -> Option<ReasonCode> {
        let is_banned = [Some(who.client), who.username].contains(&Some("mallory"));
        let is_banned = is_banned && !self.0.is_empty();
        is_banned.then_some(ReasonCode::Banned)
    }

    fn permits_all(&self) -> bool {
        self.0.is_empty()
    }

    /// A rule is called like its word.
    fn is_decided_by(&self, rule: &str, _who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        intent.topic().starts_with(rule)
    }
}

pub(crate) fn forbidding(words: &[&'static str]) -> Settings {
    settings_with_access(Forbidden(words.to_vec()))
}

/// Has every shard decide anew.
pub(crate) fn change(broker: &mut Broker, words: &[&'static str]) {
    for shard in 0..broker.engines.len() {
        let access = Arc::new(Forbidden(words.to_vec()));
        broker.control_input(shard, ControlInput::Access(access));
    }
    broker.pass(Duration::from_millis(100));
}

#[test]
fn what_is_not_allowed_is_not_published_and_the_publisher_is_told() {
    let mut broker = Broker::with(forbidding(&["no"]), 2);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    broker.take(watcher);
    for version in [Version::V311, Version::V5] {
        let client = broker.client(version, "c");
        broker.publish(client, "yes", "1", Qos::AtLeastOnce);
        assert_eq!(payloads(&mut broker, watcher), ["1"]);
        broker.take(client);
        for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
            broker.publish(client, "no", "2", qos);
            let answers = broker.take(client);
            assert_eq!(
                answers.len(),
                usize::from(qos != Qos::AtMostOnce),
                "{answers:?}"
            );
            let told = answers
                .iter()
                .any(|answer| answer.contains("NotAuthorized"));
            assert_eq!(
                told,
                version == Version::V5 && qos != Qos::AtMostOnce,
                "{answers:?}"
            );
        }
        assert!(payloads(&mut broker, watcher).is_empty());
        assert!(!broker.is_closed(client));
    }
}

#[test]
fn the_short_ways_of_usual_messages_lead_around_no_rule() {
    for is_stored in [false, true] {
        let mut broker = Broker::stored(forbidding(&["no"]), 1, Disk::new());
        let mut connect = Connect::new(Version::V5, "watcher");
        connect.properties.session_expiry_interval_s = is_stored.then_some(3_600);
        let watcher = broker.connect(&connect);
        broker.subscribe(watcher, "#", Qos::AtLeastOnce);
        let client = broker.client(Version::V5, "c");
        // The first publish makes the way short for those that follow.
        for (payload, words) in [("1", &["no"][..]), ("2", &["no"]), ("3", &["news"])] {
            change(&mut broker, words);
            broker.take(client);
            broker.publish(client, "news", payload, Qos::AtLeastOnce);
            let told = broker.take(client).join("");
            let is_allowed = payload != "3";
            assert_eq!(told.contains("NotAuthorized"), !is_allowed, "{told}");
            let due = if is_allowed {
                vec![payload]
            } else {
                Vec::new()
            };
            assert_eq!(payloads(&mut broker, watcher), due);
        }
    }
}

#[test]
fn each_filter_of_a_subscribe_is_judged() {
    let mut broker = Broker::with(forbidding(&["no"]), 1);
    let client = broker.client(Version::V5, "c");
    let wanted = ["no/#", "yes/#"].map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce));
    let codes = broker.subscribe_with(client, &wanted, None);
    assert_eq!(codes, [ReasonCode::NotAuthorized, ReasonCode::GrantedQos1]);
}

#[test]
fn who_tries_what_costs_the_connection_is_told_and_goes() {
    for subscribes in [false, true] {
        let mut broker = Broker::with(forbidding(&["no"]), 1);
        let client = broker.client(Version::V5, "c");
        if subscribes {
            let wanted = [FilterRequest::new("trap", Qos::AtMostOnce)];
            let subscribe = subscribe_packet(1, &wanted);
            broker.send(client, &Packet::Subscribe(subscribe));
        } else {
            broker.publish(client, "trap", "x", Qos::AtMostOnce);
        }
        let told = broker.take(client);
        assert!(
            told[0].starts_with("Disconnect") && told[0].contains("NotAuthorized"),
            "{told:?}"
        );
        assert!(broker.is_closed(client));
    }
}

#[test]
fn no_prefix_and_no_mount_point_leads_around_a_rule() {
    let mounted = mounted_at("tenant/");
    for listener in [ListenerSettings::default(), mounted] {
        let settings = Settings {
            listeners: vec![listener],
            delayed: DelayedSettings {
                enabled: true,
                ..DelayedSettings::default()
            },
            ..forbidding(&["no", "$delayed", "$share", "tenant"])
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
fn rules_are_about_rewritten_topics() {
    let rule = RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("old/#").expect("valid"),
        pattern: Regex::new("^old/(.*)$").expect("valid"),
        destination: "no/$1".into(),
    };
    let settings = Settings {
        rewrite: vec![rule],
        ..forbidding(&["no"])
    };
    let mut broker = Broker::with(settings, 1);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "old/x", "x", Qos::AtLeastOnce);
    assert!(broker.take(client)[0].contains("NotAuthorized"));
    let will = broker.connect(&with_will("w", "old/x"));
    assert!(broker.take(will)[0].contains("NotAuthorized"));
}

pub(crate) fn with_will<'a>(client: &'a str, text: &'a str) -> Connect<'a> {
    let mut connect = Connect::new(Version::V5, client);
    connect.will = Some(plain_will(text, b"gone", Qos::AtMostOnce));
    connect
}

#[test]
fn a_will_needs_the_right_to_publish_it() {
    let mut broker = Broker::with(forbidding(&["no"]), 1);
    for (topic, allowed) in [("no", false), ("trap", false), ("yes", true)] {
        let client = broker.connect(&with_will("c", topic));
        let connack = broker.take(client).remove(0);
        assert_eq!(connack.contains("NotAuthorized"), !allowed, "{connack}");
        assert_eq!(broker.is_closed(client), !allowed);
    }
}

#[test]
fn the_control_side_can_be_asked_about_a_will() {
    for allowed in [false, true] {
        let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
        let client = broker.connect(&with_will("c", "t"));
        assert!(broker.take(client).is_empty() && broker.is_paused(client));
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            panic!("the control side is asked");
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
fn a_right_to_subscribe_is_none_to_publish() {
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
                panic!("the control side is asked for each: {filter} {subscribes}");
            };
            let answer = acl_answer(connection, vec![Permission::Allow], Duration::ZERO);
            broker.control_input(shard, answer);
            broker.settle();
        }
    }
}

/// What was asked for by rules that are gone may have been another wish of the same packet.
#[test]
fn an_answer_that_new_rules_have_overtaken_counts_for_nothing() {
    let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "t", "x", Qos::AtLeastOnce);
    for (is_overtaken, verdict) in [(true, Permission::Allow), (false, Permission::Deny)] {
        let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() else {
            panic!("the control side is asked");
        };
        if is_overtaken {
            let access = ControlInput::Access(Arc::new(EXTERNAL_ACL));
            broker.control_input(0, access);
        }
        let answer = acl_answer(connection, vec![verdict], Duration::from_secs(10));
        broker.tell_first(answer);
    }
    let answers = broker.take(client).concat();
    assert!(answers.contains("NotAuthorized"), "{answers}");
}

#[test]
fn an_answer_about_a_right_lasts_as_long_as_it_says() {
    let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
    let client = broker.client(Version::V5, "c");
    let other = broker.client(Version::V5, "d");
    // Whether the control side was asked; it allows `t` for ten seconds, and denies everything else.
    let publish = |broker: &mut Broker, client, topic: &str, qos| {
        broker.publish(client, topic, "x", qos);
        let Some(ControlOutput::Authorize {
            connection,
            principal: asker,
            ..
        }) = broker.control.pop()
        else {
            return false;
        };
        assert!(["c", "d"].contains(&asker.client.as_str()));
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
    for (who, topic, qos, asked) in [
        (client, "t", one, true),
        (client, "t", one, false),
        (client, "t", zero, true),
        (client, "u", one, true),
        (client, "u", one, false),
        (other, "t", one, true),
    ] {
        assert_eq!(
            publish(&mut broker, who, topic, qos),
            asked,
            "{topic} {qos:?}"
        );
        let answers = broker.take(who).concat();
        let is_refused = answers.contains("NotAuthorized");
        assert_eq!(is_refused, topic == "u", "{answers}");
    }
    broker.pass(Duration::from_secs(11));
    assert!(publish(&mut broker, client, "t", one), "it is over");
    assert!(!publish(&mut broker, client, "t", one));
    let access = ControlInput::Access(Arc::new(EXTERNAL_ACL));
    broker.control_input(0, access);
    assert!(
        publish(&mut broker, client, "t", one),
        "who decides is another"
    );
}

#[test]
fn new_rules_end_subscriptions_that_are_no_longer_allowed() {
    let mut broker = Broker::with(forbidding(&[]), 2);
    // More than are looked at in one turn.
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
    assert_eq!(broker.gauge(|it| it.subscriptions), 600);
    broker.publish(publisher, "now/no", "x", Qos::AtMostOnce);
    broker.publish(publisher, "yes", "y", Qos::AtMostOnce);
    for client in &clients {
        assert_eq!(payloads(&mut broker, *client), ["y"]);
    }
    change(&mut broker, &[]);
    broker.subscribe(clients[0], "now/no", Qos::AtMostOnce);
    broker.publish(publisher, "now/no", "x", Qos::AtMostOnce);
    assert_eq!(payloads(&mut broker, clients[0]), ["x"]);
}

#[test]
fn the_last_sessions_learn_new_rules_however_often_these_change() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let clients = 2500;
    for number in 0..clients {
        broker.subscriber(&format!("c{number}"), "no", Qos::AtMostOnce);
    }
    for _ in 0..8 {
        let access = Arc::new(Forbidden(vec!["no"]));
        let access = ControlInput::Access(access);
        broker.control_input(0, access);
        broker.pass(Duration::from_millis(8));
    }
    let revoked = broker.engines[0].counters().client_revoked;
    assert_eq!(revoked, clients);
}

#[test]
fn new_rules_hold_for_the_next_publish() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let client = broker.subscriber("c", "a", Qos::AtMostOnce);
    for _ in 0..3 {
        broker.publish(client, "a", "1", Qos::AtMostOnce);
    }
    assert_eq!(payloads(&mut broker, client).len(), 3);
    let access = Arc::new(Forbidden(vec!["a"]));
    broker.control_input(0, ControlInput::Access(access));
    broker.publish(client, "a", "2", Qos::AtMostOnce);
    assert!(payloads(&mut broker, client).is_empty());
}

#[test]
fn new_rules_take_wills_back_and_send_away_who_is_banned() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    let client = broker.connect(&with_will("c", "now/no"));
    let banned = broker.client(Version::V5, "mallory");
    change(&mut broker, &["now"]);
    let told = broker.take(banned).pop().expect("it is told");
    assert!(
        told.contains("AdministrativeAction") && broker.is_closed(banned),
        "{told}"
    );
    assert!(!broker.is_closed(client));
    broker.lose(client);
    assert!(broker.messages(watcher).is_empty());
}

#[test]
fn a_will_that_is_not_allowed_any_more_is_not_published_by_a_ban_or_after_its_delay() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let watcher = broker.subscriber("watcher", "#", Qos::AtMostOnce);
    broker.connect(&with_will("mallory", "now/no"));
    for (client, text) in [("c", "now/no"), ("d", "yes")] {
        let mut connect = with_will(client, text);
        connect.properties.session_expiry_interval_s = Some(3_600);
        let will = connect.will.as_mut().expect("it has one");
        will.properties.delay_interval_s = Some(60);
        let client = broker.connect(&connect);
        broker.lose(client);
    }
    change(&mut broker, &["now"]);
    broker.pass(Duration::from_mins(2));
    let expected = [("yes".to_owned(), "gone".to_owned())];
    assert_eq!(broker.messages(watcher), expected);
}

#[test]
fn a_session_that_is_resumed_has_learned_the_rules() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let connect = Connect {
        clean_start: false,
        ..Connect::new(Version::V311, "c")
    };
    let client = broker.connect(&connect);
    broker.subscribe(client, "now/no", Qos::AtMostOnce);
    broker.lose(client);
    change(&mut broker, &["now"]);
    let client = broker.connect(&connect);
    assert!(broker.take(client)[0].contains("session_present: true"));
    assert_eq!(broker.engines[0].gauges().subscriptions, 0);
}

#[test]
fn new_rules_cost_nobody_the_connection_for_what_was_allowed() {
    let mut broker = Broker::with(forbidding(&[]), 1);
    let client = broker.subscriber("c", "trap", Qos::AtMostOnce);
    change(&mut broker, &["x"]);
    assert!(!broker.is_closed(client));
    assert_eq!(broker.engines[0].gauges().subscriptions, 0);
}
