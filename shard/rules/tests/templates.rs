//! Templates, and the messages that republish makes with them.

use shard_rules::{
    Environment, EvalError, Event, EventKind, Message, Output, Republish, RepublishSettings,
    Republished, Template,
};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{PayloadFormat, PublishProperties, UserProperties};

use crate::fixture::{message, publish, rule, scratch};

const PAYLOAD: &str = r#"{"a":{"b":[1,2.0]},"x-y":"z","p.q":null}"#;
const ORIGINAL: &[(&str, &str)] = &[("k", "1"), ("k", "2")];

fn encode(properties: &PublishProperties<'_>) -> Vec<u8> {
    properties.forward(&mut Vec::new()).to_vec()
}

fn user_properties(pairs: &[(&str, &str)]) -> Vec<u8> {
    encode(&PublishProperties {
        user_properties: UserProperties::new(pairs),
        ..PublishProperties::default()
    })
}

fn with_output(fields: &str, check: impl FnOnce(Output<'_>)) {
    let properties = encode(&PublishProperties {
        content_type: Some("original"),
        user_properties: UserProperties::new(ORIGINAL),
        ..PublishProperties::default()
    });
    let message = Message {
        properties: &properties,
        ..message(PAYLOAD.as_bytes())
    };
    let rule = rule(&format!("SELECT {fields} FROM '#'"));
    let (event, environment, mut scratch) = (publish(&message), Environment::default(), scratch());
    let mut evaluation = scratch.begin(&event, &environment);
    check(evaluation.run(&rule).unwrap().next().unwrap());
}

fn republish(
    fields: &str,
    settings: &RepublishSettings<'_>,
    check: impl FnOnce(Result<Republished<'_>, EvalError>),
) {
    let action = Republish::compile(settings).unwrap();
    with_output(fields, |output| check(action.render(&output)));
}

fn settings() -> RepublishSettings<'static> {
    RepublishSettings {
        topic: "out",
        ..RepublishSettings::default()
    }
}

#[test]
fn placeholders_show_the_output() {
    let cases: [(&str, &str, &[u8]); 11] = [
        ("qos", "", b""),
        ("qos", "$5 {qos} ${$}{qos}", b"$5 {qos} ${qos}"),
        ("qos, topic", "${topic}:${.qos}", b"s/1/x:1"),
        ("qos", "${clientid}", b"undefined"),
        ("qos, topic", "${.}", br#"{"qos":1,"topic":"s/1/x"}"#),
        ("payload", "${payload}", PAYLOAD.as_bytes()),
        (
            "payload",
            "${payload.a} ${payload.a.b[-1]}",
            br#"{"b":[1,2.0]} 2.0"#,
        ),
        (
            "payload",
            "${payload.x-y} ${payload.'p.q'} ${\"payload\".c}",
            b"z null undefined",
        ),
        ("topic", "${topic.a}", b"undefined"),
        ("hexstr2bin('00FF') AS b", "<${b}>", b"<\x00\xff>"),
        (
            "1 = 1 AS a, 0.1 + 0.2 AS b",
            "${a} ${b}",
            b"true 0.30000000000000004",
        ),
    ];
    for (fields, source, expected) in cases {
        let template = Template::compile(source).unwrap();
        with_output(fields, |output| {
            assert_eq!(template.render(&output), Ok(expected), "{source}");
        });
    }
}

#[test]
fn a_malformed_placeholder_is_refused_at_its_position() {
    let cases = [
        ("a ${b", "line 1, column 6: expected `.`, `[` or `}`"),
        ("\n${}", "line 2, column 3: expected a key"),
        ("${a..b}", "line 1, column 5: expected a key"),
        ("${a b}", "line 1, column 4: expected `.`, `[` or `}`"),
        ("${a[x]}", "line 1, column 5: expected an integer"),
        ("${a.'b}", "line 1, column 5: expected a closing quote"),
    ];
    for (source, expected) in cases {
        assert_eq!(Template::compile(source).unwrap_err().to_string(), expected);
    }
}

#[test]
fn republish_takes_its_defaults_from_the_output() {
    let expected = Republished {
        topic: TopicRef::new("out").unwrap(),
        payload: PAYLOAD.as_bytes(),
        qos: Qos::AtLeastOnce,
        retain: true,
        properties: &user_properties(&[("n", "5")]),
        expiry_interval_s: None,
    };
    let fields = "*, true AS retain, 5 AS user_properties.n";
    republish(fields, &settings(), |message| {
        assert_eq!(message, Ok(expected));
    });
    let expected = Republished {
        payload: b"undefined",
        retain: false,
        properties: b"",
        ..expected
    };
    republish("topic", &settings(), |message| {
        assert_eq!(message, Ok(expected));
    });
}

#[test]
fn an_undefined_qos_is_that_of_the_input() {
    let action = Republish::compile(&settings()).unwrap();
    let qos_of = |sql: &str, event: &Event<'_>| {
        let (rule, environment, mut scratch) = (rule(sql), Environment::default(), scratch());
        let mut evaluation = scratch.begin(event, &environment);
        let output = evaluation.run(&rule).unwrap().next().unwrap();
        action.render(&output).unwrap().qos
    };
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let message = Message {
            qos,
            ..message(b"")
        };
        assert_eq!(qos_of("SELECT topic FROM '#'", &publish(&message)), qos);
        assert_eq!(
            qos_of("SELECT 0 AS qos FROM '#'", &publish(&message)),
            Qos::AtMostOnce
        );
    }
    let source = |source, columns| Event::Source {
        source,
        id: 1,
        payload: b"",
        properties: &[],
        columns,
    };
    let mqtt = source("mqtt:s", &[("qos", "2")]);
    assert_eq!(
        qos_of("SELECT id FROM \"$bridges/mqtt:s\"", &mqtt),
        Qos::ExactlyOnce
    );
    let kafka = source("kafka:s", &[]);
    assert_eq!(
        qos_of("SELECT id FROM \"$bridges/kafka:s\"", &kafka),
        Qos::AtLeastOnce
    );
    let subscribed = Event::Simulated {
        kind: EventKind::Subscribed,
        columns: b"{}",
    };
    let sql = "SELECT topic FROM \"$events/session/subscribed\"";
    assert_eq!(qos_of(sql, &subscribed), Qos::AtMostOnce);
}

