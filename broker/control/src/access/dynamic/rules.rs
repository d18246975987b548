//! Rules that come and go: in memory, where clients are judged, and in a map on the disk.
//!
//! There they stand under a letter for whose they are and his name, as the lines of a file with rules for all. Under the empty key
//! stands the format.

mod difference;

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Mutex, RwLock};

use broker_access::{DynamicAcl, DynamicAclError, DynamicRule, RuleList, RuleScope, parse_rules};
use tracing::warn;

use super::lww_map::{LwwMap, RemoteChanges};
use crate::sync::{locked, read_locked, write_locked};

pub use difference::RulesDifference;

/// Bytes of rules, indexes and filters that are kept in memory beside the rules themselves.
const CACHE_BYTES: usize = 1 << 20;

/// How rules are written down.
const FORMAT: &[u8] = b"2";

/// The same, before other nodes were told of them.
const FORMER_FORMAT: &[u8] = b"1";

/// What becomes of rules that somebody has already, when he gets others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExisting {
    /// They stay, and the others come behind them.
    Extend,
    /// They stay, and nobody gets others.
    Refuse,
    /// They go.
    Replace,
}

/// What becomes of rules.
#[derive(Clone, Debug)]
pub enum RulesChange {
    /// All of them go.
    Clear,
    /// Somebody's go.
    Remove(RuleScope, Box<str>),
    /// These get such rules; none: he has none any more.
    Set(Vec<RuleList>, OnExisting),
}

/// Rules that can't be; nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    /// See [`DynamicAclError`].
    #[error("{0}")]
    Full(#[from] DynamicAclError),
    /// They can't be kept.
    #[error("the rules can't be written to the disk: {0}")]
    Io(#[from] io::Error),
    /// See [`OnExisting::Refuse`].
    #[error("`{0}` already has rules")]
    Known(Box<str>),
}

/// Rules that come and go. By default there are none, and can be none.
#[derive(Debug, Default)]
pub struct RuleStore {
    map: Option<LwwMap>,
    /// Replaced whole, so that nobody who looks waits for the disk.
    held: RwLock<DynamicAcl>,
    /// Held while they change.
    changing: Mutex<()>,
}

impl RuleStore {
    /// Reads the map in a folder; there may be none.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let wrong = |why: &str| io::Error::other(format!("{}: {why}", folder.display()));
        let (mut lists, mut damaged) = (Vec::new(), None);
        let mut visit = |key: &[u8], text: &[u8]| {
            if let Some(list) = read(key, text) {
                lists.push(list);
                ControlFlow::Continue(())
            } else {
                damaged = Some(name_of(key));
                ControlFlow::Break(())
            }
        };
        let format = map.find(b"")?;
        if format.is_some_and(|format| ![FORMAT, FORMER_FORMAT].contains(&&format[..])) {
            return Err(wrong("has an unsupported format version"));
        }
        map.walk(b"", &mut visit)?;
        if let Some(name) = damaged {
            let problem = format!("the stored rules of `{name}` are damaged");
            return Err(wrong(&problem));
        }
        let held = DynamicAcl::default().changed(lists);
        let held = held.map_err(|error| wrong(&error.to_string()))?;
        Ok(Self {
            map: Some(map),
            held: RwLock::new(held),
            changing: Mutex::default(),
        })
    }

    /// The rules as they are now.
    #[must_use]
    pub fn dynamic_acl(&self) -> DynamicAcl {
        read_locked(&self.held).clone()
    }

    /// Clients or users by name with their rules, those behind `after`, `limit` at the most. May wait for the disk.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    pub fn list(
        &self,
        scope: RuleScope,
        after: Option<&str>,
        limit: usize,
    ) -> io::Result<Vec<(Box<str>, Vec<DynamicRule>)>> {
        let Some(map) = self.map.as_ref().filter(|_| limit > 0) else {
            return Ok(Vec::new());
        };
        let (mut lists, mut is_damaged) = (Vec::new(), false);
        let mut visit = |key: &[u8], text: &[u8]| {
            match read(key, text) {
                Some((of, name, rules)) if of == scope => lists.push((name, rules)),
                Some(_) => return ControlFlow::Break(()),
                None => is_damaged = true,
            }
            if lists.len() == limit || is_damaged {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let from = key(scope, after.unwrap_or_default());
        map.walk(&from, &mut visit)?;
        if is_damaged {
            return Err(io::Error::other("the stored rules are damaged"));
        }
        Ok(lists)
    }

    /// Makes a change; `None` if there was nothing to change. Waits for the disk.
    ///
    /// # Errors
    ///
    /// [`RulesError`].
    pub(crate) fn change(
        &self,
        change: RulesChange,
    ) -> Result<Option<RulesDifference>, RulesError> {
        let _changing = locked(&self.changing);
        let before = self.dynamic_acl();
        let Some(lists) = lists_after(&before, change)? else {
            return Ok(None);
        };
        let after = before.changed(lists.iter().cloned())?;
        let entries = written(&lists)?;
        let entries = entries.iter().map(|(key, text)| {
            let text = (!text.is_empty()).then_some(text.as_bytes());
            (&key[..], text)
        });
        self.map()?.change(entries, &mut head)?;
        *write_locked(&self.held) = after;
        Ok(Some(RulesDifference::of(&before, &lists)))
    }

    /// What a change would do now. Nothing changes.
    ///
    /// # Errors
    ///
    /// [`RulesError`], as if it were made.
    pub fn try_out(&self, change: RulesChange) -> Result<RulesDifference, RulesError> {
        let before = self.dynamic_acl();
        let lists = lists_after(&before, change)?.unwrap_or_default();
        before.changed(lists.iter().cloned())?;
        written(&lists)?;
        Ok(RulesDifference::of(&before, &lists))
    }

    /// Takes over what another node has told; whether any rules are others now. Those for which there is no room are left out.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<bool> {
        let map = self.map()?;
        let _changing = locked(&self.changing);
        remote.changes = map.newer(remote.changes)?;
        let mut lists = Vec::new();
        remote.changes.retain(|change| {
            let list = read(&change.key, change.text.as_deref().unwrap_or_default());
            if list.is_none() {
                leave_out(&change.key, "this version does not understand them");
            }
            let is_understood = list.is_some();
            lists.extend(list);
            is_understood
        });
        let before = self.dynamic_acl();
        let held = before.changed(lists.iter().cloned()).unwrap_or_else(|_| {
            let (mut held, mut lists) = (before, lists.into_iter());
            remote
                .changes
                .retain(|change| match held.changed(lists.next()) {
                    Ok(after) => {
                        held = after;
                        true
                    }
                    Err(error) => {
                        leave_out(&change.key, &error.to_string());
                        false
                    }
                });
            held
        });
        map.merge(&remote, &mut head)?;
        *write_locked(&self.held) = held;
        Ok(!remote.changes.is_empty())
    }

    /// What other nodes read.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for rules"))
    }
}

