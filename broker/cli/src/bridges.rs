//! `skein connectors`, `skein actions` and `skein sources`.

use std::io::{self, Write};

use serde_json::{Map, Value};

use crate::broker::{Broker, CliError, encoded, outcome};
use crate::{ActionsCommand, BridgeCommand, BridgeFile, BridgesCommand, Outcome, dead_letters};

/// Size limit of settings on standard input. More is refused.
const INPUT_BYTES_MAX: usize = 128 << 20;

/// Lists, shows, changes or tests connectors, actions or sources.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn bridges(
    command: &BridgesCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let environment = environment.into_iter().collect();
    let (section, command) = match command {
        BridgesCommand::Actions(ActionsCommand::DeadLetters(command)) => {
            return outcome(
                dead_letters::run("actions", command, environment, out),
                errors,
            );
        }
        BridgesCommand::Actions(ActionsCommand::Bridge(command)) => ("actions", command),
        BridgesCommand::Connectors(command) => ("connectors", command),
        BridgesCommand::Sources(command) => ("sources", command),
    };
    outcome(run(section, command, environment, out), errors)
}

fn run(
    section: &str,
    command: &BridgeCommand,
    environment: Vec<(String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    use BridgeCommand as C;
    let base = format!("/api/v5/{section}");
    let target = match command {
        C::List(arguments) => {
            let all = Broker::of(arguments, environment)?.read(&base)?;
            return Ok(list(&all, arguments.json, out)?);
        }
        C::Create(it) | C::Probe(it) | C::Update { settings: it, .. } => &it.target,
        C::Delete { target: it, .. }
        | C::Disable(it)
        | C::Enable(it)
        | C::Metrics(it)
        | C::Show(it) => it,
    };
    let is_confirmed = matches!(
        command,
        C::Delete { yes: true, .. } | C::Update { yes: true, .. }
    );
    let broker = Broker::of(&target.broker, environment)?.confirmed(is_confirmed);
    let one = format!("{base}/{}", encoded(&target.id));
    let (method, path, body, done) = match command {
        C::List(_) | C::Show(_) => return Ok(writeln!(out, "{:#}", broker.read(&one)?)?),
        C::Metrics(_) if section == "connectors" => {
            let why = "a connector has no metrics: see those of its actions and sources";
            return Err(CliError::Refused(why.to_owned()));
        }
        C::Metrics(_) => {
            let reply = broker.read(&format!("{one}/metrics"))?;
            return Ok(metrics(&reply["metrics"], target.broker.json, out)?);
        }
        C::Create(file) => ("POST", base, settings(file)?, "Created"),
        C::Probe(file) => (
            "POST",
            format!("{base}_probe"),
            settings(file)?,
            "Connected to",
        ),
        C::Update { settings: file, .. } => ("PUT", one, settings(file)?, "Updated"),
        C::Delete { .. } => ("DELETE", one, String::new(), "Deleted"),
        C::Disable(_) => (
            "PUT",
            format!("{one}/enable/false"),
            String::new(),
            "Disabled",
        ),
        C::Enable(_) => (
            "PUT",
            format!("{one}/enable/true"),
            String::new(),
            "Enabled",
        ),
    };
    broker.request(method, &path, &body)?;
    let message = format!("{done} {}", target.id);
    if target.broker.json {
        return Ok(writeln!(
            out,
            "{}",
            serde_json::json!({"message": message})
        )?);
    }
    Ok(writeln!(out, "{message}")?)
}

/// The contents of the file, with `type` and `name`.
fn settings(BridgeFile { target, file }: &BridgeFile) -> Result<String, CliError> {
    let Some((kind, name)) = target.id.split_once(':') else {
        let why = format!(
            "expected TYPE:NAME, such as http:alerts, found `{}`",
            target.id
        );
        return Err(CliError::Refused(why));
    };
    let text = if file.as_os_str() == "-" {
        broker_config::text_of(io::stdin(), INPUT_BYTES_MAX)
    } else {
        broker_config::read_text(file)
    };
    let path = file.display();
    let text = text.map_err(|error| CliError::Failed(format!("cannot read {path}: {error}")))?;
    let mut settings: Map<String, Value> = serde_json::from_str(&text)
        .map_err(|error| CliError::Refused(format!("{path} is not a JSON object: {error}")))?;
    settings.insert("type".to_owned(), kind.into());
    settings.insert("name".to_owned(), name.into());
    Ok(Value::Object(settings).to_string())
}

fn list(all: &Value, is_json: bool, out: &mut dyn Write) -> io::Result<()> {
    if !is_json {
        writeln!(out, "{:<32} {:<13} REASON", "ID", "STATUS")?;
    }
    for item in all.as_array().into_iter().flatten() {
        let text = |name: &str| item[name].as_str().unwrap_or_default();
        let id = format!("{}:{}", text("type"), text("name"));
        let row = format!("{id:<32} {:<13} {}", text("status"), text("status_reason"));
        if is_json {
            writeln!(out, "{item}")?;
        } else {
            writeln!(out, "{}", row.replace('\n', " ").trim_end())?;
        }
    }
    Ok(())
}

fn metrics(all: &Value, is_json: bool, out: &mut dyn Write) -> io::Result<()> {
    if is_json {
        return writeln!(out, "{all}");
    }
    for (name, value) in all.as_object().into_iter().flatten() {
        match value.as_f64().filter(|_| value.is_f64()) {
            Some(rate) => writeln!(out, "{name:<20} {rate:.1}")?,
            None => writeln!(out, "{name:<20} {value}")?,
        }
    }
    Ok(())
}
