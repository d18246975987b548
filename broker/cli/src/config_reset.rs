//! `skein config reset KEY`, also when a change keeps the broker from starting.

use std::fs;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use broker_config::{CHANGES_FILE, Changes};
use serde_json::{Value, json};

use crate::BrokerArguments;
use crate::broker::{Undone, installed, report, started};
use crate::config::change;

/// Time in which a broker on this machine takes a connection.
const SOON: Duration = Duration::from_secs(1);

/// Has the broker take a change back, or does so in its place if it can't be asked.
pub(crate) fn config_reset(
    broker: &BrokerArguments,
    key: &str,
    is_trial: bool,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<(), Undone> {
    let environment: Vec<_> = environment.into_iter().collect();
    let asked = change(
        broker,
        (key, &Value::Null),
        is_trial,
        environment.clone(),
        out,
    );
    if is_trial || !matches!(asked, Err(Undone::Unable(_))) {
        return asked;
    }
    let config = broker.config.as_deref().or_else(installed);
    let Some(file) = take_back(config, key, environment)? else {
        return asked;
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

/// Takes a change out of the file where the broker keeps them; `None` if it is not there.
fn take_back(
    config: Option<&Path>,
    key: &str,
    environment: Vec<(String, String)>,
) -> io::Result<Option<PathBuf>> {
    let Ok(loaded) = broker_config::load(config, environment) else {
        return Ok(None);
    };
    let data_dir = Path::new(&loaded.config.node.data_dir);
    let is_running = |(_, place): (_, SocketAddr)| TcpStream::connect_timeout(&place, SOON).is_ok();
    if started(data_dir).is_some_and(is_running) {
        // It can't be asked for another reason, and would not know of the change.
        return Ok(None);
    }
    let file = data_dir.join(CHANGES_FILE);
    let text = fs::read_to_string(&file).unwrap_or_default();
    let (Some(mut changes), Some(key)) = (Changes::parse(&text), Changes::key(key)) else {
        return Ok(None);
    };
    if !changes.take_back(&key) {
        return Ok(None);
    }
    // In its place, so that it still belongs to the broker's user.
    fs::write(&file, changes.to_string())?;
    Ok(Some(file))
}
