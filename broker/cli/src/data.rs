//! `skein data`: backup, check and repair of stored data.

mod backup;
mod check;
mod checkpoint;
mod emqx;
mod export;
mod import;
mod repair;

use std::error::Error;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};
use store_model::Family;

use self::backup::{backup, confirm};
use self::check::data_check;
use self::checkpoint::data_checkpoint;
use self::emqx::import_emqx;
use self::export::data_export;
use self::import::data_import;
use self::repair::data_repair;
use crate::broker::{CliError, outcome, require_local};
use crate::{DataCommand, DataFolder, Outcome};

/// The advice that follows a report of damage.
const REPAIR: &str = "`skein data repair` saves all that is readable into a new data directory";

/// The refusal of a restore over existing data.
const NO_REASON: &str = "to restore, say what has happened: add `--reason` with `mistake`, `lost-disk`, `drill` or `lost-site`";

/// Runs `skein data`. With `--json`, errors of the offline commands go to `out` as JSON.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn data(
    command: &DataCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let (json, done) = match command {
        DataCommand::Backup(command) => {
            let done = backup(command, environment, out);
            return outcome(done, errors);
        }
        DataCommand::Checkpoint { name, api, json } => {
            (*json, data_checkpoint(name, api, environment, *json, out))
        }
        DataCommand::Check { folder } => (folder.json, data_check(folder, out)),
        DataCommand::Confirm { broker } => {
            return outcome(confirm(broker, environment, out), errors);
        }
        DataCommand::Export { folder, to } => (folder.json, data_export(folder, to, out)),
        DataCommand::Import(import) => {
            let json = import.broker.json;
            if import.data_dir.is_some()
                && let Err(error) =
                    require_local(&import.broker.api, "--data-dir is on this machine")
            {
                return outcome(Err(error), errors);
            }
            let Some(data_dir) = import.data_dir.clone().filter(|_| import.url.is_none()) else {
                let done = import_emqx(import, environment, out, errors);
                return outcome(done, errors);
            };
            let folder = DataFolder { data_dir, json };
            (json, data_import(&folder, import, environment, out))
        }
        DataCommand::Repair { folder, to } => (folder.json, data_repair(folder, to, out)),
    };
    match done {
        Ok(outcome) => Ok(outcome),
        Err(CliError::Output(error)) => Err(error),
        Err(CliError::Failed(why) | CliError::Refused(why)) => {
            if json {
                writeln!(out, "{:#}", json!({ "error": why }))?;
            } else {
                writeln!(errors, "skein: {why}")?;
            }
            Ok(Outcome::Failed)
        }
    }
}

impl CliError {
    /// A failure whose message includes the error's chain of sources.
    fn with_sources(error: &dyn Error) -> Self {
        let mut why = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            why.push_str(": ");
            why.push_str(&error.to_string());
            cause = error.source();
        }
        Self::Failed(why)
    }

    fn file(verb: &str, path: &Path, error: &io::Error) -> Self {
        Self::Failed(format!("{verb} {}: {error}", path.display()))
    }
}

impl DataFolder {
    /// The store's directory: `store` in a data directory, or the top level of a checkpoint.
    fn store(&self) -> PathBuf {
        let below = self.data_dir.join("store");
        let is_copy = !below.exists() && self.data_dir.join("records").exists();
        if is_copy {
            self.data_dir.clone()
        } else {
            below
        }
    }

    /// The data directory; `None` for a copy of the store alone.
    fn root(&self) -> Option<&Path> {
        (self.store() != self.data_dir).then_some(&self.data_dir)
    }

    /// Checks the data directory's other databases, and returns a message for each corruption
    /// found.
    fn state_damage(&self) -> Result<Vec<String>, CliError> {
        let damage = self.root().map_or(Ok(Vec::new()), store_rocks::check_state);
        damage.map_err(|error| CliError::with_sources(&error))
    }
}

/// The record count of each column family, as a JSON object.
fn records_json(records: impl Fn(Family) -> u64) -> Value {
    let count = |family: Family| (family.name().to_owned(), json!(records(family)));
    Value::Object(Family::ALL.into_iter().map(count).collect::<Map<_, _>>())
}

/// Prints the record count of each column family.
fn write_records(
    records: impl Fn(Family) -> u64,
    families: impl IntoIterator<Item = Family>,
    out: &mut dyn Write,
) -> io::Result<()> {
    for family in families {
        writeln!(out, "{:12}{:>12}", family.name(), records(family))?;
    }
    Ok(())
}