fn leave_out(key: &[u8], reason: &str) {
    let name = name_of(key);
    warn!(
        code = "rules_not_taken",
        name, reason, "Skipped ACL rules from another node"
    );
}

/// What those have after a change whom it is about; `None` if there is nothing to change.
fn lists_after(
    before: &DynamicAcl,
    change: RulesChange,
) -> Result<Option<Vec<RuleList>>, RulesError> {
    Ok(match change {
        RulesChange::Clear => {
            let names = before.names();
            let gone = names.map(|(scope, name)| (scope, name.into(), Vec::new()));
            Some(gone.collect())
        }
        RulesChange::Remove(scope, name) => {
            let is_there = !before.rules(scope, &name).is_empty();
            is_there.then(|| vec![(scope, name, Vec::new())])
        }
        RulesChange::Set(lists, known) => Some(merged(before, lists, known)?),
    })
}

/// What these have from now on. Who stands there twice has both.
fn merged(
    before: &DynamicAcl,
    lists: Vec<RuleList>,
    known: OnExisting,
) -> Result<Vec<RuleList>, RulesError> {
    let mut merged = BTreeMap::<(RuleScope, Box<str>), Vec<DynamicRule>>::new();
    for (scope, name, rules) in lists {
        let had = before.rules(scope, &name);
        if known == OnExisting::Refuse && !had.is_empty() {
            return Err(RulesError::Known(name));
        }
        let kept = if known == OnExisting::Extend {
            had
        } else {
            &[]
        };
        let list = merged.entry((scope, name));
        let list = list.or_insert_with(|| kept.to_vec());
        list.extend(rules);
    }
    let merged = merged.into_iter();
    Ok(merged
        .map(|((scope, name), rules)| (scope, name, rules))
        .collect())
}

/// The same as keys and texts; no text: there are no rules.
fn written(lists: &[RuleList]) -> io::Result<Vec<(Vec<u8>, String)>> {
    let entries = lists.iter().map(|(scope, name, rules)| {
        let lines = rules
            .iter()
            .map(|rule| rule.line(RuleScope::All, "") + "\n");
        (key(*scope, name), lines.collect::<String>())
    });
    let entries: Vec<_> = entries.collect();
    // What could not be read again would keep the broker from its next start.
    let is_lost =
        |(key, text): &&(Vec<u8>, String)| !text.is_empty() && read(key, text.as_bytes()).is_none();
    match entries.iter().find(is_lost) {
        None => Ok(entries),
        Some((key, _)) => {
            let problem = format!("a rule of `{}` can't be serialized", name_of(key));
            Err(io::Error::other(problem))
        }
    }
}

/// In the order in which they are asked.
const LETTERS: [(u8, RuleScope); 3] = [
    (b'c', RuleScope::Client),
    (b'u', RuleScope::User),
    (b'x', RuleScope::All),
];

fn key(scope: RuleScope, name: &str) -> Vec<u8> {
    let letter = LETTERS.iter().find(|(_, known)| *known == scope);
    let letter = letter.map(|(letter, _)| *letter);
    letter.into_iter().chain(name.bytes()).collect()
}

/// The name behind the letter, for people.
fn name_of(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned()
}

/// Rules as they are written down.
fn read(key: &[u8], text: &[u8]) -> Option<RuleList> {
    let (letter, name) = key.split_first()?;
    let (_, scope) = LETTERS.iter().find(|(known, _)| known == letter)?;
    let lines = parse_rules(core::str::from_utf8(text).ok()?).ok()?;
    let rules = lines.iter().map(|line| {
        let (_, _, mut rules) = DynamicRule::of(line).ok()?.pop()?;
        rules.pop().filter(|_| rules.is_empty())
    });
    let rules = rules.collect::<Option<Vec<_>>>()?;
    let name = core::str::from_utf8(name).ok()?;
    Some((*scope, name.into(), rules))
}

/// What stands beside them, however many there are.
fn head(_more: isize) -> Vec<u8> {
    FORMAT.to_vec()
}

#[cfg(test)]
mod tests;
