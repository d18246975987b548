//! A persistent last-writer-wins map that is replicated to all nodes of a cluster.
//!
//! Besides the values, the table holds a timestamp for each key and a change log (see `lww_map/keys.rs`). Nodes read each
//! other's logs, and append the changes that they accept to their own.
//!
//! A deletion is never forgotten, because a node can be away for any time. So a table has at most one version, of about 150 bytes
//! on disk, for each key that it has ever had. Only the tombstones of expired keys are removed.
//!
//! The empty key holds a header that the map's owner defines. It is neither logged nor replicated.

mod change_log;
mod cursor;
mod keys;

use core::time::Duration;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use cluster_link::link::Change;
use store_model::{LwwTimestamp, UnixMillis, Visit};
use store_rocks::{Entry, KvTable, KvTableError};
use tokio::sync::watch;
use wire_message::Seed;

use self::keys::{
    Batch, CLOCK, KeyVersion, TOMBSTONE, decode_clock, encode_clock, log_key, split_tombstone_key,
    split_version_key, tombstone_key, version_key,
};
use crate::clock::wall_time;
use crate::rng::random_bytes;
use crate::sync::locked;

pub(crate) use self::change_log::RemoteChanges;
pub(crate) use self::cursor::Cursor;
pub(crate) use self::keys::ChangeLogId;

/// The tombstones of expired keys that are kept whatever their age: about 150 MB on disk.
/// Full: the oldest are removed once they reach [`TOMBSTONE_AGE_MIN`]. A node that has missed them expires its own copies.
const TOMBSTONES_KEPT: usize = 1 << 20;

/// How long every tombstone is kept.
const TOMBSTONE_AGE_MIN: Duration = Duration::from_hours(30 * 24);

/// Builds the new header from the change in the number of keys.
pub(crate) type HeaderFn<'a> = &'a mut dyn FnMut(isize) -> Vec<u8>;

/// Maximum number of tombstones removed per write.
const PURGE_BATCH: usize = 64;

/// The highest rank of a restored entry: the timestamp of a day in 2004. Beyond it, the tie-breaker decides.
const RANK_MAX: u64 = 1 << 56;

/// Keys per batch when replication metadata is created or cleared.
const METADATA_BATCH: usize = 10_000;

/// The map. Its methods may block on disk I/O.
#[derive(Debug)]
pub(crate) struct LwwMap {
    table: KvTable,
    /// Also serializes writes.
    clock: Mutex<Clock>,
    /// Publishes the ID and last position of the change log.
    positions: watch::Sender<(ChangeLogId, u64)>,
    /// See [`TOMBSTONES_KEPT`].
    tombstones_kept: usize,
}

/// The replication state of a map.
#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    /// The ID of this map's change log.
    log: ChangeLogId,
    /// The last position in the change log.
    position: u64,
    /// The highest timestamp seen.
    time: u64,
    /// The number of tombstones in the index by age. It is counted when the map opens.
    tombstones: usize,
}

impl LwwMap {
    /// Opens the map in `folder`, creating it if necessary.
    ///
    /// Entries without replication metadata get the oldest timestamps. So do those of a restored backup: it starts a new
    /// change log, and the changes on other nodes win.
    ///
    /// # Errors
    ///
    /// Fails if the table is unreadable, or another process has it open.
    pub(crate) fn open(folder: &Path, cache_bytes: usize) -> io::Result<Self> {
        let table = KvTable::open(folder, cache_bytes).map_err(io::Error::other)?;
        if table.is_restored() {
            clear_metadata(&table)?;
        }
        let encoded = table.find(&[CLOCK]).map_err(io::Error::other)?;
        let is_new = encoded.is_none();
        let mut clock = match encoded {
            Some(encoded) => {
                let invalid = || io::Error::other(format!("{} is damaged", folder.display()));
                decode_clock(&encoded).ok_or_else(invalid)?
            }
            None => Clock {
                log: random_bytes()?,
                ..Clock::default()
            },
        };
        clock.tombstones = count_tombstones(&table)?;
        let map = Self {
            table,
            clock: Mutex::new(clock),
            positions: watch::Sender::new((clock.log, clock.position)),
            tombstones_kept: TOMBSTONES_KEPT,
        };
        if is_new {
            map.initialize_metadata()?;
        }
        Ok(map)
    }

