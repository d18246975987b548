//! `skein listeners`.

use std::io::{self, Write};

use crate::broker::{Broker, CliError, encoded, outcome, report};
use crate::{BrokerArguments, ListenerChange, ListenersArguments, Outcome};

/// Lists listeners, or starts, stops or restarts one.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn listeners(
    arguments: &ListenersArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let (action, id, broker) = match &arguments.change {
        None => return outcome(list(&arguments.broker, environment, out), errors),
        Some(ListenerChange::Restart { id, broker }) => ("restart", id, broker),
        Some(ListenerChange::Start { id, broker }) => ("start", id, broker),
        Some(ListenerChange::Stop { id, broker }) => ("stop", id, broker),
    };
    let path = format!("/api/v5/listeners/{}/{action}", encoded(id));
    let change = || -> Result<(), CliError> {
        let response = Broker::of(broker, environment)?.request("POST", &path, "")?;
        Ok(report(&response, broker.json, out)?)
    };
    outcome(change(), errors)
}

fn list(
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let listeners = Broker::of(broker, environment)?.read("/api/v5/listeners")?;
    if broker.json {
        return Ok(writeln!(out, "{listeners:#}")?);
    }
    writeln!(out, "{:<24} {:<28} CLIENTS", "LISTENER", "ADDRESS")?;
    for listener in listeners.as_array().into_iter().flatten() {
        let text = |name: &str| listener[name].as_str().unwrap_or("-");
        let (id, bind) = (text("id"), text("bind"));
        let clients = &listener["status"]["current_connections"];
        if listener["status"]["running"] == true {
            writeln!(out, "{id:<24} {bind:<28} {clients}")?;
        } else {
            writeln!(out, "{id:<24} {bind:<28} closed")?;
        }
    }
    Ok(())
}
