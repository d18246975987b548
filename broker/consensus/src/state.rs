//! The state machine: values, their version, and the history of changes.

use core::fmt;
use std::collections::{BTreeMap, VecDeque};

use cluster_link::FeatureLevel;
use serde::{Deserialize, Serialize};

use crate::limits::{HISTORY_BYTES_MAX, REVISIONS_MAX};
use crate::map::CommittedMap;

/// The value of a key.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// The value as text.
    pub value: String,
    /// Who set it.
    pub by: String,
    /// When, as text.
    pub at: String,
}

/// Values by key.
pub type Values = BTreeMap<String, Entry>;

/// Changed keys with their new values, or in the history their old ones; `None` means that the key
/// is absent.
type Diff = BTreeMap<String, Option<Entry>>;

/// Who changed what, and when.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Revision {
    /// A random number that identifies a repeated proposal.
    pub id: u64,
    /// The version that it makes.
    pub version: u64,
    /// Its author.
    pub by: String,
    /// Its time, as text.
    pub at: String,
    /// Its Unix time in milliseconds.
    pub at_ms: u64,
    /// The name of the node that received the request.
    pub node: String,
    /// The version whose values it restores, if it is a rollback.
    pub restores: Option<u64>,
}

/// A change that applies only if the current version directly precedes that of its revision.
#[derive(Clone, Deserialize, PartialEq, Eq, Serialize)]
pub struct Proposal {
    revision: Revision,
    diff: Diff,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {}", self.revision.version)
    }
}

/// Without the values, which may be secrets.
impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The configuration at one version.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct State {
    /// The number of changes so far.
    pub version: u64,
    /// The values.
    pub values: Values,
    /// The Unix time in milliseconds since which the group has had a configuration.
    pub(crate) since_ms: Option<u64>,
    /// The lineage of the backup that this configuration was restored from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<u64>,
    /// The Unix time in milliseconds of that backup's newest value, until the first change after the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_ms: Option<u64>,
    /// The last revisions, each with the values that it replaced.
    history: VecDeque<(Revision, Diff)>,
    /// The partition map, if sessions are replicated. Its changes do not count in `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<CommittedMap>,
}

impl State {
    /// Checks a state that was read from a file or received from another node.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let valid = self.partitions.iter().try_for_each(|it| it.map.validate());
        valid.map_err(|error| error.to_string())
    }

    /// The cluster's feature level; the first one until there is a partition map.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        let map = self.partitions.as_ref();
        map.map_or(FeatureLevel::FIRST, |it| it.map.level())
    }

    /// Marks this state as restored from a backup of the lineage `origin`. Of two backups with one version, the one with the
    /// later `changed_ms` prevails.
    pub const fn set_restored(&mut self, origin: u64, changed_ms: u64) {
        self.origin = Some(origin);
        self.restored_ms = Some(changed_ms);
    }

    /// The lineage under which nodes store these values, in a group of `lineage`. Until the first change after a restore it is
    /// that of the backup, so that all restored nodes treat their values as versions of one configuration.
    #[must_use]
    pub fn scope(&self, lineage: u64) -> u64 {
        self.restored_ms.and(self.origin).unwrap_or(lineage)
    }

    /// The proposal that makes `values` the next version.
    #[must_use]
    pub fn propose(&self, revision: Revision, values: &Values) -> Proposal {
        // One pass over both ordered maps.
        let (mut diff, mut new) = (Diff::new(), values.iter().peekable());
        let set = |(key, entry): (&String, &Entry)| (key.clone(), Some(entry.clone()));
        for (key, old) in &self.values {
            diff.extend(core::iter::from_fn(|| new.next_if(|it| it.0 < key)).map(set));
            let entry = new.next_if(|it| it.0 == key).map(|it| it.1);
            if entry != Some(old) {
                diff.insert(key.clone(), entry.cloned());
            }
        }
        diff.extend(new.map(set));
        Proposal {
            revision: Revision {
                version: self.version + 1,
                ..revision
            },
            diff,
        }
    }

    /// Applies a proposal once, and returns its version; `None` if another has taken that version.
    pub fn apply(&mut self, Proposal { revision, diff }: Proposal) -> Option<u64> {
        let version = revision.version;
        if version != self.version + 1 {
            let is_repeated = self.history.iter().any(|(made, _)| *made == revision);
            return is_repeated.then_some(version);
        }
        self.version = version;
        self.restored_ms = None;
        self.since_ms.get_or_insert(revision.at_ms);
        self.history
            .push_back((revision, apply_diff(&mut self.values, diff)));
        let size = |(_, diff): &(Revision, Diff)| -> usize {
            let entries = diff.iter();
            entries
                .map(|(key, entry)| key.len() + entry.as_ref().map_or(0, |it| it.value.len()))
                .sum()
        };
        while self.history.len() > REVISIONS_MAX
            || self.history.len() > 1
                && self.history.iter().map(size).sum::<usize>() > HISTORY_BYTES_MAX
        {
            self.history.pop_front();
        }
        Some(version)
    }

    /// Replaces the configuration of version `base` with that of another group, and returns its version here.
    pub(crate) fn adopt(&mut self, base: u64, other: &Self) -> Option<u64> {
        if self.version != base {
            return None;
        }
        let partitions = self.partitions.take();
        *self = Self {
            partitions,
            ..other.clone()
        };
        // Versions never repeat within a group.
        let shift = (base + 1).saturating_sub(other.version);
        self.version += shift;
        for (revision, _) in &mut self.history {
            revision.version += shift;
            revision.restores = revision.restores.map(|it| it + shift);
        }
        Some(self.version)
    }

    /// The revisions that are remembered, the newest first, each with the keys that it changed.
    pub fn history(&self) -> impl Iterator<Item = (&Revision, impl Iterator<Item = &String>)> {
        let newest_first = self.history.iter().rev();
        newest_first.map(|(revision, diff)| (revision, diff.keys()))
    }

    /// For each revision of [`Self::history`], its keys with their values before and after it.
    pub fn differences(&self) -> impl Iterator<Item = Vec<(&str, [Option<&str>; 2])>> {
        let mut replaced = BTreeMap::new();
        self.history.iter().rev().map(move |(_, diff)| {
            let keys = diff.iter().map(|(key, before)| {
                let after = replaced.insert(key, before.as_ref());
                let entries = [
                    before.as_ref(),
                    after.unwrap_or_else(|| self.values.get(key)),
                ];
                (
                    key.as_str(),
                    entries.map(|entry| Some(entry?.value.as_str())),
                )
            });
            keys.collect()
        })
    }

    /// The values as they were at `version`.
    ///
    /// # Errors
    ///
    /// If `version` is not in the history. The message names the available range.
    pub fn values_at(&self, version: u64) -> Result<Values, String> {
        let (oldest, newest) = (self.version - self.history.len() as u64, self.version);
        if !(oldest..=newest).contains(&version) {
            return Err(format!(
                "version {version} is not in the history, which has {oldest} to {newest}"
            ));
        }
        let mut values = self.values.clone();
        let newest_first = self.history.iter().rev();
        for (_, diff) in newest_first.take_while(|(revision, _)| revision.version > version) {
            apply_diff(&mut values, diff.clone());
        }
        Ok(values)
    }
}

