//! `skein why`: diagnoses a client.

use std::io::{self, Write};
use std::net::IpAddr;

use serde_json::Value;

use super::to_second;
use crate::broker::{Broker, CliError, Query, encoded};
use crate::escape::one_line;

/// Prints the client's current state and its recent problems.
pub(super) fn why(
    broker: &Broker,
    (client, topic): (&str, Option<&str>),
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("topic", topic);
    let path = format!("/api/v5/clients/{}/why", encoded(client));
    let why = broker.read(&query.append_to(&path))?;
    if json {
        return Ok(writeln!(out, "{why:#}")?);
    }
    let has_session = !why["node"].is_null();
    let is_address = !has_session && client.parse::<IpAddr>().is_ok();
    let has_left = why["state"][0]["code"] == "no_session" && why["presence"].is_object();
    if has_left {
        writeln!(out, "It has no session any more.")?;
    }
    for sentence in why["now"]
        .as_array()
        .filter(|_| !is_address && !has_left)
        .into_iter()
        .flatten()
    {
        writeln!(out, "{}", sentence.as_str().unwrap_or_default())?;
    }
    write_presence(&why["presence"], out)?;
    let problems = why["troubles"].as_array().map_or(&[][..], Vec::as_slice);
    let refusals = why["refusals"].as_array().map_or(&[][..], Vec::as_slice);
    if problems.is_empty() && refusals.is_empty() {
        writeln!(out, "\nNo recent problems are recorded for this client.")?;
        if !has_session && !is_address && why["presence"].is_null() {
            writeln!(
                out,
                "A failed handshake has no client ID: try its IP address."
            )?;
        }
    } else if !problems.is_empty() {
        writeln!(
            out,
            "\n{:<19} {:>7} {:<11} WHAT",
            "LAST (UTC)", "TIMES", "OUTCOME"
        )?;
    }
    for problem in problems {
        writeln!(out, "{}", line(problem))?;
    }
    for refusal in refusals {
        writeln!(out, "\n{}", paragraph(refusal))?;
    }
    Ok(())
}

/// Prints when and why the client left, and its last publish, as far as they are known.
fn write_presence(presence: &Value, out: &mut dyn Write) -> io::Result<()> {
    let text = |name: &str| presence[name].as_str().unwrap_or_default();
    if presence["connected"] == false {
        let (time, address) = (to_second(text("last_seen_at")), text("ip_address"));
        let reason = text("reason_message");
        writeln!(
            out,
            "It was last seen at {time} UTC, from {address}. {reason}."
        )?;
    }
    if let Some(time) = presence["last_publish_at"].as_str() {
        writeln!(out, "It last published at about {} UTC.", to_second(time))?;
    }
    Ok(())
}

/// Formats a refusal. Strangers choose some of its text, so control characters are replaced.
fn paragraph(refusal: &Value) -> String {
    let field = |name: &str, prefix: &str| match refusal[name].as_str() {
        None | Some("") => String::new(),
        Some(text) => [prefix, &text.replace(char::is_control, "\u{FFFD}")].concat(),
    };
    let last = to_second(refusal["last_at"].as_str().unwrap_or_default());
    [
        field("ip_address", "Refused: "),
        field("clientid", ", client "),
        field("listener", ", listener "),
        field("node", ", node "),
        format!("\n  Times:  {}, last at {last} UTC", refusal["times"]),
        field("message", "\n  Cause:  "),
        field("detail", "\n  Detail: "),
        field("remedy", "\n  Remedy: "),
    ]
    .concat()
}

/// Formats a problem as a table row.
fn line(problem: &Value) -> String {
    let text = |name: &str| problem[name].as_str().unwrap_or_default();
    let last = to_second(text("last_at"));
    let topic = match text("topic") {
        "" => String::new(),
        topic => format!(" ({})", one_line(topic)),
    };
    format!(
        "{:<19} {:>7} {:<11} {}{topic}",
        last,
        problem["times"].as_u64().unwrap_or_default(),
        text("kind"),
        text("message")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_problem_is_formatted_as_a_row() {
        let problem = json!({"last_at": "2026-02-28T23:59:50.125+00:00", "times": 7, "kind": "drop",
            "message": "Its queue was full", "topic": "a/b"});
        let expected = "2026-02-28 23:59:50       7 drop        Its queue was full (a/b)";
        assert_eq!(line(&problem), expected);
    }
}
