//! `skein data export --data-dir FOLDER --to FILE`.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

use serde_json::json;
use store_archive::{Exported, FAMILIES};
use store_model::Family;
use store_rocks::{Database, Options, check_log};

use super::{CliError, REPAIR, records_json, write_records};
use crate::private::new_file;
use crate::{DataFolder, Outcome};

/// Writes the archive and prints a summary.
pub(super) fn data_export(
    folder: &DataFolder,
    to: &Path,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    let database = Database::open_to_read(&folder.store(), Options::default());
    let database = database.map_err(|error| CliError::with_sources(&error))?;
    let log = check_log(&folder.store()).map_err(|error| CliError::with_sources(&error))?;
    let mut damaged_files = folder.state_damage()?;
    damaged_files.extend(log.map(|damage| damage.to_string()));
    let file = new_file(to).map_err(|error| CliError::file("make", to, &error))?;
    let written = write(&database, folder.root(), &file);
    if written.is_err() {
        // Remove the partial archive. The write error is the one to report.
        _ = fs::remove_file(to);
    }
    let exported = written?;
    let records = |family: Family| exported.records[usize::from(family.tag())];
    if folder.json {
        let summary = json!({
            "bytes": exported.bytes,
            "records": records_json(records),
            "damaged": exported.damaged,
            "damaged_files": damaged_files,
            "ended": exported.ended,
        });
        writeln!(out, "{summary:#}")?;
    } else {
        write_records(records, FAMILIES, out)?;
        let Exported { damaged, ended, .. } = exported;
        writeln!(
            out,
            "left out: {damaged} damaged, {ended} of sessions that ended"
        )?;
        for damage in &damaged_files {
            writeln!(out, "{damage}, but not in this archive; {REPAIR}")?;
        }
        writeln!(out, "{}: {} bytes", to.display(), exported.bytes)?;
    }
    Ok(if exported.damaged == 0 && damaged_files.is_empty() {
        Outcome::Done
    } else {
        Outcome::Refused
    })
}

/// Writes and syncs the archive.
fn write(database: &Database, data_dir: Option<&Path>, file: &File) -> Result<Exported, CliError> {
    let mut buffered = BufWriter::with_capacity(1 << 20, file);
    let exported = match data_dir {
        Some(data_dir) => database.export_with_state(data_dir, &mut buffered),
        None => database.export(&mut buffered),
    };
    let exported = exported.map_err(|error| CliError::with_sources(&error))?;
    let synced = file.sync_all();
    synced.map_err(|error| CliError::Failed(format!("sync the archive: {error}")))?;
    Ok(exported)
}
