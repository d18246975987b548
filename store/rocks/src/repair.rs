//! A new data directory from everything that is readable in a damaged one.
//!
//! The tables are copied into a scratch database and every intact batch of the logs is replayed on top. An export and
//! an import of that then drop the records that refer to lost ones, recount shared messages, and check the result.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufReader, BufWriter};
use std::ops::{Bound, ControlFlow};
use std::path::{Path, PathBuf};

use rocksdb::{DB, WriteBatch};
use store_archive::{ExportError, Exported};
use store_model::{
    Family, FormatError, MetaKey, Number, Sink, Source, Stored, check_format, format_bytes,
};
use thiserror::Error;

use crate::checkpoint::sync_folder;
use crate::data_dir::{
    IDENTITY, Item, STORE, copy_file, create_private, items, with_parent, with_path,
};
use crate::families::base_options;
use crate::group::with_plain_deletes;
use crate::import_source::copy::read_map_id;
use crate::open::{RECORDS, lock_to_read};
use crate::salvage::{DamagedBlocks, has_extension, is_manifest};
use crate::swap::clear;
use crate::view::View;
use crate::{
    Database, DiskError, Existing, ImportError, ImportSource, KvTable, OpenError, Options,
    ReadError, import, rebuild, wal,
};

/// The folders in which a repair links to the tables, and builds the new database.
pub(crate) const LINKS: &str = "links";
pub(crate) const SCRATCH: &str = "scratch";

/// Why there is no repaired copy. The original is unchanged, and nothing is left of the copy.
#[derive(Debug, Error)]
pub enum RepairError {
    /// The target must be new.
    #[error("{} already exists; a repair writes a new folder", .0.display())]
    Exists(PathBuf),
    /// The recovered records can't be written out.
    #[error(transparent)]
    Export(#[from] ExportError<ReadError, io::Error>),
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] io::Error),
    /// The new store can't be built.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// There is no store, it is in use, or a newer version wrote it.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The scratch database can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The scratch database can't be written.
    #[error(transparent)]
    Write(#[from] DiskError),
}

/// What a repair saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The records of the new store, and how many were left out as damaged.
    pub saved: Exported,
    /// Damaged and missing files, a sentence for each.
    pub damage: Vec<String>,
}

/// Saves what is readable of the store in `store`, and of the other state in `data_dir`, into the new data directory
/// `to`. The broker must be stopped. Only reads the originals.
///
/// # Errors
///
/// [`RepairError`].
pub fn repair(
    store: &Path,
    data_dir: Option<&Path>,
    to: &Path,
    options: Options,
) -> Result<Repaired, RepairError> {
    let _lock = lock_to_read(store)?;
    let records = store.join(RECORDS);
    if !records.is_dir() {
        let folder = store.into();
        return Err(OpenError::Missing { folder }.into());
    }
    if to.symlink_metadata().is_ok() {
        return Err(RepairError::Exists(to.into()));
    }
    // Listed first, because the target may be inside.
    let state = data_dir.map(|folder| items(folder).map(|items| (folder, items)));
    let state = state.transpose()?;
    create_private(to).map_err(|error| with_path(to, &error))?;
    let map = store.parent().and_then(read_map_id);
    let repaired = repair_store(&records, map.as_deref(), to, options).and_then(|mut repaired| {
        if let Some((data_dir, items)) = state {
            repair_state(data_dir, items, to, &mut repaired.damage)?;
        }
        sync_folder(to)?;
        Ok(repaired)
    });
    if repaired.is_err() {
        // The first error is the one to report.
        _ = clear(to);
    }
    repaired
}

fn repair_state(
    data_dir: &Path,
    mut items: Vec<Item>,
    to: &Path,
    damage: &mut Vec<String>,
) -> io::Result<()> {
    // The copy replaces the original, so it is the same node.
    let identity = IDENTITY.iter().filter(|name| data_dir.join(name).is_file());
    items.extend(identity.map(|name| Item {
        path: (*name).into(),
        is_table: false,
    }));
    for item in items {
        let (source, target) = (data_dir.join(&item.path), to.join(&item.path));
        let copied = with_parent(to, &target, || {
            if item.is_table {
                KvTable::repair(&source, &target).map(|found| damage.extend(found))
            } else {
                copy_file(&source, &target)
            }
        });
        copied.map_err(|error| with_path(&source, &error))?;
    }
    Ok(())
}

