//! Rules on messages and events: what they see, what they republish, and what waits for them.

use core::ops::ControlFlow;
use core::time::Duration;
use std::sync::Arc;

use shard_engine::limits::{PRESSURED_STREAM_BYTES_MAX, RULE_DEPTH_MAX};
use shard_engine::{
    BufferTarget, ControlInput, ControlOutput, RuleAction, RuleCount, RuleCounters, RuleEntry,
    RuleMode, RuleOptions, RuleReport, RuleSet, Settings,
};
use shard_rules::{Republish, RepublishSettings, Rule};
use store_memory::Disk;
use store_model::{BufferKey, DiskPressure, Number, walk_buffer};
use wire_message::Qos;
use wire_mqtt::{Packet, Publish, ReasonCode, Version};

use super::acl::{denying, with_will};
use super::clients::{id, persistent, topic};
use super::harness::{Broker, Client};

pub(crate) fn rule(id: &str, sql: &str, actions: impl Into<Arc<[RuleAction]>>) -> RuleEntry {
    RuleEntry {
        id: id.into(),
        rule: Arc::new(Rule::compile(id, sql).expect("it is valid")),
        mode: RuleMode::Inline(actions.into()),
        counters: Arc::new(RuleCounters::new(4)),
        dead_letters: None,
    }
}

pub(crate) fn republish(topic: &str, payload: &str, qos: &str) -> RuleAction {
    let settings = RepublishSettings {
        topic,
        payload,
        qos,
        ..RepublishSettings::default()
    };
    let republish = Arc::new(Republish::compile(&settings).expect("it is valid"));
    RuleAction::Republish {
        republish,
        is_direct: false,
    }
}

pub(crate) fn buffer(bytes_max: u64) -> BufferTarget {
    BufferTarget {
        name: "a".into(),
        level: Arc::default(),
        bytes_max,
        refuses: true,
    }
}

fn set(rules: &[&RuleEntry]) -> Arc<RuleSet> {
    let entries = rules.iter().map(|rule| (*rule).clone()).collect();
    Arc::new(RuleSet::new(entries, RuleOptions::default()))
}

pub(crate) fn install(broker: &mut Broker, rules: &[&RuleEntry]) {
    let set = set(rules);
    for shard in 0..broker.engines.len() {
        broker.control_input(shard, ControlInput::Rules(Arc::clone(&set)));
    }
}

pub(crate) fn subscriber(broker: &mut Broker, id: &str, filter: &str, qos: Qos) -> Client {
    let client = broker.subscriber(id, filter, qos);
    broker.take(client);
    client
}

pub(crate) fn acks(broker: &mut Broker, client: Client) -> Vec<ReasonCode> {
    let mut reasons = Vec::new();
    broker.take_with(client, |packet| {
        if let Packet::Puback(ack) | Packet::Pubrec(ack) = packet {
            reasons.push(ack.reason);
        }
    });
    reasons
}

fn stored_entries(broker: &Broker) -> usize {
    let (image, mut count) = (broker.store.as_ref().expect("there is one").image(), 0);
    let walked = walk_buffer(
        image,
        BufferKey {
            action: "a",
            position: Number(0),
        },
        &mut |_, _| {
            count += 1;
            ControlFlow::Continue(())
        },
    );
    walked.expect("an image can be read");
    count
}

