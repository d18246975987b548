//! Sets data aside: copies it from the store into an import source.

use std::path::Path;
use std::{fs, io};

use store_model::{Family, LogTail, Number, PooledBody, Sink as _, Source as _, walk_numbers};
use wire_message::Seed;

use super::{Emit, IMPORTS, INCOMPLETE_KEY, LOG_KEY, MAP_ID, MAP_KEY, table_key};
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
            walk_numbers(&view, family, range, &mut |_, _| {
                has_local = true;
                io::Result::Ok(())
            })?;
        }
        if has_local {
            write_source(data_dir, |emit| {
                local.iter().try_for_each(|&(family, range)| {
                    walk_numbers(&view, family, range, &mut |key, value| {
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
        walk_numbers(view, family, REPLICATED, &mut |key, value| {
            counts[usize::from(family.tag())] += 1;
            emit(&table_key(family, key), value)
        })?;
    }
    walk_numbers(view, Family::Bodies, PooledBody::KEYS, &mut |key, value| {
        emit(&table_key(Family::Bodies, key), value)
    })?;
    let last = view.last_key(Family::Log, &[])?;
    let last = last
        .and_then(|key| key.first_chunk().copied())
        .map_or(0, u16::from_be_bytes);
    for partition in 0..=last {
        let tail = LogTail::read(view, partition)?;
        if let Some((epoch, index)) = tail.last {
            let [high, low] = partition.to_be_bytes();
            let value = [epoch, index].map(u64::to_be_bytes);
            emit(&[LOG_KEY, high, low], value.as_flattened())?;
        }
        for (family, key, value) in tail.writes() {
            emit(&table_key(family, &key), &value)?;
        }
    }
    Ok(counts)
}
