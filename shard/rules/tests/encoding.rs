//! Encoded outputs and recorded events.

use proptest::prelude::*;
use shard_rules::{
    Environment, Event, EventKind, Message, Republish, RepublishSettings, Rule, Template,
};

use crate::fixture::{message, on_event, publish, rule, scratch};

const EVERY_TYPE: &str = "SELECT payload AS bytes, -2 AS i, 2.0 AS f, \
    [missing, json_decode('null'), true, false, 170141183460469231731687303715884105727] AS list, \
    'v' AS map.k FROM '#'";

/// The output of [`EVERY_TYPE`] in version 1, which buffers on disk hold.
const VERSION_1: &[u8] = b"\x01\x07\x26\0\x01k\0\x01v\x08\x05\
    \x05bytes\x06\x02\xff\0\
    \x01f\x05\0\0\0\0\0\0\0\x40\
    \x01i\x04\x03\
    \x04list\x07\x05\0\x01\x03\x02\x04\xfe\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\
    \xff\xff\xff\x03\
    \x03map\x08\x01\x01k\x06\x01v";

/// It has one user property.
const ORIGINAL: Message<'_> = Message {
    properties: b"\x26\0\x01k\0\x01v",
    ..message(b"\xff\0")
};

/// A payload format, a content type, binary correlation data, a user property, and an expiry of 60 s.
const PROPERTIES: &[u8] = b"\x01\x01\x03\0\x01c\x09\0\x02\xff\0\x26\0\x01k\0\x01v\x02\0\0\0\x3c";

/// [`PROPERTIES`] without the expiry interval.
const FORWARDED: &[u8] = PROPERTIES.split_at(PROPERTIES.len() - 5).0;

/// [`VERSION_1`] with [`PROPERTIES`], as it is written since 0.3.0.
fn with_all_properties() -> Vec<u8> {
    [b"\x01\x17", PROPERTIES, &VERSION_1[9..]].concat()
}

const fn source(properties: &[u8]) -> Event<'_> {
    Event::Source {
        source: "mqtt:m",
        id: 1,
        payload: ORIGINAL.payload,
        properties,
        columns: &[],
    }
}

fn republish(payload: &str, mqtt_properties: &[(&str, &str)]) -> Republish {
    let settings = RepublishSettings {
        topic: "t",
        payload,
        mqtt_properties,
        ..RepublishSettings::default()
    };
    Republish::compile(&settings).unwrap()
}

fn recorded(event: &Event<'_>) -> Vec<u8> {
    let (mut scratch, environment) = (scratch(), Environment::default());
    let mut evaluation = scratch.begin(event, &environment);
    evaluation.record().unwrap().to_vec()
}

fn encoded(event: &Event<'_>) -> Vec<u8> {
    let (mut scratch, environment, rule) = (scratch(), Environment::default(), rule(EVERY_TYPE));
    let mut evaluation = scratch.begin(event, &environment);
    let output = evaluation.run(&rule).unwrap().next().unwrap();
    output.encode().unwrap().to_vec()
}

#[test]
fn an_output_is_encoded_as_version_1() {
    assert_eq!(encoded(&publish(&ORIGINAL)), VERSION_1);
    let columns = &recorded(&publish(&ORIGINAL));
    assert_eq!(encoded(&Event::Recorded { columns }), VERSION_1);
}

#[test]
fn all_properties_of_a_message_and_of_a_source_are_kept() {
    let message = Message {
        properties: FORWARDED,
        expiry_interval_s: Some(60),
        ..ORIGINAL
    };
    for event in [publish(&message), source(PROPERTIES)] {
        assert_eq!(encoded(&event), with_all_properties());
        let columns = &recorded(&event);
        assert_eq!(encoded(&Event::Recorded { columns }), with_all_properties());
    }
}

