//! Hints for users who start Skein with another broker's configuration.

use std::path::Path;

use anyhow::anyhow;
use tracing::warn;

use crate::environment;

/// Appends a migration hint to `error` if `file` has another broker's format.
pub(crate) fn with_hint(error: anyhow::Error, file: Option<&Path>) -> anyhow::Error {
    match file.and_then(broker_migrate::migration_hint) {
        Some(hint) => anyhow!("{error}\n{hint}"),
        None => error,
    }
}

/// Warns that `EMQX_*` environment variables are ignored. Logs their names, but not their values,
/// which may be secrets.
pub(crate) fn warn_of_variables() {
    let names = broker_migrate::emqx_variables(environment().map(|(name, _)| name));
    if !names.is_empty() {
        warn!(
            code = "emqx_variables_ignored",
            variables = names.join(","),
            "EMQX_* variables are ignored; translate them with skein config migrate --from emqx"
        );
    }
}
