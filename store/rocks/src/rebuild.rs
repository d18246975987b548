//! The one reaction to a damaged table: the store fails, and the next start rebuilds it from what is readable.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use nix::sys::statvfs::statvfs;
use rocksdb::DB;
use store_model::{Family, Sink};
use tracing::{error, warn};

use crate::checkpoint::sync_folder;
use crate::data_dir::{STORE, copy_file, create_private};
use crate::families::base_options;
use crate::incident::Incident;
use crate::limits::{IMPORT_GROUP_BYTES, REBUILDS_PER_DAY_MAX};
use crate::open::{CURRENT, RECORDS, failed, stored_format};
use crate::partitions::{mark_incomplete, mark_salvaged};
use crate::repair::{LINKS, SCRATCH, recover, restore_meta};
use crate::reseed::mark_imported;
use crate::salvage::{DamagedBlocks, has_extension, link};
use crate::swap::{clear, swap_in};
use crate::{Database, DiskError, OpenError, Options, RepairError};

/// The marker file that requests a rebuild, next to the database. It holds the cause.
const MARK: &str = "damaged";

/// The directory in which the new database is built.
const WORK: &str = "records.mended";

/// When damage was last found in the store of `data_dir`; `None` unless a rebuild is due.
#[must_use]
pub fn damage_found_at(data_dir: &Path) -> Option<SystemTime> {
    let mark = data_dir.join(STORE).join(MARK).metadata();
    mark.and_then(|it| it.modified()).ok()
}

impl Database {
    /// If the error reports damage, fails the store and requests a rebuild. A replica also gives up a table that the
    /// device cannot read. After a failed rebuild, only the reads that meet the damage fail.
    pub(crate) fn note_damage(&self, text: &str) {
        let is_unreadable = text.contains("While pread") && text.contains("Input/output error");
        if !(text.contains("Corruption") || self.is_replica && is_unreadable) {
            return;
        }
        let is_first = self.damaged_blocks.fetch_add(1, Ordering::Relaxed) == 0;
        let Some(folder) = self
            .path()
            .parent()
            .filter(|_| is_first && !self.is_read_only && !self.is_rebuild_postponed)
        else {
            return;
        };
        warn!(
            code = "block_damaged",
            error = text,
            "The store is damaged, and is rebuilt at the next start"
        );
        if let Err(error) = request_rebuild(folder, text) {
            error!(code = "damage_not_noted", %error, "Could not record that a table is damaged");
        }
        self.damage.get_or_init(|| text.into());
        if let Some(writer) = self.writer.get() {
            writer.unpark();
        }
    }
}

pub(crate) fn request_rebuild(folder: &Path, cause: &str) -> io::Result<()> {
    let mut file = File::create(folder.join(MARK))?;
    file.write_all(cause.as_bytes())?;
    file.sync_all()?;
    sync_folder(folder)
}

/// If a rebuild is requested, copies all readable records of the locked store, and atomically swaps in the copy. The
/// damaged tables are kept. Safe to repeat after a crash.
///
/// Only a replica drops a whole table or the manifest. On a standalone broker that is the operator's decision.
/// Returns whether the rebuild is postponed: a standalone broker that can't rebuild uses its store as it is.
pub(crate) fn rebuild(
    folder: &Path,
    options: Options,
    is_replica: bool,
) -> Result<bool, OpenError> {
    let (mark, records, work) = (folder.join(MARK), folder.join(RECORDS), folder.join(WORK));
    let Ok(cause) = fs::read(&mark) else {
        return Ok(false);
    };
    // Check the format first, so that an unsupported store is never modified.
    match stored_format(folder, &records) {
        Ok(None) if !records.join(CURRENT).exists() => return Ok(false),
        Err(error) if !(is_replica && error.is_damage()) => return Err(error),
        _ => {}
    }
    if is_replica && Incident::count_of_last_day(&records) >= REBUILDS_PER_DAY_MAX {
        let reports = Incident::folder_of(&records);
        return Err(OpenError::RepeatedDamage { reports });
    }
    warn!(
        code = "store_mending",
        "A table of the store is damaged; rewriting all tables"
    );
    let cause = String::from_utf8_lossy(&cause);
    let mut report = vec![format!("the store was rebuilt after this error: {cause}")];
    let rebuilt = replace(folder, options, is_replica, &mut report);
    // Removes either the old records or a partial copy.
    let cleared = clear(&work);
    let finished = rebuilt.and_then(|incident| {
        incident.report(&report.join("; "))?;
        Incident::pending(&records).withdraw();
        fs::remove_file(&mark)?;
        Ok(sync_folder(folder).and(cleared)?)
    });
    match finished {
        Ok(()) => Ok(false),
        Err(error) if !is_replica => {
            warn!(
                code = "store_not_mended",
                %error,
                "The damaged store can't be rebuilt, and is used as it is"
            );
            let text = format!("the store is damaged ({cause}) and can't be rebuilt: {error}");
            // A disk that is too full for the report must not prevent the start.
            _ = create_private(&Incident::folder_of(&records))
                .and_then(|()| Incident::pending(&records).report(&text));
            Ok(true)
        }
        Err(RepairError::Open(error)) => Err(error),
        Err(error) => {
            let (folder, reason) = (folder.into(), format!("rebuild after damage: {error}"));
            Err(OpenError::Database { folder, reason })
        }
    }
}

