//! Schemas of several files, and schemas that are refused.

use broker_formats::Registry;
use broker_formats::limits::{FILES_BYTES_MAX, SOURCE_BYTES_MAX, SOURCE_DEPTH_MAX};
use serde_json::{Value, json};

use crate::fixture::{Shard, registry};

const COMMON: &str = r#"syntax = "proto3"; package common; message Signal { sint32 rssi = 1; }"#;
const GATEWAY: &str = r#"syntax = "proto3"; package gw; import "common/common.proto";
    import "google/protobuf/timestamp.proto"; message Rx { common.Signal signal = 1; }"#;
const EVENTS: &str = r#"syntax = "proto3"; import "gw/gw.proto"; import "common/common.proto";
    message Uplink { gw.Rx rx = 1; }"#;

fn document(kind: &str, source: &str, files: &[(&str, &str)]) -> Value {
    let file = |(name, source): &(&str, &str)| json!({"name": name, "source": source});
    json!({"type": kind, "source": source, "files": files.iter().map(file).collect::<Value>()})
}

fn assert_decodes_uplink(registry: Registry) {
    let expression = "schema_decode('s', payload, 'Uplink')";
    let value = Shard::new(registry).value(expression, [0x0a, 4, 0x0a, 2, 0x08, 0x77]);
    assert_eq!(value, r#"{"rx":{"signal":{"rssi":-60}}}"#);
}

#[test]
fn an_import_finds_its_file_with_more_or_fewer_folders() {
    for (common, gateway) in [
        ("common/common.proto", "gw/gw.proto"),
        ("/src/api/common/common.proto", "gw.proto"),
    ] {
        let unused = ("other/common.proto", "not parsed");
        let files = [unused, (common, COMMON), (gateway, GATEWAY)];
        let schema = document("protobuf", EVENTS, &files);
        assert_decodes_uplink(Registry::compile([("s", &schema)]).unwrap());
    }
}

#[test]
fn an_import_finds_the_schema_that_is_named_like_its_file() {
    let schemas = [("s", EVENTS), ("gw", GATEWAY), ("common", COMMON)];
    let schemas = schemas.map(|(name, source)| (name, "protobuf", source));
    assert_decodes_uplink(registry(&schemas).unwrap());
    let error = registry(&schemas[..2]).unwrap_err().message;
    assert!(error.contains("'common/common.proto' not found"), "{error}");
}

#[test]
fn avro_files_refer_to_each_other_in_any_order() {
    let main = r#"{"type": "record", "name": "Reading", "namespace": "a", "fields": [
        {"name": "unit", "type": "b.Unit"}, {"name": "place", "type": "Place"}]}"#;
    let place = r#"{"type": "record", "name": "a.Place", "fields": [
        {"name": "limit", "type": "b.Limit"}, {"name": "last", "type": ["null", "Reading"]}]}"#;
    let limit = r#"{"type": "record", "name": "Limit", "namespace": "b", "fields": [
        {"name": "unit", "type": {"type": "enum", "name": "Unit", "symbols": ["C", "K"]}},
        {"name": "id", "type": {"type": "fixed", "name": "c.Id", "size": 1}}]}"#;
    let schema = document("avro", main, &[("place", place), ("limit", limit)]);
    let mut shard = Shard::new(Registry::compile([("s", &schema)]).unwrap());
    let value = shard.value("schema_decode('s', payload)", [2, 0, b'x', 0]);
    assert_eq!(
        serde_json::from_str::<Value>(&value).unwrap(),
        json!({"unit": "K", "place": {"limit": {"unit": "C", "id": "x"}, "last": null}})
    );
}

