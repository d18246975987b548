//! The built-in ACL rules, held in memory for authorization and persisted in a replicated map.
//!
//! A key is a letter for the scope, followed by the client ID or user name. Its value is the rules as lines of an ACL file,
//! with the subject `all`. The empty key holds the format version.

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

/// Size of the table's cache, which comes on top of the in-memory rules.
const CACHE_BYTES: usize = 1 << 20;

/// The version of the storage format.
const FORMAT: &[u8] = b"2";

/// The version without replication metadata, which can also be read.
const LEGACY_FORMAT: &[u8] = b"1";

/// What to do when rules are set for a client or user that already has some.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnExisting {
    /// Append the new rules.
    Extend,
    /// Refuse the whole change.
    Refuse,
    /// Replace the existing rules.
    Replace,
}

/// A change to the built-in ACL rules.
#[derive(Clone, Debug)]
pub enum RulesChange {
    /// Remove all rules.
    Clear,
    /// Remove the rules of one subject.
    Remove(RuleScope, Box<str>),
    /// Set the rules of these subjects. Replacing with an empty list removes them.
    Set(Vec<RuleList>, OnExisting),
}

/// Why a change to the rules failed. The rules are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    /// See [`DynamicAclError`].
    #[error("{0}")]
    Full(#[from] DynamicAclError),
    /// The rules can't be stored.
    #[error("the rules can't be written to the disk: {0}")]
    Io(#[from] io::Error),
    /// See [`OnExisting::Refuse`].
    #[error("`{0}` already has rules")]
    Exists(Box<str>),
}

/// The ACL rules that operators manage at run time. The default is empty and refuses changes.
#[derive(Debug, Default)]
pub struct RuleStore {
    map: Option<LwwMap>,
    /// Replaced as a whole, so that readers never wait for the disk.
    acl: RwLock<DynamicAcl>,
    /// Serializes changes.
    write_lock: Mutex<()>,
}

impl RuleStore {
    /// Opens the store in `folder`, creating it if necessary.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let invalid = |why: &str| io::Error::other(format!("{}: {why}", folder.display()));
        let (mut lists, mut damaged) = (Vec::new(), None);
        let mut visit = |key: &[u8], text: &[u8]| {
            if let Some(list) = decode(key, text) {
                lists.push(list);
                ControlFlow::Continue(())
            } else {
                damaged = Some(name_of(key));
                ControlFlow::Break(())
            }
        };
        let format = map.find(b"")?;
        if format.is_some_and(|format| ![FORMAT, LEGACY_FORMAT].contains(&&format[..])) {
            return Err(invalid("has an unsupported format version"));
        }
        map.walk(b"", &mut visit)?;
        if let Some(name) = damaged {
            let problem = format!("the stored rules of `{name}` are damaged");
            return Err(invalid(&problem));
        }
        let acl = DynamicAcl::default().changed(lists);
        let acl = acl.map_err(|error| invalid(&error.to_string()))?;
        Ok(Self {
            map: Some(map),
            acl: RwLock::new(acl),
            write_lock: Mutex::default(),
        })
    }

    /// A snapshot of the current rules.
    #[must_use]
    pub fn dynamic_acl(&self) -> DynamicAcl {
        read_locked(&self.acl).clone()
    }

    /// Lists up to `limit` clients or users with their rules, in name order after `after`. May block on disk I/O.
    ///
    /// # Errors
    ///
    /// Fails if the stored rules are unreadable.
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
            match decode(key, text) {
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

    /// Applies a change; `None` if there was nothing to change. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// [`RulesError`].
    pub(crate) fn change(
        &self,
        change: RulesChange,
    ) -> Result<Option<RulesDifference>, RulesError> {
        let _guard = locked(&self.write_lock);
        let before = self.dynamic_acl();
        let Some(lists) = lists_after(&before, change)? else {
            return Ok(None);
        };
        let after = before.changed(lists.iter().cloned())?;
        let entries = encode(&lists)?;
        let entries = entries.iter().map(|(key, text)| {
            let text = (!text.is_empty()).then_some(text.as_bytes());
            (&key[..], text)
        });
        self.map()?.change(entries, &mut header)?;
        *write_locked(&self.acl) = after;
        Ok(Some(RulesDifference::of(&before, &lists)))
    }

    /// Computes the effect of a change without applying it.
    ///
    /// # Errors
    ///
    /// The [`RulesError`] that applying it would cause.
    pub fn dry_run(&self, change: RulesChange) -> Result<RulesDifference, RulesError> {
        let before = self.dynamic_acl();
        let lists = lists_after(&before, change)?.unwrap_or_default();
        before.changed(lists.iter().cloned())?;
        encode(&lists)?;
        Ok(RulesDifference::of(&before, &lists))
    }

    /// The rules that a change would lead to.
    ///
    /// # Errors
    ///
    /// The [`RulesError`] that applying it would cause.
    pub fn preview(&self, change: RulesChange) -> Result<DynamicAcl, RulesError> {
        let before = self.dynamic_acl();
        let lists = lists_after(&before, change)?.unwrap_or_default();
        Ok(before.changed(lists)?)
    }

    /// Merges another node's changes, skipping those that exceed a limit. Returns whether any was applied.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<bool> {
        let map = self.map()?;
        let _guard = locked(&self.write_lock);
        remote.changes = map.newer(remote.changes)?;
        let mut lists = Vec::new();
        remote.changes.retain(|change| {
            let list = decode(&change.key, change.text.as_deref().unwrap_or_default());
            if list.is_none() {
                log_skipped(&change.key, "this version does not understand them");
            }
            let is_understood = list.is_some();
            lists.extend(list);
            is_understood
        });
        let before = self.dynamic_acl();
        let acl = before.changed(lists.iter().cloned()).unwrap_or_else(|_| {
            let (mut acl, mut lists) = (before, lists.into_iter());
            remote
                .changes
                .retain(|change| match acl.changed(lists.next()) {
                    Ok(after) => {
                        acl = after;
                        true
                    }
                    Err(error) => {
                        log_skipped(&change.key, &error.to_string());
                        false
                    }
                });
            acl
        });
        map.merge(&remote, &mut header)?;
        *write_locked(&self.acl) = acl;
        Ok(!remote.changes.is_empty())
    }

    /// The replicated map.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for rules"))
    }
}

