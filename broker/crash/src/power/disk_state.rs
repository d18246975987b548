//! Tracks the durable length and directory entry of each file.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::recording::{Call, Line};

/// A file or folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) is_folder: bool,
    /// Bytes written.
    pub(crate) written: u64,
    /// Length of the synced prefix.
    pub(crate) synced: u64,
    /// The write offset in a file that is being overwritten from its start.
    pub(crate) overwrite_at: Option<u64>,
    /// Whether its directory entry is durable.
    pub(crate) is_entry_durable: bool,
    /// The durable name that it had before.
    pub(crate) former: Option<PathBuf>,
    /// Whether a write or truncation was interrupted, so that the file may exceed `written`.
    pub(crate) is_torn: bool,
    /// Unix times at which the unsynced writes began.
    unsynced: Vec<Duration>,
}

/// The directory state, reconstructed from a recording.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskState {
    folder: PathBuf,
    pub(crate) items: BTreeMap<PathBuf, Item>,
    /// Syncs in progress by thread, with the data that each covers.
    syncs: BTreeMap<u32, Covered>,
    /// Each thread's last unconfirmed rename.
    renames: BTreeMap<u32, Call>,
}

/// A sync covers the state at its start.
#[derive(Clone, Debug)]
enum Covered {
    /// A file, the covered length and the start time.
    Bytes(PathBuf, u64, Duration),
    /// Directory entries.
    Names(Vec<PathBuf>),
}

impl DiskState {
    /// Scans a directory and treats all of it as durable.
    pub(crate) fn of(folder: &Path) -> io::Result<Self> {
        let mut disk_state = Self {
            folder: folder.to_owned(),
            ..Self::default()
        };
        disk_state.add(folder)?;
        Ok(disk_state)
    }

    fn add(&mut self, folder: &Path) -> io::Result<()> {
        if !folder.exists() {
            return Ok(());
        }
        let known = |is_folder, bytes| Item {
            is_folder,
            written: bytes,
            synced: bytes,
            is_entry_durable: true,
            ..Item::default()
        };
        self.items.insert(folder.to_owned(), known(true, 0));
        for entry in fs::read_dir(folder)? {
            let (path, metadata) = {
                let entry = entry?;
                (entry.path(), entry.metadata()?)
            };
            if metadata.is_dir() {
                self.add(&path)?;
            } else {
                self.items.insert(path, known(false, metadata.len()));
            }
        }
        Ok(())
    }

    /// Replays a recording.
    ///
    /// # Errors
    ///
    /// If an unsupported system call touches the directory.
    pub(crate) fn replay(&mut self, lines: &[Line]) -> Result<(), String> {
        for line in lines {
            match line {
                Line::Begun(call) => self.begin(call),
                Line::Ended(call, result) => self.end(call, *result)?,
                Line::Whole(call, result) => {
                    self.begin(call);
                    self.end(call, *result)?;
                }
            }
        }
        Ok(())
    }

    /// Resolves interrupted renames by inspecting the directory.
    pub(crate) fn resolve_renames(&mut self) {
        for call in core::mem::take(&mut self.renames).into_values() {
            if call.path(0).is_some_and(|from| !from.exists()) {
                self.rename(&call);
            }
        }
    }

    /// Unix time of the oldest unsynced write to the store's log, if any.
    pub(crate) fn log_unsynced_since(&self) -> Option<Duration> {
        let logs = self.items.iter().filter(|(path, _)| is_log(path));
        logs.flat_map(|(_, log)| &log.unsynced).min().copied()
    }

    /// Whether a log sync was in progress when the recording ended.
    pub(crate) fn is_log_syncing(&self) -> bool {
        let mut syncs = self.syncs.values();
        syncs.any(|covered| matches!(covered, Covered::Bytes(path, ..) if is_log(path)))
    }

    fn begin(&mut self, call: &Call) {
        // The thread is alive, so a sync of it without a result failed and was not interrupted.
        self.syncs.remove(&call.thread);
        match call.name.as_str() {
            "fsync" | "fdatasync" => {
                let Some(path) = call.file() else { return };
                let covered = match self.items.get(&path) {
                    Some(item) if item.is_folder => Covered::Names(self.names_in(&path)),
                    Some(item) => {
                        let bytes = item.overwrite_at.unwrap_or(item.written);
                        Covered::Bytes(path, bytes, call.at)
                    }
                    // Syncing the parent makes the directory's own entry durable.
                    None if self.folder.parent() == Some(&path) => {
                        Covered::Names(vec![self.folder.clone()])
                    }
                    None => return,
                };
                self.syncs.insert(call.thread, covered);
            }
            "rename" | "renameat" | "renameat2" => {
                self.renames.insert(call.thread, call.clone());
            }
            "write" | "pwrite64" | "writev" => {
                let item = call.file().and_then(|path| self.items.get_mut(&path));
                if let Some(item) = item {
                    item.is_torn = true;
                    item.unsynced.push(call.at);
                }
            }
            "ftruncate" => {
                if let Some(item) = call.file().and_then(|path| self.items.get_mut(&path)) {
                    item.is_torn = true;
                }
            }
            _ => {}
        }
    }

