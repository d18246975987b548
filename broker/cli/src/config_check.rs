//! `skein config check FILE`.

use std::io::{self, Write};
use std::path::Path;

use broker_config::Config;

use crate::Outcome;
use crate::broker::INSTALLED;

/// Problems with the files, addresses and CPUs that a configuration refers to.
#[derive(Debug, Default)]
pub struct StartProblems {
    /// Problems that would prevent startup.
    pub errors: Vec<String>,
    /// Problems that might not prevent startup.
    pub warnings: Vec<String>,
}

/// Looks for [`StartProblems`]. The server provides it, because it has the startup code.
pub type StartCheck = fn(&Config) -> StartProblems;

/// Validates `file` and the files that it refers to, and prints one line per problem.
///
/// The variables of `environment` and the saved runtime changes count, as they would at a start.
/// For the installed configuration, this moves to the working directory of the service.
///
/// # Errors
///
/// If `out` fails, or that directory can't be entered.
pub fn config_check(
    file: &Path,
    environment: impl IntoIterator<Item = (String, String)>,
    start_check: StartCheck,
    out: &mut dyn Write,
) -> io::Result<Outcome> {
    let is_installed = file == Path::new(INSTALLED) && file.exists();
    if let Some(folder) = file.parent().filter(|_| is_installed) {
        std::env::set_current_dir(folder)?;
    }
    let environment: Vec<_> = environment.into_iter().collect();
    let foreign = broker_migrate::emqx_variables(environment.iter().map(|(name, _)| name.clone()));
    if !foreign.is_empty() {
        let names = foreign.join(", ");
        let advice = "translate them with `skein config migrate --from emqx`";
        writeln!(
            out,
            "warning: Skein ignores EMQX's variables {names}; {advice}"
        )?;
    }
    let loaded = match broker_config::load_effective(Some(file), environment) {
        Ok(loaded) => loaded,
        Err(error) => {
            writeln!(out, "{error}")?;
            if let Some(hint) = broker_migrate::migration_hint(file) {
                writeln!(out, "{hint}")?;
            }
            return Ok(Outcome::Refused);
        }
    };
    let mut found = start_check(&loaded.config);
    let omitted = loaded.check_protection_kept().err().unwrap_or_default();
    found.errors.extend(omitted.lines().map(str::to_owned));
    let file = file.display();
    for overridden in &loaded.overrides {
        writeln!(out, "{file}: warning: {overridden}")?;
    }
    for warning in loaded
        .warnings
        .iter()
        .filter(|it| !loaded.masks.contains(it))
    {
        writeln!(out, "{}: warning: {}", warning.origin, warning.message)?;
    }
    for warning in &found.warnings {
        writeln!(out, "{file}: warning: {warning}")?;
    }
    for error in &found.errors {
        writeln!(out, "{file}: {error}")?;
    }
    for mask in &loaded.masks {
        writeln!(out, "{mask}")?;
    }
    if !found.errors.is_empty() || !loaded.masks.is_empty() {
        return Ok(Outcome::Refused);
    }
    if loaded.overrides.iter().all(|it| it.is_addition) {
        writeln!(out, "{file}: no mistakes")?;
    } else {
        writeln!(out, "{file}: no mistakes, but not all values are in force")?;
    }
    Ok(Outcome::Done)
}
