//! `skein delayed`: lists and withdraws delayed messages.

use std::io::{self, Write};

use crate::broker::{Broker, CliError, Query, outcome, parse_response};
use crate::escape::one_line;
use crate::{DelayedCommand, Outcome};

const PATH: &str = "/api/v5/mqtt/delayed/messages";

/// Runs `skein delayed`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn delayed(
    command: &DelayedCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let (DelayedCommand::Cancel {
        filter,
        client,
        broker,
    }
    | DelayedCommand::List {
        filter,
        client,
        broker,
        ..
    }) = command;
    let mut query = Query::default();
    query.add("topic", filter.as_deref());
    query.add("clientid", client.as_deref());
    let json = broker.json;
    let done = Broker::of(broker, environment).and_then(|broker| match command {
        DelayedCommand::Cancel { .. } => cancel(&broker, &query, json, out),
        DelayedCommand::List { limit, .. } => list(&broker, &query, *limit, json, out),
    });
    outcome(done, errors)
}

fn cancel(broker: &Broker, query: &Query, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let response = parse_response(&broker.request("DELETE", &query.append_to(PATH), "")?)?;
    if json {
        return Ok(writeln!(out, "{response}")?);
    }
    Ok(writeln!(
        out,
        "delayed messages withdrawn: {}",
        response["deleted"]
    )?)
}

fn list(
    broker: &Broker,
    query: &Query,
    limit: usize,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    if !json {
        writeln!(out, "{:<31} QOS  TOPIC", "DUE")?;
    }
    broker.rows(PATH, query, limit, |row| {
        if json {
            return writeln!(out, "{row}");
        }
        let text = |name: &str| one_line(row[name].as_str().unwrap_or("-"));
        let (due, qos, topic) = (text("expected_at"), row["qos"].to_string(), text("topic"));
        writeln!(out, "{due:<31} {qos:<4} {topic}")
    })
}
