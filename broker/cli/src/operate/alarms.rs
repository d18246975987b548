//! `skein alarms`: active and cleared alarms.

use std::io::Write;

use serde_json::Value;

use super::to_second;
use crate::broker::{Broker, CliError, Query};

/// Prints one line per alarm, and returns their number.
pub(super) fn alarms(
    broker: &Broker,
    past: bool,
    json: bool,
    out: &mut dyn Write,
) -> Result<usize, CliError> {
    let mut query = Query::default();
    query.add("activated", Some(if past { "false" } else { "true" }));
    query.add("limit", Some("10000"));
    let page = broker.read(&query.append_to("/api/v5/alarms"))?;
    let alarms = page["data"].as_array().map_or(&[][..], Vec::as_slice);
    // In a cluster, each line starts with its node.
    let is_cluster = !json
        && !alarms.is_empty()
        && broker
            .read("/api/v5/cluster")
            .is_ok_and(|cluster| !cluster["name"].is_null());
    let node = |name: &str| {
        if is_cluster {
            format!("{name:<20} ")
        } else {
            String::new()
        }
    };
    if !json && !alarms.is_empty() {
        write!(out, "{}", node("NODE"))?;
        writeln!(
            out,
            "{:<19} {:>9} {:<8} {:<26} MESSAGE",
            "SINCE (UTC)", "SECONDS", "SEVERITY", "ALARM"
        )?;
    }
    for alarm in alarms {
        if json {
            writeln!(out, "{alarm}")?;
        } else {
            writeln!(
                out,
                "{}{}",
                node(alarm["node"].as_str().unwrap_or_default()),
                line(alarm)
            )?;
        }
    }
    Ok(alarms.len())
}

/// Formats an alarm as a table row.
fn line(alarm: &Value) -> String {
    let text = |name: &str| alarm[name].as_str().unwrap_or_default();
    let since = to_second(text("activate_at"));
    format!(
        "{:<19} {:>9} {:<8} {:<26} {}",
        since,
        alarm["duration"].as_u64().unwrap_or_default() / 1000,
        text("severity"),
        text("name"),
        text("message")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_alarm_is_formatted_as_a_row() {
        let alarm = json!({"activate_at": "2026-02-28T23:59:50.125+00:00", "duration": 61_900,
            "name": "ring_full", "severity": "warning", "message": "too busy"});
        let expected = "2026-02-28 23:59:50        61 warning  ring_full                  too busy";
        assert_eq!(line(&alarm), expected);
    }
}
