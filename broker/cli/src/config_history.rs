//! `skein config history` and `skein config rollback`.

use std::io::Write;

use serde_json::{Value, json};

use crate::broker::{Broker, CliError, report};

pub(crate) fn history(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let revisions = broker.read("/api/v5/config/history")?;
    if !json {
        writeln!(
            out,
            "{:>7}  {:<25}  {:<16} {:<16} KEYS",
            "VERSION", "AT", "BY", "NODE"
        )?;
    }
    for revision in revisions.as_array().into_iter().flatten() {
        if json {
            writeln!(out, "{revision}")?;
            continue;
        }
        let [at, by, node] =
            ["at", "by", "node"].map(|name| revision[name].as_str().unwrap_or_default());
        let keys = revision["keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        let keys = keys.collect::<Vec<_>>().join(", ");
        let version = revision["version"].as_u64().unwrap_or_default();
        let restores = revision["restores"]
            .as_u64()
            .map(|version| format!(" (rollback to {version})"));
        writeln!(
            out,
            "{version:>7}  {at:<25}  {by:<16} {node:<16} {keys}{}",
            restores.unwrap_or_default()
        )?;
    }
    Ok(())
}

pub(crate) fn rollback(
    broker: &Broker,
    (version, includes_accounts, is_dry_run): (u64, bool, bool),
    json: bool,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let body =
        json!({"version": version, "dry_run": is_dry_run, "include_accounts": includes_accounts});
    let response = broker.request("POST", "/api/v5/config/rollback", &body.to_string())?;
    Ok(report(&response, json, out)?)
}
