//! `skein data import --data-dir FOLDER --from FILE`.

use std::fs::{self, File};
use std::io::{self, BufReader, Seek as _, Write};
use std::path::Path;

use broker_config::{
    CHANGES_FILE, Changes, FileSnapshot, PresentSettings, RestoreMode, RestorePlan, access_files,
};
use serde_json::{Value, json};
use store_archive::FAMILIES;
use store_model::Family;
use store_rocks::{
    Existing, Imported, Options, RestoredState, import, inspect, is_unconfirmed, restore,
    set_unconfirmed, verify,
};

use super::{CliError, records_json, write_records};
use crate::broker::default_config;
use crate::private::new_file;
use crate::{DataFolder, ImportArguments, Outcome};

/// What the operator must know about an unconfirmed copy.
const UNCONFIRMED: &str = "This is an unconfirmed copy: it connects to no outside system, and does not join the original's cluster.\n\
    If it replaces the original, start it and run `skein data confirm`.";

/// Imports the archive and prints a summary.
pub(super) fn data_import(
    folder: &DataFolder,
    arguments: &ImportArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    crate::emqx::refuse_archive(&arguments.from)?;
    let mut archive = open_verified(&arguments.from)?;
    let data_dir = folder.data_dir.as_path();
    let (mut done, present) = (None, settings(data_dir));
    let environment: Vec<_> = environment.into_iter().collect();
    let (file, mode) = (
        config_file(arguments, &environment),
        mode(arguments, data_dir),
    );
    let (file, present) = (file.as_ref(), present.as_ref());
    let plan_for = |archived: Option<&Changes>| {
        let archived = archived.cloned().unwrap_or_default();
        RestorePlan::new(file, present, &archived, mode, environment.clone())
    };
    let (plan, is_copy) = if arguments.dry_run {
        let found = inspect(data_dir, &mut archive, CHANGES_FILE);
        let found = found.map_err(|error| CliError::with_sources(&error))?;
        let is_copy = !arguments.confirm && (found.is_foreign || is_unconfirmed(data_dir));
        (
            plan_for(found.file.and_then(Changes::parse).as_ref()),
            is_copy,
        )
    } else {
        check_confirmed(arguments, data_dir, &mut archive, plan_for)?;
        let kept = kept_files(arguments, data_dir, file, present, &environment);
        let (imported, state) = run(folder, arguments, &mut archive, &kept)?;
        let withheld = state.withheld.get(CHANGES_FILE);
        // Without present settings, the import has written those of the archive.
        let archived =
            present.map_or_else(|| settings(data_dir), |_| withheld.and_then(Changes::parse));
        let plan = plan_for(archived.as_ref());
        let failed = |error: io::Error| CliError::file("write to", data_dir, &error);
        if present.is_some_and(|it| *it != plan.changes) {
            write_settings(data_dir, &plan.changes).map_err(failed)?;
        }
        if arguments.confirm {
            set_unconfirmed(data_dir, false).map_err(failed)?;
        }
        done = Some((imported, state));
        (plan, is_unconfirmed(data_dir))
    };
    if folder.json {
        let summary = json_report(done.as_ref(), &plan, present, is_copy);
        writeln!(out, "{summary:#}")?;
        return Ok(Outcome::Done);
    }
    match &done {
        Some((imported, state)) => write_summary(&folder.store(), imported, state, out)?,
        None => writeln!(out, "dry run: nothing is imported")?,
    }
    writeln!(out, "{plan}")?;
    if is_copy {
        writeln!(out, "{UNCONFIRMED}")?;
    }
    Ok(Outcome::Done)
}

/// Refuses an import that ends access control, unless it is confirmed.
fn check_confirmed(
    arguments: &ImportArguments,
    data_dir: &Path,
    archive: &mut BufReader<File>,
    plan_for: impl Fn(Option<&Changes>) -> RestorePlan,
) -> Result<(), CliError> {
    if arguments.yes || !arguments.include_access {
        return Ok(());
    }
    let ended = if arguments.from.is_file() {
        let found = inspect(data_dir, &mut *archive, CHANGES_FILE);
        let found = found.map_err(|error| CliError::with_sources(&error))?;
        let rewound = archive.rewind();
        rewound.map_err(|error| CliError::file("read", &arguments.from, &error))?;
        plan_for(found.file.and_then(Changes::parse).as_ref()).ended
    } else {
        vec!["authentication or the ACL may end, because a pipe can't be checked first".to_owned()]
    };
    if ended.is_empty() {
        return Ok(());
    }
    Err(CliError::Refused(format!(
        "nothing is changed without confirmation: {}\nto confirm, add `--yes` to the command",
        ended.join("; ")
    )))
}

