//! `skein devices`: the enrolled devices of a running broker.

mod enrol;
pub(crate) mod remove;

use std::io::{self, Write};

use serde_json::Value;

use crate::broker::{Broker, CliError, Query, encoded, in_tenant, outcome};
use crate::escape::one_line;
use crate::operate::to_second;
use crate::{DevicesCommand, Outcome};

const PATH: &str = "/api/v5/devices";

const HEADER: [&str; 5] = [
    "DEVICE",
    "STATE",
    "LAST SEEN (UTC)",
    "LAST PUBLISH (UTC)",
    "REASON",
];

/// Runs `skein devices`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn devices(
    command: &DevicesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    outcome(run(command, environment, out, errors), errors)
}

fn run(
    command: &DevicesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    match command {
        DevicesCommand::Enrol(arguments) => {
            let broker = Broker::of(&arguments.broker, environment)?;
            enrol::enrol(&broker, arguments, out, errors)
        }
        DevicesCommand::List {
            missing,
            state,
            prefix,
            limit,
            tenant,
            broker,
        } => {
            let mut query = Query::default();
            query.add("missing", missing.as_deref());
            query.add("state", state.as_deref());
            query.add("prefix", prefix.as_deref());
            query.add("tenant", tenant.as_deref());
            let options = (limit.unwrap_or(usize::MAX), broker.json);
            list(&Broker::of(broker, environment)?, &query, options, out)
        }
        DevicesCommand::Remove(arguments) => {
            let broker = Broker::of(&arguments.broker, environment)?;
            remove::remove(&broker, arguments, out, errors)
        }
        DevicesCommand::Revoke { id, tenant, broker } => {
            let path = in_tenant(&format!("{PATH}/{}/revoke", encoded(id)), tenant.as_deref());
            Broker::of(broker, environment)?.request("POST", &path, "")?;
            if !broker.json {
                writeln!(out, "Revoked {id}.")?;
            }
            Ok(())
        }
        DevicesCommand::Show { id, tenant, broker } => {
            let path = in_tenant(&format!("{PATH}/{}", encoded(id)), tenant.as_deref());
            let device = Broker::of(broker, environment)?.read(&path)?;
            if broker.json {
                return Ok(writeln!(out, "{device:#}")?);
            }
            Ok(show(&device, out)?)
        }
    }
}

fn list(
    broker: &Broker,
    query: &Query,
    (limit, json): (usize, bool),
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let mut needs_header = !json;
    broker.rows(PATH, query, limit, |device| {
        if json {
            return writeln!(out, "{device}");
        }
        if core::mem::take(&mut needs_header) {
            write_row(HEADER, out)?;
        }
        let presence = &device["presence"];
        let [seen, published] = ["last_seen_at", "last_publish_at"]
            .map(|name| presence[name].as_str().map_or("-".to_owned(), to_second));
        let [id, state, reason] = [&device["clientid"], &device["state"], &presence["reason"]]
            .map(|value| value.as_str().unwrap_or("-"));
        write_row([&one_line(id), state, &seen, &published, reason], out)
    })?;
    if needs_header {
        write_row(HEADER, out)?;
    }
    Ok(())
}

fn write_row(
    [id, state, seen, published, reason]: [&str; 5],
    out: &mut dyn Write,
) -> io::Result<()> {
    writeln!(
        out,
        "{id:<24} {state:<15} {seen:<20} {published:<20} {reason}"
    )
}

fn show(device: &Value, out: &mut dyn Write) -> io::Result<()> {
    let text = |value: &Value| value.as_str().map(one_line);
    let time = |value: &Value| value.as_str().map(|it| to_second(it) + " UTC");
    let presence = &device["presence"];
    for (label, value) in [
        ("Device:", text(&device["clientid"])),
        ("State:", text(&device["state"])),
        ("Revoked:", time(&device["revoked_at"])),
        ("Connected:", time(&presence["connected_at"])),
        ("Last seen:", time(&presence["last_seen_at"])),
        ("Last publish:", time(&presence["last_publish_at"])),
        ("Reason:", text(&presence["reason_message"])),
        ("Address:", text(&presence["ip_address"])),
        ("Node:", text(&presence["node"])),
    ] {
        if let Some(value) = value {
            writeln!(out, "{label:<13} {value}")?;
        }
    }
    Ok(())
}
