//! A restore that is scheduled for this start, and the merge of the archive's run-time settings with the present ones.

use std::io;
use std::path::Path;

use broker_config::{
    CHANGES_FILE, Changes, Config, FileSnapshot, PresentSettings, RestoreMode, RestorePlan, Scope,
};
use broker_control::{ConfigChange, NodeHistory, PendingRestore, RestorePlanner, write_private};
use jiff::Timestamp;
use tracing::{error, info, warn};

use crate::{cluster, environment, start_check};

/// Restores the scheduled archive, if any, and logs which settings that has changed. True if files may have changed.
pub(crate) fn restore(file: Option<&Path>, config: &Config) -> bool {
    let data_dir = Path::new(&config.node.data_dir);
    let before = read_changes(data_dir);
    let merging =
        |archived: Option<&[u8]>, restore: &PendingRestore| merge(file, config, archived, restore);
    let access_files = || {
        let written = FileSnapshot::of(file, environment()).ok();
        broker_config::access_files(data_dir, written.as_ref(), &before, environment())
    };
    if !broker_control::restore_scheduled_archive(data_dir, access_files, merging) {
        return false;
    }
    let after = read_changes(data_dir);
    let keys = after.keys_not_in(&before).join(", ");
    if !keys.is_empty() {
        info!(
            code = "settings_restored",
            keys, "Settings restored from an archive"
        );
    }
    let keys = before.keys_not_in(&after).join(", ");
    if !keys.is_empty() {
        warn!(
            code = "settings_replaced",
            keys, "A restore has replaced or removed settings"
        );
    }
    true
}

/// Keeps this process away from outside systems if its data directory is an unconfirmed copy.
pub(crate) fn hold_if_unconfirmed(data_dir: &Path) {
    if broker_control::is_unconfirmed(data_dir) {
        broker_net::hold_outbound();
    }
}

/// Tells the API what a restore would do if the broker restarted now.
pub(crate) fn planner(file: Option<&Path>, config: &Config) -> RestorePlanner {
    let (file, config) = (file.map(Path::to_owned), config.clone());
    Box::new(move |archived, restore| {
        plan(file.as_deref(), &config, archived, restore).map(|it| it.0)
    })
}

/// The stored run-time changes; empty if there are none.
fn read_changes(data_dir: &Path) -> Changes {
    Changes::read(data_dir).ok().flatten().unwrap_or_default()
}

/// Stores the merged settings as a new version. If they would keep the broker from starting, the present ones stay.
fn merge(
    file: Option<&Path>,
    config: &Config,
    archived: Option<&[u8]>,
    restore: &PendingRestore,
) -> io::Result<()> {
    let checked = plan(file, config, archived, restore).and_then(|(plan, restored)| {
        start_check::check(&restored, &[])
            .pop()
            .map_or(Ok(plan), Err)
    });
    let plan = match checked {
        Ok(plan) => plan,
        Err(reason) => {
            error!(
                code = "settings_not_restored",
                reason, "The settings of an archive can't be merged; the present ones stay"
            );
            return Ok(());
        }
    };
    if !plan.kept.is_empty() {
        let keys = plan.kept.join(", ");
        info!(
            code = "settings_kept",
            keys, "A restore has kept the present values of these settings"
        );
    }
    let present = read_changes(Path::new(&config.node.data_dir));
    write_changes(config, &present, &plan.changes)
}

/// Whether the node has been a member of a cluster, and still is.
fn is_member(config: &Config) -> bool {
    let consensus = Path::new(&config.node.data_dir).join(cluster::CONSENSUS);
    !config.cluster.key_file.is_empty() && consensus.exists()
}

/// Replaces the run-time changes before the broker runs, and adds a version to the node's history.
fn write_changes(config: &Config, present: &Changes, new: &Changes) -> io::Result<()> {
    let (data_dir, is_member) = (Path::new(&config.node.data_dir), is_member(config));
    write_private(&data_dir.join(CHANGES_FILE), new.to_string().as_bytes())?;
    let [before, after] = [present.clone(), new.clone()].map(|mut own| {
        own.0
            .retain(|_, it| !is_member || !matches!(it.scope, Scope::Cluster(_)));
        own
    });
    if before == after {
        return Ok(());
    }
    let change = ConfigChange {
        by: "restore".to_owned(),
        at: format!("{:.0}", Timestamp::now()),
        ..ConfigChange::default()
    };
    NodeHistory::record(data_dir, &change, &config.node.name, [&before, &after])
}

/// What a restore does to the settings, and the configuration after it; or why that is invalid.
fn plan(
    file: Option<&Path>,
    config: &Config,
    archived: Option<&[u8]>,
    restore: &PendingRestore,
) -> Result<(RestorePlan, Config), String> {
    let archived = Changes::parse(archived.unwrap_or(b"{}"));
    let archived = archived.ok_or("its `changes.json` is damaged")?;
    let data_dir = Path::new(&config.node.data_dir);
    let has_changes = data_dir.join(CHANGES_FILE).exists();
    let present = has_changes.then(|| read_changes(data_dir));
    let mode = RestoreMode {
        present: if restore.replace {
            PresentSettings::Replace
        } else {
            PresentSettings::Merge
        },
        include_access: restore.include_access,
        is_member: is_member(config),
    };
    let written = FileSnapshot::of(file, environment()).map_err(|error| error.to_string())?;
    let plan = RestorePlan::new(
        Some(&written),
        present.as_ref(),
        &archived,
        mode,
        environment(),
    );
    let loaded = broker_config::load_snapshot(&written, &plan.changes, environment());
    Ok((plan, loaded.map_err(|error| error.to_string())?.config))
}
