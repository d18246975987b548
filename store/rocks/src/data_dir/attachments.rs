//! Export and restore of a data directory's files and key-value tables.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use store_archive::Attachment;

use super::unconfirmed::{SECRET, is_foreign, set_unconfirmed};
use super::{backup_items, copy_file, create_private, is_included, items, with_parent, with_path};
use crate::import_source::MAP_ID;
use crate::kv_table::Loader;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::{Existing, KvTable};

/// Passes all state of a stopped broker's data directory, or of a copy, to `attach`.
pub(crate) fn export(
    data_dir: &Path,
    attach: &mut dyn FnMut(Attachment<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for (item, source) in backup_items(data_dir)? {
        let path = item.path.as_str();
        if path == MAP_ID {
            // It describes this store, not the one that imports the archive.
            continue;
        }
        if item.is_table {
            let table = KvTable::open_to_read(&source).map_err(io::Error::other)?;
            table.entries(&mut |key, value| attach(Attachment::Entry { path, key, value }))?;
            continue;
        }
        let file = File::open(&source).map_err(|error| with_path(&source, &error))?;
        let mut chunk = Vec::new();
        loop {
            chunk.clear();
            let read = (&file)
                .take(IMPORT_GROUP_BYTES as u64)
                .read_to_end(&mut chunk);
            read.map_err(|error| with_path(&source, &error))?;
            attach(Attachment::File {
                path,
                chunk: &chunk,
            })?;
            if chunk.len() < IMPORT_GROUP_BYTES {
                break;
            }
        }
    }
    Ok(())
}

/// Attachments of an archive, unpacked into a folder of their own until the archive is known to be intact.
pub(crate) struct Staging {
    folder: PathBuf,
    /// The KV table that entries are being added to, with its path.
    table: Option<(String, Loader)>,
}

/// The outcome of restoring the files and KV tables of an archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredState {
    /// Files that were written and KV tables that were merged, relative to the data directory.
    pub restored: Vec<String>,
    /// Files that exist with other content and were left as they are, under [`Existing::Keep`].
    pub kept: Vec<String>,
    /// The content of the files that the caller has asked for instead of having them written.
    pub withheld: BTreeMap<String, Vec<u8>>,
}

impl Staging {
    pub(crate) const fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            table: None,
        }
    }

    pub(crate) fn add(&mut self, attachment: Attachment<'_>) -> io::Result<()> {
        let (Attachment::Entry { path, .. } | Attachment::File { path, .. }) = attachment;
        if !is_included(path) {
            let why = format!("the archive holds the path {path:?}, which no backup may have");
            return Err(io::Error::other(why));
        }
        match attachment {
            Attachment::Entry { key, value, .. } => {
                if self.table.as_ref().is_none_or(|(open, _)| open != path) {
                    self.finish()?;
                    let loader = Loader::open(&self.folder.join(path), Existing::Replace)?;
                    self.table = Some((path.into(), loader));
                }
                let (_, loader) = self.table.as_mut().expect("it was opened above");
                loader.put(key, value)
            }
            Attachment::File { chunk, .. } => {
                let target = self.folder.join(path);
                target.parent().map_or(Ok(()), create_private)?;
                let mut options = OpenOptions::new();
                options.create(true).append(true).mode(0o600);
                options.open(target)?.write_all(chunk)
            }
        }
    }

    /// Closes the KV table that is being filled.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.table
            .take()
            .map_or(Ok(()), |(_, loader)| loader.finish())
    }

    /// Marks `data_dir` as an unconfirmed copy, unless the archive is its own.
    pub(crate) fn mark_copy(&self, data_dir: &Path) -> io::Result<()> {
        let secret = fs::read(self.folder.join(SECRET)).ok();
        if is_foreign(data_dir, secret.as_deref()) {
            set_unconfirmed(data_dir, true)?;
        }
        Ok(())
    }

    /// Puts the files into `data_dir` and merges the KV tables with those that are there. Safe to repeat.
    pub(crate) fn apply(
        &self,
        data_dir: &Path,
        existing: Existing,
        entries: Existing,
        withheld: &[&str],
    ) -> io::Result<RestoredState> {
        let mut state = RestoredState::default();
        if !self.folder.exists() {
            return Ok(state);
        }
        for item in items(&self.folder)? {
            let (source, target) = (self.folder.join(&item.path), data_dir.join(&item.path));
            if withheld.contains(&item.path.as_str()) {
                state.withheld.insert(item.path, fs::read(&source)?);
                continue;
            }
            if !item.is_table && existing == Existing::Keep && target.exists() {
                if fs::read(&source)? != fs::read(&target)? {
                    state.kept.push(item.path);
                }
                continue;
            }
            let applied = with_parent(data_dir, &target, || {
                if item.is_table {
                    let table = KvTable::open_to_read(&source).map_err(io::Error::other)?;
                    let mut loader = Loader::open(&target, entries)?;
                    table.entries(&mut |key, value| loader.put(key, value))?;
                    return loader.finish();
                }
                let new = target.with_added_extension("new");
                copy_file(&source, &new)?;
                fs::rename(new, &target)
            });
            applied.map_err(|error| with_path(&target, &error))?;
            state.restored.push(item.path);
        }
        Ok(state)
    }
}
