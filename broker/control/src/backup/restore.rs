//! The restore of an archive into a data directory, for the command line and for a starting broker alike.

use core::ops::ControlFlow;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Seek as _};
use std::path::{Path, PathBuf};

use broker_config::{
    ArchivedAccess, CHANGES_FILE, Changes, FileSnapshot, PROTECTION_FILE, Protection, RestoreMode,
    RestorePlan, Scope, access_files, load_snapshot,
};
use broker_consensus::{Values, edit_backup};
use store_archive::{Attachment, Item};
use store_model::Family;
use store_rocks::{
    CLUSTER_STATE, Database, Existing, ImportError, Imported, Inspection, KvTable, OpenError,
    Options, RestoredState, is_unconfirmed, set_unconfirmed,
};

use super::archives::{HISTORY_FILE, INSTALLATION_FILE};
use super::preview::{EntryCounts, RestorePreview, RestoreReason, RestoreRequest};
use super::selection::{Selection, TENANTS, Tables, open_tables};
use crate::files::write_private;
use crate::values::{changes_of, values_of};

/// One of these is in the data directory of every broker that has run.
const SIGNS_OF_USE: [&str; 3] = ["secret", "store/records", CHANGES_FILE];

/// Size of the cache with which the totals of tenants are written.
const CACHE_BYTES: usize = 1 << 20;

/// Finds what would keep the broker from starting with these run-time settings, once these files of the archive are in the data
/// directory. Their paths are relative to it.
type SettingsCheck = Box<dyn Fn(&Changes, &BTreeSet<PathBuf>) -> Result<(), String>>;

/// The node that an archive is restored on. Its methods block.
pub struct RestoreTarget {
    /// Its data directory, which may not exist yet.
    pub data_dir: PathBuf,
    /// Its configuration file, if that is known.
    pub file: Option<FileSnapshot>,
    /// The environment variables.
    pub environment: Vec<(String, String)>,
    /// Whether it belongs to a cluster.
    pub is_member: bool,
    /// Says why the broker would not start with these run-time settings.
    pub check: SettingsCheck,
}

/// What a restore has done.
#[derive(Debug)]
pub struct Restored {
    /// The records.
    pub imported: Imported,
    /// The files and tables.
    pub state: RestoredState,
    /// The run-time settings before it.
    pub former: Changes,
}

/// Why a restore has failed. Nothing has changed, except after [`ImportError::State`].
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The archive is damaged, or the store can't take it.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// A file or table can't be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The result would not be what the operator wants.
    #[error("nothing is restored: {0}")]
    Refused(String),
}

impl RestoreTarget {
    /// Verifies an archive, and finds out what its restore would do to the stopped broker. Changes nothing.
    ///
    /// # Errors
    ///
    /// [`RestoreError`].
    pub fn preview(
        &self,
        archive: &File,
        request: RestoreRequest,
    ) -> Result<RestorePreview, RestoreError> {
        use RestoreReason::{Drill, LostSite};
        let is_for_copy = matches!(request.reason, Some(Drill | LostSite));
        let has_sessions = is_for_copy && self.has_stored_sessions()?;
        self.preview_stopped(archive, request, has_sessions)
    }

    /// Like [`Self::preview`], without opening the store.
    pub(super) fn preview_stopped(
        &self,
        archive: &File,
        request: RestoreRequest,
        has_sessions: bool,
    ) -> Result<RestorePreview, RestoreError> {
        let tables = open_tables(&self.data_dir)?;
        let tables = Tables(tables.each_ref().map(Option::as_ref));
        self.preview_with(archive, request, &tables, has_sessions)
    }