#[test]
fn forwarding_copies_the_properties_that_have_no_template() {
    let (mut scratch, environment) = (scratch(), Environment::default());
    let stored = with_all_properties();
    let output = scratch.restore(&stored, &environment).unwrap();
    let properties = |action: Republish| {
        let message = action
            .render(&output)
            .map(|it| (it.properties.to_vec(), it.expiry_interval_s));
        message.unwrap()
    };
    assert_eq!(properties(republish("text", &[])), (Vec::new(), None));
    assert_eq!(
        properties(republish("text", &[]).forwarding()),
        (FORWARDED.to_vec(), Some(60))
    );
    // The payload is not text, so the indicator goes too.
    let templates = [
        ("Content-Type", "${none}"),
        ("Message-Expiry-Interval", "5"),
    ];
    let changed = properties(republish("${bytes}", &templates).forwarding());
    assert_eq!(changed, (FORWARDED[6..].to_vec(), Some(5)));
}

#[test]
fn the_message_of_a_source_is_republished_with_its_properties() {
    let (mut scratch, environment, rule) = (scratch(), Environment::default(), rule(EVERY_TYPE));
    let (event, action) = (source(PROPERTIES), republish("text", &[]));
    let mut evaluation = scratch.begin(&event, &environment);
    let output = evaluation.run(&rule).unwrap().next().unwrap();
    let message = action.render(&output).unwrap();
    assert_eq!(
        (message.properties, message.expiry_interval_s),
        (FORWARDED, Some(60))
    );
    let sql = "SELECT bin2hexstr(pub_props.'Correlation-Data') AS c, \
        pub_props.'Message-Expiry-Interval' AS e FROM '$bridges/mqtt:m'";
    assert_eq!(on_event(sql, &event).unwrap(), r#"{"c":"FF00","e":60}"#);
}

#[test]
fn version_1_is_restored_exactly_and_with_its_user_properties() {
    let (mut scratch, environment) = (scratch(), Environment::default());
    let output = scratch.restore(VERSION_1, &environment).unwrap();
    assert_eq!(output.encode().unwrap(), VERSION_1);
    let template = Template::compile("${i} ${f} ${list[1]} ${list[2]} ${map.k}").unwrap();
    assert_eq!(
        template.render(&output).unwrap(),
        b"-2 2.0 undefined null v"
    );
    let action = Republish::compile(&RepublishSettings {
        topic: "t",
        payload: "${bytes}",
        user_properties: "${pub_props.'User-Property'}",
        ..RepublishSettings::default()
    })
    .unwrap();
    let message = action.render(&output).unwrap();
    assert_eq!(message.payload, b"\xff\0");
    assert_eq!(message.properties, b"\x26\0\x01k\0\x01v");
}

#[test]
fn an_event_is_recorded_as_version_1() {
    let columns: &[u8] = b"\x01\0\x89\x02\
        \x0cclient_attrs\x02\x08\0\x08clientid\x04\x06\x02c1\x05event\x11\x06\x0fmessage.publish\
        \x05flags\x0f\x08\x02\x03dup\x02\x06retain\x02\
        \x02id\x22\x06\x20000000000000000000000000000000AB\
        \x04node\x11\x06\x0fskein@127.0.0.1\x08peerhost\x01\0\x08peername\x01\0\
        \x09pub_props\x12\x08\x01\x0dUser-Property\x08\0\x13publish_received_at\x03\x04\xd0\x0f\
        \x03qos\x02\x04\x02\x09timestamp\x07\x04\x80\xd0\x8f\xa5\x98\x63\
        \x05topic\x07\x06\x05s/1/x\x08username\x04\x06\x02u1\0[7]";
    let actual = recorded(&publish(&message(b"[7]")));
    assert_eq!(
        actual.escape_ascii().to_string(),
        columns.escape_ascii().to_string()
    );
    let selected = on_event(
        "SELECT payload[1] AS n, qos FROM '#'",
        &Event::Recorded { columns },
    );
    assert_eq!(selected.unwrap(), r#"{"n":7,"qos":1}"#);
}

#[test]
fn the_kinds_of_recorded_events_keep_their_numbers() {
    let version_1 = "Publish Delivered Acked Dropped DeliveryDropped Connected Disconnected \
        Connack Ping Authentication Authorization Subscribed Unsubscribed ValidationFailed \
        TransformationFailed AlarmActivated AlarmDeactivated Source Audit";
    for (number, name) in (0..).zip(version_1.split(' ')) {
        let columns = &[1, number];
        assert_eq!(format!("{:?}", Event::Recorded { columns }.kind()), name);
    }
}

#[test]
fn malformed_outputs_are_refused() {
    let (mut scratch, environment) = (scratch(), Environment::default());
    let deep = [b"\x01\0\x08\x01\0", &b"\x07\x01".repeat(100_000)[..]].concat();
    let malformed: [&[u8]; 7] = [
        b"\x02\0\x08\0",
        b"\x01\0\x01",
        b"\x01\0\x08\0\0",
        b"\x01\0\x08\xff\xff\xff\xff\x0f",
        b"\x01\0\x08\x02\x01b\0\x01a\0",
        b"\x01\0\x08\x01\0\x05\0\0\0\0\0\0\xf0\x7f",
        &deep,
    ];
    let truncated = (0..VERSION_1.len()).map(|length| &VERSION_1[..length]);
    for bytes in truncated.chain(malformed) {
        assert!(scratch.restore(bytes, &environment).is_err(), "{bytes:?}");
    }
}

#[test]
fn a_recorded_event_gives_the_same_outputs() {
    let all = "SELECT *, payload('msg') AS m FROM '#', '$events/#', '$bridges/a:b'";
    let columns = b"{}";
    let simulated = EventKind::ALL.iter();
    let simulated = simulated.map(|&kind| Event::Simulated { kind, columns });
    let json = message(br#"{"msg": 1.5}"#);
    for event in simulated.chain([publish(&json), publish(&ORIGINAL)]) {
        let columns = &recorded(&event);
        let copy = Event::Recorded { columns };
        assert_eq!(copy.kind(), event.kind());
        assert_eq!(
            on_event(all, &copy).unwrap(),
            on_event(all, &event).unwrap()
        );
    }
}

#[test]
fn a_payload_beyond_the_budget_is_recorded() {
    let payload = vec![0; 20 << 20];
    let columns = &recorded(&publish(&message(&payload)));
    let topic = on_event("SELECT topic FROM '#'", &Event::Recorded { columns });
    assert_eq!(topic.unwrap(), r#"{"topic":"s/1/x"}"#);
}

#[test]
fn each_kind_of_event_has_a_sample_and_an_example() {
    for &kind in EventKind::ALL {
        let sample: serde_json::Value = serde_json::from_str(&kind.sample_json()).unwrap();
        let has = |name| sample.get(name).is_some() || name == "metadata";
        let is_complete = kind.column_names().all(has);
        assert!(
            is_complete || kind == EventKind::Source && has("topic"),
            "{sample}"
        );
        assert!(rule(&kind.example()).inputs().events().contains(kind));
    }
    let expected = "A client connected.";
    assert_eq!(EventKind::Connected.description(), expected);
}

#[test]
fn a_rule_tells_which_formats_it_uses() {
    let needs = |rule: Rule| {
        let schemas = rule.schemas().join(" ");
        (rule.needs_worker(), rule.uses_sparkplug(), schemas)
    };
    let plain = rule("SELECT spb_zip_kvs(payload) FROM '#'");
    assert_eq!(needs(plain), (false, false, String::new()));
    let all = rule(
        "FOREACH jq(topic, schema_decode('b', payload)) DO schema_encode('a', item) AS x, \
         schema_check(topic, 1) AS y INCASE schema_check('b', spb_decode(item)) FROM '#'",
    );
    assert_eq!(needs(all), (true, true, "b a".to_owned()));
}

proptest! {
    #[test]
    fn a_changed_byte_gives_an_error_or_a_usable_value(at: usize, byte: u8) {
        let changed = |mut bytes: Vec<u8>| {
            let at = at % bytes.len();
            bytes[at] = byte;
            bytes
        };
        let (mut scratch, environment) = (scratch(), Environment::default());
        if let Ok(output) = scratch.restore(&changed(VERSION_1.to_vec()), &environment) {
            prop_assert!(output.to_json().is_ok());
        }
        let columns = &changed(recorded(&publish(&ORIGINAL)));
        if let Ok(json) = on_event("SELECT * FROM '#'", &Event::Recorded { columns }) {
            prop_assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok());
        }
    }
}