fn repair_store(
    records: &Path,
    map: Option<&[u8]>,
    to: &Path,
    options: Options,
) -> Result<Repaired, RepairError> {
    let work = to.join(".repair");
    let mut damage = Vec::new();
    let scratch = recover(records, &work, options, &mut damage)?;
    let is_incomplete = !damage.is_empty() || crate::partitions::is_incomplete(records);
    if has_replicated(&scratch)? {
        scratch.move_partitions(map, is_incomplete, to)?;
    }
    restore_meta(&scratch)?;
    let archive = work.join("archive");
    let mut saved = scratch.export(&mut BufWriter::new(File::create(&archive)?))?;
    scratch.walk(Family::Quarantine, &mut |_, _| {
        saved.damaged += 1;
        ControlFlow::Continue(())
    })?;
    let scratch_path = scratch.path().to_owned();
    drop(scratch);
    clear(&scratch_path)?;
    let mut archive = BufReader::new(File::open(archive)?);
    import(&to.join(STORE), options, &mut archive, Existing::Keep)?;
    // The copy of the partitions also has what was only in their logs.
    for folder in ImportSource::list(to)? {
        let source = ImportSource::open(&folder)?;
        for family in Family::PARTITIONED {
            source.walk(family, &[], Bound::Unbounded, &mut |_, _| {
                saved.records[usize::from(family.tag())] += 1;
                ControlFlow::Continue(())
            })?;
        }
    }
    clear(&work)?;
    Ok(Repaired { saved, damage })
}

/// A new database in `work` with all readable records. The tables are opened through symbolic links, so that the
/// originals stay unchanged.
fn recover(
    records: &Path,
    work: &Path,
    options: Options,
    damage: &mut Vec<String>,
) -> Result<Database, RepairError> {
    damage.extend(wal::scan(records)?.map(|damage| damage.to_string()));
    let (links, scratch) = (work.join(LINKS), work.join(SCRATCH));
    let mut blocks = DamagedBlocks::default();
    let salvaged = blocks.salvage(records, &links, options);
    damage.extend(blocks.describe());
    if let Err(error) = salvaged {
        let (OpenError::Damaged { reason, .. } | OpenError::Database { reason, .. }) = &error
        else {
            return Err(error.into());
        };
        if is_environmental(reason) {
            return Err(error.into());
        }
        damage.push(reason.replace(&links.display().to_string(), &records.display().to_string()));
        // The manifest is unusable or names an unusable table: `RocksDB` builds one from the tables that it can read.
        for entry in fs::read_dir(&links)? {
            let entry = entry?;
            if is_manifest(entry.file_name().as_ref()) {
                fs::remove_file(entry.path())?;
            }
        }
        DB::repair(&base_options(), &links).map_err(io::Error::other)?;
        for entry in fs::read_dir(links.join("lost")).into_iter().flatten() {
            let table = records.join(entry?.file_name());
            if has_extension(&table, "sst") {
                let table = table.display();
                damage.push(format!("table {table} is unreadable and left out"));
            }
        }
        // Adds the families that have no table.
        drop(Database::open_tables(work, links.clone(), options, None)?);
    }
    rebuild::copy(work, &links, &scratch, options)?;
    let scratch = Database::open_tables(work, scratch, options, None)?;
    // A batch names column families by number, and every store creates them in the same order.
    for log in wal::live_logs(records)? {
        log.batches(&mut |batch| {
            let plain = with_plain_deletes(batch);
            let batch = WriteBatch::from_data(plain.as_deref().unwrap_or(batch));
            let written = scratch.rocks().write(batch);
            written.map_err(io::Error::other)
        })?;
    }
    Ok(scratch)
}

/// Whether an error of `RocksDB` says nothing about the files, such as a full disk or the open file limit.
fn is_environmental(reason: &str) -> bool {
    let damage = ["Corruption", "Input/output error", "No such file"];
    reason.contains("IO error") && !damage.iter().any(|it| reason.contains(it))
}

