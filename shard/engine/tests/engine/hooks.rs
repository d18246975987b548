//! Publish and subscribe hooks: their order, the paths that they close, and packets that wait for them.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Cause, ControlInput, ControlOutput, Permission, RuleOptions, RuleSet, Settings,
};
use shard_plugins::{Plugin, PluginSettings};
use shard_rules::{
    Evaluation, EventKind, EventSet, Hook, HookContext, HookInterest, HookMessage, Message,
    PendingVerdict, Reply, Verdict,
};
use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::clients::{EXTERNAL_ACL, acl_answer, settings_with_access};
use super::harness::{Broker, Client};
use super::real_clients::diagnostics;
use super::rules::acks;

fn interest(filter: &str) -> HookInterest {
    HookInterest {
        publish: vec![filter.try_into().expect("it is valid")],
        ..HookInterest::default()
    }
}

/// `guest.wat` selects its behaviour by the payload.
fn plugin(interest: HookInterest, mark: &str) -> Arc<Plugin> {
    let settings = PluginSettings {
        name: "guest".to_owned(),
        interest,
        counters: vec!["side".to_owned()],
        config: [("mark".to_owned(), mark.to_owned())].into(),
        fuel: 10_000,
        memory_bytes: 1 << 20,
        ..PluginSettings::default()
    };
    let module = wat::parse_str(include_str!("../../../plugins/tests/guest.wat"));
    Arc::new(Plugin::start(&module.expect("it is valid"), settings, 3).expect("it starts"))
}

/// A hook whose verdicts come from the control plane, as those of ExHook servers do.
#[derive(Debug)]
struct Remote(HookInterest);

impl Hook for Remote {
    fn name(&self) -> &'static str {
        "remote"
    }

    fn interest(&self) -> &HookInterest {
        &self.0
    }

    fn publish(&self, _: &mut HookContext, _: &shard_rules::Client<'_>, _: &Message<'_>) -> Reply {
        Reply::Later(PendingVerdict(Box::pin(core::future::pending())))
    }

    fn event(&self, _: &mut HookContext, _: &mut Evaluation<'_>) {}
}

fn install(broker: &mut Broker, hooks: Vec<Arc<dyn Hook>>) {
    let options = RuleOptions {
        hooks,
        ..RuleOptions::default()
    };
    let set = Arc::new(RuleSet::new(Vec::new(), options));
    for shard in 0..broker.engines.len() {
        let rules = ControlInput::Rules(Arc::clone(&set));
        broker.control_input(shard, rules);
    }
}

fn subscriber(broker: &mut Broker, id: &str, filter: &str) -> Client {
    super::rules::subscriber(broker, id, filter, Qos::AtMostOnce)
}

#[test]
fn hooks_run_once_and_in_order_whatever_path_the_topic_took_before() {
    for (shards, qos) in [
        (1, Qos::AtMostOnce),
        (3, Qos::AtMostOnce),
        (3, Qos::AtLeastOnce),
    ] {
        let mut broker = Broker::with(Settings::default(), shards);
        let reader = subscriber(&mut broker, "reader", "#");
        let publisher = broker.client(Version::V311, "p");
        let publish = |broker: &mut Broker| {
            for topic in ["s/1", "s/1", "other", "s/2"] {
                broker.publish(publisher, topic, "C", qos);
            }
            broker.payloads(reader)
        };
        assert_eq!(publish(&mut broker), ["C"; 4]);
        let [first, second] =
            [("s/+", "a"), ("s/1", "b")].map(|(filter, mark)| plugin(interest(filter), mark));
        install(&mut broker, vec![Arc::clone(&first) as _, second]);
        assert_eq!(publish(&mut broker), ["Cab", "Cab", "C", "Ca"]);
        assert_eq!(first.counts().calls, 3);
        install(&mut broker, Vec::new());
        assert_eq!(publish(&mut broker), ["C"; 4]);
    }
}

