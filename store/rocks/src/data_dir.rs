//! The state in a broker's data directory beside the store: which of it a backup holds, and copies of it.
//!
//! A backup takes everything that [`is_excluded`] does not name, so a feature that keeps a file, a folder or a
//! [`KvTable`] there needs no code for it. A file must be replaced by renaming, so that a copy is never half written.

pub(crate) mod attachments;
pub(crate) mod unconfirmed;

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use self::unconfirmed::UNCONFIRMED;
use crate::checkpoint::sync_folder;
use crate::limits::STATE_DEPTH_MAX;
use crate::{KvTable, wal};

/// The store's folder in a data directory.
pub(crate) const STORE: &str = "store";

/// The files and folders that hold a node's identity. They must not be copied to another node.
pub(crate) const IDENTITY: [&str; 5] = ["consensus", "node", "nodes", "quic.reset", UNCONFIRMED];

/// The name under which a backup holds a copy of `consensus/state.json`: the cluster's configuration with its
/// version. The first start after a restore consumes it.
pub const CLUSTER_STATE: &str = "cluster-state.json";

/// The store, which is backed up by its records, and other backups.
const STORES: [&str; 3] = [STORE, "archives", "checkpoints"];

/// Diagnostics, caches, files that are rewritten at startup, and `lost+found`.
const LOCAL: [&str; 11] = [
    "alarms.json",
    "api.address",
    "api.key",
    "crl",
    "groups.json",
    "history",
    "log",
    "lost+found",
    "ocsp",
    "protection.json",
    "traces",
];

/// Whether a name at the top of a data directory is left out of backups.
fn is_excluded(name: &str) -> bool {
    let is_local = |extension| ["log", "skein", wal::DAMAGED].contains(&extension);
    [&IDENTITY[..], &STORES, &LOCAL]
        .iter()
        .any(|names| names.contains(&name))
        || name.starts_with('.')
        || name.split('.').skip(1).any(is_local)
}

/// Whether a backup may hold this path, relative to the data directory and with `/` between its parts.
fn is_included(path: &str) -> bool {
    let is_name = |part: &str| !["", ".", ".."].contains(&part);
    // A file that is being written has the extension `new`.
    let is_finished = path.rsplit_once('.').is_none_or(|(_, end)| end != "new");
    is_finished && path.split('/').all(is_name) && !path.split('/').take(1).any(is_excluded)
}

/// A file or a KV table.
#[derive(Debug)]
pub(crate) struct Item {
    /// Relative to the data directory.
    pub(crate) path: String,
    pub(crate) is_table: bool,
}

/// Everything that a backup of `data_dir` holds beside the store, sorted by path.
pub(crate) fn items(data_dir: &Path) -> io::Result<Vec<Item>> {
    let (mut items, mut folders) = (Vec::new(), vec![String::new()]);
    while let Some(prefix) = folders.pop() {
        let folder = data_dir.join(&prefix);
        if prefix.matches('/').count() > STATE_DEPTH_MAX {
            let why = format!("is nested deeper than {STATE_DEPTH_MAX} folders");
            return Err(with_path(&folder, &io::Error::other(why)));
        }
        for entry in fs::read_dir(&folder).map_err(|error| with_path(&folder, &error))? {
            let entry = entry?;
            let name = entry.file_name().into_string();
            let not_text = |_| with_path(&entry.path(), &io::Error::other("the name is not UTF-8"));
            let path = format!("{prefix}{}", name.map_err(not_text)?);
            if !is_included(&path) {
                continue;
            }
            // A symbolic link is followed only to a KV table, which may live on another disk.
            let (kind, is_table) = (entry.file_type()?, KvTable::is_in(&entry.path()));
            if is_table || kind.is_file() {
                items.push(Item { path, is_table });
            } else if kind.is_dir() {
                folders.push(path + "/");
            }
        }
    }
    items.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(items)
}

