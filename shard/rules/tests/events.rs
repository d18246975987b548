//! `FROM`, and the columns of events.

use core::num::NonZero;

use serde_json::{Value, json};
use shard_rules::{Client, Connection, Delivery, Event, EventKind, Message, Rule};
use wire_message::{Qos, TopicFilter, TopicRef};
use wire_mqtt::{
    ConnectProperties, DisconnectProperties, PayloadFormat, PublishProperties, ReasonProperties,
    SubscribeProperties, UserProperties,
};

use crate::fixture::{CLIENT, message, on_event, publish, rule};

const USER: UserProperties<'_> = UserProperties::new(&[("k", "1"), ("j", "2"), ("k", "3")]);

fn kinds(from: &str) -> Vec<EventKind> {
    let rule = rule(&format!("SELECT * FROM '{from}'"));
    rule.inputs().events().kinds().collect()
}

fn columns(event: &Event<'_>) -> Value {
    let json = on_event("SELECT * FROM '#', '$events/#', '$bridges/a:b'", event);
    serde_json::from_str(&json.unwrap()).unwrap()
}

/// `named`, and what [`USER`] becomes.
fn with_user(mut named: Value) -> Value {
    named["User-Property"] = json!({"j": "2", "k": "3"});
    let pairs = USER
        .iter()
        .map(|(key, value)| json!({"key": key, "value": value}));
    named["User-Property-Pairs"] = pairs.collect();
    named
}

#[test]
fn from_is_sorted_into_topics_events_and_sources() {
    let rule = rule(
        "SELECT * FROM 'a/+', '$events/client_connected', '$bridges/mqtt:up', 'a/+', '$SYS/#'",
    );
    let inputs = rule.inputs();
    let topics: Vec<_> = inputs.topics().iter().map(TopicFilter::as_str).collect();
    assert_eq!(topics, ["a/+", "$SYS/#"]);
    assert_eq!(inputs.sources(), ["mqtt:up"]);
    assert_eq!(inputs.items().len(), 5);
    let kinds: Vec<_> = inputs.events().kinds().collect();
    assert_eq!(
        kinds,
        [EventKind::Publish, EventKind::Connected, EventKind::Source]
    );
    let matches = |topic| inputs.matches(TopicRef::new(topic).unwrap());
    assert_eq!([matches("a/1"), matches("a/1/2")], [true, false]);
}

#[test]
fn an_invalid_filter_is_refused_at_its_position() {
    for filter in ["", "a/#/b", "a+", "$events/nothing/#"] {
        let error = Rule::compile("r1", &format!("SELECT * FROM 't', '{filter}'")).unwrap_err();
        assert_eq!(error.column, 20, "{error}");
    }
}

#[test]
fn seventeen_events_have_a_current_name_and_thirteen_an_old_one() {
    let count = |at| {
        EventKind::ALL
            .iter()
            .filter(|kind| kind.topics().len() > at)
            .count()
    };
    assert_eq!((count(0), count(1)), (17, 13));
    for &kind in EventKind::ALL {
        for topic in kind.topics() {
            assert_eq!(kinds(topic), [kind]);
        }
    }
}

#[test]
fn wildcards_match_the_current_names_of_events() {
    assert_eq!(kinds("$events/#").len(), 17);
    let session = [EventKind::Subscribed, EventKind::Unsubscribed];
    assert_eq!(kinds("$events/session/+"), session);
    assert_eq!(kinds("#"), [EventKind::Publish]);
}

#[test]
fn each_event_fills_exactly_the_columns_that_it_lists() {
    for &kind in EventKind::ALL {
        // The sample source is MQTT, which has none of the columns of Kafka and Redis.
        let all = columns(&Event::Simulated {
            kind,
            columns: br#"{"key": "", "value": "", "partition": 0, "offset": 0, "ts": 0,
                "ts_type": "", "stream": "", "entry_id": "", "fields": {}}"#,
        });
        let mut names: Vec<_> = all.as_object().unwrap().keys().collect();
        names.sort();
        assert_eq!(names, kind.column_names().collect::<Vec<_>>(), "{kind:?}");
        assert!(kind == EventKind::Source || all["event"] == kind.name());
    }
}

