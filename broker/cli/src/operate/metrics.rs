//! `skein metrics`: counters and gauges.

use std::io::Write;

use serde_json::{Map, Value};

use crate::broker::{Broker, CliError};

/// Prints the metrics whose name contains `part`.
pub(super) fn metrics(
    broker: &Broker,
    part: Option<&str>,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut values = Map::new();
    for path in ["/api/v5/metrics", "/api/v5/stats"] {
        let Value::Object(found) = broker.read(&format!("{path}?aggregate=true"))? else {
            continue;
        };
        let is_selected = |name: &String| part.is_none_or(|part| name.contains(part));
        values.extend(found.into_iter().filter(|(name, _)| is_selected(name)));
    }
    if json {
        return Ok(writeln!(out, "{:#}", Value::Object(values))?);
    }
    for (name, value) in values {
        writeln!(out, "{name:<40} {value}")?;
    }
    Ok(())
}
