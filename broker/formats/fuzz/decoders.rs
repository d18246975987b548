//! Any bytes as data of a schema, which the first byte chooses.
//!
//! Decoding ends within the budget, and what is decoded can be encoded and decoded to the same value.

use std::sync::LazyLock;

use broker_formats::Registry;
use serde_json::json;
use shard_rules::{Budget, Client, Environment, EvalError, Event, Message, Rule, Scratch};
use wire_message::Qos;

const PROTO2: &str = "
    message M {
        required int32 id = 1; repeated fixed32 packed = 2 [packed = true]; repeated double list = 3;
        oneof a { M m = 4; bytes b = 5; E e = 6; } oneof c { sint64 s = 7; Maps maps = 8; }
        optional bool last = 536870911;
    }
    enum E { option allow_alias = true; A = -1; B = -1; C = 7; }
    message Maps {
        map<bool, E> flags = 1; map<string, Maps> nested = 2; map<uint64, bytes> wide = 3;
        repeated Half half = 4;
    }
    message Half { option map_entry = true; optional string key = 1; }";

const TREE: &str = r#"{"type": "record", "name": "Tree", "fields": [{"name": "v", "type": ["null", "boolean", "long",
    "double", "bytes", {"type": "array", "items": "Tree"}, {"type": "map", "values": "Tree"}]}]}"#;

const EMPTY: &str = r#"{"type": "array", "items": {"type": "map", "values":
    {"type": "array", "items": {"type": "fixed", "name": "Empty", "size": 0}}}}"#;

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let documents = [
        ("proto3", "protobuf", include_str!("../tests/all.proto")),
        ("proto2", "protobuf", PROTO2),
        (
            "sparkplug",
            "protobuf",
            include_str!("../src/sparkplug_b.proto"),
        ),
        ("avro", "avro", include_str!("../tests/all.avsc")),
        ("tree", "avro", TREE),
        ("empty", "avro", EMPTY),
    ];
    let documents =
        documents.map(|(name, kind, source)| (name, json!({"type": kind, "source": source})));
    let documents = documents.iter().map(|(name, document)| (*name, document));
    Registry::compile(documents).expect("the schemas are valid")
});

/// Returns whether the data conforms to its Protobuf schema.
pub fn protobuf(bytes: &[u8]) -> bool {
    static RULES: LazyLock<[[Rule; 2]; 5]> = LazyLock::new(|| {
        [
            "'proto3', $, 'All'",
            "'proto3', $, 'Node'",
            "'proto2', $, 'M'",
            "'proto2', $, 'Maps'",
            "'sparkplug', $, 'Payload'",
        ]
        .map(rules)
    });
    check(&*RULES, bytes)
}

/// Returns whether the data conforms to its Avro schema.
pub fn avro(bytes: &[u8]) -> bool {
    static RULES: LazyLock<[[Rule; 2]; 3]> =
        LazyLock::new(|| ["'avro', $", "'tree', $", "'empty', $"].map(rules));
    check(&*RULES, bytes)
}

/// A rule that decodes with these arguments, and one that then encodes and decodes again.
fn rules(arguments: &str) -> [Rule; 2] {
    let call =
        |function, data: &str| format!("schema_{function}({})", arguments.replace('$', data));
    let once = call("decode", "payload");
    let twice = call("decode", &call("encode", &once));
    [once, twice].map(|value| {
        let rule = Rule::compile("fuzz", &format!("SELECT {value} AS v FROM t"));
        rule.expect("the statement is valid")
    })
}

fn check(rules: &[[Rule; 2]], bytes: &[u8]) -> bool {
    let Some((&choice, payload)) = bytes.split_first() else {
        return false;
    };
    let [once, twice] = &rules[usize::from(choice) % rules.len()];
    let Ok(value) = run(once, payload) else {
        return false;
    };
    match run(twice, payload) {
        Ok(again) => assert_eq!(again, value),
        Err(EvalError::Steps | EvalError::Memory) => {}
        // Such strings are decoded, but not encoded.
        Err(error) => assert!(error.to_string().ends_with("not valid UTF-8"), "{error}"),
    }
    true
}

fn run(rule: &Rule, payload: &[u8]) -> Result<String, EvalError> {
    let event = Event::Publish {
        client: &Client::default(),
        message: &Message {
            id: 1,
            topic: "t",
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
        formats: Some(&*REGISTRY),
        ..Environment::default()
    };
    let mut scratch = Scratch::new([1; 32]);
    scratch.set_budget(Budget {
        steps: 5_000,
        bytes: 1 << 20,
    });
    let mut evaluation = scratch.begin(&event, &environment);
    let output = evaluation.run(rule)?.next().expect("there is no condition");
    Ok(String::from_utf8(output.to_json()?.to_vec()).expect("an output is UTF-8"))
}
