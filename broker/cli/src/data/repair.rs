//! `skein data repair --data-dir FOLDER --to FOLDER`.

use std::io::Write;
use std::path::Path;

use serde_json::json;
use store_archive::FAMILIES;
use store_model::Family;
use store_rocks::{Options, Repaired, repair};

use super::{CliError, records_json, write_records};
use crate::{DataFolder, Outcome};

/// Writes the new data directory and says what was saved and what was lost.
pub(super) fn data_repair(
    folder: &DataFolder,
    to: &Path,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    let repaired = repair(&folder.store(), folder.root(), to, Options::default());
    let Repaired { saved, damage } = repaired.map_err(|error| CliError::with_sources(&error))?;
    let records = |family: Family| saved.records[usize::from(family.tag())];
    if folder.json {
        let report = json!({
            "path": to.display().to_string(),
            "records": records_json(records),
            "damaged": saved.damaged,
            "damaged_files": damage,
        });
        writeln!(out, "{report:#}")?;
    } else {
        write_records(records, FAMILIES, out)?;
        for damage in &damage {
            writeln!(out, "{damage}")?;
        }
        if !damage.is_empty() {
            writeln!(
                out,
                "left out: the unreadable records of these files, whose number is unknown"
            )?;
        }
        if damage.is_empty() || saved.damaged > 0 {
            let count = saved.damaged;
            writeln!(
                out,
                "left out: {count} records that are damaged or depend on lost ones"
            )?;
        }
        writeln!(out, "{}: ready to use as `node.data_dir`", to.display())?;
    }
    Ok(if saved.damaged == 0 && damage.is_empty() {
        Outcome::Done
    } else {
        Outcome::Refused
    })
}