    /// Whether the table comes from a backup, and [`Self::finish_restore`] has not been called yet.
    pub(crate) fn is_restored(&self) -> bool {
        self.table.is_restored()
    }

    /// The table, for reading.
    pub(crate) const fn table(&self) -> &KvTable {
        &self.table
    }

    /// See [`KvTable::failure`].
    pub(crate) fn failure(&self) -> Option<&KvTableError> {
        self.table.failure()
    }

    /// Marks the restore from a backup as complete.
    pub(crate) fn finish_restore(&self) -> io::Result<()> {
        self.table.finish_restore()
    }

    /// Gives every existing entry a timestamp and a position in the change log.
    fn initialize_metadata(&self) -> io::Result<()> {
        let mut clock = self.lock_clock();
        let mut after = Vec::new();
        // Restored entries win over another node's bootstrap entries, which have timestamp 0.
        let time = u64::from(self.is_restored());
        loop {
            let mut changes = Vec::new();
            self.walk(&after, &mut |key, text| {
                changes.push(Change {
                    key: key.to_vec(),
                    text: Some(text.to_vec()),
                    time,
                    mark: tie_breaker(Some(text)),
                });
                if changes.len() == METADATA_BATCH {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            let mut batch = Batch::default();
            let Some(last) = changes.last() else {
                // The clock is written last, so that the next start repeats an interrupted run.
                return self.write(&mut clock, &[], None, batch, None);
            };
            after.clone_from(&last.key);
            self.stage(&mut clock, &changes, None, &mut batch)?;
            self.commit(&batch)?;
        }
    }

    /// The value of `key`.
    pub(crate) fn find(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.table.find(key).map_err(io::Error::other)
    }

    /// Visits the entries after the key `after` in key order, until `visit` breaks.
    pub(crate) fn walk(&self, after: &[u8], visit: &mut Visit<'_>) -> io::Result<()> {
        let mut visit = |key: &[u8], value: &[u8]| {
            if key.first().is_some_and(|first| *first >= TOMBSTONE) {
                ControlFlow::Break(())
            } else {
                visit(key, value)
            }
        };
        self.table.walk(after, &mut visit).map_err(io::Error::other)
    }

    /// Writes `entries`, whose keys must be distinct, and a new header. On return they are durable, and replication has been
    /// notified.
    pub(crate) fn change<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
        header: HeaderFn<'_>,
    ) -> io::Result<()> {
        let mut clock = self.lock_clock();
        let time = LwwTimestamp::at(wall_time()).time.max(clock.time + 1);
        self.put(&mut clock, time, entries, header)
    }

    /// Like [`Self::change`], but with timestamp 0, so that any other change to these keys wins.
    pub(crate) fn bootstrap<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
        header: HeaderFn<'_>,
    ) -> io::Result<()> {
        self.put(&mut self.lock_clock(), 0, entries, header)
    }

    /// Gives restored entries their rank as the timestamp. Where nodes restore different values of a key, that of the highest rank
    /// then wins, and still loses to every change.
    pub(crate) fn rank_restored(&self, entries: Vec<(Vec<u8>, Vec<u8>, u64)>) -> io::Result<()> {
        let changes = entries.into_iter().map(|(key, text, rank)| Change {
            key,
            time: rank.min(RANK_MAX) + 1,
            mark: tie_breaker(Some(&text)),
            text: Some(text),
        });
        let changes: Vec<Change> = changes.collect();
        let mut clock = self.lock_clock();
        self.write(&mut clock, &changes, None, Batch::default(), None)
    }

    fn put<'a>(
        &self,
        clock: &mut Clock,
        time: u64,
        entries: impl IntoIterator<Item = Entry<'a>>,
        header: HeaderFn<'_>,
    ) -> io::Result<()> {
        let changes = entries.into_iter().map(|(key, text)| Change {
            key: key.to_vec(),
            text: text.map(<[u8]>::to_vec),
            time,
            mark: tie_breaker(text),
        });
        let changes: Vec<Change> = changes.collect();
        self.write(clock, &changes, None, Batch::default(), Some(header))
    }