    fn names_in(&self, folder: &Path) -> Vec<PathBuf> {
        let names = self
            .items
            .keys()
            .filter(|path| path.parent() == Some(folder));
        names.cloned().collect()
    }

    fn end(&mut self, call: &Call, result: Option<u64>) -> Result<(), String> {
        let Some(result) = result else { return Ok(()) };
        match call.name.as_str() {
            "fsync" | "fdatasync" => {
                if let Some(covered) = self.syncs.remove(&call.thread) {
                    self.mark_durable(covered);
                }
            }
            "write" | "writev" => self.write(call, result, None),
            "pwrite64" => self.write(call, result, call.last_number()),
            "open" | "openat" | "creat" => self.open(call),
            "mkdir" | "mkdirat" => self.make(call.path(0), true),
            "rename" | "renameat" | "renameat2" => {
                self.renames.remove(&call.thread);
                self.rename(call);
            }
            "unlink" | "unlinkat" | "rmdir" => {
                call.path(0).map(|path| self.items.remove(&path));
            }
            "ftruncate" => {
                if let (Some(path), Some(length)) = (call.file(), call.last_number()) {
                    self.resize(&path, length);
                }
            }
            // Preallocation does not change the content.
            "fallocate" if call.arguments.contains("KEEP_SIZE") => {}
            _ if self.concerns(call) => return Err(format!("can't follow {call:?}")),
            _ => {}
        }
        Ok(())
    }

    /// Whether a call touches the tracked directory.
    fn concerns(&self, call: &Call) -> bool {
        let inside =
            |path: Option<PathBuf>| path.is_some_and(|path| path.starts_with(&self.folder));
        inside(call.file()) || inside(call.path(0)) || inside(call.path(1))
    }

    fn mark_durable(&mut self, covered: Covered) {
        match covered {
            Covered::Bytes(path, bytes, begun) => {
                if let Some(item) = self.items.get_mut(&path) {
                    item.synced = item.synced.max(bytes.min(item.written));
                    item.unsynced.retain(|written| *written > begun);
                }
            }
            Covered::Names(paths) => {
                for path in paths {
                    if let Some(item) = self.items.get_mut(&path) {
                        item.is_entry_durable = true;
                        item.former = None;
                    }
                }
            }
        }
    }

    fn write(&mut self, call: &Call, bytes: u64, at: Option<u64>) {
        let item = call.file().and_then(|path| self.items.get_mut(&path));
        if let Some(item) = item {
            if at.is_some() {
                // Positioned writes need no offset tracking.
                item.overwrite_at = None;
            }
            let at = at.or(item.overwrite_at);
            let end = at.unwrap_or(item.written) + bytes;
            item.written = item.written.max(end);
            // Bytes that are written again are not durable until the next sync.
            item.synced = item.synced.min(at.unwrap_or(item.synced));
            if let Some(next) = &mut item.overwrite_at {
                *next = end;
            }
            // If the kill arrives while strace reads a result, it prints that of another thread.
            item.is_torn = call.write_length().is_some_and(|length| length != bytes);
        }
    }

    fn open(&mut self, call: &Call) {
        let Some(path) = call.path(0) else { return };
        if call.name == "creat" || call.arguments.contains("O_CREAT") {
            self.make(Some(path.clone()), false);
        }
        if call.name == "creat" || call.arguments.contains("O_TRUNC") {
            self.resize(&path, 0);
        }
        let is_written = ["O_WRONLY", "O_RDWR"]
            .iter()
            .any(|direction| call.arguments.contains(direction));
        if let Some(item) = self.items.get_mut(&path)
            && is_written
        {
            let appends = item.written == 0 || call.arguments.contains("O_APPEND");
            item.overwrite_at = (!appends).then_some(0);
        }
    }

    fn make(&mut self, path: Option<PathBuf>, is_folder: bool) {
        let Some(path) = path.filter(|path| path.starts_with(&self.folder)) else {
            return;
        };
        self.items.entry(path).or_insert_with(|| Item {
            is_folder,
            ..Item::default()
        });
    }

    fn rename(&mut self, call: &Call) {
        let (Some(from), Some(to)) = (call.path(0), call.path(1)) else {
            return;
        };
        let Some(mut item) = self.items.remove(&from) else {
            return;
        };
        let replaced = self.items.remove(&to);
        // A replaced file cannot be restored, so a rename over a durable name always survives.
        if replaced.is_none_or(|old| !old.is_entry_durable) {
            item.former = if item.is_entry_durable {
                Some(from)
            } else {
                item.former
            };
            item.is_entry_durable = false;
        } else {
            // The journal orders directory changes, so all earlier entries survive too.
            item.is_entry_durable = true;
            if let Some(folder) = to.parent() {
                self.mark_durable(Covered::Names(self.names_in(folder)));
            }
        }
        self.items.insert(to, item);
    }

    fn resize(&mut self, path: &Path, length: u64) {
        if let Some(item) = self.items.get_mut(path) {
            item.written = length;
            item.synced = item.synced.min(length);
            item.is_torn = false;
        }
    }
}

/// Whether a file is a log of the store.
pub(super) fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

#[cfg(test)]
mod tests;
