//! A restore that is scheduled for this start, and what a restore must know of the configuration.

use std::collections::BTreeSet;
use std::io;
use std::path::{self, Path, PathBuf};

use anyhow::{Context as _, bail};
use broker_config::{Changes, Config, FileSnapshot, Loaded, Scope};
use broker_control::{
    ConfigChange, NodeHistory, RestorePlanner, RestorePreview, RestoreTarget,
    restore_scheduled_archive,
};
use jiff::Timestamp;
use tracing::{error, info, warn};

use crate::{cluster, environment, service, start_check};

/// Restores the scheduled archive, if any, and logs which settings that has changed. True if files have changed.
///
/// # Errors
///
/// If the restore is not finished, or needs another start.
pub(crate) fn restore(file: Option<&Path>, loaded: &Loaded) -> anyhow::Result<bool> {
    let config = &loaded.config;
    let data_dir = Path::new(&config.node.data_dir);
    let done = restore_scheduled_archive(data_dir, || target(file, config));
    let Some((preview, restored)) = done.map_err(anyhow::Error::msg)? else {
        return Ok(false);
    };
    log_settings(&preview, &restored.former);
    let recorded = record_version(config, [&restored.former, &preview.settings.changes]);
    recorded.context("record the restored settings")?;
    if !preview.is_copy && broker_net::check_outbound().is_err() {
        bail!(service::Restart(
            "the restored broker connects to outside systems at its next start"
        ));
    }
    Ok(true)
}

/// Keeps this process away from outside systems if its data directory is an unconfirmed copy.
pub(crate) fn hold_if_unconfirmed(data_dir: &Path) {
    if broker_control::is_unconfirmed(data_dir) {
        broker_net::hold_outbound();
    }
}

/// Describes this broker to the API's preview of a restore.
pub(crate) fn planner(file: Option<&Path>, loaded: &Loaded) -> RestorePlanner {
    let file = file.map(Path::to_owned);
    let config = loaded.config.clone();
    Box::new(move || target(file.as_deref(), &config))
}

/// This node, with its configuration file as it is now. It has started with `config`.
fn target(file: Option<&Path>, config: &Config) -> Result<RestoreTarget, String> {
    let written = FileSnapshot::of(file, environment()).map_err(|error| error.to_string())?;
    let (checked, started) = (written.clone(), config.clone());
    let check = move |changes: &Changes, new_files: &BTreeSet<PathBuf>| {
        let loaded = broker_config::load_snapshot(&checked, changes, environment());
        let mut config = loaded.map_err(|error| error.to_string())?.config;
        skip_new_files(&mut config, new_files);
        let mut problems = start_check::check(&config, Some(&started));
        problems.pop().map_or(Ok(()), Err)
    };
    Ok(RestoreTarget {
        data_dir: config.node.data_dir.clone().into(),
        file: Some(written),
        environment: environment().collect(),
        is_member: is_member(config),
        check: Box::new(check),
    })
}

/// Keeps the check away from the ACL and ban files that only the restore will put into the data directory.
fn skip_new_files(config: &mut Config, new_files: &BTreeSet<PathBuf>) {
    let Ok(data_dir) = Path::new(&config.node.data_dir).canonicalize() else {
        return;
    };
    let is_data_dir = |folder: &&Path| folder.canonicalize().is_ok_and(|it| it == data_dir);
    let is_new = |file: &str| {
        path::absolute(file).is_ok_and(|file| {
            let folder = file.ancestors().find(is_data_dir);
            let relative = folder.and_then(|it| file.strip_prefix(it).ok());
            relative.is_some_and(|it| new_files.contains(it))
        })
    };
    if is_new(&config.banned.file) {
        config.banned.file.clear();
    }
    for source in &mut config.authorization.sources {
        source.enable &= !is_new(&source.path);
    }
}

/// Whether the node has been a member of a cluster, and still is.
fn is_member(config: &Config) -> bool {
    let consensus = Path::new(&config.node.data_dir).join(cluster::CONSENSUS);
    !config.cluster.key_file.is_empty() && consensus.exists()
}

fn log_settings(preview: &RestorePreview, former: &Changes) {
    if let Some(reason) = &preview.settings_error {
        error!(
            code = "settings_not_restored",
            reason, "The settings of an archive can't be merged; the present ones stay"
        );
    }
    let plan = &preview.settings;
    let keys = plan.kept.join(", ");
    if !keys.is_empty() {
        info!(
            code = "settings_kept",
            keys, "A restore has kept the present values of these settings"
        );
    }
    let keys = plan.restored.join(", ");
    if !keys.is_empty() {
        info!(
            code = "settings_restored",
            keys, "Settings restored from an archive"
        );
    }
    let keys = former.keys_not_in(&plan.changes).join(", ");
    if !keys.is_empty() {
        warn!(
            code = "settings_replaced",
            keys, "A restore has replaced or removed settings"
        );
    }
}

/// Adds a version to the node's history, from the run-time changes before and after the restore.
fn record_version(config: &Config, changes: [&Changes; 2]) -> io::Result<()> {
    let is_member = is_member(config);
    let [before, after] = changes.map(|changes| {
        let mut own = changes.clone();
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
    let data_dir = Path::new(&config.node.data_dir);
    NodeHistory::record(data_dir, &change, &config.node.name, [&before, &after])
}