/// Fails unless the device has room for a copy of the tables and logs.
fn check_room(records: &Path) -> io::Result<()> {
    let mut needed = 0;
    for entry in fs::read_dir(records)? {
        let path = entry?.path();
        if has_extension(&path, "sst") || has_extension(&path, "log") {
            needed += path.metadata()?.len();
        }
    }
    let device = statvfs(records)?;
    let free = device.blocks_available() * device.fragment_size();
    if free < needed {
        let text = format!("it needs {needed} bytes of free space, and there are {free}");
        return Err(io::Error::new(io::ErrorKind::StorageFull, text));
    }
    Ok(())
}

fn replace(
    folder: &Path,
    options: Options,
    is_replica: bool,
    report: &mut Vec<String>,
) -> Result<Incident, RepairError> {
    let (records, work) = (folder.join(RECORDS), folder.join(WORK));
    let (links, scratch) = (work.join(LINKS), work.join(SCRATCH));
    // Without a manifest, obsolete logs are replayed too, so the copy does not replace any original.
    let keeps_all = DB::list_cf(&base_options(), &records).is_err();
    let incident = if is_replica {
        // Created first, so that an attempt counts even if it fails or crashes.
        let incident = Incident::create(&records)?;
        clear(&work)?;
        mark_incomplete(folder)?;
        let database = recover(&records, &work, options, report)?;
        if !restore_meta(&database)? {
            mark_imported(&scratch)?;
        }
        report.push("this node copies its partitions from the other replicas".into());
        incident
    } else {
        clear(&work)?;
        check_room(&records)?;
        let mut blocks = DamagedBlocks::default();
        blocks.salvage(&records, &links, options)?;
        report.extend(blocks.describe());
        link(&records, &links, |name| has_extension(name, "log"))?;
        copy(folder, &links, &scratch, options)?;
        mark_salvaged(folder)?;
        Incident::create(&records)?
    };
    for entry in fs::read_dir(&records)? {
        let name = entry?.file_name();
        // Its link was replaced or removed.
        let is_damaged = has_extension(name.as_ref(), "sst") && !links.join(&name).is_symlink();
        if is_damaged || keeps_all && records.join(&name).is_file() {
            let (table, kept) = (records.join(&name), incident.originals().join(name));
            fs::hard_link(&table, &kept).or_else(|_| copy_file(&table, &kept))?;
        }
    }
    sync_folder(incident.originals())?;
    swap_in(&scratch, &records, false)?;
    sync_folder(folder)?;
    Ok(incident)
}

/// Copies every record of the database at `from` into a new one at `to`.
pub(crate) fn copy(
    folder: &Path,
    from: &Path,
    to: &Path,
    options: Options,
) -> Result<(), OpenError> {
    let old = Database::open_records_to_read(folder, from, options, None)?;
    let new = Database::open_tables(folder, to.into(), options, None)?;
    let mut group = new.group();
    for family in Family::ALL {
        let mut write_error = None;
        let walked = old.walk(family, &mut |key, value| {
            group.put(family, key, value);
            if group.size_bytes() < IMPORT_GROUP_BYTES {
                return ControlFlow::Continue(());
            }
            write_error = new.write_unsynced(&group).err();
            group = new.group();
            match write_error {
                None => ControlFlow::Continue(()),
                Some(_) => ControlFlow::Break(()),
            }
        });
        let read_result = walked.map_err(|error| DiskError::Failed(error.to_string()));
        read_result.map_err(|error| failed(folder, error))?;
        write_error.map_or(Ok(()), |error| Err(failed(folder, error)))?;
    }
    let written = new.write_synced(&group);
    written.map_err(|error| failed(folder, error))
}
