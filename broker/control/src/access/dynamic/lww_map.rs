//! A map that all nodes of a cluster have alike: of each key the last change holds, whoever made it.
//!
//! Beside the texts stands when each was written, and a change log (`lww_map/keys.rs`). Nodes read each other's change logs, and
//! what is news to them goes into their own.
//!
//! Under the empty key stands what the map's owner wants to remember. That is no change of the map, and not told to others.

mod change_log;
mod keys;

use core::time::Duration;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use cluster_link::link::Change;
use store_model::{Stamp, UnixMillis, Visit};
use store_rocks::{Book, Entry};
use tokio::sync::watch;
use wire_message::Seed;

use self::keys::{
    Batch, GONE, HEAD, KeyVersion, gone_key, place_key, read_head, split_gone, stamp_key,
    write_head,
};
use crate::clock::wall_time;
use crate::rng::random_bytes;
use crate::sync::locked;

pub(crate) use self::change_log::RemoteChanges;
pub(crate) use self::keys::ChangeLogId;

/// For how long it is known that a key has gone. A node that was away for longer brings it back.
const GONE_FOR: Duration = Duration::from_hours(30 * 24);

/// What stands under the empty key from now on, made of how many more keys there are.
pub(crate) type Head<'a> = &'a mut dyn FnMut(isize) -> Vec<u8>;

/// Keys that are forgotten with one change, at the most.
const FORGOTTEN_AT_ONCE: usize = 64;

/// Keys that are given their first stamps at once.
const ADOPTED_AT_ONCE: usize = 10_000;

/// The map. All of it may wait for the disk.
#[derive(Debug)]
pub(crate) struct LwwMap {
    table: Book,
    /// Held while anything changes.
    clock: Mutex<Clock>,
    /// The change log and its last place.
    places: watch::Sender<(ChangeLogId, u64)>,
}

/// How far a map is.
#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    /// Which change log is this map's.
    log: ChangeLogId,
    /// The last place of the change log.
    place: u64,
    /// The latest time of a stamp.
    time: u64,
}

impl LwwMap {
    /// Opens the map in a folder; there may be none. What an earlier version has written down gets stamps, as the oldest there is.
    /// So does a map that was restored from a backup: it starts a new change log, and changes that other nodes know win.
    ///
    /// # Errors
    ///
    /// If it can't be read, or another process has it.
    pub(crate) fn open(folder: &Path, cache_bytes: usize) -> io::Result<Self> {
        let table = Book::open(folder, cache_bytes).map_err(io::Error::other)?;
        if table.is_restored() {
            forget_replication(&table)?;
        }
        let head = table.find(&[HEAD]).map_err(io::Error::other)?;
        let is_new = head.is_none();
        let clock = match head {
            Some(head) => {
                let wrong = || io::Error::other(format!("{} is damaged", folder.display()));
                read_head(&head).ok_or_else(wrong)?
            }
            None => Clock {
                log: random_bytes()?,
                ..Clock::default()
            },
        };
        let map = Self {
            table,
            clock: Mutex::new(clock),
            places: watch::Sender::new((clock.log, clock.place)),
        };
        if is_new {
            map.adopt()?;
        }
        Ok(map)
    }

    /// See [`Book::is_restored`].
    pub(crate) fn is_restored(&self) -> bool {
        self.table.is_restored()
    }

    /// See [`Book::finish_restore`].
    pub(crate) fn finish_restore(&self) -> io::Result<()> {
        self.table.finish_restore()
    }

    /// Gives everything its first stamp.
    fn adopt(&self) -> io::Result<()> {
        let mut clock = self.changing();
        let mut after = Vec::new();
        // A backup wins over what another node was seeded with.
        let time = u64::from(self.is_restored());
        loop {
            let mut changes = Vec::new();
            self.walk(&after, &mut |key, text| {
                changes.push(Change {
                    key: key.to_vec(),
                    text: Some(text.to_vec()),
                    time,
                    mark: mark(Some(text)),
                });
                if changes.len() == ADOPTED_AT_ONCE {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            let mut batch = Batch::default();
            let Some(last) = changes.last() else {
                // If this is not reached, the next start begins anew.
                return self.write(&mut clock, &[], None, batch, None);
            };
            after.clone_from(&last.key);
            self.enter(&mut clock, &changes, None, &mut batch)?;
            self.commit(&batch)?;
        }
    }

    /// What stands under a key.
    pub(crate) fn find(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.table.find(key).map_err(io::Error::other)
    }

    /// Shows the keys behind `after` with their texts in their order, until `visit` breaks.
    pub(crate) fn walk(&self, after: &[u8], visit: &mut Visit<'_>) -> io::Result<()> {
        let mut visit = |key: &[u8], text: &[u8]| {
            if key.first().is_some_and(|first| *first >= GONE) {
                ControlFlow::Break(())
            } else {
                visit(key, text)
            }
        };
        self.table.walk(after, &mut visit).map_err(io::Error::other)
    }

    /// Makes these changes, of each key one, and has `head` stand under the empty key. When this is over, they are on the
    /// disk, and others are told.
    pub(crate) fn change<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
        head: Head<'_>,
    ) -> io::Result<()> {
        let mut clock = self.changing();
        let time = Stamp::at(wall_time()).time.max(clock.time + 1);
        self.put(&mut clock, time, entries, head)
    }

    /// The same for what is there from the beginning: every other change of such a key is later.
    pub(crate) fn begin_with<'a>(
        &self,
        entries: impl IntoIterator<Item = Entry<'a>>,
        head: Head<'_>,
    ) -> io::Result<()> {
        self.put(&mut self.changing(), 0, entries, head)
    }

    fn put<'a>(
        &self,
        clock: &mut Clock,
        time: u64,
        entries: impl IntoIterator<Item = Entry<'a>>,
        head: Head<'_>,
    ) -> io::Result<()> {
        let changes = entries.into_iter().map(|(key, text)| Change {
            key: key.to_vec(),
            text: text.map(<[u8]>::to_vec),
            time,
            mark: mark(text),
        });
        let changes: Vec<Change> = changes.collect();
        self.write(clock, &changes, None, Batch::default(), Some(head))
    }

