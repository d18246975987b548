//! Checks that `openapi.json` and the guide match the code. `SKEIN_WRITE_REFERENCE=1` regenerates the former.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "reads the committed file, and one variable of the environment"
)]

use std::collections::BTreeMap;
use std::path::Path;

use broker_api::{ErrorCode, document};
use serde_json::Value;

/// Formats JSON with one line per operation and per schema, which keeps diffs small.
fn format_json(value: &Value, depth: u32) -> String {
    let (separator, end) = if depth > 0 { (",\n", "\n") } else { (",", "") };
    match value {
        Value::Object(fields) => {
            // Sort the keys, whichever order the map has.
            let fields: BTreeMap<_, _> = fields.iter().collect();
            let field = |(name, value): (&String, &Value)| {
                let name = Value::from(name.as_str());
                format!("{name}:{}", format_json(value, depth.saturating_sub(1)))
            };
            let fields: Vec<_> = fields.into_iter().map(field).collect();
            format!("{{{end}{}{end}}}", fields.join(separator))
        }
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(|item| format_json(item, 0)).collect();
            format!("[{}]", items.join(","))
        }
        Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}

#[test]
fn the_committed_document_matches_the_code() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("openapi.json");
    let generated = format_json(&serde_json::to_value(document()).unwrap(), 3) + "\n";
    if std::env::var("SKEIN_WRITE_REFERENCE").is_ok() {
        std::fs::write(&path, &generated).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        generated == committed,
        "regenerate it: SKEIN_WRITE_REFERENCE=1 cargo test -p broker-api document::"
    );
}

#[test]
fn the_guide_names_every_error_code() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/api.md");
    let guide = std::fs::read_to_string(path).unwrap();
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
