//! Messages that reach a rule by a republish, `$delayed/` or the API: their budget, and full buffers.

use core::time::Duration;
use std::sync::Arc;

use regex::Regex;
use shard_engine::limits::{RULE_DEPTH_MAX, RULE_JOB_MESSAGES_MAX};
use shard_engine::{
    AdminQuery, AdminReply, BufferTarget, ControlInput, ControlOutput, ControlRequestId, Lineage,
    PublishRequest, RewriteAction, RewriteRule, RuleAction, RuleCount, RuleEffects, RuleEntry,
    RuleMode, RuleOptions, RuleReport, RuleRunner, RuleSet, Settings,
};
use shard_rules::Event;
use store_memory::Disk;
use wire_message::{Qos, Serial, TopicFilter, TopicName};
use wire_mqtt::{ReasonCode, Version};

use super::admin_queries::admin_query;
use super::harness::Broker;
use super::rules::{acks, buffer, install, republish, rule, subscriber};

/// A rule that writes `clean` to a buffer that is full, and that buffer.
fn blocked() -> (RuleEntry, BufferTarget) {
    let target = buffer(1000);
    target.level.add(0, 1000);
    let sql = r#"SELECT payload FROM "clean" WHERE payload != 'skip'"#;
    (
        rule("last", sql, [RuleAction::Buffer(target.clone())]),
        target,
    )
}

fn pass_seconds(broker: &mut Broker, seconds: u8) {
    for _ in 0..seconds {
        broker.advance(Duration::from_millis(1100));
    }
}