#[test]
fn puback_reports_the_outcome_of_hooks() {
    let mut broker = Broker::new();
    install(&mut broker, vec![plugin(interest("#"), "")]);
    let reader = subscriber(&mut broker, "reader", "#");
    let publisher = broker.client(Version::V5, "p");
    for payload in ["Move", "No", "Trap", "Ping"] {
        broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
    }
    let (none, failed) = (
        ReasonCode::NoMatchingSubscribers,
        ReasonCode::ImplementationSpecificError,
    );
    assert_eq!(
        acks(&mut broker, publisher),
        [ReasonCode::Success, none, failed, ReasonCode::Success]
    );
    // The plugin's own message does not pass the hooks.
    let expected = [("moved", "Move"), ("t", "Ping"), ("side", "Ping")];
    assert_eq!(
        broker.messages(reader),
        expected.map(|(topic, payload)| (topic.to_owned(), payload.to_owned()))
    );
}

#[test]
fn an_mqtt_3_publisher_gets_no_acknowledgement_when_a_hook_fails() {
    let to_the_broker = Verdict::Change(Box::new(HookMessage {
        topic: "$SYS/x".try_into().expect("it is valid"),
        payload: Box::default(),
        qos: Qos::AtLeastOnce,
        retain: false,
    }));
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        for (payload, later, has_failed) in [
            ("No", None, false),
            ("Trap", None, true),
            ("x", Some(Verdict::Drop), false),
            ("x", Some(Verdict::Refuse), true),
            ("x", Some(to_the_broker.clone()), true),
        ] {
            let mut broker = Broker::new();
            let remote = Arc::new(Remote(interest("t")));
            install(&mut broker, vec![plugin(interest("t"), ""), remote]);
            let reader = subscriber(&mut broker, "reader", "#");
            let publisher = broker.client(Version::V311, "p");
            let (shard, connection) = broker.location_of(publisher);
            broker.publish(publisher, "t", payload, qos);
            if let Some(verdict) = later {
                broker.control_input(
                    shard,
                    ControlInput::Hooked {
                        connection,
                        verdict,
                    },
                );
            }
            let awaits = qos != Qos::AtMostOnce;
            assert_eq!(
                (
                    acks(&mut broker, publisher).len(),
                    broker.is_closed(publisher)
                ),
                (usize::from(awaits && !has_failed), awaits && has_failed),
                "{payload} {qos:?}"
            );
            assert_eq!(broker.messages(reader), []);
        }
    }
}

#[test]
fn a_hook_for_all_topics_sees_those_that_begin_with_a_dollar() {
    let mut broker = Broker::new();
    let reader = subscriber(&mut broker, "reader", "$thing/#");
    let publisher = broker.client(Version::V311, "p");
    for (dollar_topics, expected) in [(false, "C"), (true, "Ca")] {
        let all = HookInterest {
            dollar_topics,
            ..interest("#")
        };
        install(&mut broker, vec![plugin(all, "a")]);
        // The second takes the fast path, if it may.
        for qos in [Qos::AtMostOnce, Qos::AtMostOnce, Qos::AtLeastOnce] {
            broker.publish(publisher, "$thing/up", "C", qos);
        }
        assert_eq!(broker.payloads(reader), [expected; 3]);
    }
}

