//! The reaction to a damaged table: the store fails, and the next start rebuilds it from what is readable.
//!
//! A cluster node first asks whether other nodes can [replace it](crate::DamagedStore).

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::SystemTime;

use nix::sys::statvfs::statvfs;
use store_model::{Family, Sink};
use tracing::{error, warn};

use crate::checkpoint::sync_folder;
use crate::data_dir::{STORE, copy_file, create_private};
use crate::incident::Incident;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::open::{CURRENT, RECORDS, failed, stored_format};
use crate::partitions::mark_rebuilt;
use crate::repair::{LINKS, SCRATCH};
use crate::salvage::{DamagedBlocks, has_extension, link};
use crate::swap::{clear, swap_in};
use crate::{Database, DiskError, OpenError, Options, RepairError};

/// The marker file that requests a rebuild, next to the database. It holds the cause.
const MARK: &str = "damaged";

/// The directory in which the new database is built.
pub(crate) const WORK: &str = "records.mended";

/// When damage was last found in the store of `data_dir`; `None` unless a rebuild is due.
#[must_use]
pub fn damage_found_at(data_dir: &Path) -> Option<SystemTime> {
    let mark = data_dir.join(STORE).join(MARK).metadata();
    mark.and_then(|it| it.modified()).ok()
}

impl Database {
    /// If the error reports damage, fails the store and requests a rebuild. So does a read error of the device, if
    /// other nodes can replace the store. After a failed rebuild, only the reads that meet the damage fail.
    pub(crate) fn note_damage(&self, text: &str) {
        let is_replaceable = !self.is_kept && self.has_other_copies.load(Ordering::Relaxed);
        if !(text.contains("Corruption") || is_replaceable && is_read_error(text)) {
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

/// Whether an error of `RocksDB` is the device's, and so may pass.
pub(crate) fn is_read_error(text: &str) -> bool {
    text.contains("While pread") && text.contains("Input/output error")
}

/// The error that has requested a rebuild, if one is due.
pub(crate) fn damage_cause(folder: &Path) -> Option<String> {
    let cause = fs::read(folder.join(MARK)).ok()?;
    Some(String::from_utf8_lossy(&cause).into_owned())
}

pub(crate) fn withdraw_request(folder: &Path) -> io::Result<()> {
    Incident::pending(&folder.join(RECORDS)).withdraw();
    fs::remove_file(folder.join(MARK))?;
    sync_folder(folder)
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
/// Dropping a whole table or the manifest is the operator's decision. Returns whether the rebuild is postponed: a store
/// that can't be rebuilt is used as it is.
pub(crate) fn rebuild(folder: &Path, options: Options) -> Result<bool, OpenError> {
    let (records, work) = (folder.join(RECORDS), folder.join(WORK));
    let Some(cause) = damage_cause(folder) else {
        return Ok(false);
    };
    // Check the format first, so that an unsupported store is never modified.
    let is_new = stored_format(folder, &records)?.is_none() && !records.join(CURRENT).exists();
    if is_new || is_read_error(&cause) {
        // If the request stays, the next start withdraws it.
        _ = clear(&work).and_then(|()| withdraw_request(folder));
        return Ok(false);
    }
    warn!(
        code = "store_mending",
        "A table of the store is damaged; rewriting all tables"
    );
    let mut report = vec![format!("the store was rebuilt after this error: {cause}")];
    let rebuilt = replace(folder, options, &mut report);
    // Removes either the old records or a partial copy.
    let cleared = clear(&work);
    let finished = rebuilt.and_then(|incident| {
        incident.report(&report.join("; "))?;
        Ok(withdraw_request(folder).and(cleared)?)
    });
    let Err(error) = finished else {
        return Ok(false);
    };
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
    report: &mut Vec<String>,
) -> Result<Incident, RepairError> {
    let (records, work) = (folder.join(RECORDS), folder.join(WORK));
    let (links, scratch) = (work.join(LINKS), work.join(SCRATCH));
    clear(&work)?;
    check_room(&records)?;
    let mut blocks = DamagedBlocks::default();
    blocks.salvage(&records, &links, options)?;
    report.extend(blocks.describe());
    link(&records, &links, |name| has_extension(name, "log"))?;
    copy(folder, &links, &scratch, options)?;
    mark_rebuilt(folder)?;
    let incident = Incident::create(&records)?;
    for entry in fs::read_dir(&records)? {
        let name = entry?.file_name();
        // The link of a damaged table was replaced.
        if has_extension(name.as_ref(), "sst") && !links.join(&name).is_symlink() {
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