#[test]
fn a_full_buffer_at_the_end_of_a_chain_refuses_the_publish() {
    let (mut broker, (last, target)) = (Broker::new(), blocked());
    let clean = subscriber(&mut broker, "s", "clean", Qos::AtMostOnce);
    let step = |id, sql, to| rule(id, sql, [republish(to, "${payload}", "0")]);
    let first = step("first", r#"SELECT payload FROM "raw""#, "half");
    let second = step("second", r#"SELECT payload FROM "half""#, "clean");
    install(&mut broker, &[&first, &second, &last]);
    let publisher = broker.client(Version::V5, "p");
    let is_refused = |broker: &mut Broker, payload| {
        broker.publish(publisher, "raw", payload, Qos::AtLeastOnce);
        acks(broker, publisher) == [ReasonCode::QuotaExceeded]
    };
    assert!(is_refused(&mut broker, "refused"));
    assert!(!is_refused(&mut broker, "skip"));
    target.level.remove(0, 1000);
    assert!(!is_refused(&mut broker, "kept"));
    assert_eq!(broker.payloads(clean), ["skip", "kept"]);
    assert_eq!((target.level.entries(), target.level.dropped()), (1, 0));
    assert_eq!(first.counters.total(RuleCount::Passed), 2);
}

#[test]
fn a_full_buffer_behind_a_rewritten_topic_refuses_the_publish() {
    let rewrite = vec![RewriteRule {
        action: RewriteAction::All,
        source: TopicFilter::try_from("old").expect("valid"),
        pattern: Regex::new("old").expect("valid"),
        destination: "clean".into(),
    }];
    let settings = Settings {
        rewrite,
        ..Settings::default()
    };
    let (mut broker, (last, target)) = (Broker::with(settings, 1), blocked());
    let actions = [republish("old", "${payload}", "0")];
    let first = rule("first", r#"SELECT payload FROM "raw""#, actions);
    install(&mut broker, &[&first, &last]);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "raw", "refused", Qos::AtLeastOnce);
    assert_eq!(acks(&mut broker, publisher), [ReasonCode::QuotaExceeded]);
    target.level.remove(0, 1000);
    broker.publish(publisher, "raw", "kept", Qos::AtLeastOnce);
    assert_eq!((target.level.entries(), target.level.dropped()), (1, 0));
}

#[test]
fn a_full_buffer_refuses_a_message_of_the_api() {
    let (mut broker, (last, target)) = (Broker::new(), blocked());
    install(&mut broker, &[&last]);
    let requests = ["other", "clean", "other"].map(|topic| PublishRequest {
        topic: TopicName::try_from(topic).expect("valid"),
        payload: (*b"x").into(),
        properties: Box::default(),
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry_s: None,
        serial: Serial::new(1),
    });
    let reply = admin_query(&mut broker, 0, AdminQuery::Publish(requests.into()));
    assert_eq!(reply, AdminReply::BufferFull(1, "a".into()));
    assert_eq!((target.level.entries(), target.level.dropped()), (0, 0));
}

#[test]
fn delayed_messages_wait_for_a_full_buffer_in_order_and_hold_up_no_others() {
    let (last, target) = blocked();
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    install(&mut broker, &[&last]);
    let all = subscriber(&mut broker, "s", "#", Qos::AtMostOnce);
    let publisher = broker.client(Version::V5, "p");
    for (topic, payload) in [
        ("1/clean", "1"),
        ("1/clean", "2"),
        ("2/other", "x"),
        ("4/clean", "3"),
    ] {
        broker.publish(
            publisher,
            &format!("$delayed/{topic}"),
            payload,
            Qos::AtLeastOnce,
        );
    }
    pass_seconds(&mut broker, 3);
    assert_eq!(broker.payloads(all), ["x"]);
    assert_eq!(broker.engines[0].gauges().delayed, 3);
    target.level.remove(0, 1000);
    pass_seconds(&mut broker, 1);
    assert_eq!(broker.payloads(all), ["1", "2", "3"]);
    assert_eq!((target.level.entries(), target.level.dropped()), (3, 0));
}

#[test]
fn a_delayed_republish_keeps_its_rule_and_its_depth_and_is_removed_from_the_store() {
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    let out = subscriber(&mut broker, "s", "out", Qos::AtMostOnce);
    let step = |id, sql, to| rule(id, sql, [republish(to, "x", "1")]);
    let own = step("own", r#"SELECT * FROM "own""#, "$delayed/1/own");
    let there = step("there", r#"SELECT * FROM "there""#, "$delayed/1/back");
    let back = step("back", r#"SELECT * FROM "back""#, "$delayed/1/there");
    let author = rule(
        "who",
        r#"SELECT * FROM "own""#,
        [republish("out", "${clientid}", "0")],
    );
    install(&mut broker, &[&own, &there, &back, &author]);
    let publisher = broker.client(Version::V5, "p");
    for topic in ["own", "there"] {
        broker.publish(publisher, topic, "x", Qos::AtLeastOnce);
    }
    pass_seconds(&mut broker, RULE_DEPTH_MAX + 4);
    assert_eq!(broker.payloads(out), ["p", "own"]);
    let steps = [there, back].map(|it| it.counters.total(RuleCount::ActionSuccess));
    assert_eq!(steps, [u64::from(RULE_DEPTH_MAX / 2); 2]);
    let disk = broker.store.take().expect("there is one").crash();
    let broker = Broker::stored(Settings::default(), 1, disk);
    assert_eq!(broker.engines[0].gauges().delayed, 0);
}

/// Two rules that each answer a message of the other with 20, to the topics below `prefix`.
fn doubling(prefix: &str) -> [RuleEntry; 2] {
    [("a", "b"), ("b", "a")].map(|(from, to)| {
        let sql = format!(r#"FOREACH [1..20] DO item FROM "{from}""#);
        rule(from, &sql, [republish(&format!("{prefix}{to}"), "x", "0")])
    })
}

fn republished(rules: &[RuleEntry]) -> usize {
    let counts = rules
        .iter()
        .map(|it| it.counters.total(RuleCount::ActionSuccess));
    usize::try_from(counts.sum::<u64>()).expect("it is small")
}

#[test]
fn delayed_republishes_share_the_budget_of_their_root() {
    let (mut broker, rules) = (Broker::new(), doubling("$delayed/1/"));
    install(&mut broker, &rules.each_ref());
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "a", "x", Qos::AtLeastOnce);
    pass_seconds(&mut broker, 5);
    assert_eq!(broker.engines[0].gauges().delayed, 0);
    assert!((8000..=RULE_JOB_MESSAGES_MAX).contains(&republished(&rules)));
}

#[test]
fn deferred_rules_share_the_budget_of_their_root() {
    let (mut broker, rules) = (Broker::new(), doubling(""));
    let deferred = rules.clone().map(|rule| RuleEntry {
        mode: RuleMode::Deferred(buffer(1 << 30)),
        ..rule
    });
    install(&mut broker, &deferred.each_ref());
    let set = Arc::new(RuleSet::new(rules.to_vec(), RuleOptions::default()));
    let mut worker = RuleRunner::new(0, [0; 32]);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "a", "x", Qos::AtLeastOnce);
    while let Some(output) = broker.control.pop() {
        if let ControlOutput::Rule(RuleReport::Append(entry)) = output {
            let (lineage, columns) = Lineage::split(&entry.output).expect("a shard wrote it");
            let (number, mut effects) = (u32::from(&*entry.rule == "b"), RuleEffects::default());
            let event = Event::Recorded { columns };
            worker.run(&set, &[number], (&event, ""), lineage, &mut effects);
            broker.control_input(0, ControlInput::RuleEffects(ControlRequestId(1), effects));
            broker.settle();
            assert!(republished(&rules) <= RULE_JOB_MESSAGES_MAX);
        }
    }
    assert!(republished(&rules) > 8000);
}