#[test]
fn an_mqtt_3_publisher_gets_no_acknowledgement_when_authorization_is_undecided() {
    for (version, qos, verdict, expected) in [
        (
            Version::V311,
            Qos::AtMostOnce,
            Permission::Undecided,
            (0, false),
        ),
        (
            Version::V311,
            Qos::AtLeastOnce,
            Permission::Undecided,
            (0, true),
        ),
        (
            Version::V311,
            Qos::ExactlyOnce,
            Permission::Undecided,
            (0, true),
        ),
        (
            Version::V311,
            Qos::AtLeastOnce,
            Permission::Deny,
            (1, false),
        ),
        (
            Version::V5,
            Qos::AtLeastOnce,
            Permission::Undecided,
            (1, false),
        ),
    ] {
        let mut broker = Broker::with(settings_with_access(EXTERNAL_ACL), 1);
        let publisher = broker.client(version, "p");
        let (_, connection) = broker.location_of(publisher);
        broker.publish(publisher, "t", "x", qos);
        broker.control_and_settle(acl_answer(connection, vec![verdict], Duration::ZERO));
        let acknowledgements = acks(&mut broker, publisher).len();
        let outcome = (acknowledgements, broker.is_closed(publisher));
        assert_eq!(outcome, expected, "{version:?} {qos:?} {verdict:?}");
        let found = diagnostics(&mut broker, "p");
        let has = |cause: Cause| found.iter().any(|it| it.cause == cause);
        assert_eq!(has(Cause::PublishDenied), verdict == Permission::Deny);
        assert_eq!(has(Cause::PublishUnchecked), verdict != Permission::Deny);
        assert_eq!(has(Cause::AclUnavailable), expected.1);
        assert!(!has(Cause::InternalError));
    }
}

#[test]
fn a_delayed_publish_does_not_bypass_hooks() {
    let mut broker = Broker::new();
    install(&mut broker, vec![plugin(interest("t"), "")]);
    let reader = subscriber(&mut broker, "reader", "#");
    let publisher = broker.client(Version::V5, "p");
    for payload in ["No", "Move"] {
        broker.publish(publisher, "$delayed/2/t", payload, Qos::AtMostOnce);
    }
    assert_eq!(broker.messages(reader), []);
    broker.advance(Duration::from_secs(3));
    assert_eq!(
        broker.messages(reader),
        [("moved".to_owned(), "Move".to_owned())]
    );
}

#[test]
fn a_message_of_an_event_hook_raises_no_further_event() {
    let mut broker = Broker::new();
    let (reader, events) = (subscriber(&mut broker, "reader", "#"), EventSet::default());
    let interest = HookInterest {
        events: events.with(EventKind::Delivered),
        ..HookInterest::default()
    };
    install(&mut broker, vec![plugin(interest, "")]);
    broker.publish(reader, "t", "x", Qos::AtMostOnce);
    let messages = broker.messages(reader);
    assert_eq!(messages.len(), 2);
    assert!(messages[1].1.contains(r#""event":"message.delivered""#));
}

#[test]
fn a_parked_packet_keeps_its_verdict_and_holds_up_only_its_own_connection() {
    for (verdict, expected) in [
        (Verdict::Pass, &["x", "Ca", "y"][..]),
        (Verdict::Drop, &["x", "y"]),
    ] {
        let (mut broker, first) = (Broker::new(), plugin(interest("t"), "a"));
        install(
            &mut broker,
            vec![Arc::clone(&first) as _, Arc::new(Remote(interest("t")))],
        );
        let reader = subscriber(&mut broker, "reader", "#");
        let [waiting, other] = ["waiting", "other"].map(|id| broker.client(Version::V5, id));
        broker.publish(waiting, "t", "C", Qos::ExactlyOnce);
        broker.publish(waiting, "u", "y", Qos::AtMostOnce);
        broker.publish(other, "u", "x", Qos::AtMostOnce);
        assert!(broker.is_paused(waiting));
        let is_request = |output: &&ControlOutput| matches!(output, ControlOutput::Hook { .. });
        assert_eq!(broker.control.iter().filter(is_request).count(), 1);
        // Also when the hooks are gone by then.
        install(&mut broker, Vec::new());
        let (shard, connection) = broker.location_of(waiting);
        let answer = ControlInput::Hooked {
            connection,
            verdict,
        };
        broker.control_input(shard, answer);
        assert_eq!(broker.payloads(reader), expected);
        assert_eq!(
            (acks(&mut broker, waiting).len(), first.counts().calls),
            (1, 1)
        );
    }
}
