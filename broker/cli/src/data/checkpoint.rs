//! `skein data checkpoint NAME`.

use std::io::Write;

use serde_json::Value;

use super::CliError;
use crate::broker::Broker;
use crate::{ApiArguments, Outcome};

/// Creates a checkpoint on a running broker and prints its path.
pub(super) fn data_checkpoint(
    name: &str,
    api: &ApiArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    json: bool,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    let broker = Broker::find(api, environment).map_err(CliError::Failed)?;
    // This can take as long as flushing the memtables.
    let response = broker.request("PUT", "/store/checkpoints", name)?;
    if json {
        write!(out, "{response}")?;
        return Ok(Outcome::Done);
    }
    let copy: Value = serde_json::from_str(&response)
        .map_err(|error| CliError::Failed(format!("invalid response from the broker: {error}")))?;
    let (path, bytes, records) = (&copy["path"], &copy["bytes"], &copy["records"]);
    let path = path.as_str().unwrap_or_default();
    writeln!(out, "{path}: {bytes} bytes, about {records} records")?;
    Ok(Outcome::Done)
}
