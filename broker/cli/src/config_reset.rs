//! `skein config reset KEY`, also when a change keeps the broker from starting.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_config::{CHANGES_FILE, Changes, PROTECTION_FILE, Protection};
use serde_json::{Value, json};

use crate::BrokerArguments;
use crate::broker::{CliError, default_config, local_config, recorded_address, report};
use crate::config::change;

/// Timeout for probing whether the broker is running.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Resets a setting through the API or, if a local broker is down, by editing `changes.json`.
pub(crate) fn config_reset(
    broker: &BrokerArguments,
    key: &str,
    (is_dry_run, is_confirmed): (bool, bool),
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), CliError> {
    let environment: Vec<_> = environment.into_iter().collect();
    let result = change(
        broker,
        (key, &Value::Null),
        (is_dry_run, is_confirmed),
        environment.clone(),
        out,
    );
    if is_dry_run || broker.api.url.is_some() || !matches!(result, Err(CliError::Failed(_))) {
        return result;
    }
    let config = broker.api.config.as_deref().or_else(default_config);
    let Some(file) = reset_offline(config, (key, is_confirmed), environment)? else {
        return result;
    };
    let file = file.display();
    let message = format!(
        "no broker is reachable; the change is removed from {file}, effective at the next start"
    );
    Ok(report(
        &json!({ "message": message }).to_string(),
        broker.json,
        out,
    )?)
}

/// Removes a change from `changes.json` and returns its path. `None` if nothing was removed.
fn reset_offline(
    config: Option<&Path>,
    (key, is_confirmed): (&str, bool),
    environment: Vec<(String, String)>,
) -> Result<Option<PathBuf>, CliError> {
    let Ok(loaded) = local_config(config, environment.clone()) else {
        return Ok(None);
    };
    let data_dir = &crate::broker::data_dir(&loaded.node.data_dir, config);
    let is_running =
        |(_, address): (_, SocketAddr)| TcpStream::connect_timeout(&address, PROBE_TIMEOUT).is_ok();
    if recorded_address(data_dir).is_some_and(is_running) {
        // The broker is running after all, and would not notice the edit.
        return Ok(None);
    }
    let file = data_dir.join(CHANGES_FILE);
    let (Ok(Some(mut changes)), Some(key)) = (Changes::read(data_dir), Changes::key(key)) else {
        return Ok(None);
    };
    if !changes.reset(&key) {
        return Ok(None);
    }
    // If the rest is invalid too, the start that follows its repair is guarded.
    if let Ok(after) = broker_config::load_changed(config, &changes, environment) {
        let last = Protection::read(data_dir);
        let ended = last.losses(&after.config).into_iter().map(|it| it.effect);
        let ended: Vec<_> = ended.collect();
        if !ended.is_empty() {
            if !is_confirmed {
                return Err(CliError::unconfirmed(&ended));
            }
            let kept = last.kept_by(&after.config);
            fs::write(data_dir.join(PROTECTION_FILE), kept.to_string())?;
        }
    }
    // Write in place, so that the file keeps its owner.
    fs::write(&file, changes.to_string())?;
    Ok(Some(file))
}