#[test]
fn republish_renders_every_setting() {
    let settings = RepublishSettings {
        topic: "out/${clientid}",
        qos: "2",
        retain: "true",
        payload: "",
        user_properties: "${pub_props.'User-Property'}",
        mqtt_properties: &[
            ("Payload-Format-Indicator", "1"),
            ("Response-Topic", "re/${clientid}"),
            ("Correlation-Data", "${n}"),
            ("Content-Type", "${missing}"),
            ("Message-Expiry-Interval", "${n}"),
        ],
    };
    let expected = Republished {
        topic: TopicRef::new("out/c1").unwrap(),
        payload: br#"{"clientid":"c1","n":60}"#,
        qos: Qos::ExactlyOnce,
        retain: true,
        properties: &encode(&PublishProperties {
            payload_format: Some(PayloadFormat::Text),
            response_topic: Some(TopicRef::new("re/c1").unwrap()),
            correlation_data: Some(b"60"),
            user_properties: UserProperties::new(ORIGINAL),
            ..PublishProperties::default()
        }),
        expiry_interval_s: Some(60),
    };
    republish("clientid, 60 AS n", &settings, |message| {
        assert_eq!(message, Ok(expected));
    });
}

#[test]
fn user_properties_can_be_pairs_or_json_text() {
    let cases = [
        (
            "pub_props.'User-Property-Pairs' AS user_properties",
            ORIGINAL,
        ),
        (
            r#"'{"b":"2","a":1}' AS user_properties"#,
            &[("a", "1"), ("b", "2")],
        ),
    ];
    for (fields, pairs) in cases {
        let expected = user_properties(pairs);
        republish(fields, &settings(), |message| {
            assert_eq!(message.unwrap().properties, expected);
        });
    }
}

#[test]
fn republish_makes_no_message_that_mqtt_forbids() {
    let settings = RepublishSettings {
        topic: "${topic}",
        mqtt_properties: &[
            ("Response-Topic", "${reply}"),
            ("Correlation-Data", "${data}"),
        ],
        ..settings()
    };
    let cases = [
        (
            "'a/+' AS topic",
            "republish: topic name contains a wildcard character",
        ),
        ("'' AS topic", "republish: topic name is empty"),
        ("3 AS qos", "qos: expected 0, 1 or 2"),
        ("'yes' AS retain", "retain: expected true or false"),
        ("'#' AS reply", "Response-Topic: not a topic name"),
        (
            "pad('', 65536) AS data",
            "Correlation-Data: longer than 65535 bytes",
        ),
        (
            "hexstr2bin('00') AS user_properties.a",
            "User-Property: not a valid MQTT string",
        ),
        (
            "1 AS user_properties",
            "user_properties: expected a map, or an array of maps with `key` and `value`",
        ),
    ];
    for (fields, expected) in cases {
        republish(fields, &settings, |message| {
            assert_eq!(message.unwrap_err().to_string(), expected);
        });
    }
}

#[test]
fn bad_settings_are_refused_when_they_are_compiled() {
    let refusal = |change: fn(&mut RepublishSettings<'static>)| {
        let mut settings = settings();
        change(&mut settings);
        Republish::compile(&settings).unwrap_err().to_string()
    };
    assert_eq!(refusal(|all| all.topic = ""), "topic: topic name is empty");
    assert_eq!(refusal(|all| all.qos = "3"), "qos: expected 0, 1 or 2");
    assert_eq!(
        refusal(|all| all.retain = "no"),
        "retain: expected true or false"
    );
    assert_eq!(
        refusal(|all| all.payload = "${"),
        "payload: line 1, column 3: expected a key"
    );
    assert_eq!(
        refusal(|all| all.mqtt_properties = &[("ContentType", "a")]),
        "mqtt_properties: unknown property `ContentType`; did you mean `Content-Type`?"
    );
    assert_eq!(
        refusal(|all| all.mqtt_properties = &[("Content-Type", "a"), ("Content-Type", "b")]),
        "mqtt_properties: `Content-Type` is given twice"
    );
    assert_eq!(
        refusal(|all| all.mqtt_properties = &[("Message-Expiry-Interval", "-1")]),
        "Message-Expiry-Interval: expected seconds from 0 to 4294967295"
    );
}
