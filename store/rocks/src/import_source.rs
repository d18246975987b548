//! Import sources: data that is moved out of the store ("set aside") until it is imported into the current
//! partition map.
//!
//! Each source is a [`KvTable`] in the data directory, so backups and repairs carry it like any other.
//!
//! ```text
//! family 1 | key       a record of the store; an empty value is a tombstone
//! 0xfd                 present if the store was damaged, so that any record may be missing
//! 0xfe                 the ID of the source's map, if it is known
//! 0xff | partition 2   the epoch and index of that partition's last log entry
//! ```

mod absorb;
pub(crate) mod copy;

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};
use std::{fs, io};

use store_model::{Family, ImportPhase, ImportReader, Source, Visit, VisitItem, VisitUntilError};

use crate::checkpoint::sync_folder;
use crate::incident::Incident;
use crate::swap::clear;
use crate::{KvTable, decode_map_file};

/// The folder of the sources, in a data directory.
pub(crate) const IMPORTS: &str = "imports";

/// The file of a data directory that names the map of the stored partitions.
pub(crate) const MAP_ID: &str = "partition-map-id";

const INCOMPLETE_KEY: u8 = 0xfd;
const MAP_KEY: u8 = 0xfe;
const LOG_KEY: u8 = 0xff;
const CACHE_BYTES: usize = 8 << 20;

/// Sessions and messages that await their import. All methods block.
#[derive(Debug)]
pub struct ImportSource {
    table: KvTable,
    folder: PathBuf,
    map: Option<Vec<u8>>,
    logs: BTreeMap<u16, (u64, u64)>,
    is_incomplete: bool,
}

impl ImportSource {
    /// The folders of the sources in a data directory.
    ///
    /// # Errors
    ///
    /// If they can't be listed.
    pub fn list(data_dir: &Path) -> io::Result<Vec<PathBuf>> {
        let (parent, mut folders) = (data_dir.join(IMPORTS), Vec::new());
        if parent.try_exists()? {
            for entry in fs::read_dir(parent)? {
                folders.push(entry?.path());
            }
        }
        folders.retain(|it| it.extension().is_none() && KvTable::is_in(it));
        folders.sort();
        Ok(folders)
    }

    /// Opens and locks a source.
    ///
    /// # Errors
    ///
    /// If it is damaged or in use.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let table = KvTable::open(folder, CACHE_BYTES).map_err(io::Error::other)?;
        let map = table.find(&[MAP_KEY]).map_err(io::Error::other)?;
        // Version 0.5.0 copies the map's file as it is, which after a rollback has a checksum.
        let map = map.and_then(|it| decode_map_file(&it));
        let incomplete = table.find(&[INCOMPLETE_KEY]).map_err(io::Error::other)?;
        let mut logs = BTreeMap::new();
        let walked = table.walk(&[LOG_KEY], &mut |key, value| {
            if let (&[_, high, low], &[epoch, index]) = (key, value.as_chunks::<8>().0) {
                logs.insert(
                    u16::from_be_bytes([high, low]),
                    (u64::from_be_bytes(epoch), u64::from_be_bytes(index)),
                );
            }
            ControlFlow::Continue(())
        });
        walked.map_err(io::Error::other)?;
        Ok(Self {
            table,
            folder: folder.into(),
            map,
            logs,
            is_incomplete: incomplete.is_some(),
        })
    }

    /// The encoded ID of the map whose partitions it holds.
    #[must_use]
    pub fn map(&self) -> Option<&[u8]> {
        self.map.as_deref()
    }

    /// Durably names the map whose partitions it holds.
    ///
    /// # Errors
    ///
    /// If the table can't be written.
    pub fn set_map(self, map: &[u8]) -> io::Result<()> {
        let written = self.table.change([(&[MAP_KEY][..], Some(map))]);
        written.map_err(io::Error::other)
    }

    /// Whether it comes from a cluster node's partitions, and not from standalone operation.
    #[must_use]
    pub fn has_partitions(&self) -> bool {
        self.is_incomplete || !self.logs.is_empty()
    }

    /// The epoch and index of a partition's last readable log entry; zeros if there was none.
    #[must_use]
    pub fn last_entry(&self, partition: u16) -> (u64, u64) {
        self.logs.get(&partition).copied().unwrap_or_default()
    }

    /// Whether it comes from a damaged store.
    #[must_use]
    pub const fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// See [`ImportReader::items`].
    ///
    /// # Errors
    ///
    /// If the source can't be read, or `visit` fails.
    pub fn items(
        &self,
        phase: ImportPhase,
        visit: &mut VisitItem<'_, io::Error>,
    ) -> io::Result<u64> {
        let folder = self.folder.file_name().unwrap_or_default();
        let reader = ImportReader {
            source: self,
            name: self.map().unwrap_or(folder.as_encoded_bytes()),
            logs: &self.logs,
            is_incomplete: self.is_incomplete,
        };
        reader.items(phase, visit)
    }

    /// Retires a source that is not open without deleting it, because it may have the last copy of records that could not be
    /// imported, such as the queue of a damaged session.
    ///
    /// # Errors
    ///
    /// If its folder can't be moved.
    pub fn quarantine(folder: &Path) -> io::Result<()> {
        let report = "a damaged copy of partitions without another in-sync replica was imported";
        Incident::create(folder.parent().unwrap_or(folder))?.keep(folder, report)
    }

    /// Atomically deletes a source that is not open.
    ///
    /// # Errors
    ///
    /// If its folder can't be renamed or removed.
    pub fn delete(folder: &Path) -> io::Result<()> {
        let deleted = folder.with_file_name("deleted.new");
        clear(&deleted)?;
        fs::rename(folder, &deleted)?;
        folder.parent().map_or(Ok(()), sync_folder)?;
        clear(&deleted)
    }
}

impl Source for ImportSource {
    type Error = io::Error;

    fn last_key(&self, family: Family, prefix: &[u8]) -> io::Result<Option<Vec<u8>>> {
        last_by_scan(self, family, prefix)
    }

    fn value(&self, family: Family, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let value = self
            .table
            .find(&table_key(family, key))
            .map_err(io::Error::other)?;
        Ok(value.filter(|it| !it.is_empty()))
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> io::Result<()> {
        let start = match from {
            Bound::Unbounded => prefix,
            Bound::Included(key) | Bound::Excluded(key) => key,
        };
        if !matches!(from, Bound::Excluded(_))
            && let Some(value) = self.value(family, start)?
            && visit(start, &value).is_break()
        {
            return Ok(());
        }
        let prefix = table_key(family, prefix);
        let walked = self
            .table
            .walk(&table_key(family, start), &mut |key, value| {
                if !key.starts_with(&prefix) {
                    ControlFlow::Break(())
                } else if value.is_empty() {
                    ControlFlow::Continue(())
                } else {
                    visit(&key[1..], value)
                }
            });
        walked.map_err(io::Error::other)
    }
}

pub(crate) fn last_by_scan<S: Source>(
    source: &S,
    family: Family,
    prefix: &[u8],
) -> Result<Option<Vec<u8>>, S::Error> {
    let mut last = None;
    source.walk(family, prefix, Bound::Unbounded, &mut |key, _| {
        last = Some(key.to_vec());
        ControlFlow::Continue(())
    })?;
    Ok(last)
}

fn table_key(family: Family, key: &[u8]) -> Vec<u8> {
    [&[family.tag()][..], key].concat()
}

type Emit<'a> = VisitUntilError<'a, io::Error>;