#[test]
fn a_rule_sees_each_message_once_whatever_path_its_topic_took_before() {
    for (shards, qos) in [
        (1, Qos::AtMostOnce),
        (1, Qos::AtLeastOnce),
        (3, Qos::AtMostOnce),
        (3, Qos::AtLeastOnce),
    ] {
        let mut broker = Broker::with(Settings::default(), shards);
        let direct = subscriber(&mut broker, "direct", "s/1", Qos::AtMostOnce);
        let alerts = subscriber(&mut broker, "alerts", "hot/#", Qos::AtMostOnce);
        let publisher = broker.client(Version::V311, "p");
        let publish = |broker: &mut Broker| {
            for payload in [r#"{"temp":41}"#, r#"{"temp":7}"#, "no JSON"] {
                broker.publish(publisher, "s/1", payload, qos);
            }
            assert_eq!(broker.payloads(direct).len(), 3);
            broker.messages(alerts)
        };
        assert_eq!(publish(&mut broker), []);
        let sql = r#"SELECT payload.temp AS t, clientid FROM "s/+", "s/#" WHERE t > 40"#;
        let hot = rule("hot", sql, [republish("hot/${clientid}", "${t}", "0")]);
        install(&mut broker, &[&hot]);
        for _ in 0..2 {
            assert_eq!(
                publish(&mut broker),
                [("hot/p".to_owned(), "41".to_owned())]
            );
        }
        for count in [
            RuleCount::Passed,
            RuleCount::NoResult,
            RuleCount::Exception,
            RuleCount::ActionSuccess,
        ] {
            assert_eq!(hot.counters.total(count), 2, "{count:?}");
        }
        let is_error = |output: &&ControlOutput| {
            matches!(output, ControlOutput::Rule(RuleReport::Error { .. }))
        };
        assert_eq!(broker.control.iter().filter(is_error).count(), 2);
        install(&mut broker, &[]);
        assert_eq!(publish(&mut broker), []);
    }
}

#[test]
fn wills_retained_and_delayed_messages_reach_rules_with_their_client() {
    let mut broker = Broker::with(Settings::default(), 2);
    let out = subscriber(&mut broker, "out", "out", Qos::AtMostOnce);
    let all = rule(
        "all",
        r#"SELECT * FROM "t/+""#,
        [republish("out", "${clientid} ${topic}", "0")],
    );
    install(&mut broker, &[&all]);
    let client = broker.connect(&with_will("c", "t/will"));
    broker.retain(client, "t/retained", "x");
    broker.publish(client, "$delayed/5/t/delayed", "x", Qos::AtMostOnce);
    assert_eq!(broker.payloads(out), ["c t/retained"]);
    broker.advance(Duration::from_secs(6));
    broker.drop_connection(client);
    assert_eq!(broker.payloads(out), ["c t/delayed", "c t/will"]);
}