/// Applies `diff`, and returns the one that undoes it.
fn apply_diff(values: &mut Values, mut diff: Diff) -> Diff {
    for (key, entry) in &mut diff {
        *entry = match entry.take() {
            Some(entry) => values.insert(key.clone(), entry),
            None => values.remove(key),
        };
    }
    diff
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        let entry = |value: &str| Entry {
            value: value.to_owned(),
            by: String::new(),
            at: String::new(),
        };
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), entry(value)))
            .collect()
    }

    fn change(state: &mut State, pairs: &[(&str, &str)]) {
        let proposal = state.propose(Revision::default(), &values(pairs));
        assert!(state.apply(proposal).is_some());
    }

    #[test]
    fn of_two_proposals_for_one_version_the_first_wins_and_may_be_repeated() {
        let mut state = State::default();
        let [first, second] = [1, 2].map(|id| {
            let revision = Revision {
                id,
                ..Revision::default()
            };
            state.propose(revision, &values(&[("a", &id.to_string())]))
        });
        let results = [first.clone(), second, first].map(|proposal| state.apply(proposal));
        assert_eq!(results, [Some(1), None, Some(1)]);
        assert_eq!((state.version, state.values), (1, values(&[("a", "1")])));
    }

    #[test]
    fn former_versions_are_restored_from_the_history() {
        let versions: [&[_]; 4] = [&[], &[("a", "1")], &[("a", "2"), ("b", "1")], &[("b", "1")]];
        let mut state = State::default();
        for pairs in &versions[1..] {
            change(&mut state, pairs);
        }
        for (version, pairs) in (0..).zip(versions) {
            assert_eq!(state.values_at(version), Ok(values(pairs)));
        }
        assert!(state.values_at(4).is_err());
        let keys = state.history().map(|(_, keys)| keys.count());
        assert_eq!(keys.collect::<Vec<_>>(), [1, 2, 1]);
    }

    #[test]
    fn the_history_is_bounded_in_revisions_and_bytes() {
        let mut state = State::default();
        for number in 0..=REVISIONS_MAX {
            change(&mut state, &[("a", &number.to_string())]);
        }
        assert!(state.values_at(0).is_err() && state.values_at(1).is_ok());
        change(&mut state, &[("a", &"x".repeat(HISTORY_BYTES_MAX))]);
        change(&mut state, &[]);
        assert_eq!(state.history().count(), 1);
    }
}