    /// Like [`Self::preview`], with the tables of a broker that may be running.
    pub(super) fn preview_with(
        &self,
        archive: &File,
        request: RestoreRequest,
        tables: &Tables<'_>,
        has_sessions: bool,
    ) -> Result<RestorePreview, RestoreError> {
        store_rocks::verify(&mut from_start(archive)?)?;
        let mut new_files = BTreeSet::new();
        let found = self.inspect(archive, &mut |item| {
            if let Item::Attachment(Attachment::File { path, .. }) = item {
                new_files.insert(PathBuf::from(path));
            }
        })?;
        new_files.retain(|path| !self.data_dir.join(path).exists());
        let (present, user_count) = (self.settings(), tables.user_count()?);
        let has_clients = has_sessions || user_count > 0;
        let reason = self.reason(request, found.is_foreign, present.as_ref(), has_clients)?;
        let mode = self.mode(request, reason, found.is_foreign);
        let replaces_entries = self.replaces_entries(mode.access);
        let plan = self.plan(&found, &new_files, present.as_ref(), mode);
        let (mut settings, settings_error) = match plan {
            Ok(plan) => (plan, None),
            // The broker goes on with the settings that it has.
            Err(why) if reason == RestoreReason::Mistake => {
                let mut plan = RestorePlan::default();
                plan.changes
                    .0
                    .extend(present.iter().flat_map(|it| it.0.clone()));
                (plan, Some(why))
            }
            Err(why) => return Err(RestoreError::Refused(why)),
        };
        if !settings.unusable.is_empty() {
            let unknown = self.file.is_none();
            let remedy = if unknown { ", and pass `--config`" } else { "" };
            return Err(RestoreError::Refused(settings.unusable.join("\n") + remedy));
        }
        if !settings.ended.is_empty() && user_count > 0 {
            settings.ended.push(format!("stored users: {user_count}"));
        }

        let selection = Selection::new(tables, replaces_entries)?;
        let (mut seen, mut counted) = (selection.clone(), Ok(()));
        let mut counts = [EntryCounts::default(); 3];
        self.inspect(archive, &mut |item| {
            if seen.takes(item) && counted.is_ok() {
                counted = tables.count(item, replaces_entries, &mut counts);
            }
        })?;
        counted?;
        let [users, bans, acl_rules] = counts;
        let is_copy = found.is_foreign || is_unconfirmed(&self.data_dir);
        Ok(RestorePreview {
            reason,
            is_empty: present.is_none(),
            is_copy: is_copy && reason != RestoreReason::LostDisk,
            settings,
            settings_error,
            users,
            acl_rules,
            bans,
            tenants_changed: seen.tenants_changed,
            sessions_left_out: seen.left_out.len(),
            is_member: self.is_member,
            access: mode.access,
            selection,
        })
    }

    /// Does what the `preview` of this archive has shown, including the end of protection. It is safe to repeat.
    ///
    /// # Errors
    ///
    /// [`RestoreError`].
    pub fn restore(
        &self,
        archive: &File,
        preview: &RestorePreview,
    ) -> Result<Restored, RestoreError> {
        let (data_dir, former) = (&self.data_dir, self.settings().unwrap_or_default());
        let entries = if self.replaces_entries(preview.access) {
            Existing::Replace
        } else {
            Existing::Keep
        };
        let kept = if preview.restores_access() {
            Vec::new()
        } else {
            let (file, environment) = (self.file.as_ref(), self.environment.clone());
            access_files(data_dir, file, &former, environment)
        };
        let mut withheld: Vec<&str> = kept.iter().map(String::as_str).collect();
        withheld.push(CHANGES_FILE);
        withheld.extend(data_dir.join(CHANGES_FILE).exists().then_some(HISTORY_FILE));
        let is_mistake = preview.reason == RestoreReason::Mistake;
        withheld.extend(is_mistake.then_some(INSTALLATION_FILE));
        let mut selection = preview.selection.clone();
        let (imported, mut state) = store_rocks::restore(
            data_dir,
            Options::default(),
            &mut from_start(archive)?,
            Existing::Replace,
            entries,
            &withheld,
            &mut |item| selection.takes(item),
        )?;
        let changes = &preview.settings.changes;
        // Before the settings, because a repeated restore would not see what they have ended.
        if !preview.settings.ended.is_empty() {
            let recorded = self.record_ended(&former, changes);
            recorded.map_err(ImportError::State)?;
        }
        if *changes != former {
            let written =
                write_private(&data_dir.join(CHANGES_FILE), changes.to_string().as_bytes());
            written.map_err(ImportError::State)?;
            state.restored.push(CHANGES_FILE.to_owned());
        }
        let finished = self.finish(preview, &selection);
        finished.map_err(ImportError::State)?;
        Ok(Restored {
            imported,
            state,
            former,
        })
    }

    /// Removes what these settings end from the record of the last protection. The start still notices what the file omits.
    fn record_ended(&self, before: &Changes, after: &Changes) -> io::Result<()> {
        let file = self.file.clone().unwrap_or_default();
        let load = |changes| load_snapshot(&file, changes, self.environment.clone());
        let (Ok(before), Ok(after)) = (load(before), load(after)) else {
            return Ok(());
        };
        let ended = &Protection::of(&before.config).0 - &Protection::of(&after.config).0;
        let kept = Protection(&Protection::read(&self.data_dir).0 - &ended);
        write_private(
            &self.data_dir.join(PROTECTION_FILE),
            kept.to_string().as_bytes(),
        )
    }

    /// Adapts what the store has restored to this node.
    fn finish(&self, preview: &RestorePreview, selection: &Selection) -> io::Result<()> {
        let data_dir = &self.data_dir;
        if !selection.raised_totals.is_empty() {
            let table = KvTable::open(&data_dir.join(TENANTS), CACHE_BYTES);
            let rows = selection.raised_totals.iter();
            let rows = rows.map(|(key, totals)| (key.as_slice(), Some(totals.as_slice())));
            let written = table.and_then(|it| it.change(rows));
            written.map_err(io::Error::other)?;
        }
        edit_backup(data_dir, CLUSTER_STATE, |it| self.remove_node_values(it))?;
        set_unconfirmed(data_dir, preview.is_copy)
    }

