//! `skein history`: the metric history.

use core::time::Duration;
use std::io::Write;

use broker_api::time_text;
use serde_json::Value;
use store_model::UnixMillis;

use super::to_second;
use crate::broker::{Broker, CliError, Query};

/// Prints one line per interval of the last `span`.
pub(super) fn history(
    broker: &Broker,
    span: Duration,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("latest", Some(&span.as_secs().max(1).to_string()));
    let steps = broker.read(&query.append_to("/api/v5/monitor"))?;
    if !json {
        writeln!(
            out,
            "{:<19} {:>9} {:>9} {:>9} {:>8} {:>8} {:>5} {:>9}",
            "TIME (UTC)", "IN/S", "OUT/S", "DROPPED", "CLIENTS", "SESSIONS", "CPU", "RESIDENT"
        )?;
    }
    for step in steps.as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{step}")?;
        } else {
            writeln!(out, "{}", line(step))?;
        }
    }
    Ok(())
}

/// Formats an interval as a table row.
fn line(step: &Value) -> String {
    let number = |name: &str| step[name].as_u64().unwrap_or_default();
    let seconds = number("interval").max(1);
    let time = to_second(&time_text(UnixMillis(number("time_stamp"))));
    let unrouted = number("dropped").saturating_sub(number("consumed_by_rules"));
    let dropped = unrouted + number("delivery_dropped");
    format!(
        "{:<19} {:>9} {:>9} {:>9} {:>8} {:>8} {:>4}% {:>5} MiB",
        time,
        number("received") / seconds,
        number("sent") / seconds,
        dropped,
        number("live_connections"),
        number("connections"),
        number("cpu_ms") / 10 / seconds,
        number("memory_used") >> 20,
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_interval_is_formatted_as_a_row() {
        let step = json!({"time_stamp": 1_772_323_190_000_u64, "interval": 10, "received": 1000, "sent": 25,
            "dropped": 5, "delivery_dropped": 2, "live_connections": 7, "connections": 9, "cpu_ms": 12_000,
            "consumed_by_rules": 4, "memory_used": 30 << 20});
        let expected =
            "2026-02-28 23:59:50       100         2         3        7        9  120%    30 MiB";
        assert_eq!(line(&step), expected);
    }
}
