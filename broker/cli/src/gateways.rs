//! `skein gateways`: protocols other than MQTT.

use std::io::{self, Write};

use serde_json::Value;

use crate::broker::{Broker, CliError, Query, encoded, outcome};
use crate::{GatewayCommand, GatewaysArguments, Outcome};

/// Lists gateways, or shows, starts or stops one.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn gateways(
    arguments: &GatewaysArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match &arguments.command {
        None => Broker::of(&arguments.broker, environment)
            .and_then(|broker| list(&broker, arguments.broker.json, out)),
        Some(command) => run(command, environment, out),
    };
    outcome(done, errors)
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let gateways = broker.read("/api/v5/gateways")?;
    if json {
        return Ok(writeln!(out, "{gateways:#}")?);
    }
    writeln!(
        out,
        "{:<8} {:<9} {:<8} LISTENERS",
        "GATEWAY", "STATUS", "CLIENTS"
    )?;
    for gateway in gateways.as_array().into_iter().flatten() {
        let listeners = gateway["listeners"].as_array().into_iter().flatten();
        let open = listeners.filter(|listener| listener["running"] == true);
        let open: Vec<_> = open
            .map(|it| format!("{}://{}", text(it, "type"), text(it, "bind")))
            .collect();
        let (name, status) = (text(gateway, "name"), text(gateway, "status"));
        let clients = gateway["current_connections"].to_string();
        let line = format!("{name:<8} {status:<9} {clients:<8} {}", open.join(" "));
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

fn run(
    command: &GatewayCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    use GatewayCommand::{Clients, Metrics, Show, Start, Stop};
    let (Clients(one) | Metrics(one) | Show(one) | Start(one) | Stop(one)) = command;
    let broker = Broker::of(&one.broker, environment)?;
    let (path, json) = (
        format!("/api/v5/gateways/{}", encoded(&one.name)),
        one.broker.json,
    );
    match command {
        Clients(_) => {
            if !json {
                writeln!(out, "{:<38} {:<16} ADDRESS", "CLIENT", "USER")?;
            }
            broker.rows(
                &format!("{path}/clients"),
                &Query::default(),
                usize::MAX,
                |client| {
                    if json {
                        return writeln!(out, "{client}");
                    }
                    let (id, user) = (text(client, "clientid"), text(client, "username"));
                    writeln!(
                        out,
                        "{id:<38} {user:<16} {}:{}",
                        text(client, "ip_address"),
                        client["port"]
                    )
                },
            )?;
        }
        Metrics(_) => {
            let counters = broker.read(&format!("{path}/metrics"))?;
            if json {
                return Ok(writeln!(out, "{counters:#}")?);
            }
            for (name, value) in counters.as_object().into_iter().flatten() {
                writeln!(out, "{name:<24} {value}")?;
            }
        }
        Show(_) => writeln!(out, "{:#}", broker.read(&path)?)?,
        Start(_) | Stop(_) => {
            let enable = matches!(command, Start(_));
            broker.request("PUT", &format!("{path}/enable/{enable}"), "")?;
            let status = if enable { "running" } else { "stopped" };
            if json {
                writeln!(
                    out,
                    "{}",
                    serde_json::json!({"name": one.name, "status": status})
                )?;
            } else {
                writeln!(out, "{} is {status}", one.name)?;
            }
        }
    }
    Ok(())
}

fn text<'a>(row: &'a Value, name: &str) -> &'a str {
    row[name].as_str().unwrap_or("-")
}
