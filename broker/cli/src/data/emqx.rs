//! `skein data import --from emqx-api URL`.

use std::io::Write;
use std::path::Path;

use broker_migrate::{ImportReport, RequestError, import_from_emqx};
use serde_json::{Map, Value, json};

use crate::ImportArguments;
use crate::broker::{Broker, CliError};
use crate::emqx::Emqx;

/// Copies the data, and writes a table of counts to `out` and warnings and errors to `errors`.
pub(super) fn import_emqx(
    arguments: &ImportArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> Result<(), CliError> {
    if arguments.from != Path::new("emqx-api") {
        return Err(CliError::Failed("a URL needs `--from emqx-api`".to_owned()));
    }
    let url = arguments.url.as_deref().unwrap_or_default();
    let (key, cacert) = (&arguments.emqx_key, &arguments.emqx_cacert);
    let emqx = Emqx::new(url, key.as_deref(), cacert.as_deref()).map_err(CliError::Failed)?;
    let folder = arguments.data_dir.iter().map(|folder| {
        let folder = json!(folder.to_string_lossy()).to_string();
        ("SKEIN__NODE__DATA_DIR".to_owned(), folder)
    });
    let broker = Broker::of(&arguments.broker, environment.into_iter().chain(folder))?;
    // Fails before EMQX is read if the broker is down or refuses the key.
    broker.read("/api/v5/authorization/sources")?;
    let report = import_from_emqx(&mut |path, _| emqx.read(path), &mut |path, body| {
        let method = if body.is_some() { "POST" } else { "GET" };
        let body = body.map_or_default(Value::to_string);
        match broker.request(method, &format!("/api/v5{path}"), &body) {
            Ok(reply) => Ok(serde_json::from_str(&reply).unwrap_or_default()),
            Err(CliError::Refused(why)) => Err(RequestError::Refused(why)),
            Err(other) => Err(RequestError::Failed(other.into_reason())),
        }
    });
    for warning in &report.warnings {
        writeln!(errors, "{warning}")?;
    }
    for error in &report.errors {
        writeln!(errors, "error: {error}")?;
    }
    write_counts(&report, arguments.broker.json, out)?;
    let failed: usize = report.tallies.iter().map(|(_, tally)| tally.failed).sum();
    match report.failure {
        Some(why) => Err(CliError::Failed(why)),
        None if failed > 0 => Err(CliError::Refused(format!(
            "items that were not copied: {failed}"
        ))),
        None => Ok(()),
    }
}

fn write_counts(report: &ImportReport, is_json: bool, out: &mut dyn Write) -> std::io::Result<()> {
    if is_json {
        let counts = report.tallies.iter().map(|(kind, it)| {
            let counts = json!({"copied": it.copied, "skipped": it.skipped, "failed": it.failed});
            ((*kind).to_owned(), counts)
        });
        return writeln!(out, "{:#}", Value::from(counts.collect::<Map<_, _>>()));
    }
    writeln!(out, "DATA                  COPIED   SKIPPED    FAILED")?;
    for (kind, it) in &report.tallies {
        writeln!(
            out,
            "{kind:<18}{:>10}{:>10}{:>10}",
            it.copied, it.skipped, it.failed
        )?;
    }
    Ok(())
}