    /// Removes other nodes' values from the configuration that a restored cluster is founded with.
    fn remove_node_values(&self, values: &mut Values) {
        let mut changes = changes_of(values.clone(), Scope::default());
        changes.remove_node_values(self.file.as_ref().unwrap_or(&FileSnapshot::default()));
        *values = values_of(&changes);
    }

    fn inspect(
        &self,
        archive: &File,
        visit: &mut dyn FnMut(&Item<'_>),
    ) -> Result<Inspection, RestoreError> {
        let mut archive = from_start(archive)?;
        let found = store_rocks::inspect(&self.data_dir, &mut archive, CHANGES_FILE, visit);
        Ok(found?)
    }

    /// The run-time settings, of which damaged ones count as none. `None` for an empty data directory.
    fn settings(&self) -> Option<Changes> {
        let data_dir: &Path = &self.data_dir;
        let is_used = SIGNS_OF_USE.iter().any(|it| data_dir.join(it).exists());
        is_used.then(|| Changes::read(data_dir).ok().flatten().unwrap_or_default())
    }

    fn has_stored_sessions(&self) -> Result<bool, ImportError> {
        let store = self.data_dir.join("store");
        if !store.exists() {
            return Ok(false);
        }
        let database = match Database::open_to_read(&store, Options::default()) {
            Err(OpenError::Missing { .. }) => return Ok(false),
            opened => opened?,
        };
        let mut has_sessions = false;
        database.walk(Family::Sessions, &mut |_, _| {
            has_sessions = true;
            ControlFlow::Break(())
        })?;
        Ok(has_sessions)
    }

    /// Whether archived users, ACL rules, bans and tenants replace changed or deleted ones. In a cluster, the other nodes would
    /// undo that.
    fn replaces_entries(&self, access: ArchivedAccess) -> bool {
        access != ArchivedAccess::Ignore && !self.is_member
    }

    /// The reason of a request, unless it contradicts the data directory. `has_clients` means sessions or MQTT users.
    fn reason(
        &self,
        request: RestoreRequest,
        is_foreign: bool,
        present: Option<&Changes>,
        has_clients: bool,
    ) -> Result<RestoreReason, RestoreError> {
        use RestoreReason::{Drill, LostSite, Mistake};
        let is_unused = !has_clients && present.is_none_or(|it| it.0.is_empty());
        let refusal = match request.reason {
            None if is_foreign && is_unused => return Ok(LostSite),
            None => return Ok(Mistake),
            Some(Mistake) if present.is_none() => {
                "the data directory is empty, so the reason is a lost disk, a drill or a lost site"
            }
            Some(Drill | LostSite) if !is_foreign && !is_unconfirmed(&self.data_dir) => {
                "this is the broker that has made the archive; a drill or a standby needs another data directory"
            }
            Some(Drill | LostSite) if has_clients && !is_unconfirmed(&self.data_dir) => {
                "this broker has sessions or MQTT users, and may be in use; for a drill or a standby, \
                 run `skein data import` with an empty data directory"
            }
            Some(reason) => return Ok(reason),
        };
        Err(RestoreError::Refused(refusal.to_owned()))
    }

    fn mode(
        &self,
        request: RestoreRequest,
        reason: RestoreReason,
        is_foreign: bool,
    ) -> RestoreMode {
        // A copy has the secret of the original, so the original's archives do not look foreign to it.
        let is_own = !is_foreign && !is_unconfirmed(&self.data_dir);
        let (access, is_same_node) = match reason {
            RestoreReason::Mistake => (ArchivedAccess::Ignore, is_own),
            RestoreReason::LostDisk => (ArchivedAccess::Merge, true),
            RestoreReason::Drill | RestoreReason::LostSite => (ArchivedAccess::Merge, false),
        };
        RestoreMode {
            access: if request.include_access {
                ArchivedAccess::Replace
            } else {
                access
            },
            is_member: self.is_member,
            is_same_node,
        }
    }

    /// The settings after the restore, or why the broker could not use them.
    fn plan(
        &self,
        found: &Inspection,
        new_files: &BTreeSet<PathBuf>,
        present: Option<&Changes>,
        mode: RestoreMode,
    ) -> Result<RestorePlan, String> {
        let archived = Changes::parse(found.file.as_deref().unwrap_or(b"{}"));
        let archived = archived.ok_or("the archive's `changes.json` is damaged")?;
        let (file, environment) = (self.file.as_ref(), self.environment.clone());
        let plan = RestorePlan::new(file, present, &archived, mode, environment);
        if present != Some(&plan.changes) {
            (self.check)(&plan.changes, new_files)?;
        }
        Ok(plan)
    }
}

fn from_start(mut archive: &File) -> io::Result<BufReader<&File>> {
    archive.rewind()?;
    Ok(BufReader::with_capacity(1 << 20, archive))
}
