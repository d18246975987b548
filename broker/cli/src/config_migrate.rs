//! `skein config migrate --from BROKER FILE`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::absolute;

use broker_migrate::{EmqxInput, emqx_variables, from_emqx, from_mosquitto};

use crate::broker::outcome;
use crate::emqx::refuse_archive;
use crate::{MigrateArguments, OtherBroker, Outcome, StartCheck};

/// Writes the translation to `out`, and all diagnostics to `errors`. If a setting can't be translated, `out` gets nothing.
pub(crate) fn config_migrate(
    arguments: &MigrateArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    start_check: StartCheck,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    if let Err(error) = arguments.files.iter().try_for_each(|it| refuse_archive(it)) {
        return outcome(Err(error), errors);
    }
    let environment: BTreeMap<_, _> = environment.into_iter().collect();
    let has_variables = !emqx_variables(environment.keys().cloned()).is_empty();
    let cluster_key = arguments.cluster_key.as_ref().map(absolute).transpose()?;
    let migration = match (arguments.from, arguments.files.as_slice()) {
        (OtherBroker::Emqx, files) if has_variables || !files.is_empty() => from_emqx(&EmqxInput {
            files,
            environment: &environment,
            cluster_key: cluster_key.as_deref(),
        }),
        (OtherBroker::Mosquitto, [file]) if cluster_key.is_none() => from_mosquitto(file),
        (OtherBroker::Emqx, _) => {
            writeln!(errors, "skein: name a FILE, or set EMQX_* variables")?;
            return Ok(Outcome::Failed);
        }
        (OtherBroker::Mosquitto, _) => {
            writeln!(
                errors,
                "skein: `--from mosquitto` takes one FILE, and no `--cluster-key`"
            )?;
            return Ok(Outcome::Failed);
        }
    };
    let migration = match migration {
        Ok(migration) => migration,
        Err(error) => {
            writeln!(errors, "{error}\nskein: no configuration was written")?;
            return Ok(Outcome::Refused);
        }
    };
    out.write_all(migration.text.as_bytes())?;
    errors.write_all(migration.summary().as_bytes())?;
    let found = start_check(&migration.config);
    for warning in &found.warnings {
        writeln!(errors, "warning: {warning}")?;
    }
    for error in &found.errors {
        writeln!(errors, "error: {error}")?;
    }
    if found.errors.is_empty() {
        return Ok(Outcome::Done);
    }
    let advice = "correct these errors in it, and run `skein config check`";
    writeln!(
        errors,
        "skein: the configuration was written, but does not start on this machine: {advice}"
    )?;
    Ok(Outcome::Refused)
}
