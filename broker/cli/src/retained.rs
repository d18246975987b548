//! `skein retained`: manages retained messages.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::escape::one_line;
use crate::{Outcome, RetainedCommand};

/// Runs `skein retained`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn retained(
    command: &RetainedCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let of_topic = |topic: &str| format!("/api/v5/mqtt/retainer/message/{}", encoded(topic));
    let done = match command {
        RetainedCommand::Forget { topic, broker } => {
            let path = if topic.contains(['+', '#']) {
                let mut query = Query::default();
                query.add("topic", Some(topic));
                query.append_to("/api/v5/mqtt/retainer/messages")
            } else {
                of_topic(topic)
            };
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| broker.request("DELETE", &path, "").map(drop))
        }
        RetainedCommand::List {
            filter,
            limit,
            broker,
        } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| list(&broker, filter.as_deref(), *limit, json, out))
        }
        RetainedCommand::Show { topic, broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| show(&broker, &of_topic(topic), json, out))
        }
    };
    outcome(done, errors)
}

fn list(
    broker: &Broker,
    filter: Option<&str>,
    limit: usize,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut query = Query::default();
    query.add("topic", filter);
    if !json {
        writeln!(out, "{:<31} QOS  TOPIC", "PUBLISHED")?;
    }
    let path = "/api/v5/mqtt/retainer/messages";
    broker.rows(path, &query, limit, |row| {
        if json {
            return writeln!(out, "{row}");
        }
        let text = |name: &str| one_line(row[name].as_str().unwrap_or("-"));
        let (since, topic) = (text("publish_at"), text("topic"));
        writeln!(out, "{since:<31} {:<4} {topic}", row["qos"])
    })
}

/// Writes the payload as it is; on a terminal, `out` escapes it.
fn show(broker: &Broker, path: &str, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let message = broker.read(path)?;
    if json {
        return Ok(writeln!(out, "{message:#}")?);
    }
    let payload = message["payload"].as_str().unwrap_or_default();
    let payload = STANDARD.decode(payload);
    let payload = payload
        .map_err(|error| CliError::Failed(format!("invalid response from the broker: {error}")))?;
    Ok(out.write_all(&payload)?)
}
