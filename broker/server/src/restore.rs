//! A restore that is scheduled for this start, and the merge of the archive's run-time settings with the present ones.

use std::path::Path;
use std::{fs, io};

use broker_config::{CHANGES_FILE, Changes, Config, Scope};
use broker_control::{ConfigChange, NodeHistory, write_private};
use jiff::Timestamp;
use tracing::{error, info, warn};

use crate::{cluster, environment, start_check};

/// Restores the scheduled archive, if any, and logs which settings that has changed. True if files may have changed.
pub(crate) fn restore(file: Option<&Path>, config: &Config) -> bool {
    let data_dir = Path::new(&config.node.data_dir);
    let before = read_changes(data_dir);
    let merging = |archived: &[u8]| merge(file, config, &before, archived);
    if !broker_control::restore_scheduled_archive(data_dir, merging) {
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

/// The stored run-time changes; empty if there are none.
fn read_changes(data_dir: &Path) -> Changes {
    let text = fs::read_to_string(data_dir.join(CHANGES_FILE)).unwrap_or_default();
    Changes::parse(&text).unwrap_or_default()
}

/// Stores the merged settings as a new version. If they would keep the broker from starting, the present ones stay.
fn merge(
    file: Option<&Path>,
    config: &Config,
    present: &Changes,
    archived: &[u8],
) -> io::Result<()> {
    match merged(file, present, archived, is_member(config)) {
        Ok(merged) => write_changes(config, present, &merged),
        Err(reason) => {
            error!(
                code = "settings_not_restored",
                reason, "The settings of an archive can't be merged; the present ones stay"
            );
            Ok(())
        }
    }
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
    NodeHistory::read(data_dir, &before).record(&change, &config.node.name, &after)
}

/// The merged settings, or why they are invalid.
fn merged(
    file: Option<&Path>,
    present: &Changes,
    archived: &[u8],
    is_member: bool,
) -> Result<Changes, String> {
    let archived = str::from_utf8(archived).ok().and_then(Changes::parse);
    let archived = archived.ok_or("its `changes.json` is damaged")?;
    let mut taken = archived.clone();
    // Skip archived values of this node's cluster, whose replicated configuration is newer.
    let mut scopes = present.0.values().map(|change| change.scope);
    let shared = scopes.find(|scope| is_member && matches!(scope, Scope::Cluster(_)));
    taken.0.retain(|_, change| Some(change.scope) != shared);
    let merged = present.merged_with(&taken);
    let loaded = broker_config::load_changed(file, &merged, environment());
    let loaded = loaded.map_err(|error| error.to_string())?;
    if let Some(problem) = start_check::check(&loaded.config, &[]).pop() {
        return Err(problem);
    }
    let keys = archived.keys_not_in(&merged).join(", ");
    if !keys.is_empty() {
        warn!(
            code = "settings_kept",
            keys, "A restore has kept the present values of these settings"
        );
    }
    Ok(merged)
}
