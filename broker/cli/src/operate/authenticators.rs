//! `skein authenticators`: health and counts of authenticators and ACL sources.

use std::io::Write;

use serde_json::{Value, json};

use crate::broker::{Broker, CliError, encoded};

/// Prints one line per authenticator, then one per ACL source.
pub(super) fn authenticators(
    broker: &Broker,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let chain_path = "/api/v5/authentication";
    let sources_path = "/api/v5/authorization/sources";
    let (chain, sources) = (broker.read(chain_path)?, broker.read(sources_path)?);
    if !json {
        let head = ["ASKED FOR", "WHO", "STATE", "YES", "NO", "UNKNOWN", "MS"];
        line(head.map(str::to_owned), out)?;
    }
    for (what, path, list) in [
        ("clients", chain_path, &chain),
        ("rights", sources_path, &sources["sources"]),
    ] {
        for one in list.as_array().into_iter().flatten() {
            let id = one["id"].as_str().unwrap_or_default();
            let status = broker.read(&format!("{path}/{}/status", encoded(id)))?;
            if json {
                writeln!(
                    out,
                    "{}",
                    json!({ "for": what, "id": id, "status": status })
                )?;
                continue;
            }
            let metrics = &status["metrics"];
            let count = |names: [&str; 2]| text(&metrics[names[0]], &metrics[names[1]]);
            let cells = [
                what.to_owned(),
                id.to_owned(),
                text(&status["status"], &Value::Null),
                count(["success", "allow"]),
                count(["failed", "deny"]),
                count(["nomatch", "nomatch"]),
                text(&status["resource_metrics"]["latency"], &Value::Null),
            ];
            line(cells, out)?;
        }
    }
    Ok(())
}

/// Formats the first value that is not null.
fn text(one: &Value, other: &Value) -> String {
    match [one, other].into_iter().find(|value| !value.is_null()) {
        Some(Value::String(text)) => text.clone(),
        Some(value) => value.to_string(),
        None => "-".to_owned(),
    }
}

fn line(cells: [String; 7], out: &mut dyn Write) -> std::io::Result<()> {
    let [what, id, state, allowed, denied, unknown, latency] = cells;
    writeln!(
        out,
        "{what:<10} {id:<36} {state:<12} {allowed:>10} {denied:>10} {unknown:>10} {latency:>6}"
    )
}
