//! What operators are told of what clients may not.

use std::time::Duration;

use regex::Regex;
use shard_engine::limits::DENIALS_PER_S_MAX;
use shard_engine::{
    AclRequest, DeniedAction, DenyReason, ListenerId, ListenerSettings, Refused, RewriteAction,
    RewriteRule, Settings,
};
use wire_message::{Qos, TopicFilter};
use wire_mqtt::{Connect, ReasonCode, Version};

use super::clients::{mounted_at, plain_will, settings_with_listener};
use super::harness::Broker;
use super::overloads;
use super::rights::{change, forbidding};

/// Who, what and why not, in words.
fn told(broker: &mut Broker) -> Vec<String> {
    let denials = broker.denials.drain(..);
    let told = denials.map(|denial| {
        let (verb, wish) = match denial.action {
            DeniedAction::Connect => ("connect", None),
            DeniedAction::Keep(wish) => ("keep", Some(wish)),
            DeniedAction::Stay => ("stay", None),
            DeniedAction::Will(wish) => ("will", Some(wish)),
            DeniedAction::Request(wish) => ("do", Some(wish)),
        };
        let Some(AclRequest::Publish { topic, .. } | AclRequest::Subscribe { filter: topic, .. }) =
            wish
        else {
            return format!(
                "{} {verb} {:?}",
                denial.principal.client, denial.deny_reason
            );
        };
        format!("{} {verb} {topic}", denial.principal.client)
    });
    told.collect()
}

#[test]
fn every_denial_is_told_and_nothing_else() {
    let mut broker = Broker::with(forbidding(&["no"]), 2);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "yes", "x", Qos::AtLeastOnce);
    broker.subscribe(client, "yes", Qos::AtMostOnce);
    assert_eq!(told(&mut broker), [""; 0]);
    broker.publish(client, "no/1", "x", Qos::AtLeastOnce);
    broker.publish(client, "no/2", "x", Qos::AtMostOnce);
    broker.subscribe(client, "no/#", Qos::AtMostOnce);
    assert_eq!(told(&mut broker), ["c do no/1", "c do no/2", "c do no/#"]);
    let will = plain_will("no/will", b"x", Qos::AtMostOnce);
    broker.connect(&Connect {
        will: Some(will),
        ..Connect::new(Version::V5, "d")
    });
    broker.connect(&Connect::new(Version::V5, "mallory"));
    assert_eq!(
        told(&mut broker),
        ["d will no/will", "mallory connect Access"]
    );
    change(&mut broker, &["yes"]);
    assert_eq!(told(&mut broker), ["c keep yes"]);
}

#[test]
fn what_nobody_may_is_told_of_like_what_rules_deny() {
    let rule = |source: &str, destination: &str| RewriteRule {
        action: RewriteAction::Publish,
        source: TopicFilter::try_from(source).expect("valid"),
        pattern: Regex::new("^.*$").expect("valid"),
        destination: destination.into(),
    };
    let settings = Settings {
        rewrite: vec![rule("a", "$SYS/a"), rule("b", "b/#")],
        ..Settings::default()
    };
    let mut broker = Broker::with(settings, 1);
    let client = broker.client(Version::V5, "c");
    let topics = ["$SYS/x", "$delayed/5/$SYS/x", "a", "b"];
    for topic in topics {
        broker.publish(client, topic, "x", Qos::AtMostOnce);
    }
    assert_eq!(told(&mut broker), topics.map(|it| format!("c do {it}")));
    for name in ["$SYS/x", "a", "b"] {
        let will = plain_will(name, b"x", Qos::AtMostOnce);
        broker.connect(&Connect {
            will: Some(will),
            ..Connect::new(Version::V5, "d")
        });
        assert_eq!(told(&mut broker), [format!("d will {name}")]);
    }
    let mut connect = Connect::new(Version::V5, "e");
    connect.properties.authentication_method = Some("M");
    broker.connect(&connect);
    assert_eq!(told(&mut broker), ["e connect Method"]);
}

#[test]
fn a_client_without_a_place_is_told_of() {
    let mounted = mounted_at("${username}/");
    let mut broker = Broker::with(settings_with_listener(mounted), 1);
    broker.connect(&Connect {
        username: Some("+"),
        ..Connect::new(Version::V5, "c")
    });
    assert_eq!(
        told(&mut broker),
        [format!("c connect {:?}", DenyReason::Placeholder)]
    );
}

#[test]
fn limits_are_told_of_like_rules() {
    let mut settings = overloads::settings(Settings::default());
    settings.mqtt.subscriptions_max = 1;
    let mut broker = Broker::with(settings, 1);
    let client = broker.subscriber("c", "a", Qos::AtMostOnce);
    assert_eq!(told(&mut broker), [""; 0]);
    broker.subscribe(client, "b", Qos::AtMostOnce);
    assert_eq!(told(&mut broker), ["c do b"]);
    overloads::turn(&mut broker, 0, Duration::from_secs(1));
    broker.connect(&Connect::new(Version::V5, "d"));
    assert_eq!(told(&mut broker), ["d connect Load"]);
}

#[test]
fn a_connection_that_its_listener_refuses_is_told_of() {
    let listener = ListenerSettings {
        connections_max: 1,
        ..ListenerSettings::default()
    };
    let mut broker = Broker::with(settings_with_listener(listener), 1);
    broker.open(0);
    let refused = broker.try_open().expect_err("there is one");
    let peer = "192.0.2.1:4000".parse().expect("valid");
    broker.call(0, |engine, now, out| {
        engine.report_refused(ListenerId(0), peer, refused, now, out);
        engine.deny_address(ListenerId(0), peer, now, out);
        engine.report_refused(ListenerId(0), peer, Refused::Stopping, now, out);
    });
    let denials = broker.denials.iter();
    let told = denials.map(|it| {
        (
            it.deny_reason,
            it.reason,
            it.principal.peer,
            &*it.principal.listener,
        )
    });
    let because = |reason| (DenyReason::Listener, reason, peer, "tcp:default");
    let expected = [ReasonCode::QuotaExceeded, ReasonCode::NotAuthorized].map(because);
    assert!(told.eq(expected), "{:?}", broker.denials);
    // A flood costs no more than a number.
    for _ in 0..10_000 {
        broker.call(0, |engine, now, out| {
            engine.report_refused(ListenerId(0), peer, Refused::Rate, now, out);
        });
    }
    assert_eq!(broker.denials.len() as u64, DENIALS_PER_S_MAX);
    broker.pass(Duration::from_millis(1100));
    assert_eq!(broker.denials_untold, 10_002 - DENIALS_PER_S_MAX);
}

#[test]
fn of_very_many_only_the_number_is_told() {
    let mut broker = Broker::with(forbidding(&["no"]), 1);
    let client = broker.client(Version::V5, "c");
    for _ in 0..DENIALS_PER_S_MAX + 30 {
        broker.publish(client, "no", "x", Qos::AtMostOnce);
    }
    assert_eq!(told(&mut broker).len() as u64, DENIALS_PER_S_MAX);
    assert_eq!(broker.denials_untold, 0);
    broker.pass(Duration::from_millis(1100));
    assert_eq!(broker.denials_untold, 30);
}
