//! `skein data import --data-dir FOLDER --from FILE`.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use broker_config::FileSnapshot;
use broker_control::{RestorePreview, RestoreReason, RestoreTarget, Restored};
use serde_json::{Value, json};
use store_archive::FAMILIES;
use store_model::Family;

use super::{CliError, NO_REASON, records_json, write_records};
use crate::broker::default_config;
use crate::private::new_file;
use crate::{DataFolder, ImportArguments, Outcome};

/// Shows what the archive returns, and restores it.
pub(super) fn data_import(
    folder: &DataFolder,
    arguments: &ImportArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
) -> Result<Outcome, CliError> {
    crate::emqx::refuse_archive(&arguments.from)?;
    let Some(data_dir) = folder.root() else {
        let why =
            "`--data-dir` is a copy of the store alone; move it to `store` in a new directory";
        return Err(CliError::Refused(why.to_owned()));
    };
    let archive = open(&arguments.from, data_dir)?;
    let target = target(arguments, data_dir, environment.into_iter().collect())?;
    let mut request = arguments.restore.request();
    if arguments.confirm {
        request.reason = Some(RestoreReason::LostDisk);
    }
    let preview = target.preview(&archive, request);
    let preview = preview.map_err(|error| CliError::with_sources(&error))?;
    if !folder.json {
        write!(out, "{preview}")?;
    }
    let mut restored = None;
    if !arguments.restore.dry_run {
        if arguments.confirm && !preview.is_empty {
            let why = "the data directory has data, and its queues and passwords would be replaced; \
                       to do that, write `--reason lost-disk` in place of `--confirm`";
            return Err(CliError::Refused(why.to_owned()));
        }
        if request.reason.is_none() && !preview.is_empty {
            return Err(CliError::Refused(NO_REASON.to_owned()));
        }
        if !arguments.restore.yes && !preview.settings.ended.is_empty() {
            return Err(CliError::unconfirmed(&preview.settings.ended));
        }
        let done = target.restore(&archive, &preview);
        restored = Some(done.map_err(|error| CliError::with_sources(&error))?);
    }
    match &restored {
        _ if folder.json => writeln!(out, "{:#}", json_report(&preview, restored.as_ref()))?,
        Some(restored) => write_summary(&folder.store(), restored, out)?,
        None => writeln!(out, "dry run: nothing is restored")?,
    }
    Ok(Outcome::Done)
}

fn target(
    arguments: &ImportArguments,
    data_dir: &Path,
    environment: Vec<(String, String)>,
) -> Result<RestoreTarget, CliError> {
    let read = |file| FileSnapshot::of(Some(file), environment.clone());
    let file = match arguments.broker.api.config.as_deref() {
        Some(file) => Some(read(file).map_err(|error| CliError::Failed(error.to_string()))?),
        // The installed file may be another broker's, or unreadable for this user.
        None => default_config().and_then(|file| read(file).ok()),
    };
    Ok(RestoreTarget {
        data_dir: data_dir.to_owned(),
        file,
        environment,
        is_member: data_dir.join("consensus").exists(),
        // This shell may lack the broker's secrets and working directory.
        check: Box::new(|_, _| Ok(())),
    })
}

fn json_report(preview: &RestorePreview, restored: Option<&Restored>) -> Value {
    let plan = &preview.settings;
    let mut report = json!({
        "settings_restored": plan.restored,
        "settings_removed": plan.removed,
        "settings_kept": plan.kept,
        "settings_still_deleted": plan.still_deleted,
        "settings_left_out": plan.left_out,
        "settings_error": preview.settings_error,
        "users": preview.users,
        "acl_rules": preview.acl_rules,
        "bans": preview.bans,
        "tenants_changed": preview.tenants_changed,
        "sessions_left_out": preview.sessions_left_out,
        "warnings": plan.ended,
        "outside_systems": plan.outside,
        "unconfirmed_copy": preview.is_copy,
    });
    if let Some(restored) = restored {
        let imported = &restored.imported;
        report["records"] = records_json(|family| imported.records[usize::from(family.tag())]);
        report["messages_discarded"] = json!(imported.discarded);
        report["replaced"] = json!(imported.replaced);
        report["receipts_left_out"] = json!(imported.receipts_left_out);
        report["streams_left_out"] = json!(imported.streams_left_out);
        report["numbers_raised_by"] = json!(imported.added);
        report["restored"] = json!(restored.state.restored);
        report["settings_replaced"] = json!(restored.former.keys_not_in(&plan.changes));
    }
    report
}

fn write_summary(store: &Path, restored: &Restored, out: &mut dyn Write) -> io::Result<()> {
    let (imported, state) = (&restored.imported, &restored.state);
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

/// Opens the archive. A pipe can be read only once, so it is copied to an unnamed file in the data directory.
fn open(from: &Path, data_dir: &Path) -> Result<File, CliError> {
    let file = File::open(from).map_err(|error| CliError::file("open", from, &error))?;
    if from.is_file() {
        return Ok(file);
    }
    let path = data_dir.join(".archive");
    let copy = || {
        let mut private = DirBuilder::new();
        private.recursive(true).mode(0o700).create(data_dir)?;
        let (mut written, copy) = (new_file(&path)?, File::open(&path));
        fs::remove_file(&path)?;
        io::copy(&mut BufReader::new(file), &mut written)?;
        copy
    };
    copy().map_err(|error| CliError::file("copy", from, &error))
}
