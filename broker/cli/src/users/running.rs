//! The users of a running broker.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};

use broker_access::{ImportWarnings, ImportedUser, UserImport, table_record};
use broker_api::check_imported_device;
use serde_json::{Value, json};

use super::{generate, line, password};
use crate::broker::{Broker, CliError, Query, encoded};
use crate::import_file::ImportFile;
use crate::{PasswordHash, UsersCommand};

pub(super) const PATH: &str = "/api/v5/authentication/password_based:built_in_database";

/// The header row of a CSV export.
const CSV_HEADER: &str = "user_id,password_hash,salt,is_superuser";

/// Replaces the API's message, which advises an HTTP method.
const USER_EXISTS: &str = "the user already exists; `skein users import` replaces it";

/// Users per request.
pub(super) const CHUNK: usize = 1000;

/// Plaintext passwords per request. Hashing this many takes the broker two seconds.
const PLAIN_CHUNK: usize = 100;

/// Users between progress reports.
const PROGRESS_INTERVAL: usize = 1000;

/// Changes or lists users.
pub(super) fn users(
    command: &UsersCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    input: &mut impl BufRead,
    out: &mut impl Write,
    progress: &mut impl Write,
) -> Result<(), CliError> {
    match command {
        UsersCommand::Add {
            name,
            superuser,
            hash,
            broker,
        } => {
            let password = String::from_utf8(password(input)?);
            let password = password.map_err(|_| refused("the password is not valid UTF-8"))?;
            let user = json!({
                "user_id": name, "password": password, "is_superuser": superuser,
                "algorithm": hash.map(PasswordHash::name),
            });
            let broker = Broker::of(broker, environment)?;
            let path = format!("{PATH}/users");
            let is_new = broker.create(&path, &user.to_string())?;
            is_new.then_some(()).ok_or_else(|| refused(USER_EXISTS))
        }
        UsersCommand::Delete {
            name,
            disconnect,
            broker,
        } => {
            let query = if *disconnect { "?disconnect=true" } else { "" };
            let path = format!("{PATH}/users/{}{query}", encoded(name));
            let broker = Broker::of(broker, environment)?;
            broker.request("DELETE", &path, "").map(drop)
        }
        UsersCommand::Export { csv, broker } => {
            export(&Broker::of(broker, environment)?, (*csv, broker.json), out)
        }
        UsersCommand::Generate {
            names,
            encoding,
            count,
            prefix,
            replace,
            broker,
        } => {
            let numbered = |number| format!("{prefix}{number}");
            let names = match names {
                Some(file) => generate::names(file, *encoding, progress)?,
                None => (1..=count.unwrap_or(0)).map(numbered).collect(),
            };
            let options = (*replace, broker.json);
            generate::generate(&Broker::of(broker, environment)?, &names, options, out)
        }
        UsersCommand::Import {
            file,
            encoding,
            devices,
            hash_function,
            salt_position,
            broker,
        } => {
            let broker = Broker::of(broker, environment)?;
            let digests = [hash_function.as_deref(), salt_position.as_deref()];
            let file = ImportFile::read(file, *encoding)?;
            import(&broker, &file, digests, *devices, out, progress)
        }
        UsersCommand::List { broker } => list(&Broker::of(broker, environment)?, broker.json, out),
        // Hashing is offline, and handled by the caller.
        UsersCommand::Hash { .. } => Ok(()),
    }
}

fn list(broker: &Broker, json: bool, out: &mut impl Write) -> Result<(), CliError> {
    let path = format!("{PATH}/users");
    broker.rows(&path, &Query::default(), usize::MAX, |row| {
        if json {
            return writeln!(out, "{row}");
        }
        let superuser = if is_superuser(row) {
            "  (superuser)"
        } else {
            ""
        };
        let name = row["user_id"].as_str().unwrap_or_default();
        writeln!(out, "{name}{superuser}")
    })
}

fn export(
    broker: &Broker,
    (csv, json): (bool, bool),
    out: &mut impl Write,
) -> Result<(), CliError> {
    let path = format!("{PATH}/export_users");
    if csv {
        writeln!(out, "{CSV_HEADER}")?;
    }
    broker.rows(&path, &Query::default(), usize::MAX, |row| {
        if json {
            return writeln!(out, "{row}");
        }
        let text = |name: &str| row[name].as_str().unwrap_or_default();
        let (name, hash) = (text("user_id"), text("password_hash"));
        if csv {
            let superuser = is_superuser(row).to_string();
            return writeln!(out, "{}", table_record(&[name, hash, "", &superuser]));
        }
        let line = line(name, hash, is_superuser(row)).map_err(io::Error::other)?;
        writeln!(out, "{line}")
    })
}

