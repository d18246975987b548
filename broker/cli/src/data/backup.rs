//! `skein data backup`: archives that a running broker makes.

use std::fs;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::NO_REASON;
use crate::broker::{Broker, CliError, Query, encoded, report};
use crate::private::new_file;
use crate::{BackupCommand, BrokerArguments};

const FILES: &str = "/api/v5/data/files";
const IMPORT: &str = "/api/v5/data/import";

/// Runs `skein data backup`.
pub(super) fn backup(
    command: &BackupCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let find = |arguments: &BrokerArguments| Broker::of(arguments, environment);
    match command {
        BackupCommand::Delete { name, broker } => {
            let path = format!("{FILES}/{}", encoded(name));
            find(broker)?.request("DELETE", &path, "").map(drop)
        }
        BackupCommand::List { broker } => {
            let found = find(broker)?.read(FILES)?;
            if !broker.json {
                writeln!(out, "{:<52} {:>14}  MADE", "NAME", "BYTES")?;
            }
            for row in found["data"].as_array().into_iter().flatten() {
                show(row, broker.json, out)?;
            }
            Ok(())
        }
        BackupCommand::Make { broker } => {
            let response = find(broker)?.request("POST", "/api/v5/data/export", "")?;
            let made = serde_json::from_str(&response).unwrap_or_default();
            Ok(show(&made, broker.json, out)?)
        }
        BackupCommand::Restore {
            name,
            restore,
            discard_newer,
            broker,
        } => {
            let is_undecided = restore.reason.is_none() && !discard_newer && !restore.dry_run;
            let mut chosen = json!(restore.request());
            chosen["filename"] = json!(name);
            chosen["discard_newer"] = json!(discard_newer);
            chosen["dry_run"] = json!(restore.dry_run || is_undecided);
            let (json, broker) = (broker.json, find(broker)?.confirmed(restore.yes));
            let response = broker.request("POST", IMPORT, &chosen.to_string())?;
            report(&response, json, out)?;
            if is_undecided {
                return Err(CliError::Refused(NO_REASON.to_owned()));
            }
            Ok(())
        }
        BackupCommand::Save { name, to, broker } => {
            let path = format!("{FILES}/{}", encoded(name));
            let mut archive = find(broker)?.stream(&path, &Query::default())?;
            let saved = new_file(to).and_then(|mut file| {
                let saved = io::copy(&mut archive, &mut file).and_then(|_| file.sync_all());
                if saved.is_err() {
                    // Best effort: the write error is the one to report.
                    _ = fs::remove_file(to);
                }
                saved
            });
            saved.map_err(|error| CliError::Failed(format!("write {}: {error}", to.display())))
        }
    }
}

/// Runs `skein data confirm`.
pub(super) fn confirm(
    arguments: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let broker = Broker::of(arguments, environment)?;
    let response = broker.request("POST", "/api/v5/data/confirm", "")?;
    Ok(report(&response, arguments.json, out)?)
}

/// Writes a line about an archive.
fn show(archive: &Value, json: bool, out: &mut dyn Write) -> io::Result<()> {
    if json {
        return writeln!(out, "{archive}");
    }
    let text = |name: &str| archive[name].as_str().unwrap_or_default();
    let (name, at) = (text("filename"), text("created_at"));
    writeln!(out, "{name:<52} {:>14}  {at}", archive["size"])
}
