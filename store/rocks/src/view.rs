//! Snapshot reads, which verify every block and report the damage that they meet.

use std::ops::Bound;

use rocksdb::{DB, DBRawIterator, ReadOptions, Snapshot};
use store_model::{Family, Source, Visit, fails_checksum, is_replicated, prefix_end};
use thiserror::Error;

use crate::Database;

/// A failed read, with the database's error text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("read failed: {0}")]
pub struct ReadError(String);

impl From<ReadError> for std::io::Error {
    fn from(error: ReadError) -> Self {
        Self::other(error)
    }
}

/// A snapshot of the database.
pub(crate) struct View<'a> {
    database: &'a Database,
    snapshot: Snapshot<'a>,
}

impl<'a> View<'a> {
    pub(crate) fn of(database: &'a Database) -> Self {
        let rocks: &DB = database.rocks();
        let snapshot = rocks.snapshot();
        if let Some(pending) = &database.pending_writes {
            pending.wait_for_published(rocks);
        }
        Self { database, snapshot }
    }

    fn iterator(
        &self,
        family: Family,
        prefix: &[u8],
        mut options: ReadOptions,
    ) -> DBRawIterator<'_> {
        if let Some(end) = prefix_end(prefix) {
            options.set_iterate_upper_bound(end);
        }
        let handle = self.database.family(family);
        self.snapshot.raw_iterator_cf_opt(handle, options)
    }

    fn failed(&self, text: String) -> ReadError {
        self.database.note_damage(&text);
        ReadError(text)
    }

    /// Fails for a corrupt record of a running replica. Skipping or sending it would spread a loss that another
    /// replica can make up for.
    fn verify(&self, family: Family, key: &[u8], value: &[u8]) -> Result<(), ReadError> {
        let is_serving = self.database.is_replica && self.database.writer.get().is_some();
        if is_serving && is_replicated(family, key) && fails_checksum(family, key, value) {
            let family = family.name();
            return Err(self.failed(format!("Corruption: record checksum mismatch in {family}")));
        }
        Ok(())
    }
}

impl Source for View<'_> {
    type Error = ReadError;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(prefix);
        let mut records = self.iterator(family, prefix, options);
        records.seek_to_last();
        let status = records.status();
        status.map_err(|error| self.failed(error.into_string()))?;
        Ok(records.key().map(<[u8]>::to_vec))
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let found = self.snapshot.get_cf(self.database.family(family), key);
        let found = found.map_err(|error| self.failed(error.into_string()))?;
        if let Some(value) = &found {
            self.verify(family, key, value)?;
        }
        Ok(found)
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), ReadError> {
        let mut records = self.iterator(family, prefix, ReadOptions::default());
        match from {
            Bound::Unbounded => records.seek(prefix),
            Bound::Included(key) | Bound::Excluded(key) => records.seek(key),
        }
        if let Bound::Excluded(known) = from
            && records.key() == Some(known)
        {
            records.next();
        }
        while let Some((key, value)) = records.item().filter(|(key, _)| key.starts_with(prefix)) {
            self.verify(family, key, value)?;
            if visit(key, value).is_break() {
                return Ok(());
            }
            records.next();
        }
        let status = records.status();
        status.map_err(|error| self.failed(error.into_string()))
    }
}
