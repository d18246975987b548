//! Data that would take unbounded time, memory or stack.

use broker_formats::limits::DATA_DEPTH_MAX;
use proptest::prelude::*;
use serde_json::json;

use crate::fixture::{Shard, examples, registry};

const STEPS: &str = "error: the rule exceeded its budget of steps";
const MEMORY: &str = "error: the rule exceeded its budget of memory";
const DEPTH: &str = "the data is nested more than 60 levels deep";

fn shard(kind: &str, source: &str) -> Shard {
    Shard::new(registry(&[("s", kind, source)]).unwrap())
}

fn nested(open: &str, leaf: &str, close: &str, levels: usize) -> String {
    open.repeat(levels) + leaf + &close.repeat(levels)
}

#[test]
fn an_avro_block_of_empty_items_ends_at_the_budget() {
    let mut shard = shard("avro", r#"{"type": "array", "items": "null"}"#);
    let block = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f\0";
    assert_eq!(shard.value("schema_decode('s', payload)", block), MEMORY);
    assert_eq!(shard.value("schema_check('s', payload)", block), MEMORY);
}

#[test]
fn a_record_that_contains_itself_ends_at_the_depth_limit() {
    let source = r#"{"type": "record", "name": "R", "fields": [{"name": "r", "type": "R"}]}"#;
    let result = shard("avro", source).value("schema_decode('s', payload)", "");
    assert!(result.ends_with(DEPTH) && result.len() < 500, "{result}");
}

#[test]
fn recursive_avro_unions_end_at_the_budget() {
    let source = r#"{"type": "record", "name": "A", "fields": [{"name": "a", "type": ["A",
        {"type": "record", "name": "B", "fields": [{"name": "a", "type": ["A", "B"]}]}]}]}"#;
    let payload = nested(r#"{"a":"#, "1", "}", 50);
    let result = shard("avro", source).value("schema_encode('s', map(payload))", payload);
    assert_eq!(result, STEPS);
}

#[test]
fn nested_avro_defaults_end_at_the_budget() {
    let mut kind = json!({"type": "record", "name": "R0", "fields": []});
    for level in 0..14 {
        let again = (0..9).map(|at| (at, json!(format!("R{level}"))));
        let fields = [(9, kind)].into_iter().chain(again);
        let field = |(at, kind)| json!({"name": format!("f{at}"), "type": kind, "default": {}});
        let fields: Vec<_> = fields.map(field).collect();
        kind = json!({"type": "record", "name": format!("R{}", level + 1), "fields": fields});
    }
    let result = shard("avro", &kind.to_string()).value("schema_encode('s', map_new())", "");
    assert_eq!(result, STEPS);
}

#[test]
fn protobuf_messages_nest_up_to_the_limit() {
    let mut shard = Shard::new(examples());
    let chain = |levels| nested(r#"{"n":0,"next":"#, r#"{"n":0}"#, "}", levels - 1);
    let encode = "schema_encode('proto', map(payload), 'Node')";
    let both = format!("schema_decode('proto', {encode}, 'Node')");
    let deepest = chain(DATA_DEPTH_MAX);
    assert_eq!(shard.value(&both, &deepest), deepest);
    assert!(
        shard
            .value(encode, chain(DATA_DEPTH_MAX + 1))
            .ends_with(DEPTH)
    );
    let lengths = (0..=60).rev().flat_map(|level| [0x0a, 2 * level]);
    let result = shard.value(
        "schema_decode('proto', payload, 'Node')",
        lengths.collect::<Vec<_>>(),
    );
    assert!(result.ends_with(DEPTH), "{result}");
}

#[test]
fn many_protobuf_fields_end_at_the_budget() {
    let empty_metrics = b"\x12\0".repeat(400_000);
    let result = Shard::new(examples()).value("spb_decode(payload)", empty_metrics);
    assert_eq!(result, STEPS);
}

#[test]
fn recursive_json_alternatives_end_at_the_budget() {
    let source = r##"{"type": "array",
        "anyOf": [{"items": {"$ref": "#"}}, {"items": {"$ref": "#"}}]}"##;
    let mut shard = shard("json", source);
    let mut check =
        |levels| shard.value("schema_check('s', payload)", nested("[", "1", "]", levels));
    assert_eq!((check(4).as_str(), check(40).as_str()), ("false", STEPS));
}

