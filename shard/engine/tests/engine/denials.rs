//! Reports of denied actions.

use std::time::Duration;

use regex::Regex;
use shard_engine::limits::DENIALS_PER_S_MAX;
use shard_engine::{
    AclRequest, DeniedAction, DenyReason, ListenerId, ListenerSettings, Refused, RewriteAction,
    RewriteRule, Settings,
};
use wire_message::{Qos, TopicFilter};
use wire_mqtt::{Connect, ReasonCode, Version};

use super::acl::{change, denying};
use super::clients::{mounted_at, plain_will, settings_with_listener};
use super::harness::Broker;
use super::overloads;

/// Takes the reported denials, as text.
fn reported(broker: &mut Broker) -> Vec<String> {
    let denials = broker.denials.drain(..);
    let reported = denials.map(|denial| {
        let (verb, request) = match denial.action {
            DeniedAction::Connect => ("connect", None),
            DeniedAction::Keep(request) => ("keep", Some(request)),
            DeniedAction::Stay => ("stay", None),
            DeniedAction::Will(request) => ("will", Some(request)),
            DeniedAction::Request(request) => ("do", Some(request)),
        };
        let Some(AclRequest::Publish { topic, .. } | AclRequest::Subscribe { filter: topic, .. }) =
            request
        else {
            return format!(
                "{} {verb} {:?}",
                denial.principal.client, denial.deny_reason
            );
        };
        format!("{} {verb} {topic}", denial.principal.client)
    });
    reported.collect()
}

#[test]
fn only_denied_actions_are_reported() {
    let mut broker = Broker::with(denying(&["no"]), 2);
    let client = broker.client(Version::V5, "c");
    broker.publish(client, "yes", "x", Qos::AtLeastOnce);
    broker.subscribe(client, "yes", Qos::AtMostOnce);
    assert_eq!(reported(&mut broker), [""; 0]);
    broker.publish(client, "no/1", "x", Qos::AtLeastOnce);
    broker.publish(client, "no/2", "x", Qos::AtMostOnce);
    broker.subscribe(client, "no/#", Qos::AtMostOnce);
    assert_eq!(
        reported(&mut broker),
        ["c do no/1", "c do no/2", "c do no/#"]
    );
    let will = plain_will("no/will", b"x", Qos::AtMostOnce);
    broker.connect(&Connect {
        will: Some(will),
        ..Connect::new(Version::V5, "d")
    });
    broker.connect(&Connect::new(Version::V5, "mallory"));
    assert_eq!(
        reported(&mut broker),
        ["d will no/will", "mallory connect Access"]
    );
    change(&mut broker, &["yes"]);
    assert_eq!(reported(&mut broker), ["c keep yes"]);
}

#[test]
fn reserved_and_invalid_topics_are_reported() {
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
    assert_eq!(reported(&mut broker), topics.map(|it| format!("c do {it}")));
    for name in ["$SYS/x", "a", "b"] {
        let will = plain_will(name, b"x", Qos::AtMostOnce);
        broker.connect(&Connect {
            will: Some(will),
            ..Connect::new(Version::V5, "d")
        });
        assert_eq!(reported(&mut broker), [format!("d will {name}")]);
    }
    let mut connect = Connect::new(Version::V5, "e");
    connect.properties.authentication_method = Some("M");
    broker.connect(&connect);
    assert_eq!(reported(&mut broker), ["e connect Method"]);
}

#[test]
fn an_invalid_placeholder_value_is_reported() {
    let mounted = mounted_at("${username}/");
    let mut broker = Broker::with(settings_with_listener(mounted), 1);
    broker.connect(&Connect {
        username: Some("+"),
        ..Connect::new(Version::V5, "c")
    });
    assert_eq!(
        reported(&mut broker),
        [format!("c connect {:?}", DenyReason::Placeholder)]
    );
}

#[test]
fn refusals_by_limits_are_reported() {
    let mut settings = overloads::settings(Settings::default());
    settings.mqtt.subscriptions_max = 1;
    let mut broker = Broker::with(settings, 1);
    let client = broker.subscriber("c", "a", Qos::AtMostOnce);
    assert_eq!(reported(&mut broker), [""; 0]);
    broker.subscribe(client, "b", Qos::AtMostOnce);
    assert_eq!(reported(&mut broker), ["c do b"]);
    overloads::turn(&mut broker, 0, Duration::from_secs(1));
    broker.connect(&Connect::new(Version::V5, "d"));
    assert_eq!(reported(&mut broker), ["d connect Load"]);
}

#[test]
fn refusals_by_a_listener_are_reported() {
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
    let reported = denials.map(|it| {
        (
            it.deny_reason,
            it.reason,
            it.principal.peer,
            &*it.principal.listener,
        )
    });
    let because = |reason| (DenyReason::Listener, reason, peer, "tcp:default");
    let expected = [ReasonCode::QuotaExceeded, ReasonCode::NotAuthorized].map(because);
    assert!(reported.eq(expected), "{:?}", broker.denials);
    // Denials beyond the rate limit are only counted.
    for _ in 0..10_000 {
        broker.call(0, |engine, now, out| {
            engine.report_refused(ListenerId(0), peer, Refused::Rate, now, out);
        });
    }
    assert_eq!(broker.denials.len() as u64, DENIALS_PER_S_MAX);
    broker.advance(Duration::from_millis(1100));
    assert_eq!(broker.denials_suppressed, 10_002 - DENIALS_PER_S_MAX);
}

#[test]
fn reports_are_rate_limited() {
    let mut broker = Broker::with(denying(&["no"]), 1);
    let client = broker.client(Version::V5, "c");
    for _ in 0..DENIALS_PER_S_MAX + 30 {
        broker.publish(client, "no", "x", Qos::AtMostOnce);
    }
    assert_eq!(reported(&mut broker).len() as u64, DENIALS_PER_S_MAX);
    assert_eq!(broker.denials_suppressed, 0);
    broker.advance(Duration::from_millis(1100));
    assert_eq!(broker.denials_suppressed, 30);
}