    /// Removes expired keys without advancing their timestamps. Other nodes expire the keys themselves, and any newer write
    /// there must win, even one made before this removal.
    pub(crate) fn remove_expired(&self, keys: &[Vec<u8>]) -> io::Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut changes = Vec::new();
        let mut clock = self.lock_clock();
        for key in keys {
            if let Some(KeyVersion { stamp, .. }) = self.version(key)? {
                changes.push(Change {
                    key: key.clone(),
                    text: None,
                    time: stamp.time,
                    mark: stamp.mark,
                });
            }
        }
        self.write(&mut clock, &changes, None, Batch::default(), None)
    }

    /// Commits `changes` together with `batch`. `source` is the log that they came from; `None` if they are local.
    fn write(
        &self,
        clock: &mut Clock,
        changes: &[Change],
        source: Option<ChangeLogId>,
        mut batch: Batch,
        header: Option<HeaderFn<'_>>,
    ) -> io::Result<()> {
        let mut after = *clock;
        self.purge_tombstones(&mut after, &mut batch)?;
        let delta = self.stage(&mut after, changes, source, &mut batch)?;
        if let Some(header) = header {
            batch.put(Vec::new(), header(delta));
        }
        batch.put(vec![CLOCK], encode_clock(&after));
        self.commit(&batch)?;
        *clock = after;
        self.positions.send_replace((after.log, after.position));
        Ok(())
    }

    /// Adds `changes` and their log entries to `batch`. Returns the change in the number of keys.
    fn stage(
        &self,
        clock: &mut Clock,
        changes: &[Change],
        source: Option<ChangeLogId>,
        batch: &mut Batch,
    ) -> io::Result<isize> {
        let source = source.unwrap_or(clock.log);
        let mut delta = 0;
        // The table inserts runs of ascending keys fastest, so the three kinds of records are not interleaved.
        let (mut versions, mut log) = (Batch::default(), Batch::default());
        for (change, previous) in changes.iter().zip(self.versions_before(changes)?) {
            delta += isize::from(change.text.is_some());
            if let Some(previous) = previous {
                delta -= isize::from(!previous.is_deleted);
                batch.delete(log_key(previous.position));
                if previous.is_deleted {
                    let indexed = usize::from(previous.is_expired());
                    clock.tombstones = clock.tombstones.saturating_sub(indexed);
                    batch.delete(tombstone_key(previous.stamp.time, &change.key));
                }
            }
            clock.position += 1;
            clock.time = clock.time.max(change.time);
            let version = KeyVersion {
                stamp: stamp(change),
                position: clock.position,
                is_deleted: change.text.is_none(),
            };
            versions.put(version_key(&change.key), version.write());
            log.put(log_key(clock.position), [&source[..], &change.key].concat());
            if version.is_expired() {
                clock.tombstones += 1;
                batch.put(tombstone_key(change.time, &change.key), Vec::new());
            }
            batch.0.push((change.key.clone(), change.text.clone()));
        }
        batch.0.append(&mut versions.0);
        batch.0.append(&mut log.0);
        Ok(delta)
    }

    fn commit(&self, batch: &Batch) -> io::Result<()> {
        let entries = batch.0.iter();
        let entries = entries.map(|(key, value)| (&key[..], value.as_deref()));
        self.table.change(entries).map_err(io::Error::other)
    }

    /// Adds the removal of some surplus tombstones to `batch`.
    fn purge_tombstones(&self, clock: &mut Clock, batch: &mut Batch) -> io::Result<()> {
        let surplus = clock.tombstones.saturating_sub(self.tombstones_kept);
        let before = wall_time()
            .0
            .saturating_sub(TOMBSTONE_AGE_MIN.as_millis().try_into().unwrap_or(u64::MAX));
        let before = LwwTimestamp::at(UnixMillis(before)).time;
        let mut expired = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            let found = split_tombstone_key(key).filter(|(time, _)| *time < before);
            let Some((_, name)) = found.filter(|_| expired.len() < surplus.min(PURGE_BATCH)) else {
                return ControlFlow::Break(());
            };
            expired.push((key.to_vec(), name.to_vec()));
            ControlFlow::Continue(())
        };
        self.table
            .walk(&[TOMBSTONE], &mut visit)
            .map_err(io::Error::other)?;
        clock.tombstones -= expired.len();
        for (key, name) in expired {
            batch.delete(key);
            // Earlier versions have indexed deletions too.
            if let Some(version) = self.version(&name)?.filter(|it| it.is_expired()) {
                batch.delete(log_key(version.position));
                batch.delete(version_key(&name));
            }
        }
        Ok(())
    }

    fn version(&self, key: &[u8]) -> io::Result<Option<KeyVersion>> {
        let version = self.find(&version_key(key))?;
        Ok(version.and_then(|version| KeyVersion::read(&version)))
    }

    /// The stored version of the key of each change.
    fn versions_before(&self, changes: &[Change]) -> io::Result<Vec<Option<KeyVersion>>> {
        self.versions(changes.iter().map(|change| &change.key))
    }

    fn versions<'a>(
        &self,
        keys: impl Iterator<Item = &'a Vec<u8>>,
    ) -> io::Result<Vec<Option<KeyVersion>>> {
        let keys: Vec<_> = keys.map(|key| version_key(key)).collect();
        let keys: Vec<_> = keys.iter().map(Vec::as_slice).collect();
        let mut versions = Vec::with_capacity(keys.len());
        let found = self.table.find_each(&keys, &mut |_, version| {
            versions.push(version.and_then(KeyVersion::read));
            ControlFlow::Continue(())
        });
        found.map(|()| versions).map_err(io::Error::other)
    }

    fn lock_clock(&self) -> MutexGuard<'_, Clock> {
        locked(&self.clock)
    }
}

