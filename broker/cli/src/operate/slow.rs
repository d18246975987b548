//! `skein slow`: subscribers that do not keep up.

use core::time::Duration;
use std::io::Write;

use crate::broker::{Broker, CliError, Query};
use crate::escape::one_line;

/// Writes a line for each of the slowest.
pub(super) fn slow(
    broker: &Broker,
    (threshold, limit): (Option<Duration>, usize),
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut query = Query::default();
    let threshold = threshold.map(|threshold| threshold.as_millis().to_string());
    query.add("threshold", threshold.as_deref());
    query.add("limit", Some(&limit.to_string()));
    let found = broker.read(&query.append_to("/api/v5/slow_subscriptions"))?;
    if !json {
        writeln!(out, "{:<24} {:>9} {:<9} TOPIC", "CLIENT", "MS", "STATE")?;
    }
    for row in found["data"].as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{row}")?;
            continue;
        }
        let text = |name: &str| one_line(row[name].as_str().unwrap_or_default());
        let (client, topic, state) = (text("clientid"), text("topic"), text("state"));
        writeln!(
            out,
            "{client:<24} {:>9} {state:<9} {topic}",
            row["timespan"]
        )?;
    }
    Ok(())
}
