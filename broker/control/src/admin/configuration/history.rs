//! The history of a node's own configuration changes. On a standalone broker, that is every change.
//!
//! The first line of the file is a [`State`] without values, and each further line an appended [`Record`].

use std::path::{Path, PathBuf};
use std::{fs, io};

use broker_config::{Changes, Scope};
use broker_consensus::{Revision, State, Values};
use serde::{Deserialize, Serialize};

use crate::admin::reload::ConfigChange;
use crate::backup::HISTORY_FILE;
use crate::files::{REWRITTEN_BYTES_MAX, append_private, write_private};
use crate::values::{changes_of, values_of};

/// Bytes of appended records. Full: the file is compacted.
const APPENDED_BYTES_MAX: u64 = 64 << 10;

/// The versions of a node's own values. The values themselves are in `changes.json`.
#[derive(Debug)]
pub struct NodeHistory {
    /// The history, which leads up to the values in force.
    pub state: State,
}

/// One version, with the values of the keys that it has changed.
#[derive(Deserialize, Serialize)]
struct Record {
    revision: Revision,
    before: Values,
    after: Values,
}

impl NodeHistory {
    /// Reads the history, which is empty if the file is missing or damaged. `current` holds the node's own values.
    #[must_use]
    pub fn read(data_dir: &Path, current: &Changes) -> Self {
        let mut state = parse(&fs::read(data_dir.join(HISTORY_FILE)).unwrap_or_default());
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
        let [before, after] = before.differences(after).each_ref().map(values_of);
        let record = Record {
            revision: change.revision(node),
            before,
            after,
        };
        // The line end comes first, so that it also ends a torn record.
        let line = format!("\n{}", serde_json::to_string(&record)?);
        let path = data_dir.join(HISTORY_FILE);
        let length = fs::metadata(&path).map_or(0, |it| it.len());
        // Compacting at each multiple of the bound needs no look into the file.
        let has_room = length % APPENDED_BYTES_MAX + (line.len() as u64) < APPENDED_BYTES_MAX;
        if length > REWRITTEN_BYTES_MAX
            && has_room
            && append_private(&path, line.as_bytes()).is_ok()
        {
            return Ok(());
        }
        let mut state = parse(&fs::read(&path).unwrap_or_default());
        record.apply_to(&mut state);
        write_private(&path, &serde_json::to_vec(&state)?)
    }
}

impl Record {
    fn apply_to(self, state: &mut State) {
        state.values = self.before;
        let proposal = state.propose(self.revision, &self.after);
        state.apply(proposal);
        state.values.clear();
    }
}

/// The history in the file, without the lines that are torn or damaged.
fn parse(content: &[u8]) -> State {
    let mut lines = content.split(|byte| *byte == b'\n');
    let first = lines.next().unwrap_or_default();
    let mut state = serde_json::from_slice(first).unwrap_or_default();
    for record in lines.filter_map(|line| serde_json::from_slice::<Record>(line).ok()) {
        record.apply_to(&mut state);
    }
    state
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

/// The changes in force; none if they can't be read.
pub(crate) async fn read_changes(data_dir: Option<PathBuf>) -> Changes {
    let read = || Changes::read(data_dir?).ok()?;
    tokio::task::spawn_blocking(read)
        .await
        .ok()
        .flatten()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use broker_config::Change;
    use broker_consensus::Entry;

    use super::*;

    fn weight(value: u64) -> Changes {
        let entry = Entry {
            value: value.to_string(),
            by: String::new(),
            at: String::new(),
        };
        changes_of([("node.weight".to_owned(), entry)].into(), Scope::Node)
    }

    #[test]
    fn a_long_history_is_appended_to_and_stays_bounded() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let (data_dir, mut rewrites) = (folder.path(), 0);
        let content = || fs::read(data_dir.join(HISTORY_FILE)).expect("it exists");
        for version in 1..=400 {
            let [before, after] = [version - 1, version].map(weight);
            NodeHistory::record(data_dir, &ConfigChange::default(), "n", [&before, &after])
                .expect("written");
            rewrites += usize::from(version > 100 && !content().contains(&b'\n'));
            assert!((content().len() as u64) < APPENDED_BYTES_MAX);
        }
        assert!((1..=2).contains(&rewrites), "{rewrites}");
        let state = NodeHistory::read(data_dir, &weight(400)).state;
        assert_eq!(state.values_at(300), Ok(values_of(&weight(300))));
        assert!(content().contains(&b'\n'));
    }

    /// The sample is a stored format: keep it unchanged.
    #[test]
    fn the_sample_with_a_torn_record_is_read() {
        let mut state = parse(include_bytes!("../../../tests/samples/config_history.txt"));
        state.values = values_of(&weight(3));
        assert_eq!(state.version, 3);
        for version in 0..3 {
            assert_eq!(state.values_at(version), Ok(values_of(&weight(version))));
        }
    }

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
        assert_eq!(before.differences(&after).map(|it| it.0.len()), [3, 4]);
        let folder = tempfile::tempdir().expect("a temporary directory");
        let change = ConfigChange::default();
        NodeHistory::record(folder.path(), &change, "node", [&before, &after]).expect("written");
        let state = NodeHistory::read(folder.path(), &after).state;
        assert_eq!(state.values_at(0), Ok(values_of(&before)));
        let keys: Vec<_> = state.history().flat_map(|(_, keys)| keys).collect();
        assert_eq!(keys, ["a", "b", "m5x", "y", "z"]);
    }
}
