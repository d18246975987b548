//! `skein trace`: manages packet traces.

use std::io::{self, Write};

use serde_json::{Value, json};

use crate::TraceCommand;
use crate::broker::{Broker, CliError, Query, encoded};

const PATH: &str = "/api/v5/trace";

/// Runs `skein trace`.
pub(super) fn trace(
    command: &TraceCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    match command {
        TraceCommand::Start(arguments) => {
            let kinds = [
                ("clientid", arguments.client.clone()),
                ("ip_address", arguments.address.map(|it| it.to_string())),
                ("rule", arguments.rule.clone()),
                ("topic", arguments.topic.clone()),
            ];
            // clap guarantees exactly one selector.
            let kind = kinds.into_iter().find(|(_, value)| value.is_some());
            let (kind, value) = kind.unwrap_or(("clientid", None));
            let spec = json!({
                "name": arguments.name, "type": kind, kind: value, "end_at": arguments.until,
                "formatter": if arguments.json_lines { "json" } else { "text" },
                "payload_encode": arguments.payload.name(),
            });
            let broker = Broker::of(&arguments.broker, environment)?;
            broker.request("POST", PATH, &spec.to_string()).map(drop)
        }
        TraceCommand::Stop { name, broker } => {
            let path = format!("{PATH}/{}/stop", encoded(name));
            Broker::of(broker, environment)?
                .request("PUT", &path, "")
                .map(drop)
        }
        TraceCommand::Delete { name, broker } => {
            let path = format!("{PATH}/{}", encoded(name));
            Broker::of(broker, environment)?
                .request("DELETE", &path, "")
                .map(drop)
        }
        TraceCommand::Show { name, broker } => {
            let path = format!("{PATH}/{}/download", encoded(name));
            let broker = Broker::of(broker, environment)?;
            let mut packets = broker.stream(&path, &Query::default())?;
            io::copy(&mut packets, out)
                .map(drop)
                .map_err(CliError::from)
        }
        TraceCommand::List { broker } => {
            let json = broker.json;
            let traces = Broker::of(broker, environment)?.read(PATH)?;
            list(&traces, json, out).map_err(CliError::from)
        }
    }
}

fn list(traces: &Value, json: bool, out: &mut dyn Write) -> io::Result<()> {
    if !json {
        writeln!(
            out,
            "{:<20} {:<8} {:<21} {:>10}  OF",
            "TRACE", "STATUS", "UNTIL", "BYTES"
        )?;
    }
    for trace in traces.as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{trace}")?;
            continue;
        }
        let text = |name: &str| trace[name].as_str().unwrap_or_default();
        let sizes = trace["log_size"].as_object().into_iter().flatten();
        let size: u64 = sizes.filter_map(|(_, size)| size.as_u64()).sum();
        let (name, status, until, kind) =
            (text("name"), text("status"), text("end_at"), text("type"));
        writeln!(
            out,
            "{name:<20} {status:<8} {until:<21} {size:>10}  {kind} {}",
            text(kind)
        )?;
    }
    Ok(())
}
