//! The committed description of the API is that of the code. `SKEIN_WRITE_REFERENCE=1` writes it anew.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "reads the committed file, and one variable of the environment"
)]

use std::collections::BTreeMap;
use std::path::Path;

use broker_api::{ErrorCode, document};
use broker_history::Sample;
use serde_json::Value;
use shard_engine::Cause;

/// A line for each operation and each form, so that a change shows in one.
fn written(value: &Value, depth: u32) -> String {
    let (between, end) = if depth > 0 { (",\n", "\n") } else { (",", "") };
    match value {
        Value::Object(fields) => {
            // However the map orders them.
            let fields: BTreeMap<_, _> = fields.iter().collect();
            let field = |(name, value): (&String, &Value)| {
                let name = Value::from(name.as_str());
                format!("{name}:{}", written(value, depth.saturating_sub(1)))
            };
            let fields: Vec<_> = fields.into_iter().map(field).collect();
            format!("{{{end}{}{end}}}", fields.join(between))
        }
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|item| written(item, 0)).collect();
            format!("[{}]", items.join(","))
        }
        Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

#[test]
fn the_document_is_that_of_the_code() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("openapi.json");
    let made = written(&serde_json::to_value(document()).unwrap(), 3) + "\n";
    if std::env::var("SKEIN_WRITE_REFERENCE").is_ok() {
        std::fs::write(&path, &made).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        made == committed,
        "write it anew: SKEIN_WRITE_REFERENCE=1 cargo test -p broker-api document::"
    );
}

#[test]
fn the_guide_names_every_path_and_every_code() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/api.md");
    let guide = std::fs::read_to_string(path).unwrap();
    for path in document().paths.paths.keys() {
        assert!(guide.contains(&format!("{path}`")), "{path} is missing");
    }
    for code in ErrorCode::ALL {
        let line = format!(
            "| `{}` | {} | {} |",
            code.name(),
            code.status_code(),
            code.about()
        );
        assert!(guide.contains(&line), "missing:\n{line}");
    }
}

#[test]
fn the_guide_names_every_series_of_the_history() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/operating.md");
    let guide = std::fs::read_to_string(path).unwrap();
    for (name, about) in Sample::SERIES {
        let line = format!("| `{name}` | {about} |");
        assert!(guide.contains(&line), "missing:\n{line}");
    }
}

#[test]
fn the_guide_explains_every_trouble_of_clients() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/operating.md");
    let guide = std::fs::read_to_string(path).unwrap();
    for cause in Cause::ALL {
        let line = format!(
            "| `{}` | {} | {} |",
            cause.name(),
            cause.kind(),
            cause.about()
        );
        assert!(guide.contains(&line), "missing:\n{line}");
    }
}
