//! `skein data import --data-dir FOLDER --from FILE`.

use std::fs::{self, File};
use std::io::{BufReader, Seek as _, Write};
use std::path::Path;

use broker_config::{CHANGES_FILE, Changes};
use serde_json::json;
use store_archive::FAMILIES;
use store_model::Family;
use store_rocks::{Existing, Options, RestoredState, import, restore, verify};

use super::{CliError, records_json, write_records};
use crate::{DataFolder, Outcome};

/// Imports the archive and prints a summary.
pub(super) fn data_import(
    folder: &DataFolder,
    from: &Path,
    replace: bool,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    crate::emqx::refuse_archive(from)?;
    let mut archive = open_verified(from)?;
    let existing = if replace {
        Existing::Replace
    } else {
        Existing::Keep
    };
    let store = folder.store();
    let options = Options::default();
    let former = settings(folder);
    let imported = match folder.root() {
        Some(data_dir) => restore(data_dir, options, &mut archive, existing, &[]),
        None => {
            import(&store, options, &mut archive, existing).map(|it| (it, RestoredState::default()))
        }
    };
    let (imported, state) = imported.map_err(|error| CliError::with_sources(&error))?;
    let lost = former.keys_not_in(&settings(folder));
    let records = |family: Family| imported.records[usize::from(family.tag())];
    if folder.json {
        let summary = json!({
            "records": records_json(records),
            "messages_discarded": imported.discarded,
            "replaced": imported.replaced,
            "receipts_left_out": imported.receipts_left_out,
            "streams_left_out": imported.streams_left_out,
            "numbers_raised_by": imported.added,
            "restored": state.restored,
            "kept": state.kept,
            "settings_replaced": lost,
        });
        writeln!(out, "{summary:#}")?;
    } else {
        write_records(records, FAMILIES, out)?;
        if imported.discarded > 0 {
            writeln!(
                out,
                "queued messages deleted with replaced sessions: {}",
                imported.discarded
            )?;
        }
        if !state.restored.is_empty() {
            writeln!(out, "restored: {}", state.restored.join(", "))?;
        }
        if !state.kept.is_empty() {
            writeln!(out, "kept, without --replace: {}", state.kept.join(", "))?;
        }
        if imported.streams_left_out > 0 {
            let count = imported.streams_left_out;
            writeln!(
                out,
                "{count} streams or queues left out: purge those of the same name, and import again"
            )?;
        }
        if !lost.is_empty() {
            writeln!(out, "settings replaced or removed: {}", lost.join(", "))?;
        }
        writeln!(
            out,
            "{}: {} replaced, {} QoS 2 deduplication records left out",
            store.display(),
            imported.replaced,
            imported.receipts_left_out
        )?;
    }
    Ok(Outcome::Done)
}

/// The run-time settings of a data directory; none if they can't be read.
fn settings(folder: &DataFolder) -> Changes {
    let read = |data_dir: &Path| fs::read_to_string(data_dir.join(CHANGES_FILE)).ok();
    let text = folder.root().and_then(read);
    text.and_then(|text| Changes::parse(&text))
        .unwrap_or_default()
}

/// Opens the archive, and verifies it unless it is a pipe, which can be read only once.
fn open_verified(from: &Path) -> Result<BufReader<File>, CliError> {
    let file = File::open(from).map_err(|error| CliError::file("open", from, &error))?;
    let mut archive = BufReader::with_capacity(1 << 20, file);
    if from.is_file() {
        verify(&mut archive).map_err(|error| CliError::with_sources(&error))?;
        archive
            .rewind()
            .map_err(|error| CliError::file("read", from, &error))?;
    }
    Ok(archive)
}