/// The result of [`items`] plus [`CLUSTER_STATE`], each with the path that it is read from.
fn backup_items(data_dir: &Path) -> io::Result<Vec<(Item, PathBuf)>> {
    let with_source = |item: Item| {
        let source = data_dir.join(&item.path);
        (item, source)
    };
    let mut all: Vec<_> = items(data_dir)?.into_iter().map(with_source).collect();
    let state = data_dir.join("consensus/state.json");
    if state.is_file() {
        all.retain(|(item, _)| item.path != CLUSTER_STATE);
        let (path, is_table) = (CLUSTER_STATE.to_owned(), false);
        all.push((Item { path, is_table }, state));
    }
    Ok(all)
}

/// Copies all state but the store from `data_dir` into the existing folder `to`, while the broker in this process runs.
/// Each file and each KV table is consistent in itself. The copy is on the disk when this returns.
///
/// # Errors
///
/// With the path that can't be read or written.
pub fn copy_state(data_dir: &Path, to: &Path) -> io::Result<()> {
    for (item, source) in backup_items(data_dir)? {
        let target = to.join(&item.path);
        let copied = with_parent(to, &target, || {
            if item.is_table {
                KvTable::snapshot(&source, &target)
            } else {
                copy_file(&source, &target)
            }
        });
        match copied {
            // The broker has deleted it meanwhile.
            Err(_) if !source.exists() => {}
            copied => copied.map_err(|error| with_path(&source, &error))?,
        }
    }
    Ok(())
}

/// Reads every KV table in the data directory of a stopped broker and describes the damage in them. Writes nothing.
///
/// # Errors
///
/// If the directory can't be listed.
pub fn check_state(data_dir: &Path) -> io::Result<Vec<String>> {
    let tables = items(data_dir)?.into_iter().filter(|item| item.is_table);
    let damage = tables.filter_map(|item| KvTable::check(&data_dir.join(item.path)).err());
    Ok(damage.map(|error| error.to_string()).collect())
}

/// The folders in which damaged files were preserved at startup, each with the report of what was
/// lost.
#[must_use]
pub fn damage_reports(data_dir: &Path) -> Vec<(PathBuf, String)> {
    let list = |folder: &Path, extension: &str| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let mut paths: Vec<_> = entries.map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|end| end == extension));
        paths.sort();
        paths
    };
    let folders = [data_dir.join(STORE), data_dir.into()];
    let mut reports = Vec::new();
    for folder in folders.iter().flat_map(|folder| list(folder, wal::DAMAGED)) {
        for file in list(&folder, wal::REPORT) {
            let text = fs::read_to_string(&file)
                .unwrap_or_else(|error| with_path(&file, &error).to_string());
            reports.push((folder.clone(), text.trim_end().to_owned()));
        }
    }
    reports
}

/// Creates the folders between `root` and `target`, calls `create`, and syncs them.
pub(crate) fn with_parent(
    root: &Path,
    target: &Path,
    create: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    target.parent().map_or(Ok(()), create_private)?;
    create()?;
    let folders = target.ancestors().skip(1);
    folders
        .take_while(|folder| folder.starts_with(root))
        .try_for_each(sync_folder)
}

pub(crate) fn create_private(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Copies a file with its permissions, and syncs the copy.
pub(crate) fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to)?;
    File::open(to)?.sync_all()
}

/// Adds the path to an error.
pub(crate) fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_holds_no_path_that_is_local_or_leads_outside() {
        for path in ["users", "changes.json", "plugins/log", "plugins/a.log.wasm"] {
            assert!(is_included(path), "{path}");
        }
        let outside = ["", "/etc/passwd", "..", "../a", "a/../../b", "a//b", "./a"];
        let local = [
            "node",
            "store/lock",
            "api.key",
            "import.skein",
            "skein.log.1",
            "a/b.new",
        ];
        for path in outside.into_iter().chain(local) {
            assert!(!is_included(path), "{path}");
        }
    }
}
