//! `skein tenants`: manages the isolated tenants of a running broker.

use std::io::{self, Write};

use serde_json::{Value, json};

use crate::broker::{Broker, CliError, Query, encoded, outcome, parse_response};
use crate::escape::one_line;
use crate::{Outcome, TenantsCommand, devices};

const PATH: &str = "/api/v5/tenants";

/// The columns of the list, each with the fields of the usage that it sums.
const COLUMNS: [(&str, &[&str]); 8] = [
    ("CONNECTIONS", &["connections"]),
    ("SESSIONS", &["sessions"]),
    ("MESSAGES IN", &["messages_received"]),
    ("MESSAGES OUT", &["messages_sent"]),
    ("BYTES IN", &["bytes_received"]),
    ("BYTES OUT", &["bytes_sent"]),
    ("QUEUED BYTES", &["queued_bytes"]),
    (
        "REFUSALS",
        &[
            "connections_refused",
            "subscriptions_refused",
            "messages_refused",
        ],
    ),
];

/// Runs `skein tenants`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn tenants(
    command: &TenantsCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let (TenantsCommand::List(arguments)
    | TenantsCommand::Remove {
        broker: arguments, ..
    }
    | TenantsCommand::Set {
        broker: arguments, ..
    }
    | TenantsCommand::Show {
        broker: arguments, ..
    }) = command;
    let broker = Broker::of(arguments, environment);
    let done = broker.and_then(|broker| run(command, &broker, arguments.json, out));
    outcome(done, errors)
}

fn run(
    command: &TenantsCommand,
    broker: &Broker,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let path = |name: &str| format!("{PATH}/{}", encoded(name));
    let tenant = match command {
        TenantsCommand::List(_) => return list(broker, json, out),
        TenantsCommand::Remove { name, yes, .. } => {
            return remove(broker, &path(name), *yes, json, out);
        }
        TenantsCommand::Set {
            name,
            limits,
            description,
            ..
        } => {
            let mut body = json!({"description": description, "limits": {}});
            for (key, value) in limits {
                body["limits"][key] = json!(Some(value).filter(|it| !it.is_empty()));
            }
            parse_response(&broker.request("PUT", &path(name), &body.to_string())?)?
        }
        TenantsCommand::Show { name, .. } => broker.read(&path(name))?,
    };
    if json {
        return Ok(writeln!(out, "{tenant}")?);
    }
    let description = one_line(tenant["description"].as_str().unwrap_or_default());
    writeln!(
        out,
        "{}",
        format!("{}  {description}", title(&tenant)).trim_end()
    )?;
    print_fields("Limits", &tenant["effective_limits"], out)?;
    Ok(print_fields("Usage", &tenant["usage"], out)?)
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let row = |name: &str, cells: [String; 8]| {
        format!(
            "{name:<20} {}",
            cells.map(|it| format!("{it:>12}")).join(" ")
        )
    };
    let mut header = Some(row("TENANT", COLUMNS.map(|(title, _)| title.to_owned())));
    broker.rows(PATH, &Query::default(), usize::MAX, |tenant| {
        if json {
            return writeln!(out, "{tenant}");
        }
        if let Some(header) = header.take() {
            writeln!(out, "{header}")?;
        }
        let cells = COLUMNS.map(|(_, fields)| {
            let counts = fields.iter().filter_map(|it| tenant["usage"][*it].as_u64());
            counts.sum::<u64>().to_string()
        });
        writeln!(out, "{}", row(&title(tenant), cells))
    })?;
    if header.is_some() && !json {
        writeln!(
            out,
            "There are no tenants, or `tenants.isolate` is not set."
        )?;
    }
    Ok(())
}

fn remove(
    broker: &Broker,
    path: &str,
    is_confirmed: bool,
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let path = format!("{path}?dry_run={}", !is_confirmed);
    let report = parse_response(&broker.request("DELETE", &path, "")?)?;
    if json {
        writeln!(out, "{report}")?;
    } else {
        devices::remove::print(&report["removed"], out)?;
        writeln!(out, "{:<19} {}", "API keys:", report["api_keys"])?;
        print_fields("Usage", &report["usage"], out)?;
    }
    if !is_confirmed {
        let why = "nothing has changed; add --yes to remove the tenant with all of this";
        return Err(CliError::Refused(why.to_owned()));
    }
    if !json {
        writeln!(
            out,
            "Removed. Its clients are refused until you create it again."
        )?;
    }
    Ok(())
}

fn title(tenant: &Value) -> String {
    let name = one_line(tenant["name"].as_str().unwrap_or_default());
    if tenant["removing"] == true {
        format!("{name} (removal incomplete)")
    } else {
        name
    }
}

fn print_fields(heading: &str, fields: &Value, out: &mut dyn Write) -> io::Result<()> {
    let Some(fields) = fields.as_object().filter(|it| !it.is_empty()) else {
        return writeln!(out, "{heading}: none");
    };
    writeln!(out, "{heading}:")?;
    for (key, value) in fields {
        let value = value.as_str().map_or_else(|| value.to_string(), one_line);
        writeln!(out, "  {key:<24} {value}")?;
    }
    Ok(())
}