/// Whether there is any log or replicated record. The tables of the logs may be lost.
pub(crate) fn has_replicated(database: &Database) -> Result<bool, ReadError> {
    let start = Number::FIRST_REPLICATED.0.to_be_bytes();
    let end = Number::of_link(0).0.to_be_bytes();
    let (view, mut found) = (View::of(database), database.has_partitions());
    for family in Family::PARTITIONED {
        view.walk(family, &[], Bound::Included(&start), &mut |key, value| {
            if found || key >= end.as_slice() {
                return ControlFlow::Break(());
            }
            found = Stored::decode(family, key, value).is_ok();
            ControlFlow::Continue(())
        })?;
    }
    Ok(found)
}

/// Rewrites metadata records that may be lost or stale.
pub(crate) fn restore_meta(database: &Database) -> Result<(), RepairError> {
    let format = View::of(database).value(Family::Meta, MetaKey::Format.as_bytes())?;
    let mut group = database.group();
    match format.map(|value| check_format(&value)) {
        Some(Ok(_)) => {}
        Some(Err(error @ FormatError::Newer { .. })) => return Err(OpenError::from(error).into()),
        Some(Err(_)) | None => group.put(Family::Meta, MetaKey::Format.as_bytes(), &format_bytes()),
    }
    let (mut highest, mut seed) = (0, None);
    for family in Family::ALL {
        database.walk(family, &mut |key, value| {
            let number = match Stored::decode(family, key, value) {
                Ok(Stored::Seed(stored)) => {
                    seed = Some(stored);
                    0
                }
                Ok(Stored::Body(number, _) | Stored::Next(number) | Stored::Session(number, _)) => {
                    number.0
                }
                Ok(Stored::Buffered(record_key, _)) => record_key.position.0,
                Ok(Stored::Delayed(record_key, _)) => record_key.number.0,
                Ok(Stored::Entry(record_key, _)) => record_key.number.0,
                Ok(Stored::Flight(_, flight)) => flight.rank.0,
                Ok(Stored::Receipt(record_key, _)) if !record_key.origin.is_of_link() => {
                    record_key.origin.0
                }
                _ => 0,
            };
            if number < Number::FIRST_REPLICATED.0 {
                highest = number.max(highest);
            }
            ControlFlow::Continue(())
        })?;
    }
    let new_seed = seed.unwrap_or_else(|| RandomState::new().hash_one(0));
    for (key, number) in [(MetaKey::Next, highest + 1), (MetaKey::Seed, new_seed)] {
        group.put(Family::Meta, key.as_bytes(), &key.value(number));
    }
    Ok(database.write_synced(&group)?)
}

#[cfg(test)]
mod tests {
    use store_model::Refcount;
    use wire_message::Seed;

    use super::*;

    #[test]
    fn a_log_that_is_replayed_over_its_own_table_brings_back_no_entry() {
        let folder = tempfile::tempdir().expect("the disk is writable");
        let options = Options::default();
        let opened = Database::open(&folder.path().join(STORE), options, Seed(5));
        let (database, _) = opened.expect("the folder is new");
        let (records, mut group) = (database.path().to_owned(), database.group());
        group.put(Family::Queue, b"entry", b"");
        database.write_unsynced(&group).expect("there is room");
        let flushed = database.rocks().flush_cf(database.family(Family::Queue));
        flushed.expect("there is room");
        // The log has the put too, as an obsolete one does, and every other kind of record.
        group.add(Family::Holders, b"body", Refcount(1));
        group.delete(Family::Bodies, &[8; 200]);
        group.delete_range(Family::Log, b"a", b"b");
        group.single_delete(Family::Queue, b"entry");
        database.write_unsynced(&group).expect("there is room");
        drop(database);
        let work = folder.path().join("work");
        let scratch = recover(&records, &work, options, &mut Vec::new()).expect("it is sound");
        let (rocks, queue) = (scratch.rocks(), scratch.family(Family::Queue));
        // Two puts in different tables would leave one; a plain delete leaves a tombstone.
        rocks.flush_cf(queue).expect("there is room");
        let tables = rocks.live_files().expect("they are listed");
        let of_queue = tables.iter().filter(|it| it.column_family_name == "queue");
        assert_eq!(of_queue.map(|it| it.num_deletions).sum::<u64>(), 1);
        assert_eq!(View::of(&scratch).value(Family::Queue, b"entry"), Ok(None));
    }
}
