//! Snapshot reads that tolerate damaged blocks.

use std::ops::Bound;
use std::sync::atomic::Ordering;

use rocksdb::{DB, ErrorKind, ReadOptions, Snapshot};
use store_model::{Family, Source, Visit, prefix_end};
use thiserror::Error;
use tracing::warn;

use crate::Database;

/// A failed read, with the database's error text.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("read failed: {0}")]
pub struct ReadError(String);

/// A snapshot of the database.
pub(crate) struct View<'a> {
    database: &'a Database,
    snapshot: Snapshot<'a>,
}

/// Whether block checksums are verified.
///
/// A damaged block is reread unverified. Each record has its own checksum, so one flipped bit does not lose the
/// neighbouring records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blocks {
    Unchecked,
    Checked,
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

    /// Whether the error is corruption, so that an unverified retry may help. If so, counts and logs it.
    fn is_damage(&self, error: &RocksError, family: Family) -> bool {
        let is_damage = error.kind() == ErrorKind::Corruption;
        if is_damage {
            self.database.damaged_blocks.fetch_add(1, Ordering::Relaxed);
            let family = family.name();
            warn!(code = "block_damaged", family, %error, "Damaged block; its records are read one by one");
        }
        is_damage
    }

    fn get(
        &self,
        family: Family,
        key: &[u8],
        blocks: Blocks,
    ) -> Result<Option<Vec<u8>>, RocksError> {
        let handle = self.database.family(family);
        self.snapshot.get_cf_opt(handle, key, read_options(blocks))
    }

    fn last(
        &self,
        family: Family,
        prefix: &[u8],
        blocks: Blocks,
    ) -> Result<Option<Vec<u8>>, RocksError> {
        let mut options = read_options(blocks);
        options.set_iterate_lower_bound(prefix);
        if let Some(end) = prefix_end(prefix) {
            options.set_iterate_upper_bound(end);
        }
        let handle = self.database.family(family);
        let mut records = self.snapshot.raw_iterator_cf_opt(handle, options);
        records.seek_to_last();
        records.status()?;
        Ok(records.key().map(<[u8]>::to_vec))
    }

    /// Scans until `visit` breaks, and leaves the last visited key in `last`.
    fn scan(
        &self,
        (family, prefix): (Family, &[u8]),
        from: Bound<&[u8]>,
        blocks: Blocks,
        last: &mut Option<Vec<u8>>,
        visit: &mut Visit<'_>,
    ) -> Result<(), RocksError> {
        let mut options = read_options(blocks);
        if let Some(end) = prefix_end(prefix) {
            options.set_iterate_upper_bound(end);
        }
        let handle = self.database.family(family);
        let mut records = self.snapshot.raw_iterator_cf_opt(handle, options);
        match from {
            Bound::Unbounded => records.seek(prefix),
            Bound::Included(key) | Bound::Excluded(key) => records.seek(key),
        }
        if let Bound::Excluded(known) = from
            && records.key() == Some(known)
        {
            records.next();
        }
        while let Some((key, value)) = records.item() {
            if !key.starts_with(prefix) {
                break;
            }
            let visited = last.get_or_insert_default();
            visited.clear();
            visited.extend_from_slice(key);
            if visit(key, value).is_break() {
                return Ok(());
            }
            records.next();
        }
        records.status()
    }
}

type RocksError = rocksdb::Error;

fn read_options(blocks: Blocks) -> ReadOptions {
    let mut options = ReadOptions::default();
    if blocks == Blocks::Unchecked {
        options.set_verify_checksums(false);
        // Keep unverified blocks out of the shared cache.
        options.fill_cache(false);
    }
    options
}

impl Source for View<'_> {
    type Error = ReadError;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let mut found = self.last(family, prefix, Blocks::Checked);
        if let Err(error) = &found
            && self.is_damage(error, family)
        {
            found = self.last(family, prefix, Blocks::Unchecked);
        }
        found.map_err(|error| ReadError(error.into_string()))
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let mut found = self.get(family, key, Blocks::Checked);
        if let Err(error) = &found
            && self.is_damage(error, family)
        {
            found = self.get(family, key, Blocks::Unchecked);
        }
        found.map_err(|error| ReadError(error.into_string()))
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), ReadError> {
        let (range, mut last) = ((family, prefix), None);
        let mut walked = self.scan(range, from, Blocks::Checked, &mut last, visit);
        if let Err(error) = &walked
            && self.is_damage(error, family)
        {
            let visited = last.clone();
            let from = visited.as_deref().map_or(from, Bound::Excluded);
            walked = self.scan(range, from, Blocks::Unchecked, &mut last, visit);
        }
        walked.map_err(|error| ReadError(error.into_string()))
    }
}
