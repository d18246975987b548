//! `skein data`: what is stored.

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

use self::backup::backup;
use self::check::data_check;
use self::checkpoint::data_checkpoint;
use self::emqx::import_emqx;
use self::export::data_export;
use self::import::data_import;
use self::repair::data_repair;
use crate::broker::outcome;
use crate::{DataCommand, DataFolder, Outcome};

/// The advice that follows a report of damage.
const REPAIR: &str = "`skein data repair` saves all that is readable into a new data directory";

/// Does what was asked for and says what came of it to `out`; why something can't be done to
/// `errors`, or with `--json` to `out` as well. `environment` is that of the broker's configuration.
///
/// # Errors
///
/// Only if a stream fails.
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
        DataCommand::Checkpoint { name, config, json } => {
            let file = config.as_deref();
            (*json, data_checkpoint(name, file, environment, *json, out))
        }
        DataCommand::Check { folder } => (folder.json, data_check(folder, out)),
        DataCommand::Export { folder, to } => (folder.json, data_export(folder, to, out)),
        DataCommand::Import(import) => {
            let json = import.broker.json;
            let Some(data_dir) = import.data_dir.clone().filter(|_| import.url.is_none()) else {
                let done = import_emqx(import, environment, out, errors);
                return outcome(done, errors);
            };
            let folder = DataFolder { data_dir, json };
            (
                json,
                data_import(&folder, &import.from, import.replace, out),
            )
        }
        DataCommand::Repair { folder, to } => (folder.json, data_repair(folder, to, out)),
    };
    match done {
        Ok(outcome) => Ok(outcome),
        Err(Undone::Out(error)) => Err(error),
        Err(Undone::Unable(why)) => {
            if json {
                writeln!(out, "{:#}", json!({ "error": why }))?;
            } else {
                writeln!(errors, "skein: {why}")?;
            }
            Ok(Outcome::Unable)
        }
    }
}

/// Why a command ended early.
enum Undone {
    /// The stream for what is said failed.
    Out(io::Error),
    /// It can't be done, for this reason.
    Unable(String),
}

impl From<io::Error> for Undone {
    fn from(error: io::Error) -> Self {
        Self::Out(error)
    }
}

impl Undone {
    /// A reason, with what caused it.
    fn because(error: &dyn Error) -> Self {
        let mut why = error.to_string();
        let mut cause = error.source();
        while let Some(error) = cause {
            why.push_str(": ");
            why.push_str(&error.to_string());
            cause = error.source();
        }
        Self::Unable(why)
    }

    fn file(verb: &str, path: &Path, error: &io::Error) -> Self {
        Self::Unable(format!("{verb} {}: {error}", path.display()))
    }
}

impl DataFolder {
    /// Where the store is: in a broker's data folder under a name, in a copy at the top.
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

    /// Damage in the databases beside the store, a sentence for each.
    fn state_damage(&self) -> Result<Vec<String>, Undone> {
        let damage = self.root().map_or(Ok(Vec::new()), store_rocks::check_state);
        damage.map_err(|error| Undone::because(&error))
    }
}

/// How many records each family has, as an object.
fn records_json(records: impl Fn(Family) -> u64) -> Value {
    let count = |family: Family| (family.name().to_owned(), json!(records(family)));
    Value::Object(Family::ALL.into_iter().map(count).collect::<Map<_, _>>())
}

/// The same in lines.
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
