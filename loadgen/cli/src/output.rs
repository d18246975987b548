//! Writes the result files and the summary.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use anyhow::Context as _;
use loadgen_report::{Report, Search, SearchPage};

use crate::command_line::OutputOptions;

/// Checks before the run that the outputs are writable, without changing existing files.
pub(crate) fn prepare(of: &OutputOptions) -> anyhow::Result<()> {
    if let Some(folder) = &of.hdr {
        fs::create_dir_all(folder).with_context(|| format!("make folder {}", folder.display()))?;
    }
    for path in [&of.json, &of.html].into_iter().flatten() {
        if !is_stdout(path) {
            check_writable(path).with_context(|| format!("write {}", path.display()))?;
        }
    }
    Ok(())
}

/// Writes the report in each requested format.
pub(crate) fn write(of: &OutputOptions, report: &Report) -> anyhow::Result<()> {
    let text = loadgen_report::summary(report);
    write_formats(
        of,
        text,
        || loadgen_report::html(report),
        || report.to_json(),
    )
}

/// Writes the results of a search in each requested format.
pub(crate) fn write_search(of: &OutputOptions, search: &Search) -> anyhow::Result<()> {
    let page = SearchPage::of(std::slice::from_ref(search));
    write_formats(of, page.text(), || page.html(), || search.to_json())
}

fn write_formats(
    of: &OutputOptions,
    mut text: String,
    html: impl FnOnce() -> String,
    json: impl FnOnce() -> String,
) -> anyhow::Result<()> {
    if let Some(path) = &of.html {
        write_file(path, &html())?;
    }
    if let Some(path) = &of.json {
        let json = json();
        if is_stdout(path) {
            text = json;
        } else {
            write_file(path, &json)?;
        }
    }
    let silent = of.quiet && !of.json.as_deref().is_some_and(is_stdout);
    if silent {
        return Ok(());
    }
    io::stdout()
        .write_all(text.as_bytes())
        .context("write the results")
}

fn is_stdout(path: &Path) -> bool {
    path == Path::new("-")
}

/// Whether the file can be written; leaves everything as it was.
fn check_writable(path: &Path) -> io::Result<()> {
    let before = fs::metadata(path);
    if before.as_ref().is_ok_and(fs::Metadata::is_dir) {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    // Opening a pipe or a device could have side effects.
    if before.as_ref().is_ok_and(|file| !file.is_file()) {
        return Ok(());
    }
    OpenOptions::new().append(true).create(true).open(path)?;
    // Remove the file if this check created it, but keep a symlink that points to it.
    before.map_or_else(|_| fs::remove_file(fs::canonicalize(path)?), |_| Ok(()))
}

pub(crate) fn write_file(path: &Path, text: &str) -> anyhow::Result<()> {
    replace(path, text).with_context(|| format!("write {}", path.display()))
}

/// Writes `text` to `path`, following symlinks. An existing regular file is replaced atomically if
/// possible.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let Ok(resolved) = fs::canonicalize(path) else {
        return fs::write(path, text);
    };
    let before = fs::metadata(&resolved)?;
    let mut name = resolved.clone().into_os_string();
    name.push(format!(".{}", std::process::id()));
    // Write directly to pipes and devices, or if no temporary file can be created.
    let temporary = before.is_file().then(|| fs::File::create(&name).ok());
    let Some(mut temporary) = temporary.flatten() else {
        return fs::write(&resolved, text);
    };
    let replaced = temporary
        .write_all(text.as_bytes())
        .and_then(|()| fs::set_permissions(&name, before.permissions()))
        .and_then(|()| fs::rename(&name, &resolved));
    if replaced.is_err() {
        // Best-effort cleanup; the original error is reported.
        _ = fs::remove_file(&name);
    }
    replaced
}
