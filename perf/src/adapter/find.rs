//! Discovery of installed brokers and their versions.

use std::env;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use regex::Regex;

use super::{Adapter, Values, brokers_cache};
use crate::build::release_folder;
use crate::command;
use crate::interrupt::Interrupt;

/// Timeout of the version command. Brokers on a virtual machine need seconds.
const VERSION_TIME: Duration = Duration::from_secs(30);

/// An installed broker.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) program: PathBuf,
    /// The reported version, or `unknown`.
    pub(crate) version: String,
}

/// Locates the adapter's program; `None` if it is not installed.
///
/// `SKEIN_PERF_<NAME>` overrides the path.
pub(crate) fn find(adapter: &Adapter) -> Result<Option<Found>> {
    let values = Values::default()
        .with("brokers", brokers_cache()?.display())
        .with("release", release_folder()?.display());
    let variable = format!(
        "SKEIN_PERF_{}",
        adapter.name.to_uppercase().replace('-', "_")
    );
    let program = if let Some(path) = env::var_os(&variable) {
        let path = PathBuf::from(path);
        let path = path.canonicalize();
        Some(path.with_context(|| format!("resolve {variable}"))?)
    } else {
        let candidates = adapter.find.programs.iter().map(|text| values.fill(text));
        candidates.into_iter().find_map(|text| locate(&text))
    };
    let mut files = adapter.find.files.iter().map(|text| values.fill(text));
    let Some(program) = program.filter(|_| files.all(|file| Path::new(&file).exists())) else {
        return Ok(None);
    };
    let values = values.with("program", program.display());
    let mut query = values.command(&adapter.version.command)?;
    // Some brokers print the version to standard error, or exit with a failure status.
    let output = command::output(&mut query, VERSION_TIME, &Interrupt::default())?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let captures = Regex::new(&adapter.version.pattern)?.captures(&text);
    let version = captures.map_or("unknown".to_owned(), |it| it[1].to_owned());
    Ok(Some(Found { program, version }))
}

/// Resolves a path or searches for a name in `PATH`.
fn locate(text: &str) -> Option<PathBuf> {
    if text.contains('/') {
        return Some(PathBuf::from(text)).filter(|path| is_program(path));
    }
    let path = env::var_os("PATH").unwrap_or_default();
    // Servers are not on every user's path.
    let more = ["/usr/sbin", "/usr/local/sbin", "/usr/local/bin"].map(PathBuf::from);
    let folders = env::split_paths(&path).chain(more);
    folders
        .map(|folder| folder.join(text))
        .find(|path| is_program(path))
}

fn is_program(path: &Path) -> bool {
    let metadata = path.metadata();
    metadata.is_ok_and(|data| data.is_file() && data.permissions().mode() & 0o111 != 0)
}
