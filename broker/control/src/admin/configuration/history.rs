//! The history of a node's own configuration changes. On a standalone broker, that is every change.

use std::path::{Path, PathBuf};
use std::{fs, io};

use broker_config::{CHANGES_FILE, Change, Changes, Scope};
use broker_consensus::{Entry, State, Values};

use crate::admin::reload::ConfigChange;
use crate::backup::HISTORY_FILE;
use crate::files::write_private;

/// The versions of a node's own values. The values themselves are in `changes.json`.
#[derive(Debug)]
pub struct NodeHistory {
    file: PathBuf,
    /// The history, which leads up to the values in force.
    pub state: State,
}

impl NodeHistory {
    /// Reads the history, which is empty if the file is missing or damaged. `current` holds the node's own values.
    #[must_use]
    pub fn read(data_dir: &Path, current: &Changes) -> Self {
        let file = data_dir.join(HISTORY_FILE);
        let bytes = fs::read(&file).unwrap_or_default();
        let mut state: State = serde_json::from_slice(&bytes).unwrap_or_default();
        state.values = values_of(current);
        Self { file, state }
    }

    /// Adds the version that `change` has made.
    ///
    /// # Errors
    ///
    /// If the file can't be written.
    pub fn record(mut self, change: &ConfigChange, node: &str, after: &Changes) -> io::Result<()> {
        let proposal = self.state.propose(change.revision(node), &values_of(after));
        self.state.apply(proposal);
        self.state.values.clear();
        write_private(&self.file, &serde_json::to_vec(&self.state)?)
    }
}

impl ConfigChange {
    /// The values that follow `state` if this change is a rollback.
    ///
    /// # Errors
    ///
    /// If its version is not in the history.
    pub fn restored_values(&self, state: &State) -> Result<Option<Values>, String> {
        let Some(version) = self.restores else {
            return Ok(None);
        };
        let mut restored = changes_of(state.values_at(version)?, Scope::default());
        if !self.restores_accounts {
            restored.keep_credentials(&changes_of(state.values.clone(), Scope::default()));
        }
        Ok(Some(values_of(&restored)))
    }
}

/// Converts run-time changes to replicated values, dropping whether each is for a node or a
/// cluster.
#[must_use]
pub fn values_of(changes: &Changes) -> Values {
    let entry = |(key, Change { value, by, at, .. })| (key, Entry { value, by, at });
    changes.0.clone().into_iter().map(entry).collect()
}

/// The inverse of [`values_of`] for [stored values](Changes::from_stored). It gives every change the same `scope`.
#[must_use]
pub fn changes_of(values: Values, scope: Scope) -> Changes {
    let change = |(key, Entry { value, by, at })| {
        (
            key,
            Change {
                value,
                by,
                at,
                scope,
            },
        )
    };
    Changes::from_stored(values.into_iter().map(change))
}

/// The changes in force; none if they can't be read.
pub(crate) async fn read_changes(data_dir: Option<PathBuf>) -> Changes {
    let read = || Changes::parse(&fs::read_to_string(data_dir?.join(CHANGES_FILE)).ok()?);
    tokio::task::spawn_blocking(read)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}
