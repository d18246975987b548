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
    /// The history, which leads up to the values in force.
    pub state: State,
}

impl NodeHistory {
    /// Reads the history, which is empty if the file is missing or damaged. `current` holds the node's own values.
    #[must_use]
    pub fn read(data_dir: &Path, current: &Changes) -> Self {
        let bytes = fs::read(data_dir.join(HISTORY_FILE)).unwrap_or_default();
        let mut state: State = serde_json::from_slice(&bytes).unwrap_or_default();
        state.values = values_of(current);
        Self { state }
    }

    /// Adds the version in which `change` has turned the node's own values `before` into `after`.
    ///
    /// # Errors
    ///
    /// If the file can't be written.
    pub fn record(
        data_dir: &Path,
        change: &ConfigChange,
        node: &str,
        [before, after]: [&Changes; 2],
    ) -> io::Result<()> {
        let [before, after] = differing(before, after);
        let Self { mut state } = Self::read(data_dir, &before);
        let proposal = state.propose(change.revision(node), &values_of(&after));
        state.apply(proposal);
        state.values.clear();
        write_private(&data_dir.join(HISTORY_FILE), &serde_json::to_vec(&state)?)
    }
}

/// Copies of `before` and `after` without the changes that are equal in both.
fn differing(before: &Changes, after: &Changes) -> [Changes; 2] {
    let (mut replaced, mut added) = (Changes::default(), Changes::default());
    let mut new = after.0.iter().peekable();
    for old in &before.0 {
        while let Some((key, change)) = new.next_if(|it| it.0 < old.0) {
            added.0.insert(key.clone(), change.clone());
        }
        if new.next_if_eq(&old).is_none() {
            replaced.0.insert(old.0.clone(), old.1.clone());
        }
    }
    added.0.extend(new.map(|it| (it.0.clone(), it.1.clone())));
    [replaced, added]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_recorded_from_the_changed_keys_alone() {
        let entry = |key: &str, value: &str| {
            let change = Change {
                value: value.to_owned(),
                by: String::new(),
                at: String::new(),
                scope: Scope::Node,
            };
            (key.to_owned(), change)
        };
        let with = |pairs: &[(&str, &str)]| {
            let kept = (0..1000).map(|number| entry(&format!("m{number}"), "kept"));
            let others = pairs.iter().map(|(key, value)| entry(key, value));
            Changes(kept.chain(others).collect())
        };
        let before = with(&[("b", "old"), ("m5x", "removed"), ("y", "old")]);
        let after = with(&[("a", "added"), ("b", "new"), ("y", "new"), ("z", "added")]);
        assert_eq!(differing(&before, &after).map(|it| it.0.len()), [3, 4]);
        let folder = tempfile::tempdir().expect("a temporary directory");
        let change = ConfigChange::default();
        NodeHistory::record(folder.path(), &change, "node", [&before, &after]).expect("written");
        let state = NodeHistory::read(folder.path(), &after).state;
        assert_eq!(state.values_at(0), Ok(values_of(&before)));
        let keys: Vec<_> = state.history().flat_map(|(_, keys)| keys).collect();
        assert_eq!(keys, ["a", "b", "m5x", "y", "z"]);
    }
}
