//! Schemas that are refused.

use broker_formats::Registry;
use broker_formats::limits::{SOURCE_BYTES_MAX, SOURCE_DEPTH_MAX};
use serde_json::json;

use crate::fixture::registry;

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
