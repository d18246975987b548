//! Sets data aside: copies it from the store into an import source.

use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::{fs, io};

use store_model::{
    Answer, Family, Number, Operation, PooledBody, Read, Reader, Refcount, Sink, Source as _,
    Stored, WallClock, Writer,
};
use wire_message::Seed;

use super::{Emit, IMPORTS, INCOMPLETE_KEY, LOG_KEY, MAP_ID, MAP_KEY, scan, table_key};
use crate::data_dir::with_parent;
use crate::kv_table::Loader;
use crate::swap::clear;
use crate::view::View;
use crate::{Database, Existing, Store, partitions};

const LOCAL: (u64, u64) = (0, Number::FIRST_REPLICATED.0);
const REPLICATED: (u64, u64) = (Number::FIRST_REPLICATED.0, Number::of_link(0).0);

/// The due times of delayed messages. Zero marks the will of a clean session, which stays on its node.
const DUE: (u64, u64) = (1, u64::MAX);

/// The number of records of each family.
type Counts = [u64; Family::ALL.len()];

/// Whether [`Database::move_partitions`] deletes the record.
pub(crate) fn is_replicated(family: Family, key: &[u8]) -> bool {
    let number = key.first_chunk().map_or(0, |it| u64::from_be_bytes(*it));
    family == Family::Log
        || family == Family::Bodies && number >= PooledBody::KEYS.0
        || Family::PARTITIONED.contains(&family) && (REPLICATED.0..REPLICATED.1).contains(&number)
}

impl Database {
    /// Prepares the store of a cluster node. Sets aside its unpartitioned sessions and delayed messages, and its
    /// partitions if they [have lost data](Self::has_lost_data). Safe to repeat after a crash.
    ///
    /// # Errors
    ///
    /// If the store can't be read, or the copy can't be written.
    pub fn set_aside(&self, data_dir: &Path) -> io::Result<()> {
        let (view, mut group) = (View::of(self), self.group());
        let mut local = Vec::from(Family::PARTITIONED.map(|family| (family, LOCAL)));
        local.push((Family::Delayed, DUE));
        let mut has_local = false;
        for (family, range) in [(Family::Sessions, LOCAL), (Family::Delayed, DUE)] {
            scan(&view, family, range, &mut |_, _| {
                has_local = true;
                Ok(())
            })?;
        }
        if has_local {
            write_source(data_dir, |emit| {
                local.iter().try_for_each(|&(family, range)| {
                    scan(&view, family, range, &mut |key, value| {
                        emit(&table_key(family, key), value)
                    })
                })
            })?;
            local.push((Family::Receipts, (REPLICATED.1, u64::MAX)));
            for (family, (start, end)) in local {
                group.delete_range(family, &start.to_be_bytes(), &end.to_be_bytes());
            }
            self.write_synced(&group).map_err(io::Error::other)?;
        }
        if self.has_lost_data() {
            let is_incomplete = partitions::is_incomplete(self.path());
            self.move_partitions(read_map_id(data_dir).as_deref(), is_incomplete, data_dir)?;
            partitions::clear_lost(self.path())?;
        }
        Ok(())
    }

    /// Moves all partitions into a source in `data_dir`. If it `is_incomplete`, any record may be missing.
    pub(crate) fn move_partitions(
        &self,
        map: Option<&[u8]>,
        is_incomplete: bool,
        data_dir: &Path,
    ) -> io::Result<()> {
        write_source(data_dir, |emit| {
            mark_incomplete(is_incomplete, emit)?;
            copy_partitions(&View::of(self), map, emit)
        })?;
        let mut group = self.group();
        for family in Family::PARTITIONED {
            group.delete_range(
                family,
                &REPLICATED.0.to_be_bytes(),
                &REPLICATED.1.to_be_bytes(),
            );
        }
        group.delete_range(
            Family::Bodies,
            &PooledBody::KEYS.0.to_be_bytes(),
            &[u8::MAX; 64],
        );
        group.delete_range(Family::Log, &[], &[u8::MAX; 16]);
        self.write_synced(&group).map_err(io::Error::other)
    }
}

impl Store {
    /// Copies all partitions, which belong to the map with the encoded ID `map`, into a source in `data_dir`. Blocks.
    ///
    /// # Errors
    ///
    /// If the store can't be read, or the copy can't be written.
    pub fn copy_partitions(&self, map: &[u8], data_dir: &Path) -> io::Result<()> {
        write_source(data_dir, |emit| {
            copy_partitions(&View::of(&self.database), Some(map), emit)
        })
        .map(drop)
    }
}

/// Marks a source whose store `is_damaged`, so that its gaps hide nothing of another copy.
pub(crate) fn mark_incomplete(is_damaged: bool, emit: &mut Emit<'_>) -> io::Result<()> {
    if is_damaged {
        emit(&[INCOMPLETE_KEY], &[1])?;
    }
    Ok(())
}