fn count_tombstones(table: &KvTable) -> io::Result<usize> {
    let mut count = 0;
    let mut visit = |key: &[u8], _: &[u8]| {
        if key.first() != Some(&TOMBSTONE) {
            return ControlFlow::Break(());
        }
        count += 1;
        ControlFlow::Continue(())
    };
    table
        .walk(&[TOMBSTONE], &mut visit)
        .map_err(io::Error::other)?;
    Ok(count)
}

/// Removes the replication metadata, leaving the values and the header. A deleted key keeps a tombstone that loses to every
/// change of another node, so that no later restore revives it.
fn clear_metadata(table: &KvTable) -> io::Result<()> {
    let deleted = KeyVersion {
        stamp: LwwTimestamp { time: 0, mark: 0 },
        position: 0,
        is_deleted: true,
    };
    let mut after = vec![TOMBSTONE];
    loop {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            keys.push(key.to_vec());
            if keys.len() == METADATA_BATCH {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        table.walk(&after, &mut visit).map_err(io::Error::other)?;
        let Some(last) = keys.last() else {
            return Ok(());
        };
        after.clone_from(last);
        let mut batch = Batch::default();
        for key in keys {
            if let Some(name) = split_version_key(&key)
                && table.find(name).map_err(io::Error::other)?.is_none()
            {
                batch.put(tombstone_key(0, name), Vec::new());
                batch.put(key, deleted.write());
            } else {
                batch.delete(key);
            }
        }
        let entries = batch.0.iter();
        let entries = entries.map(|(key, value)| (&key[..], value.as_deref()));
        table.change(entries).map_err(io::Error::other)?;
    }
}

/// The timestamp of a change. Its `mark` is the tie-breaker.
fn stamp(change: &Change) -> LwwTimestamp {
    let Change { time, mark, .. } = *change;
    LwwTimestamp { time, mark }
}

/// Orders writes with equal timestamps. It depends only on the value, so identical concurrent writes compare equal.
fn tie_breaker(value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| Seed(0).hash(value))
}

#[cfg(test)]
mod tests;