#[test]
fn wrong_files_are_refused_with_the_cause() {
    let long = " ".repeat(FILES_BYTES_MAX);
    let import = r#"import "a.proto";"#;
    let fixed = [1, 2].map(|size| json!({"type": "fixed", "name": "F", "size": size}).to_string());
    for (schema, problem) in [
        (
            document("protobuf", import, &[]),
            "add it to the schema's `files`",
        ),
        (
            document("protobuf", import, &[("a.proto", "\nx")]),
            "a.proto:2:1",
        ),
        (
            document("protobuf", import, &[("a.proto", import)]),
            "cycle",
        ),
        (
            document("protobuf", import, &[("x/a.proto", ""), ("y/a.proto", "")]),
            "can mean `x/a.proto` or `y/a.proto`",
        ),
        (
            document("protobuf", "", &[("a", long.as_str())]),
            "1048576 bytes",
        ),
        (document("avro", "\"F\"", &[("f", "{")]), "`f` is not JSON"),
        (
            document(
                "avro",
                "\"F\"",
                &[("f", fixed[0].as_str()), ("g", fixed[1].as_str())],
            ),
            "two different types `F`",
        ),
        (
            document("json", "{}", &[("a", "{}")]),
            "cannot have `files`",
        ),
    ] {
        let error = Registry::compile([("s", &schema)]).unwrap_err().message;
        assert!(error.contains(problem), "{problem}: {error}");
    }
}

#[test]
fn a_malformed_document_is_refused_with_its_name() {
    for (document, problem) in [
        (json!({"type": "avro"}), "missing field `source`"),
        (json!({"type": "json", "source": "{}", "x": 1}), "field `x`"),
        (json!({"type": "xml", "source": ""}), "found `xml`"),
        (json!(1), "an object with `type` and `source`"),
    ] {
        let error = Registry::compile([("s", &document)])
            .unwrap_err()
            .to_string();
        assert!(error.starts_with("schema `s`: "), "{error}");
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_malformed_source_is_refused_with_the_cause() {
    let own = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/all");
    let reference = format!(r#"{{"$ref": "file://{own}.avsc"}}"#);
    let meta = format!(r#"{{"$schema": "file://{own}.avsc"}}"#);
    let long = " ".repeat(SOURCE_BYTES_MAX + 1);
    let deep = "[".repeat(SOURCE_DEPTH_MAX + 1) + &"]".repeat(SOURCE_DEPTH_MAX + 1);
    let inner = r##"{"not": {"$id": "a:b", "not": {"$ref": "#"}}}"##;
    for (kind, source, problem) in [
        ("protobuf", "\nmessage {}", "source:2:9: expected"),
        ("protobuf", "message M { optional N n = 1; }", "'N'"),
        (
            "protobuf",
            "message M { optional group G = 1 {} }",
            "groups",
        ),
        ("protobuf", "import \"tests/all.proto\";", "not found"),
        ("protobuf", &long, "longer than 262144 bytes"),
        ("avro", "{", "`source` is not JSON"),
        ("avro", "\"Other\"", "Other"),
        ("avro", &deep, "more than 48 levels"),
        ("json", r#"{"type": "text"}"#, "/type"),
        ("json", &reference, "must point into this schema"),
        ("json", &meta, "unsupported scheme"),
        ("json", r##"{"$dynamicRef": "#a"}"##, "not supported"),
        ("json", inner, "`$id` in a subschema"),
    ] {
        let error = registry(&[("s", kind, source)]).unwrap_err().message;
        assert!(error.contains(problem), "{source:.80}: {error}");
    }
}

#[test]
fn the_deepest_sources_compile() {
    let levels = SOURCE_DEPTH_MAX - 1;
    let nested = |open: &str, leaf| open.repeat(levels) + leaf + &"}".repeat(levels);
    let draft = r#"{"$schema": "https://json-schema.org/draft/2020-12/schema", "not": "#;
    let json = nested(r#"{"not": "#, "{}").replacen(r#"{"not": "#, draft, 1);
    let avro = nested(r#"{"type": "array", "items": "#, r#"{"type": "int"}"#);
    registry(&[("j", "json", &json), ("a", "avro", &avro)]).unwrap();
}