    /// Removes what has ended by itself. Others find that out by themselves, and a later change of the same key counts,
    /// though they made it before they did.
    pub(crate) fn drop_ended(&self, keys: &[Vec<u8>]) -> io::Result<()> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut changes = Vec::new();
        let mut clock = self.changing();
        for key in keys {
            if let Some(KeyVersion { stamp, .. }) = self.known(key)? {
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

    /// `source`: who has told of it; `None`: it is from here.
    fn write(
        &self,
        clock: &mut Clock,
        changes: &[Change],
        source: Option<ChangeLogId>,
        mut batch: Batch,
        head: Option<Head<'_>>,
    ) -> io::Result<()> {
        let mut after = *clock;
        self.forget_gone(&mut batch)?;
        let more = self.enter(&mut after, changes, source, &mut batch)?;
        if let Some(head) = head {
            batch.put(Vec::new(), head(more));
        }
        batch.put(vec![HEAD], write_head(&after));
        self.commit(&batch)?;
        *clock = after;
        self.places.send_replace((after.log, after.place));
        Ok(())
    }

    /// Has `batch` make these changes, and puts them into the change log. How many more keys there are then.
    fn enter(
        &self,
        clock: &mut Clock,
        changes: &[Change],
        source: Option<ChangeLogId>,
        batch: &mut Batch,
    ) -> io::Result<isize> {
        let source = source.unwrap_or(clock.log);
        let mut more = 0;
        for change in changes {
            more += isize::from(change.text.is_some());
            if let Some(former) = self.known(&change.key)? {
                more -= isize::from(!former.is_gone);
                batch.drop(place_key(former.place));
                if former.is_gone {
                    batch.drop(gone_key(former.stamp.time, &change.key));
                }
            }
            clock.place += 1;
            clock.time = clock.time.max(change.time);
            let known = KeyVersion {
                stamp: stamp(change),
                place: clock.place,
                is_gone: change.text.is_none(),
            };
            batch.put(stamp_key(&change.key), known.write());
            batch.put(place_key(clock.place), [&source[..], &change.key].concat());
            if known.is_gone {
                batch.put(gone_key(change.time, &change.key), Vec::new());
            }
            batch.0.push((change.key.clone(), change.text.clone()));
        }
        Ok(more)
    }

    fn commit(&self, batch: &Batch) -> io::Result<()> {
        let entries = batch.0.iter();
        let entries = entries.map(|(key, text)| (&key[..], text.as_deref()));
        self.table.change(entries).map_err(io::Error::other)
    }

    /// Has `batch` forget some of the keys that went so long ago that everybody knows.
    fn forget_gone(&self, batch: &mut Batch) -> io::Result<()> {
        let before = wall_time()
            .0
            .saturating_sub(GONE_FOR.as_millis().try_into().unwrap_or(u64::MAX));
        let before = Stamp::at(UnixMillis(before)).time;
        let mut gone = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            let found = split_gone(key).filter(|(time, _)| *time < before);
            let Some((_, name)) = found.filter(|_| gone.len() < FORGOTTEN_AT_ONCE) else {
                return ControlFlow::Break(());
            };
            gone.push((key.to_vec(), name.to_vec()));
            ControlFlow::Continue(())
        };
        self.table
            .walk(&[GONE], &mut visit)
            .map_err(io::Error::other)?;
        for (key, name) in gone {
            batch.drop(key);
            if let Some(known) = self.known(&name)? {
                batch.drop(place_key(known.place));
                batch.drop(stamp_key(&name));
            }
        }
        Ok(())
    }

    fn known(&self, key: &[u8]) -> io::Result<Option<KeyVersion>> {
        let known = self.find(&stamp_key(key))?;
        Ok(known.and_then(|known| KeyVersion::read(&known)))
    }

    fn changing(&self) -> MutexGuard<'_, Clock> {
        locked(&self.clock)
    }
}

/// Removes everything that stands beside the texts.
fn forget_replication(table: &Book) -> io::Result<()> {
    let mut after = vec![GONE];
    loop {
        let mut keys = Vec::new();
        let mut visit = |key: &[u8], _: &[u8]| {
            keys.push(key.to_vec());
            if keys.len() == ADOPTED_AT_ONCE {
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
        let removals = keys.iter().map(|key| (&key[..], None));
        table.change(removals).map_err(io::Error::other)?;
    }
}

fn stamp(change: &Change) -> Stamp {
    let Change { time, mark, .. } = *change;
    Stamp { time, mark }
}

/// Follows from what is written, so that two who write the same at the same time agree.
fn mark(text: Option<&[u8]>) -> u64 {
    text.map_or(0, |text| Seed(0).hash(text))
}

#[cfg(test)]
mod tests;