#[test]
fn a_source_has_the_columns_of_its_type() {
    let source = |source, columns| Event::Source {
        source,
        id: 1,
        payload: b"\xff",
        properties: &[],
        columns,
    };
    let expected = json!({
        "event": "$bridges/redis:r", "node": "skein@127.0.0.1", "metadata": {"rule_id": "r1"},
        "timestamp": 1_704_067_200_000_i64, "message_received_at": 1_704_067_200_000_i64,
        "id": format!("{:032}", 1), "payload": "\u{fffd}", "fields": {"a": "1"},
    });
    assert_eq!(
        columns(&source("redis:r", &[("fields", r#"{"a":"1"}"#)])),
        expected
    );
    let value = |given| {
        let sql = "SELECT bin2hexstr(value) AS v FROM '$bridges/kafka_consumer:k'";
        on_event(sql, &source("kafka_consumer:k", given)).unwrap()
    };
    assert_eq!(value(&[]), r#"{"v":"FF"}"#);
    assert_eq!(value(&[("value", r#""a""#)]), r#"{"v":"61"}"#);
}

#[test]
fn the_properties_of_a_message_are_read_as_the_codec_forwards_them() {
    let properties = PublishProperties {
        payload_format: Some(PayloadFormat::Text),
        response_topic: Some(TopicRef::new("reply").unwrap()),
        correlation_data: Some(b"17"),
        content_type: Some("text/plain"),
        user_properties: USER,
        ..PublishProperties::default()
    };
    let mut buffer = Vec::new();
    let encoded = properties.forward(&mut buffer);
    let all = |properties| {
        columns(&publish(&Message {
            properties,
            expiry_interval_s: Some(30),
            retain: true,
            ..message(b"")
        }))
    };
    let named = json!({
        "Payload-Format-Indicator": 1, "Response-Topic": "reply", "Correlation-Data": "17",
        "Content-Type": "text/plain", "Message-Expiry-Interval": 30,
    });
    assert_eq!(all(encoded)["pub_props"], with_user(named));
    for length in 0..encoded.len() {
        assert_eq!(
            all(&encoded[..length])["flags"],
            json!({"dup": false, "retain": true})
        );
    }
}

#[test]
fn a_connection_shows_its_settings_but_no_authentication_data() {
    let client = Client {
        peer: Some("[::ffff:192.0.2.7]:4000".parse().unwrap()),
        attributes: &[("tier", "gold")],
        ..CLIENT
    };
    let properties = ConnectProperties {
        session_expiry_interval_s: Some(90),
        receive_maximum: NonZero::new(7),
        request_problem_information: Some(true),
        authentication_method: Some("SCRAM"),
        authentication_data: Some(b"secret"),
        user_properties: USER,
        ..ConnectProperties::default()
    };
    let connection = &Connection {
        client: &client,
        local: Some("[2001:db8::1]:1883".parse().unwrap()),
        protocol_name: "MQTT",
        protocol_version: 5,
        keep_alive_s: 30,
        clean_start: true,
        session_expiry_s: 90,
        receive_maximum: 7,
        is_bridge: false,
        mountpoint: None,
        connected_at_ms: 5,
        properties: Some(&properties),
    };
    let expected = json!({
        "event": "client.connected", "node": "skein@127.0.0.1", "metadata": {"rule_id": "r1"},
        "timestamp": 1_704_067_200_000_i64, "clientid": "c1", "username": "u1",
        "peername": "192.0.2.7:4000", "sockname": "2001:db8::1:1883", "proto_name": "MQTT",
        "proto_ver": 5, "keepalive": 30, "clean_start": true, "expiry_interval": 90,
        "receive_maximum": 7, "is_bridge": false, "connected_at": 5,
        "client_attrs": {"tier": "gold"},
        "conn_props": with_user(json!({
            "Session-Expiry-Interval": 90, "Receive-Maximum": 7,
            "Request-Problem-Information": 1, "Authentication-Method": "SCRAM",
        })),
    });
    assert_eq!(columns(&Event::Connected(connection)), expected);

    let disconnected = columns(&Event::Disconnected {
        connection,
        reason: "normal",
        properties: Some(&DisconnectProperties {
            reason_string: Some("bye"),
            user_properties: USER,
            ..DisconnectProperties::default()
        }),
    });
    assert_eq!(
        disconnected["disconn_props"],
        with_user(json!({"Reason-String": "bye"}))
    );
}

#[test]
fn acknowledgements_and_subscriptions_show_their_properties() {
    let (client, message, topic, qos) = (&CLIENT, &message(b""), "t/#", Qos::ExactlyOnce);
    let acked = columns(&Event::Acked {
        delivery: Delivery {
            publisher: &Client::default(),
            client,
            message,
        },
        properties: Some(&ReasonProperties {
            reason_string: Some("ok"),
            user_properties: USER,
        }),
    });
    assert_eq!(
        acked["puback_props"],
        with_user(json!({"Reason-String": "ok"}))
    );
    assert_eq!(acked.get("from_username"), None);
    let properties = Some(&SubscribeProperties {
        subscription_id: Some(4),
        user_properties: USER,
    });
    let subscribed = columns(&Event::Subscribed {
        client,
        topic,
        qos,
        properties,
    });
    assert_eq!(
        subscribed["sub_props"],
        with_user(json!({"Subscription-Identifier": 4}))
    );
    let unsubscribed = columns(&Event::Unsubscribed {
        client,
        topic,
        qos,
        properties: USER,
    });
    assert_eq!(unsubscribed["unsub_props"], with_user(json!({})));
    assert_eq!(
        (&unsubscribed["topic"], &unsubscribed["qos"]),
        (&json!("t/#"), &json!(2))
    );
}
