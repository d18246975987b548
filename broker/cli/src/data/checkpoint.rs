//! `skein data checkpoint NAME`.

use std::io::Write;
use std::path::Path;

use serde_json::Value;

use super::Undone;
use crate::Outcome;
use crate::broker::Broker;

/// Asks the broker of this configuration for a copy of its store, and says where that is.
pub(super) fn data_checkpoint(
    name: &str,
    config: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    json: bool,
    out: &mut dyn Write,
) -> Result<Outcome, Undone> {
    let broker = Broker::find(config, None, environment).map_err(Undone::Unable)?;
    // It may take as long as writing out what the broker has in memory.
    let said = broker.ask("PUT", "/store/checkpoints", name);
    let said = said.map_err(|undone| Undone::Unable(undone.into_reason()))?;
    if json {
        write!(out, "{said}")?;
        return Ok(Outcome::Done);
    }
    let copy: Value = serde_json::from_str(&said)
        .map_err(|error| Undone::Unable(format!("invalid response from the broker: {error}")))?;
    let (path, bytes, records) = (&copy["path"], &copy["bytes"], &copy["records"]);
    let path = path.as_str().unwrap_or_default();
    writeln!(out, "{path}: {bytes} bytes, about {records} records")?;
    Ok(Outcome::Done)
}
