//! Keeps the defaults of earlier releases on a broker that is upgraded, as run-time changes that its operator can reset.

use core::time::Duration;
use std::path::Path;

use broker_config::{Change, Changes, Config, Loaded, Origin, Scope, UPGRADE_AUTHOR};
use broker_control::{BrokerHandle, ChangeError, ConfigChange, write_private};
use jiff::Timestamp;
use tracing::{info, warn};

use crate::reload::STANDALONE;
use crate::restore::{read_changes, write_changes};

/// The file that marks a data directory whose defaults are settled. It names the first release that ran on it, and backups hold it.
const MARKER: &str = "defaults";

/// A file that every release creates at its first start.
const SIGN_OF_USE: &str = "secret";

/// The defaults until 0.5.0. A fleet that takes a new client ID for each session depends on them.
const FORMER_DEFAULTS: [(&str, &str); 2] = [
    ("gateway.mqttsn.session_expiry_interval", "2h"),
    ("mqtt.session_expiry_interval", "2h"),
];

/// The pause before the cluster is asked again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Stores the former defaults if an earlier release has used the data directory. True if that has changed the configuration.
///
/// A failure does not stop the start: the new defaults delete nothing, and the next start tries again.
pub(crate) fn keep(loaded: &Loaded) -> bool {
    let config = &loaded.config;
    let data_dir = Path::new(&config.node.data_dir);
    let marker = data_dir.join(MARKER);
    if marker.exists() {
        return false;
    }
    let before = read_changes(data_dir);
    let mut after = before.clone();
    if data_dir.join(SIGN_OF_USE).exists() {
        add_former_defaults(loaded, &mut after);
    }
    let keys = after.keys_not_in(&before).join(", ");
    let mut written = Ok(());
    if !keys.is_empty() {
        info!(
            code = "former_defaults_kept",
            keys, "These settings keep the defaults of the previous release until you reset them"
        );
        written = write_changes(config, &before, &after, UPGRADE_AUTHOR);
    }
    let version = concat!(env!("CARGO_PKG_VERSION"), "\n");
    if let Err(error) = written.and_then(|()| write_private(&marker, version.as_bytes())) {
        warn_not_kept(&error.to_string());
    }
    !keys.is_empty()
}

fn warn_not_kept(reason: &str) {
    warn!(
        code = "former_defaults_not_kept",
        reason, "Could not store the defaults of the previous release"
    );
}

fn add_former_defaults(loaded: &Loaded, changes: &mut Changes) {
    // In a cluster they are this node's until `share` has made them the cluster's.
    let is_standalone = loaded.config.cluster.key_file.is_empty();
    let scope = if is_standalone {
        STANDALONE
    } else {
        Scope::Inherited
    };
    for (key, value) in FORMER_DEFAULTS {
        let mut values = loaded.values.iter();
        if values.any(|it| it.path == key && it.origin == Origin::Default) {
            let (value, by) = (value.to_owned(), UPGRADE_AUTHOR.to_owned());
            let at = format!("{:.0}", Timestamp::now());
            changes.set(
                key.to_owned(),
                Change {
                    value,
                    by,
                    at,
                    scope,
                },
            );
        }
    }
}

/// Makes this node's former defaults the cluster's, so that new nodes get them too, and one reset removes them everywhere.
pub(crate) fn share(config: &Config, broker: BrokerHandle) {
    if config.cluster.key_file.is_empty() {
        return;
    }
    let data_dir = config.node.data_dir.clone();
    tokio::spawn(async move {
        while let Some(change) = unshared(Path::new(&data_dir)) {
            if is_cluster_upgraded(&broker) {
                match broker.change_config(change).await {
                    Ok(_) => return,
                    Err(ChangeError::Unavailable(_)) => {}
                    Err(ChangeError::Refused(reason)) => return warn_not_kept(&reason),
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    });
}

/// Whether all nodes are up and know former defaults. An older one would let them override its file.
fn is_cluster_upgraded(broker: &BrokerHandle) -> bool {
    let is_new = |version: &str| {
        !["0.3.", "0.4.", "0.5."]
            .iter()
            .any(|it| version.starts_with(it))
    };
    broker.cluster().is_some_and(|cluster| {
        let mut nodes = cluster.features.nodes.iter();
        nodes.all(|it| it.version.as_deref().is_some_and(is_new))
    })
}

/// The change that gives the cluster the former defaults that only this node has, if there are any.
fn unshared(data_dir: &Path) -> Option<ConfigChange> {
    let own = read_changes(data_dir).0.into_iter();
    let own = own.filter(|(_, it)| it.is_former_default() && it.scope == Scope::Inherited);
    let change = ConfigChange {
        values: own.map(|(key, it)| (key, Some(it.value))).collect(),
        by: UPGRADE_AUTHOR.to_owned(),
        at: format!("{:.0}", Timestamp::now()),
        ..ConfigChange::default()
    };
    (!change.values.is_empty()).then_some(change)
}
