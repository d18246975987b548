//! `skein why`: diagnoses a client.

mod rule_errors;

use std::io::{self, Write};
use std::net::IpAddr;

use serde_json::{Value, json};

use self::rule_errors::RuleErrors;
use super::to_second;
use crate::broker::{Broker, CliError, Query, encoded};
use crate::escape::one_line;

/// Failed handshakes that are shown as possible causes. More: the older ones are left out.
const HANDSHAKES_MAX: usize = 3;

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
    let Value::Object(mut why) = broker.read(&query.append_to(&path))? else {
        return Err(CliError::Failed(
            "invalid response from the broker".to_owned(),
        ));
    };
    let has_session = why.get("node").is_some_and(|node| !node.is_null());
    let is_address = !has_session && client.parse::<IpAddr>().is_ok();
    let presence = why.get("presence").unwrap_or(&Value::Null);
    let handshakes = if is_address || presence["connected"] == true {
        Vec::new()
    } else {
        // They are only a hint, so the answer does not depend on them.
        let refusals = broker.read("/api/v5/refusals").unwrap_or_default();
        failed_handshakes(&refusals, presence)
    };
    let rules = RuleErrors::read(broker, client, topic);
    why.insert("failed_handshakes".to_owned(), json!(handshakes));
    why.insert("rule_errors".to_owned(), json!(rules.errors));
    why.insert("rule_notes".to_owned(), json!(rules.notes));
    let why = Value::Object(why);
    if json {
        return Ok(writeln!(out, "{why:#}")?);
    }
    write_state(&why, is_address, out)?;
    write_presence(&why["presence"], out)?;
    let problems = why["troubles"].as_array().map_or(&[][..], Vec::as_slice);
    let refusals = why["refusals"].as_array().map_or(&[][..], Vec::as_slice);
    if !problems.is_empty() {
        writeln!(
            out,
            "\n{:<19} {:>7} {:<11} WHAT",
            "LAST (UTC)", "TIMES", "OUTCOME"
        )?;
    } else if refusals.is_empty() && rules.errors.is_empty() && handshakes.is_empty() {
        writeln!(out, "\nNo recent problems are recorded for this client.")?;
        if !has_session && !is_address && why["presence"].is_null() {
            writeln!(
                out,
                "A failed handshake has no client ID: try its IP address."
            )?;
        }
    }
    for problem in problems {
        writeln!(out, "{}", line(problem))?;
    }
    for refusal in refusals {
        writeln!(out, "\n{}", paragraph(refusal))?;
    }
    if !handshakes.is_empty() {
        writeln!(
            out,
            "\nThese attempts failed before they named a client ID, and may be this client's:"
        )?;
    }
    for refusal in &handshakes {
        writeln!(out, "\n{}", paragraph(refusal))?;
    }
    Ok(rules.write(out)?)
}

/// The refusals without a client ID since the client was last seen: those from its last address, and then
/// those of any certificate.
fn failed_handshakes(refusals: &Value, presence: &Value) -> Vec<Value> {
    let has_its_address = |it: &Value| it["ip_address"] == presence["ip_address"];
    let all = refusals["data"].as_array().into_iter().flatten();
    let mut found: Vec<_> = all
        .filter(|it| {
            it["clientid"] == "" && it["last_at"].as_str() >= presence["last_seen_at"].as_str()
        })
        .filter(|it| has_its_address(it) || it["cause"] == "tls_certificate")
        .collect();
    found.sort_by_key(|it| !has_its_address(it));
    found.into_iter().take(HANDSHAKES_MAX).cloned().collect()
}

/// Prints the state of the client's session.
fn write_state(why: &Value, is_address: bool, out: &mut dyn Write) -> io::Result<()> {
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
    fn a_failed_handshake_is_suspected_by_its_address_or_certificate_after_the_client_left() {
        let row = |address, client, cause, at| json!({"ip_address": address, "clientid": client, "cause": cause, "last_at": at});
        let rows = [
            row("other", "", "tls_certificate", "9"),
            row("other", "", "timeout", "8"),
            row("own", "neighbour", "credentials", "7"),
            row("own", "", "timeout", "6"),
            row("own", "", "tls_certificate", "4"),
        ];
        let found = |presence| failed_handshakes(&json!({ "data": rows }), &presence);
        let presence = json!({"ip_address": "own", "last_seen_at": "5"});
        assert_eq!(found(presence), [3, 0].map(|it| rows[it].clone()));
        assert_eq!(found(Value::Null), [0, 4].map(|it| rows[it].clone()));
    }

    #[test]
    fn a_problem_is_formatted_as_a_row() {
        let problem = json!({"last_at": "2026-02-28T23:59:50.125+00:00", "times": 7, "kind": "drop",
            "message": "Its queue was full", "topic": "a/b"});
        let expected = "2026-02-28 23:59:50       7 drop        Its queue was full (a/b)";
        assert_eq!(line(&problem), expected);
    }
}