fn log_skipped(key: &[u8], reason: &str) {
    let name = name_of(key);
    warn!(
        code = "rules_not_taken",
        name, reason, "Skipped ACL rules from another node"
    );
}

/// The new rule lists of the subjects that `change` affects; `None` if there is nothing to change.
fn lists_after(
    before: &DynamicAcl,
    change: RulesChange,
) -> Result<Option<Vec<RuleList>>, RulesError> {
    Ok(match change {
        RulesChange::Clear => {
            let names = before.names();
            let emptied = names.map(|(scope, name)| (scope, name.into(), Vec::new()));
            Some(emptied.collect())
        }
        RulesChange::Remove(scope, name) => {
            let exists = !before.rules(scope, &name).is_empty();
            exists.then(|| vec![(scope, name, Vec::new())])
        }
        RulesChange::Set(lists, on_existing) => Some(merged(before, lists, on_existing)?),
    })
}

/// Combines `lists` with the existing rules. Several lists for one subject are concatenated.
fn merged(
    before: &DynamicAcl,
    lists: Vec<RuleList>,
    on_existing: OnExisting,
) -> Result<Vec<RuleList>, RulesError> {
    let mut merged = BTreeMap::<(RuleScope, Box<str>), Vec<DynamicRule>>::new();
    for (scope, name, rules) in lists {
        let existing = before.rules(scope, &name);
        if on_existing == OnExisting::Refuse && !existing.is_empty() {
            return Err(RulesError::Exists(name));
        }
        let kept = if on_existing == OnExisting::Extend {
            existing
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

/// Encodes rule lists as storage keys and values. An empty value means no rules.
fn encode(lists: &[RuleList]) -> io::Result<Vec<(Vec<u8>, String)>> {
    let entries = lists.iter().map(|(scope, name, rules)| {
        let lines = rules
            .iter()
            .map(|rule| rule.line(RuleScope::All, "") + "\n");
        (key(*scope, name), lines.collect::<String>())
    });
    let entries: Vec<_> = entries.collect();
    // A stored rule that does not parse would prevent the next start.
    let is_unparsable = |(key, text): &&(Vec<u8>, String)| {
        !text.is_empty() && decode(key, text.as_bytes()).is_none()
    };
    match entries.iter().find(is_unparsable) {
        None => Ok(entries),
        Some((key, _)) => {
            let problem = format!("a rule of `{}` can't be serialized", name_of(key));
            Err(io::Error::other(problem))
        }
    }
}

/// The key prefix of each scope, in evaluation order.
const SCOPE_PREFIXES: [(u8, RuleScope); 3] = [
    (b'c', RuleScope::Client),
    (b'u', RuleScope::User),
    (b'x', RuleScope::All),
];

fn key(scope: RuleScope, name: &str) -> Vec<u8> {
    let prefix = SCOPE_PREFIXES
        .iter()
        .find(|(_, candidate)| *candidate == scope);
    let prefix = prefix.map(|(prefix, _)| *prefix);
    prefix.into_iter().chain(name.bytes()).collect()
}

/// The client ID or user name in a key, for messages.
fn name_of(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned()
}

/// Decodes a stored rule list.
fn decode(key: &[u8], text: &[u8]) -> Option<RuleList> {
    let (prefix, name) = key.split_first()?;
    let (_, scope) = SCOPE_PREFIXES
        .iter()
        .find(|(candidate, _)| candidate == prefix)?;
    let lines = parse_rules(core::str::from_utf8(text).ok()?).ok()?;
    let rules = lines.iter().map(|line| {
        let (_, _, mut rules) = DynamicRule::of(line).ok()?.pop()?;
        rules.pop().filter(|_| rules.is_empty())
    });
    let rules = rules.collect::<Option<Vec<_>>>()?;
    let name = core::str::from_utf8(name).ok()?;
    Some((*scope, name.into(), rules))
}

/// The map's header, which holds only the format version.
fn header(_delta: isize) -> Vec<u8> {
    FORMAT.to_vec()
}

#[cfg(test)]
mod tests;