#[test]
fn outputs_keep_their_order_and_hold_the_publisher_back_while_rings_are_full() {
    let mut broker = Broker::with(Settings::default(), 3);
    let name = (0..100)
        .map(|number| format!("s{number}"))
        .find(|name| broker.home(name) != broker.home("p"));
    let out = subscriber(
        &mut broker,
        &name.expect("there is one"),
        "out/+",
        Qos::AtMostOnce,
    );
    let each = rule(
        "each",
        r#"FOREACH payload.n FROM "t""#,
        [republish("out/${item}", "${item}", "0")],
    );
    install(&mut broker, &[&each]);
    let publisher = broker.client(Version::V5, "p");
    broker.publish(publisher, "t", r#"{"n":[1,2,3]}"#, Qos::AtLeastOnce);
    assert_eq!(acks(&mut broker, publisher).len(), 1);
    broker.set_room(0);
    broker.publish(publisher, "t", r#"{"n":[3,4,1]}"#, Qos::AtLeastOnce);
    broker.publish(publisher, "t", r#"{"n":[2]}"#, Qos::AtLeastOnce);
    assert!(broker.is_paused(publisher) && acks(&mut broker, publisher).is_empty());
    broker.set_room(1_000);
    assert_eq!(acks(&mut broker, publisher).len(), 2);
    assert_eq!(broker.payloads(out).concat(), "1233412");
}

#[test]
fn cycles_end_and_are_counted() {
    let mut broker = Broker::new();
    let own = rule(
        "own",
        r#"SELECT * FROM "own""#,
        [republish("own", "x", "0")],
    );
    let there = rule(
        "there",
        r#"SELECT * FROM "there""#,
        [republish("back", "x", "0")],
    );
    let back = rule(
        "back",
        r#"SELECT * FROM "back""#,
        [republish("there", "x", "0")],
    );
    install(&mut broker, &[&own, &there, &back]);
    let publisher = broker.client(Version::V5, "p");
    let counts = |rule: &RuleEntry| {
        [RuleCount::ActionSuccess, RuleCount::ActionDiscarded]
            .map(|count| rule.counters.total(count))
    };
    broker.publish(publisher, "own", "x", Qos::AtLeastOnce);
    assert_eq!(counts(&own), [1, 1]);
    broker.publish(publisher, "there", "x", Qos::AtLeastOnce);
    let half = u64::from(RULE_DEPTH_MAX / 2);
    assert_eq!([counts(&there), counts(&back)], [[half, 1], [half, 0]]);
    assert_eq!(acks(&mut broker, publisher).len(), 2);

    let everything = subscriber(&mut broker, "s", "#", Qos::AtMostOnce);
    let echo = rule(
        "echo",
        r#"SELECT * FROM "$events/message/delivered""#,
        [republish("echo", "${topic}", "0")],
    );
    install(&mut broker, &[&echo]);
    broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    assert_eq!(broker.payloads(everything), ["x", "t"]);
}

#[test]
fn an_acknowledgement_waits_until_the_outputs_are_durable() {
    for (shards, is_buffered) in [(1, false), (3, false), (1, true), (3, true)] {
        let action = if is_buffered {
            RuleAction::Buffer(buffer(1 << 20))
        } else {
            republish("out", "${payload}", "1")
        };
        let mut broker = Broker::stored(Settings::default(), shards, Disk::new());
        install(
            &mut broker,
            &[&rule("r", r#"SELECT payload FROM "t""#, [action])],
        );
        let offline = broker.connect(&persistent(Version::V5, "away"));
        broker.subscribe(offline, "out", Qos::AtLeastOnce);
        broker.drop_connection(offline);
        let publisher = broker.client(Version::V5, "p");
        broker.is_store_stalled = true;
        broker.publish(publisher, "t", "x", Qos::AtLeastOnce);
        assert_eq!(acks(&mut broker, publisher), []);
        broker.resume_store();
        assert_eq!(acks(&mut broker, publisher).len(), 1);
        let disk = broker.store.take().expect("there is one").crash();
        let mut broker = Broker::stored(Settings::default(), shards, disk);
        let back = broker.connect(&persistent(Version::V5, "away"));
        let found = (stored_entries(&broker), broker.payloads(back).len());
        assert_eq!(found, if is_buffered { (1, 0) } else { (0, 1) });
    }
}

/// A rule that fails unless the payload is JSON.
fn failing(dead_letter_bytes_max: u64) -> RuleEntry {
    RuleEntry {
        dead_letters: Some(BufferTarget {
            refuses: false,
            ..buffer(dead_letter_bytes_max)
        }),
        ..rule("r", r#"SELECT payload.n FROM "t""#, [])
    }
}

#[test]
fn an_acknowledgement_waits_until_the_dead_letter_is_durable() {
    let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
    install(&mut broker, &[&failing(1 << 20)]);
    let publisher = broker.client(Version::V5, "p");
    broker.is_store_stalled = true;
    broker.publish(publisher, "t", "{}", Qos::AtLeastOnce);
    assert_eq!(acks(&mut broker, publisher).len(), 1);
    broker.publish(publisher, "t", "{", Qos::AtLeastOnce);
    assert_eq!(acks(&mut broker, publisher), []);
    broker.resume_store();
    assert_eq!(acks(&mut broker, publisher).len(), 1);
    let disk = broker.store.take().expect("there is one").crash();
    let broker = Broker::stored(Settings::default(), 1, disk);
    assert_eq!(stored_entries(&broker), 1);
}

#[test]
fn dead_letters_without_room_are_counted_and_refuse_no_publisher() {
    for (bytes_max, pressure) in [
        (PRESSURED_STREAM_BYTES_MAX, DiskPressure::Normal),
        (1 << 30, DiskPressure::High),
        (1 << 30, DiskPressure::Exhausted),
    ] {
        let mut broker = Broker::stored(Settings::default(), 1, Disk::new());
        let rule = failing(bytes_max);
        let level = &rule.dead_letters.as_ref().expect("it has them").level;
        level.add(0, PRESSURED_STREAM_BYTES_MAX - 1);
        install(&mut broker, &[&rule]);
        let space = store_model::DiskSpace {
            pressure,
            room_bytes: 0,
            ..store_model::DiskSpace::UNLIMITED
        };
        broker.input(
            0,
            shard_engine::Input::Store(store_model::Event::Space(space)),
        );
        broker.settle();
        let publisher = broker.client(Version::V5, "p");
        for _ in 0..3 {
            broker.publish(publisher, "t", "{", Qos::AtLeastOnce);
        }
        let accepted = [ReasonCode::NoMatchingSubscribers; 3];
        assert_eq!(acks(&mut broker, publisher), accepted);
        assert_eq!((level.entries(), level.dropped()), (1, 2));
    }
}

#[test]
fn a_repeated_qos_2_message_is_seen_again_only_after_a_restart() {
    let seen = rule("seen", r#"SELECT payload FROM "t""#, []);
    let settings = || Settings {
        rules: set(&[&seen]),
        ..Settings::default()
    };
    let mut broker = Broker::stored(settings(), 1, Disk::new());
    let offline = broker.connect(&persistent(Version::V5, "away"));
    broker.subscribe(offline, "t", Qos::ExactlyOnce);
    broker.drop_connection(offline);
    let send = |broker: &mut Broker, dup| {
        let publisher = broker.connect(&persistent(Version::V5, "p"));
        let publish = Publish {
            qos: Qos::ExactlyOnce,
            packet_id: Some(id(1)),
            dup,
            ..Publish::new(topic("t"), b"x")
        };
        broker.send(publisher, &Packet::Publish(publish));
        assert_eq!(acks(broker, publisher), [ReasonCode::Success]);
        seen.counters.total(RuleCount::Passed)
    };
    assert_eq!([send(&mut broker, false), send(&mut broker, true)], [1, 1]);
    let disk = broker.store.take().expect("there is one").crash();
    let mut broker = Broker::stored(settings(), 1, disk);
    assert_eq!(send(&mut broker, true), 2);
    let back = broker.connect(&persistent(Version::V5, "away"));
    assert_eq!(broker.payloads(back), ["x"]);
}

#[test]
fn a_full_buffer_refuses_only_what_would_go_into_it() {
    let (mut broker, target) = (Broker::new(), buffer(1));
    let direct = subscriber(&mut broker, "direct", "t", Qos::AtMostOnce);
    let sql = r#"SELECT payload FROM "t" WHERE payload != 'skip'"#;
    install(
        &mut broker,
        &[&rule("r", sql, [RuleAction::Buffer(target.clone())])],
    );
    let publisher = broker.client(Version::V5, "p");
    for payload in ["first", "refused", "skip"] {
        broker.publish(publisher, "t", payload, Qos::AtLeastOnce);
    }
    assert_eq!(
        acks(&mut broker, publisher),
        [
            ReasonCode::Success,
            ReasonCode::QuotaExceeded,
            ReasonCode::Success
        ]
    );
    broker.publish(publisher, "t", "dropped", Qos::AtMostOnce);
    assert_eq!(broker.payloads(direct), ["first", "skip", "dropped"]);
    assert_eq!((target.level.entries(), target.level.dropped()), (1, 1));
}

#[test]
fn client_events_are_raised_in_order() {
    let mut broker = Broker::with(denying(&["secret"]), 1);
    let out = subscriber(&mut broker, "out", "out", Qos::AtMostOnce);
    let sql = r#"SELECT event, coalesce([result, reason, reason_code, from_clientid, topic, '-']) AS detail
                 FROM "$events/#" WHERE clientid = 'c'"#;
    install(
        &mut broker,
        &[&rule(
            "events",
            sql,
            [republish("out", "${event} ${detail}", "0")],
        )],
    );
    let client = broker.subscriber("c", "t", Qos::AtLeastOnce);
    broker.send(client, &Packet::Pingreq);
    broker.publish(client, "secret", "x", Qos::AtMostOnce);
    broker.publish(client, "nobody", "x", Qos::AtMostOnce);
    broker.publish(out, "t", "x", Qos::AtLeastOnce);
    let mut packet_id = None;
    broker.take_publishes(client, |publish| {
        packet_id = publish.packet_id;
    });
    broker.puback(client, packet_id.expect("it is delivered").value());
    broker.disconnect(client);
    let expected = [
        "client.check_authn_complete success",
        "client.connected -",
        "client.connack success",
        "client.check_authz_complete allow",
        "session.subscribed t",
        "client.ping -",
        "client.check_authz_complete deny",
        "message.dropped no_subscribers",
        "client.check_authz_complete allow",
        "message.delivered out",
        "message.acked out",
        "client.disconnected normal",
    ];
    assert_eq!(broker.payloads(out), expected);
}

#[test]
fn a_replaced_connection_ends_no_later_than_the_new_one_begins() {
    let mut broker = Broker::new();
    let out = subscriber(&mut broker, "out", "out", Qos::AtMostOnce);
    broker.client(Version::V5, "c");
    let sql = r#"SELECT coalesce(disconnected_at, connected_at) AS at
                 FROM "$events/client/connected", "$events/client/disconnected""#;
    install(
        &mut broker,
        &[&rule("r", sql, [republish("out", "${at}", "0")])],
    );
    let new = broker.open(0);
    broker.advance(Duration::from_secs(1));
    broker.send(new, &Packet::Connect(persistent(Version::V5, "c")));
    let times = broker.payloads(out);
    assert!(times.len() == 2 && times[0] == times[1], "{times:?}");
}

#[test]
fn a_message_has_one_id_and_its_publisher_in_the_events_of_other_shards() {
    let mut broker = Broker::with(Settings::default(), 3);
    let out = subscriber(&mut broker, "out", "out", Qos::AtMostOnce);
    let sql = r#"SELECT id, coalesce(from_clientid, clientid) AS who FROM "t", "$events/message_delivered" WHERE topic = 't'"#;
    install(
        &mut broker,
        &[&rule("ids", sql, [republish("out", "${who} ${id}", "0")])],
    );
    let name = (0..100)
        .map(|number| format!("s{number}"))
        .find(|name| broker.home(name) != broker.home("p"));
    subscriber(
        &mut broker,
        &name.expect("there is one"),
        "t",
        Qos::AtMostOnce,
    );
    let publisher = broker.client(Version::V5, "p");
    for _ in 0..2 {
        broker.publish(publisher, "t", "x", Qos::AtMostOnce);
    }
    let seen = broker.payloads(out);
    assert!(seen.len() == 4 && seen[0].starts_with("p "), "{seen:?}");
    assert!(
        seen[0] == seen[1] && seen[1] != seen[2] && seen[2] == seen[3],
        "{seen:?}"
    );
}

#[test]
fn a_delivery_that_a_full_queue_drops_raises_an_event() {
    let mut settings = Settings::default();
    settings.mqtt.queue.messages_max = 1;
    settings.listeners[0].durability = shard_engine::Durability::Memory;
    let mut broker = Broker::with(settings, 1);
    let out = subscriber(&mut broker, "out", "out", Qos::AtMostOnce);
    let offline = broker.connect(&persistent(Version::V5, "away"));
    broker.subscribe(offline, "t", Qos::AtLeastOnce);
    broker.drop_connection(offline);
    let action = republish("out", "${clientid} ${payload} ${reason}", "0");
    install(
        &mut broker,
        &[&rule(
            "r",
            r#"SELECT * FROM "$events/delivery_dropped""#,
            [action],
        )],
    );
    for payload in ["old", "new"] {
        broker.publish(out, "t", payload, Qos::AtLeastOnce);
    }
    assert_eq!(broker.payloads(out), ["away old queue_full"]);
}
