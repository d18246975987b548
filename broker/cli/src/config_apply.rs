//! `skein config apply` and `skein config diff FILE`.

use std::io::Write;
use std::path::Path;

use broker_config::ApplyFile;
use serde_json::{Map, json};

use crate::BrokerArguments;
use crate::broker::{Broker, CliError, parse_response, report};

/// Sends `file` with its includes and variables resolved, and prints the result. Returns how many values differ,
/// or wait for a restart.
pub(crate) fn config_apply(
    arguments: &BrokerArguments,
    file: &Path,
    (prunes, is_dry_run, is_confirmed): (bool, bool, bool),
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<usize, CliError> {
    let environment: Vec<_> = environment.into_iter().collect();
    let config = ApplyFile::read(file, environment.iter().cloned());
    let config = config.map_err(|error| CliError::Refused(error.to_string()))?;
    let broker = Broker::of(arguments, environment)?.confirmed(is_confirmed);
    let body = json!({"config": config.into_text(), "prune": prunes, "dry_run": is_dry_run});
    let response = broker.request("POST", "/api/v5/config/apply", &body.to_string())?;
    let applied = parse_response(&response)?;
    let differences = applied["differences"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);
    for difference in differences.iter().filter(|_| !arguments.json) {
        let key = difference["key"].as_str().unwrap_or_default();
        for (sign, value) in [('-', &difference["before"]), ('+', &difference["after"])] {
            if !value.is_null() {
                writeln!(out, "{sign} {key} = {value}")?;
            }
        }
    }
    report(&response, arguments.json, out)?;
    let further = ["needs_restart", "other_differences"].map(|name| applied[name].as_object());
    let further: usize = further.into_iter().flatten().map(Map::len).sum();
    Ok(differences.len() + further)
}