#[test]
fn json_references_nest_up_to_the_limit() {
    let mut lists = shard("json", r##"{"type": "array", "items": {"$ref": "#"}}"##);
    let deepest = nested("[", "1", "]", 63);
    let result = lists.value("schema_decode('s', payload)", deepest);
    assert!(result.ends_with("want array, but got number"), "{result}");
    let result = shard("json", r##"{"$ref": "#"}"##).value("schema_decode('s', payload)", "1");
    let expected = "error: schema_decode: more than 128 subschemas apply within each other";
    assert_eq!(result, expected);
}

#[test]
fn the_format_regex_is_charged_for_each_class_that_it_translates() {
    let mut shard = shard("json", r#"{"format": "regex"}"#);
    let mut check = |text: &str| shard.value("schema_check('s', payload)", json!(text).to_string());
    assert_eq!([check(r"^\d+\s\w{2}$"), check("(")], ["true", "false"]);
    assert_eq!(check(&r"\s".repeat(1200)), STEPS);
}

#[test]
fn a_pattern_is_charged_for_the_positions_that_can_be_active() {
    let (wide, text) = ("[ab]*a[ab]{2000}c", "ab".repeat(20_000));
    for (source, payload, expected) in [
        (json!({"pattern": wide}), json!("ab"), "false"),
        (json!({"pattern": wide}), json!(text), STEPS),
        (
            json!({"patternProperties": {wide: {}}}),
            json!({&text: 1}),
            STEPS,
        ),
        (json!({"pattern": "^[ab]{1,2000}$"}), json!(text), "false"),
        (json!({"pattern": r"^(ab|\cJ)+$"}), json!(text), "true"),
    ] {
        let mut shard = shard("json", &source.to_string());
        let found = shard.value("schema_check('s', payload)", payload.to_string());
        assert_eq!(found, expected, "{source}");
    }
}

#[test]
fn a_message_that_only_claims_to_be_a_map_entry_is_an_ordinary_one() {
    for (fields, entry) in [
        ("", "{}"),
        ("string key = 1;", r#"{"key":""}"#),
        ("int32 value = 2;", r#"{"value":0}"#),
        ("bool a = 1; bool b = 2;", r#"{"a":false,"b":false}"#),
    ] {
        let source = format!(
            "syntax = 'proto3'; message E {{ option map_entry = true; {fields} }} \
            message A {{ repeated E e = 1; }}"
        );
        let (mut shard, decode) = (
            shard("protobuf", &source),
            "schema_decode('s', payload, 'A')",
        );
        assert_eq!(shard.value(decode, ""), r#"{"e":[]}"#);
        assert_eq!(
            shard.value(decode, b"\x0a\0"),
            format!(r#"{{"e":[{entry}]}}"#)
        );
        let encode = format!("bin2hexstr(schema_encode('s', {decode}, 'A'))");
        assert_eq!(shard.value(&encode, b"\x0a\0"), r#""0A00""#);
    }
}

proptest! {
    #[test]
    fn what_is_decoded_can_be_encoded_and_decoded_again(
        bytes in prop::collection::vec(prop_oneof![0..40_u8, 0..4_u8, any::<u8>()], 0..12),
    ) {
        thread_local!(static REGISTRY: broker_formats::Registry = examples());
        let mut shard = Shard::new(REGISTRY.with(Clone::clone));
        for call in ["'proto', $, 'All'", "'proto', $, 'Node'", "'union', $", "'avro', $"] {
            let decode = |data: &str| format!("schema_decode({})", call.replace('$', data));
            let once = shard.value(&decode("payload"), &bytes);
            // Strings that are not UTF-8 are decoded, but not encoded.
            if !once.starts_with("error") && !once.contains('\u{fffd}') {
                let encode = format!("schema_encode({})", call.replace('$', &decode("payload")));
                prop_assert_eq!(shard.value(&decode(&encode), &bytes), once);
            }
        }
    }
}
