//! `skein why`: diagnoses a client.

use std::io::Write;

use serde_json::Value;

use super::to_second;
use crate::broker::{Broker, CliError, Query, encoded};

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
    for sentence in why["now"].as_array().into_iter().flatten() {
        writeln!(out, "{}", sentence.as_str().unwrap_or_default())?;
    }
    let problems = why["troubles"].as_array().map_or(&[][..], Vec::as_slice);
    if problems.is_empty() {
        writeln!(out, "\nNo recent problems are recorded for this client.")?;
    } else {
        writeln!(
            out,
            "\n{:<19} {:>7} {:<11} WHAT",
            "LAST (UTC)", "TIMES", "OUTCOME"
        )?;
    }
    for problem in problems {
        writeln!(out, "{}", line(problem))?;
    }
    Ok(())
}

/// Formats a problem as a table row.
fn line(problem: &Value) -> String {
    let text = |name: &str| problem[name].as_str().unwrap_or_default();
    let last = to_second(text("last_at"));
    let topic = match text("topic") {
        "" => String::new(),
        topic => format!(" ({topic})"),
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