pub(crate) fn read_map_id(data_dir: &Path) -> Option<Vec<u8>> {
    crate::decode_map_file(&fs::read(data_dir.join(MAP_ID)).ok()?)
}

/// Creates a source atomically. Its name is the hash of its content, so a repetition adds nothing.
fn write_source<T>(
    data_dir: &Path,
    fill: impl FnOnce(&mut Emit<'_>) -> io::Result<T>,
) -> io::Result<T> {
    let work = data_dir.join(IMPORTS).join("source.new");
    clear(&work)?;
    let write = || -> io::Result<T> {
        let (mut loader, mut hash) = (Loader::open(&work, Existing::Replace)?, 0);
        let result = fill(&mut |key, value| {
            hash = Seed(Seed(hash).hash(key)).hash(value);
            loader.put(key, value)
        })?;
        loader.finish()?;
        let target = work.with_file_name(format!("{hash:016x}"));
        with_parent(data_dir, &target, || {
            if target.exists() {
                Ok(())
            } else {
                fs::rename(&work, &target)
            }
        })?;
        Ok(result)
    };
    let written = write();
    clear(&work).and(written)
}

/// Emits the table entries for all partitions. The writes of unapplied log entries, which may have been acknowledged,
/// come last and replace earlier entries.
pub(crate) fn copy_partitions(
    view: &View<'_>,
    map: Option<&[u8]>,
    emit: &mut Emit<'_>,
) -> io::Result<Counts> {
    map.map_or(Ok(()), |map| emit(&[MAP_KEY], map))?;
    let mut counts = [0; Family::ALL.len()];
    for family in Family::PARTITIONED {
        scan(view, family, REPLICATED, &mut |key, value| {
            counts[usize::from(family.tag())] += 1;
            emit(&table_key(family, key), value)
        })?;
    }
    scan(view, Family::Bodies, PooledBody::KEYS, &mut |key, value| {
        emit(&table_key(Family::Bodies, key), value)
    })?;
    let last = view.last_key(Family::Log, &[]).map_err(io::Error::other)?;
    let last = last
        .and_then(|key| key.first_chunk().copied())
        .map_or(0, u16::from_be_bytes);
    let clock = WallClock::default();
    for partition in 0..=last {
        let answer = Reader::new(view, clock).answer(&Read::LogState { partition });
        let tail = if let Answer::LogState(state) = answer.map_err(io::Error::other)? {
            let end = state.applied + state.unapplied.len() as u64;
            LogTail {
                last: state.epochs.last().map(|(epoch, _)| [*epoch, end]),
                unapplied: state
                    .unapplied
                    .into_iter()
                    .map(|it| it.data.into())
                    .collect(),
            }
        } else {
            LogTail::salvage(view, partition)?
        };
        if let Some(last) = tail.last {
            let [high, low] = partition.to_be_bytes();
            emit(
                &[LOG_KEY, high, low],
                last.map(u64::to_be_bytes).as_flattened(),
            )?;
        }
        for data in tail.unapplied {
            let mut entries = TableEntries::default();
            Writer::new(clock, Number(0), 0).apply(
                &Operation::ApplyLog {
                    partition,
                    index: 0,
                    data: data.into(),
                },
                &mut entries,
            );
            entries
                .0
                .iter()
                .try_for_each(|(key, value)| emit(key, value))?;
        }
    }
    Ok(counts)
}

/// What a source takes from a partition's log.
#[derive(Default)]
struct LogTail {
    /// The epoch and index of the last entry.
    last: Option<[u64; 2]>,
    unapplied: Vec<Vec<u8>>,
}

impl LogTail {
    /// Reads past the gaps and damaged records of a log. If the applied index is lost, all entries count as unapplied.
    fn salvage(view: &View<'_>, partition: u16) -> io::Result<Self> {
        let (mut tail, mut applied) = (Self::default(), 0);
        let prefix = partition.to_be_bytes();
        // The trimmed and the applied index sort before the entries.
        let walked = view.walk(Family::Log, &prefix, Bound::Unbounded, &mut |key, value| {
            match Stored::decode(Family::Log, key, value) {
                Ok(Stored::LogTrimmed(_, index) | Stored::LogApplied(_, index)) => {
                    applied = index.max(applied);
                }
                Ok(Stored::LogEntry(found, epoch, data)) => {
                    tail.last = Some([epoch, found.index]);
                    if found.index > applied {
                        tail.unapplied.push(data.to_vec());
                    }
                }
                _ => {}
            }
            ControlFlow::Continue(())
        });
        walked.map_err(io::Error::other)?;
        Ok(tail)
    }
}

/// The writes of one log entry, without reference counts.
#[derive(Default)]
struct TableEntries(Vec<(Vec<u8>, Vec<u8>)>);

impl Sink for TableEntries {
    fn add(&mut self, _: Family, _: &[u8], _: Refcount) {}

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.put(family, key, &[]);
    }

    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
        unreachable!("log entries delete no ranges");
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.0.push((table_key(family, key), value.to_vec()));
    }
}
