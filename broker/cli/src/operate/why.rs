//! `skein why`: what may explain that something did not go as expected for a client.

use std::io::Write;

use serde_json::Value;

use super::to_second;
use crate::broker::{Broker, Query, Undone, encoded};

/// Writes what is so now, and a line for each trouble.
pub(super) fn why(
    broker: &Broker,
    (client, topic): (&str, Option<&str>),
    json: bool,
    out: &mut dyn Write,
) -> Result<(), Undone> {
    let mut query = Query::default();
    query.add("topic", topic);
    let path = format!("/api/v5/clients/{}/why", encoded(client));
    let why = broker.read(&query.behind(&path))?;
    if json {
        return Ok(writeln!(out, "{why:#}")?);
    }
    for sentence in why["now"].as_array().into_iter().flatten() {
        writeln!(out, "{}", sentence.as_str().unwrap_or_default())?;
    }
    let troubles = why["troubles"].as_array().map_or(&[][..], Vec::as_slice);
    if troubles.is_empty() {
        writeln!(out, "\nNo recent problems are recorded for this client.")?;
    } else {
        writeln!(
            out,
            "\n{:<19} {:>7} {:<11} WHAT",
            "LAST (UTC)", "TIMES", "CAME OF IT"
        )?;
    }
    for trouble in troubles {
        writeln!(out, "{}", line(trouble))?;
    }
    Ok(())
}

/// A trouble in a line.
fn line(trouble: &Value) -> String {
    let text = |name: &str| trouble[name].as_str().unwrap_or_default();
    let last = to_second(text("last_at"));
    let topic = match text("topic") {
        "" => String::new(),
        topic => format!(" ({topic})"),
    };
    format!(
        "{:<19} {:>7} {:<11} {}{topic}",
        last,
        trouble["times"].as_u64().unwrap_or_default(),
        text("kind"),
        text("message")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_trouble_is_a_line() {
        let trouble = json!({"last_at": "2026-02-28T23:59:50.125+00:00", "times": 7, "kind": "drop",
            "message": "Its queue was full", "topic": "a/b"});
        let expected = "2026-02-28 23:59:50       7 drop        Its queue was full (a/b)";
        assert_eq!(line(&trouble), expected);
    }
}
