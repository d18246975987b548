//! `skein bans`: manages the bans of a running broker.

use std::io::{self, Write};

use broker_api::BanFile;
use serde_json::{Value, json};

use crate::broker::{Broker, CliError, encoded, outcome};
use crate::escape::one_line;
use crate::import_file::ImportFile;
use crate::{BansCommand, Outcome};

const PATH: &str = "/api/v5/banned";

const BULK: &str = "/api/v5/banned/bulk";

/// Runs `skein bans`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn bans(
    command: &BansCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        BansCommand::Add {
            kind,
            who,
            until,
            reason,
            broker,
        } => {
            let ban = json!({"as": kind.name(), "who": who, "until": until, "reason": reason});
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| add(&broker, &ban.to_string(), errors))
        }
        BansCommand::Delete { kind, who, broker } => {
            let path = format!("{PATH}/{}/{}", kind.name(), encoded(who));
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| broker.request("DELETE", &path, "").map(drop))
        }
        BansCommand::Import {
            file,
            encoding,
            broker,
        } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| {
                let file = ImportFile::read(file, *encoding)?;
                import(&broker, &file, json, out, errors)
            })
        }
        BansCommand::List { broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            broker.and_then(|broker| list(&broker, json, out))
        }
    };
    outcome(done, errors)
}

/// Adds a ban, with the warnings that its import would get.
fn add(broker: &Broker, ban: &str, errors: &mut dyn Write) -> Result<(), CliError> {
    broker.request("POST", PATH, ban)?;
    for warning in BanFile::parse(ban).unwrap_or_default().warnings {
        writeln!(errors, "skein: warning: {warning}")?;
    }
    Ok(())
}

fn import(
    broker: &Broker,
    file: &ImportFile<'_>,
    json: bool,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    let bans = BanFile::parse(&file.text).map_err(|error| {
        if error.is_malformed {
            CliError::Failed(file.message(error.message))
        } else {
            file.refused(error.message)
        }
    })?;
    file.check_count(bans.total, "bans")?;
    file.warn(&bans.warnings, errors)?;
    let mut added = 0;
    for request in bans.requests() {
        let response = broker.request("POST", BULK, &request);
        if response.is_err() && added > 0 {
            writeln!(errors, "skein: only the first {added} bans were added")?;
        }
        let response = response.map_err(|error| file.add_path(error))?;
        let response: Value = serde_json::from_str(&response).unwrap_or_default();
        added += response["added"].as_u64().unwrap_or_default();
    }
    if json {
        return Ok(writeln!(out, "{}", json!({ "added": added }))?);
    }
    Ok(writeln!(out, "{added} added")?)
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    for page in 1_u32.. {
        let bans = broker.read(&format!("{PATH}?page={page}&limit=10000"))?;
        if page == 1 && !json {
            writeln!(out, "{:<13} {:<21} WHO", "BY", "UNTIL")?;
        }
        print_page(&bans, json, out)?;
        if bans["meta"]["hasnext"] != true {
            break;
        }
    }
    Ok(())
}

fn print_page(bans: &Value, json: bool, out: &mut dyn Write) -> io::Result<()> {
    for ban in bans["data"].as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{ban}")?;
            continue;
        }
        let text = |name: &str| ban[name].as_str().unwrap_or("-");
        let (by, until, who) = (text("as"), text("until"), one_line(text("who")));
        match text("reason") {
            "" | "-" => writeln!(out, "{by:<13} {until:<21} {who}")?,
            reason => writeln!(out, "{by:<13} {until:<21} {who}  ({reason})")?,
        }
    }
    Ok(())
}
