//! Rebuilds the database at startup after an SST file was found damaged.

use std::fs::{self, File};
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::path::Path;

use store_model::{Family, Sink};
use tracing::{error, warn};

use crate::checkpoint::sync_folder;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::open::{RECORDS, failed, stored_format};
use crate::partitions::mark_salvaged;
use crate::swap::{clear, swap_in};
use crate::{Database, DiskError, OpenError, Options};

/// The marker file that requests a rebuild, next to the database.
const MARK: &str = "damaged";

/// The directory in which the new database is built.
const WORK: &str = "records.mended";

impl Database {
    /// Requests a rebuild at the next startup if the error reports corruption. Until then the database rejects
    /// writes.
    pub(crate) fn note_damage(&self, text: &str) {
        if !text.contains("Corruption") {
            return;
        }
        let Some(folder) = self.path().parent() else {
            return;
        };
        let noted = File::create(folder.join(MARK)).and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            sync_folder(folder)
        });
        if let Err(error) = noted {
            error!(code = "damage_not_noted", %error, "Could not record that a table is damaged");
        }
    }
}

/// Rebuilds the database if the marker file exists.
///
/// Copies all records, reading damaged blocks unverified, and atomically swaps in the copy. Damaged records are then
/// quarantined when read, like any others.
pub(crate) fn rebuild(folder: &Path, options: Options) -> Result<(), OpenError> {
    let (mark, records, work) = (folder.join(MARK), folder.join(RECORDS), folder.join(WORK));
    // Check the format first, so that an unsupported store is never modified.
    if !mark.exists() || stored_format(folder, &records)?.is_none() {
        return Ok(());
    }
    warn!(
        code = "store_mending",
        "A table of the store is damaged; rewriting all tables"
    );
    let folder_error = |error: io::Error| OpenError::Folder {
        folder: folder.into(),
        error,
    };
    mark_salvaged(folder).map_err(folder_error)?;
    clear(&work).map_err(folder_error)?;
    let copied = copy(folder, &records, &work, options);
    let swapped = copied.and_then(|()| {
        swap_in(&work, &records, false).map_err(folder_error)?;
        sync_folder(folder).map_err(folder_error)
    });
    // Removes either the old records or a partial copy.
    let cleared = clear(&work).map_err(folder_error);
    swapped?;
    fs::remove_file(&mark).map_err(folder_error)?;
    cleared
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
