//! `skein schemas`: manages the schema registry.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::broker::{Broker, CliError, encoded, outcome};
use crate::escape::one_line;
use crate::{Outcome, SchemasCommand};

const PATH: &str = "/api/v5/schema_registry";

/// Runs `skein schemas`.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn schemas(
    command: &SchemasCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let (SchemasCommand::Add { broker, .. }
    | SchemasCommand::Delete { broker, .. }
    | SchemasCommand::List { broker }) = command;
    let json = broker.json;
    let path_of = |name: &str| format!("{PATH}/{}", encoded(name));
    let done = Broker::of(broker, environment).and_then(|broker| match command {
        SchemasCommand::Add {
            name,
            file,
            imports,
            replace,
            ..
        } => {
            let mut schema = document(name, file, imports)?;
            let (method, path) = if *replace {
                let path = path_of(name);
                schema["description"] = broker.read(&path)?["description"].take();
                ("PUT", path)
            } else {
                ("POST", PATH.to_owned())
            };
            broker.request(method, &path, &schema.to_string()).map(drop)
        }
        SchemasCommand::Delete { name, .. } => {
            broker.request("DELETE", &path_of(name), "").map(drop)
        }
        SchemasCommand::List { .. } => list(&broker, json, out),
    });
    outcome(done, errors)
}

fn document(name: &str, file: &Path, imports: &[PathBuf]) -> Result<Value, CliError> {
    let kind = match file.extension().and_then(|it| it.to_str()) {
        Some("proto") => "protobuf",
        Some("avsc") => "avro",
        Some("json") => "json",
        _ => {
            let why = "expected the extension .proto, .avsc or .json";
            return Err(CliError::Failed(format!("{}: {why}", file.display())));
        }
    };
    let read = |path: &Path| {
        fs::read_to_string(path)
            .map_err(|error| CliError::Failed(format!("read {}: {error}", path.display())))
    };
    let mut files = Vec::new();
    // A pattern of the shell also matches the main file.
    for path in imports.iter().filter(|it| it.as_path() != file) {
        files.push(json!({"name": path.to_string_lossy(), "source": read(path)?}));
    }
    Ok(json!({"name": name, "type": kind, "source": read(file)?, "files": files}))
}

fn list(broker: &Broker, json: bool, out: &mut dyn Write) -> Result<(), CliError> {
    let schemas = broker.read(PATH)?;
    if !json {
        writeln!(out, "{:<24} TYPE      FILES  DESCRIPTION", "NAME")?;
    }
    for row in schemas.as_array().into_iter().flatten() {
        let text = |name: &str| one_line(row[name].as_str().unwrap_or("-"));
        let (name, kind, description) = (text("name"), text("type"), text("description"));
        let files = 1 + row["files"].as_array().map_or(0, Vec::len);
        if json {
            writeln!(out, "{row}")?;
        } else {
            writeln!(out, "{name:<24} {kind:<9} {files:<6} {description}")?;
        }
    }
    Ok(())
}
