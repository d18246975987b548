//! Schemas whose compilation would take unbounded time, memory or stack.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_formats::{SchemaCompiler, SchemaOrigin, run_schema_worker};
use serde_json::{Value, json};

use crate::fixture::Shard;

/// The arguments that make this test program a schema worker.
const WORKER: &[&str] = &[
    "compiler::a_schema_is_compiled_once_while_it_is_in_use",
    "--exact",
    "--skip",
    "schema-worker",
];

const ENDED: &str = "it is nested too deeply, or compiling it needs more than 64 MiB of memory";

fn document(kind: &str, source: &str) -> Value {
    json!({"type": kind, "source": source})
}

fn refusal(kind: &str, source: &str) -> String {
    let compiled = SchemaCompiler::with_arguments(WORKER).precompile(
        "s",
        &document(kind, source),
        &BTreeMap::new(),
    );
    compiled.unwrap_err().message
}

/// A schema whose full names take about `messages` times 100 KB, several times over.
fn long_names(messages: usize, mark: usize) -> String {
    let messages: Vec<_> = (0..messages)
        .map(|at| format!("message M{at} {{}}"))
        .collect();
    format!(
        "package {}{mark}; {}",
        "a".repeat(100_000),
        messages.concat()
    )
}

/// The compilers of all tests start this one as their process.
#[test]
fn a_schema_is_compiled_once_while_it_is_in_use() {
    if std::env::args().any(|argument| argument == "schema-worker") {
        return run_schema_worker().unwrap();
    }
    let (compiler, schema) = (
        SchemaCompiler::with_arguments(WORKER),
        document("avro", "\"int\""),
    );
    let ahead = compiler.precompile("s", &schema, &BTreeMap::new()).unwrap();
    let registry = compiler.registry([("s", &schema)], SchemaOrigin::Change);
    assert_eq!(Arc::strong_count(&ahead), 2);
    let decoded = Shard::new(registry.unwrap()).value("schema_decode('s', payload)", [2]);
    assert_eq!(decoded, "1");
    assert!(refusal("protobuf", "\nmessage {}").contains("source:2:9"));
}

#[test]
fn a_worker_that_cannot_start_is_reported_with_its_cause() {
    let compiler = SchemaCompiler::with_arguments(&["--no-such-option"]);
    let schema = document("avro", "\"int\"");
    let message = compiler
        .precompile("s", &schema, &BTreeMap::new())
        .unwrap_err()
        .message;
    let expected = "cannot start a process to compile it: it ended during startup";
    assert!(message.starts_with(expected), "{message}");
    assert!(message.contains("no-such-option"), "{message}");
    compiler
        .registry([("s", &schema)], SchemaOrigin::Start)
        .unwrap();
}

#[test]
fn a_deeply_nested_option_is_refused_also_at_the_start() {
    let head = r#"import "google/protobuf/descriptor.proto"; message R { optional R a = 1; optional int32 n = 2; }
        extend google.protobuf.FileOptions { optional R r = 5000; }"#;
    let (open, close, path) = (
        "a{".repeat(80_000),
        "}".repeat(80_000),
        ".a".repeat(100_000),
    );
    for option in [format!("= {{{open}{close}}}"), format!("{path}.n = 1")] {
        let source = format!("{head} option (r) {option};");
        assert_eq!(refusal("protobuf", &source), ENDED);
        let (compiler, schema) = (
            SchemaCompiler::with_arguments(WORKER),
            document("protobuf", &source),
        );
        let started = compiler.registry([("s", &schema)], SchemaOrigin::Start);
        assert_eq!(started.unwrap_err().message, ENDED);
    }
}

#[test]
fn a_schema_that_takes_too_much_memory_is_refused_except_at_the_start() {
    let compiler = SchemaCompiler::with_arguments(WORKER);
    // As a change, which gets more CPU time than a new schema: a slow machine must reach the memory limit first.
    let huge = document("protobuf", &long_names(8000, 0));
    let ended = compiler.registry([("s", &huge)], SchemaOrigin::Change);
    assert_eq!(ended.unwrap_err().message, ENDED);
    let schema = document("protobuf", &long_names(250, 0));
    let changed = compiler.registry([("s", &schema)], SchemaOrigin::Change);
    assert!(changed.unwrap_err().message.ends_with("64 MiB of memory"));
    compiler
        .registry([("s", &schema)], SchemaOrigin::Start)
        .unwrap();
}

#[test]
fn all_schemas_together_have_a_memory_limit() {
    let (compiler, mut kept) = (SchemaCompiler::with_arguments(WORKER), Vec::new());
    let compile = |mark| {
        compiler.precompile(
            "s",
            &document("protobuf", &long_names(90, mark)),
            &BTreeMap::new(),
        )
    };
    let error = (0..40).find_map(|mark| compile(mark).map(|schema| kept.push(schema)).err());
    let expected = "all schemas together would need more than 256 MiB";
    assert_eq!(error.unwrap().message, expected);
    kept.clear();
    compile(40).unwrap();
}

#[test]
fn a_schema_that_takes_too_long_is_refused() {
    let source = json!({"pattern": r"\d".repeat(20_000)}).to_string();
    let expected = "compiling it takes more than 3 s of CPU time";
    assert_eq!(refusal("json", &source), expected);
}
