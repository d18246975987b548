//! Registries, and a way to evaluate an expression with one.

use core::time::Duration;
use std::sync::Arc;

use broker_formats::{Error, JqPool, Registry};
use serde_json::{Value, json};
use shard_rules::{Client, Environment, Event, Message, Rule, Scratch};
use wire_message::Qos;

/// The arguments that make this test program a jq process.
pub(crate) const WORKER: &[&str] = &[
    "jq::a_constant_program_is_checked_with_its_rule",
    "--exact",
    "--skip",
    "jq-worker",
];

/// A registry with jq and with `schemas`, each of which is a name, a type and a source.
pub(crate) fn registry(schemas: &[(&str, &str, &str)]) -> Result<Registry, Error> {
    let document =
        |&(_, kind, source): &(&str, &str, &str)| json!({"type": kind, "source": source});
    let documents: Vec<Value> = schemas.iter().map(document).collect();
    let names = schemas.iter().map(|schema| schema.0);
    let pool = JqPool::with_arguments(Duration::from_mins(1), WORKER);
    Ok(Registry::compile(names.zip(&documents))?.with_jq(Arc::new(pool)))
}

/// The schemas of `cases.txt`.
pub(crate) fn examples() -> Registry {
    let proto2 = "message M { required int32 id = 1; optional int32 n = 2 [default = 5]; \
        repeated int32 list = 3; }";
    let reading = r##"{"type": "object", "required": ["t"], "additionalProperties": false,
        "properties": {"t": {"$ref": "#/definitions/a%20t"}, "parts": {"items": {"$ref": "#"}}},
        "definitions": {"a t": {"type": "number", "maximum": 100}}}"##;
    let schemas = [
        ("proto", "protobuf", include_str!("all.proto")),
        ("proto2", "protobuf", proto2),
        ("avro", "avro", include_str!("all.avsc")),
        (
            "union",
            "avro",
            r#"["null", "int", {"type": "array", "items": "int"}]"#,
        ),
        ("json", "json", reading),
    ];
    registry(&schemas).unwrap()
}

pub(crate) struct Shard {
    pub(crate) registry: Registry,
    scratch: Scratch,
}

impl Shard {
    pub(crate) fn new(registry: Registry) -> Self {
        let scratch = Scratch::new([1; 32]);
        Self { registry, scratch }
    }

    /// The value of `expression` as JSON, or `error: ` and a message.
    pub(crate) fn value(&mut self, expression: &str, payload: impl AsRef<[u8]>) -> String {
        self.on_topic("t", expression, payload.as_ref())
    }

    pub(crate) fn on_topic(&mut self, topic: &str, expression: &str, payload: &[u8]) -> String {
        let rule = Rule::compile("r", &format!("SELECT {expression} AS v FROM '#'"));
        let rule = rule.unwrap_or_else(|error| panic!("{expression}: {error}"));
        let event = Event::Publish {
            client: &Client::default(),
            message: &Message {
                id: 1,
                topic,
                payload,
                qos: Qos::AtMostOnce,
                retain: false,
                dup: false,
                properties: &[],
                expiry_interval_s: None,
                received_at_ms: 0,
            },
        };
        let environment = Environment {
            formats: Some(&self.registry),
            ..Environment::default()
        };
        let mut evaluation = self.scratch.begin(&event, &environment);
        let outputs = evaluation.run(&rule);
        match outputs.and_then(|mut outputs| outputs.next().unwrap().to_json()) {
            Ok(json) => String::from_utf8(json[r#"{"v":"#.len()..json.len() - 1].to_vec()).unwrap(),
            Err(error) => format!("error: {error}"),
        }
    }
}
