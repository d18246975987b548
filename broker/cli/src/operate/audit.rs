//! `skein audit`: requests to the API, and client denials.

use std::io::Write;

use serde_json::Value;

use super::to_second;
use crate::AuditArguments;
use crate::broker::{Broker, CliError, Query};
use crate::escape::one_line;

/// The API's maximum page size.
const LIMIT_MAX: usize = 10_000;

/// Writes a line for each entry, the newest first.
pub(super) fn audit(
    broker: &Broker,
    arguments: &AuditArguments,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let (limit, json) = (arguments.limit, arguments.broker.json);
    let mut query = Query::default();
    query.add("kind", arguments.kind.as_deref());
    query.add("source", arguments.source.as_deref());
    query.add("limit", Some(&limit.clamp(1, LIMIT_MAX).to_string()));
    let page = broker.read(&query.append_to("/api/v5/audit"))?;
    if !json {
        writeln!(
            out,
            "{:<19} {:<16} {:<15} {:>4} WHAT",
            "TIME (UTC)", "KEY OR CLIENT", "FROM", "CODE"
        )?;
    }
    for change in page["data"].as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{change}")?;
        } else {
            writeln!(out, "{}", line(change))?;
        }
    }
    Ok(())
}

/// Formats a request or a denial as a table row.
fn line(change: &Value) -> String {
    let text = |name: &str| change[name].as_str().unwrap_or_default();
    let time = to_second(text("time"));
    if change.get("clientid").is_some() {
        let times = match change["times"].as_u64() {
            Some(0 | 1) | None => String::new(),
            Some(times) => match change["topics"].as_u64() {
                Some(0 | 1) | None => format!(" ({times} times)"),
                Some(topics) => format!(" ({times} times on {topics} topics, this the last)"),
            },
        };
        let topic = text("topic");
        let action = [text("action"), topic].join(if topic.is_empty() { "" } else { " " });
        let action = one_line(&action);
        return format!(
            "{:<19} {:<16} {:<15} {:>4} denied {action}: {}{times}",
            time,
            one_line(text("clientid")),
            text("ip_address"),
            change["reason_code"].as_u64().unwrap_or_default(),
            one_line(text("reason")),
        );
    }
    let names = change["names"].as_array().into_iter().flatten();
    let names = names
        .filter_map(Value::as_str)
        .map(|name| format!(" {}", one_line(name)));
    format!(
        "{:<19} {:<16} {:<15} {:>4} {} {}{}",
        time,
        one_line(text("source")),
        text("source_ip"),
        change["http_status_code"].as_u64().unwrap_or_default(),
        text("http_method"),
        text("http_request"),
        names.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_denial_is_formatted_as_a_row() {
        let denial = json!({"time": "2026-02-28T23:59:50.125+00:00", "clientid": "c", "ip_address": "10.0.0.7", "action": "publish",
            "topic": "a/b", "reason_code": 135, "reason": "acl line 3: `deny all`", "times": 7});
        let expected = "2026-02-28 23:59:50 c                10.0.0.7         135 denied publish a/b: acl line 3: `deny all` (7 times)";
        assert_eq!(line(&denial), expected);
        let mut several = denial;
        several["topics"] = json!(3);
        let row = line(&several);
        assert!(
            row.ends_with("(7 times on 3 topics, this the last)"),
            "{row}"
        );
    }

    #[test]
    fn a_change_is_formatted_as_a_row() {
        let change = json!({"time": "2026-02-28T23:59:50.125+00:00", "source": "ada", "source_ip": "10.0.0.7",
            "http_status_code": 200, "http_method": "POST", "http_request": "/api/v5/banned", "names": ["clientid:c"]});
        let expected = "2026-02-28 23:59:50 ada              10.0.0.7         200 POST /api/v5/banned clientid:c";
        assert_eq!(line(&change), expected);
    }
}