fn refused(why: &str) -> CliError {
    CliError::Refused(why.to_owned())
}

fn is_superuser(row: &Value) -> bool {
    row["is_superuser"].as_bool().unwrap_or_default()
}

/// Sends users in batches. After an error, earlier batches stay imported; a retry replaces them.
struct Importer<'a> {
    broker: &'a Broker,
    path: String,
    /// The algorithms that the broker assumed for bare digests: hashes that do not name theirs.
    assumed: BTreeSet<String>,
    warnings: ImportWarnings,
    chunk: Vec<Value>,
    /// How many of them have passwords that the broker has to hash.
    plain: usize,
    total: usize,
}

impl Importer<'_> {
    fn add(&mut self, imported: &ImportedUser) -> Result<(), CliError> {
        self.chunk.push(imported.to_record());
        self.plain += usize::from(imported.is_plain());
        if self.chunk.len() < CHUNK && self.plain < PLAIN_CHUNK {
            return Ok(());
        }
        self.send()
    }

    fn send(&mut self) -> Result<(), CliError> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        self.total += self.chunk.len();
        self.plain = 0;
        let body = Value::Array(core::mem::take(&mut self.chunk)).to_string();
        let response = self.broker.request("POST", &self.path, &body)?;
        let response: Value = serde_json::from_str(&response).unwrap_or_default();
        let assumed = response["assumed_hashes"].as_array().into_iter().flatten();
        let assumed = assumed.filter_map(Value::as_str).map(str::to_owned);
        self.assumed.extend(assumed);
        let warnings = response["warnings"].as_array().into_iter().flatten();
        for warning in warnings.filter_map(Value::as_str) {
            self.warnings.add(warning.to_owned());
        }
        Ok(())
    }
}

/// Checks a whole file, then sends it. Reports progress if the broker has to hash passwords: with a million that takes hours.
fn import(
    broker: &Broker,
    file: &ImportFile<'_>,
    [function, salt]: [Option<&str>; 2],
    as_devices: bool,
    out: &mut impl Write,
    progress: &mut impl Write,
) -> Result<(), CliError> {
    let open = || UserImport::new(&file.text).map_err(|error| file.refused(error));
    let (mut users, mut count, mut first_bare) = (open()?, 0, None);
    let mut warnings = ImportWarnings::default();
    for found in &mut users {
        let (line, user) = found.map_err(|error| file.refused(error))?;
        if as_devices {
            check_imported_device(&user)
                .map_err(|why| file.refused(format!("line {line}: {why}")))?;
        }
        first_bare = first_bare.or(user.has_bare_hash().then_some(line));
        warnings.check_name("user_id", user.name());
        count += 1;
    }
    file.check_count(count, "users")?;
    file.warn(users.into_warnings(), progress)?;
    let mut query = Query::default();
    if as_devices {
        // A version without devices would ignore the parameter, and import ordinary users.
        broker.read("/api/v5/devices?limit=1")?;
        query.add("devices", Some("true"));
    }
    query.add("hash_function", function);
    query.add("salt_position", salt);
    let mut importer = Importer {
        broker,
        path: query.append_to(&format!("{PATH}/import_users")),
        assumed: BTreeSet::new(),
        warnings,
        chunk: Vec::new(),
        plain: 0,
        total: 0,
    };
    let mut reported = 0;
    for (_, imported) in open()?.flatten() {
        importer
            .add(&imported)
            .map_err(|error| file.add_path(error))?;
        if imported.is_plain() && importer.total >= reported + PROGRESS_INTERVAL {
            reported = importer.total;
            writeln!(progress, "{reported} users so far")?;
        }
    }
    importer.send().map_err(|error| file.add_path(error))?;
    file.warn(importer.warnings.into_messages(), progress)?;
    if let Some(line) = first_bare.filter(|_| function.is_none() || salt.is_none()) {
        let assumed = Vec::from_iter(importer.assumed).join(", or ");
        let warning = format!(
            "line {line}: this and any other bare digest is assumed to be {assumed}; if that is \
             wrong, import again with --hash-function and --salt-position"
        );
        file.warn([warning], progress)?;
    }
    let kind = if as_devices { "devices" } else { "users" };
    Ok(writeln!(out, "{} {kind}", importer.total)?)
}