fn json_report(
    done: Option<&(Imported, RestoredState)>,
    plan: &RestorePlan,
    present: Option<&Changes>,
    is_copy: bool,
) -> Value {
    let mut summary = done.map_or_else(|| json!({}), |it| summary(&it.0, &it.1));
    summary["settings_restored"] = json!(plan.restored);
    summary["settings_removed"] = json!(plan.removed);
    summary["settings_kept"] = json!(plan.kept);
    let replaced = present.map(|it| it.keys_not_in(&plan.changes));
    summary["settings_replaced"] = json!(replaced.unwrap_or_default());
    summary["outside_systems"] = json!(plan.outside);
    summary["unconfirmed_copy"] = json!(is_copy);
    summary["warnings"] = json!(plan.ended);
    summary
}

/// The files that the import must not overwrite: the run-time settings, which are merged, and those of access control.
fn kept_files(
    arguments: &ImportArguments,
    data_dir: &Path,
    file: Option<&FileSnapshot>,
    present: Option<&Changes>,
    environment: &[(String, String)],
) -> Vec<String> {
    let mut kept: Vec<String> = present.iter().map(|_| CHANGES_FILE.to_owned()).collect();
    if arguments.replace && !arguments.include_access {
        let present = present.cloned().unwrap_or_default();
        kept.extend(access_files(
            data_dir,
            file,
            &present,
            environment.iter().cloned(),
        ));
    }
    kept
}

/// Imports all but the `kept` files.
fn run(
    folder: &DataFolder,
    arguments: &ImportArguments,
    archive: &mut BufReader<File>,
    kept: &[String],
) -> Result<(Imported, RestoredState), CliError> {
    let [existing, entries] = [arguments.replace, arguments.include_access].map(|replaces| {
        if replaces {
            Existing::Replace
        } else {
            Existing::Keep
        }
    });
    let withheld: Vec<&str> = kept.iter().map(String::as_str).collect();
    let options = Options::default();
    let imported = match folder.root() {
        Some(data_dir) => restore(data_dir, options, archive, existing, entries, &withheld),
        None => import(&folder.store(), options, archive, existing)
            .map(|it| (it, RestoredState::default())),
    };
    imported.map_err(|error| CliError::with_sources(&error))
}

fn config_file(
    arguments: &ImportArguments,
    environment: &[(String, String)],
) -> Option<FileSnapshot> {
    let given = arguments.broker.api.config.as_deref();
    let file = given.or_else(default_config)?;
    FileSnapshot::of(Some(file), environment.to_vec()).ok()
}

fn mode(arguments: &ImportArguments, data_dir: &Path) -> RestoreMode {
    RestoreMode {
        present: if arguments.replace {
            PresentSettings::Replace
        } else {
            PresentSettings::Keep
        },
        include_access: arguments.include_access,
        is_member: data_dir.join("consensus").exists(),
    }
}

fn summary(imported: &Imported, state: &RestoredState) -> Value {
    json!({
        "records": records_json(|family| imported.records[usize::from(family.tag())]),
        "messages_discarded": imported.discarded,
        "replaced": imported.replaced,
        "receipts_left_out": imported.receipts_left_out,
        "streams_left_out": imported.streams_left_out,
        "numbers_raised_by": imported.added,
        "restored": state.restored,
        "kept": state.kept,
    })
}

fn write_summary(
    store: &Path,
    imported: &Imported,
    state: &RestoredState,
    out: &mut dyn Write,
) -> io::Result<()> {
    let records = |family: Family| imported.records[usize::from(family.tag())];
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
    writeln!(
        out,
        "{}: {} replaced, {} QoS 2 deduplication records left out",
        store.display(),
        imported.replaced,
        imported.receipts_left_out
    )
}

/// The run-time settings of a data directory, unless they are missing or damaged.
fn settings(data_dir: &Path) -> Option<Changes> {
    Changes::read(data_dir).ok()?
}

fn write_settings(data_dir: &Path, changes: &Changes) -> io::Result<()> {
    let path = data_dir.join(CHANGES_FILE);
    let new = path.with_extension("new");
    // Only an interrupted run leaves one.
    _ = fs::remove_file(&new);
    let mut file = new_file(&new)?;
    file.write_all(changes.to_string().as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)?;
    File::open(data_dir)?.sync_all()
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
