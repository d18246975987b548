//! The built-in ACL rules, looked up on disk so that memory does not limit their number.

mod difference;
mod interner;
mod record;
mod write;

use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, RwLock};

use broker_access::{ClientRules, DynamicAcl, ParsedRules, RuleList, RuleScope};
use shard_engine::{LoadedRules, RuleChanges as _, StoredRules};

use self::interner::Interner;
use self::record::{LIST_RULES_MAX, damaged, key, split_key};
use super::changed_names::{Affected, ChangedNames};
use super::lww_map::LwwMap;
use crate::sync::read_locked;

pub use difference::RulesDifference;
pub use record::RuleTexts;

/// Size of the table's cache for rules, indexes and filters.
const CACHE_BYTES: usize = 16 << 20;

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
    /// Remove all rules, in batches.
    Clear,
    /// Remove the rules of one subject.
    Remove(RuleScope, Box<str>),
    /// Set the rules of these subjects atomically. Replacing with an empty list removes them.
    Set(Vec<RuleList>, OnExisting),
    /// Like [`Self::Set`], for any number of subjects. All are validated first, and then written in batches.
    Import(RuleTexts, OnExisting),
}

/// Why a change to the rules failed. Except for [`Self::Incomplete`], the rules are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum RulesError {
    /// The named list would be too long.
    #[error("{0} would have more than {LIST_RULES_MAX} rules")]
    ListFull(String),
    /// The rules can't be stored.
    #[error("the rules can't be written to the disk: {0}")]
    Io(#[from] io::Error),
    /// See [`OnExisting::Refuse`].
    #[error("`{0}` already has rules")]
    Exists(Box<str>),
    /// The shards have not caught up with earlier changes.
    #[error("a shard is still applying earlier changes of the rules; try again")]
    Busy,
    /// A batch has failed after others were written.
    #[error("only the rules of the first {0} clients and users, in name order, were changed: {1}")]
    Incomplete(usize, Box<Self>),
}

/// The ACL rules that operators manage at run time. Methods that can fail block on disk I/O. The default is empty and
/// refuses changes.
#[derive(Debug, Default)]
pub struct RuleStore {
    map: Option<LwwMap>,
    interner: Interner,
    /// The latest durable version.
    acl: RwLock<DynamicAcl>,
    /// Like `acl`, but replaced before the write, so that it knows every change that a read can see.
    staged: RwLock<DynamicAcl>,
    /// Serializes changes.
    writer: Mutex<()>,
    /// The version that all sessions of all shards have.
    applied: Mutex<u32>,
    applied_changed: Condvar,
    /// Changed and taken under the lock of `acl`.
    changed: ChangedNames,
}

impl RuleStore {
    /// Opens the store in `folder`, creating it if necessary.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let invalid = |why: &str| io::Error::other(format!("{}: {why}", folder.display()));
        let format = map.find(b"")?;
        if format.is_some_and(|format| ![FORMAT, LEGACY_FORMAT].contains(&&format[..])) {
            return Err(invalid("has an unsupported format version"));
        }
        let store = Self {
            map: Some(map),
            ..Self::default()
        };
        let mut counts = [0; 3];
        let counted = store.walk(b"", |key, text| {
            counts[split_key(key)?.0 as usize] += usize::from(!text.is_empty());
            Ok(true)
        });
        let for_all = counted.and_then(|()| store.find(RuleScope::All, ""));
        let for_all = for_all.map_err(|error| invalid(&error.to_string()))?;
        let acl = DynamicAcl::new(for_all, counts[0], counts[1]);
        Ok(Self {
            staged: RwLock::new(acl.clone()),
            acl: RwLock::new(acl),
            ..store
        })
    }

    /// A snapshot of the rules for all clients and of the recent changes.
    #[must_use]
    pub fn dynamic_acl(&self) -> DynamicAcl {
        read_locked(&self.acl).clone()
    }

    /// Like [`Self::dynamic_acl`], with all clients that are affected since the snapshot of the last call.
    ///
    /// A client that is named only later would count as checked against this version, and keep its subscriptions.
    pub(super) fn take_changes(&self) -> (DynamicAcl, Affected) {
        let acl = read_locked(&self.acl);
        (acl.clone(), self.changed.take())
    }

    /// The rules of one subject, which may be none.
    ///
    /// # Errors
    ///
    /// Fails if they are unreadable.
    pub fn find(&self, scope: RuleScope, name: &str) -> io::Result<Arc<ParsedRules>> {
        let key = key(scope, name);
        self.parse(&key, &self.text(&key)?)
    }

    /// Reads a client's copy of its rules. It is of a version that every shard has, so it is never ahead of a shard's policy.
    ///
    /// # Errors
    ///
    /// Fails if they are unreadable.
    pub fn load(&self, client: &str, username: Option<&str>) -> io::Result<LoadedRules> {
        let read = |scope, name| -> io::Result<_> {
            let key = key(scope, name);
            let found = self.interner.parse(&self.text(&key)?);
            let rules = read_locked(&self.staged).oldest_rules(scope, name, found);
            Ok(Some(rules.ok_or_else(|| damaged(&key))?).filter(|it| !it.is_empty()))
        };
        loop {
            let version = read_locked(&self.staged).oldest_version();
            let client = read(RuleScope::Client, client)?;
            let user = username.map_or(Ok(None), |name| read(RuleScope::User, name))?;
            if version == read_locked(&self.staged).oldest_version() {
                let has_rules = client.is_some() || user.is_some();
                let rules =
                    has_rules.then(|| Arc::new(ClientRules { client, user }) as StoredRules);
                return Ok(LoadedRules { version, rules });
            }
        }
    }

    /// Lists up to `limit` clients or users that have rules and whose name contains `part`, in name order after `after`.
    ///
    /// # Errors
    ///
    /// Fails if the table is unreadable.
    pub fn names(
        &self,
        scope: RuleScope,
        part: &str,
        after: Option<&str>,
        limit: usize,
    ) -> io::Result<Vec<Box<str>>> {
        let mut names = Vec::new();
        self.walk(&key(scope, after.unwrap_or_default()), |key, _| {
            let (found, name) = split_key(key)?;
            if found == scope && names.len() < limit && name.contains(part) {
                names.push(name.into());
            }
            Ok(found == scope && names.len() < limit)
        })?;
        Ok(names)
    }

    /// Visits all lists of a consistent snapshot, by scope and name.
    ///
    /// # Errors
    ///
    /// Stops if a list is unreadable, or if `visit` fails.
    pub fn for_each(
        &self,
        mut visit: impl FnMut(RuleScope, &str, &ParsedRules) -> io::Result<()>,
    ) -> io::Result<()> {
        self.walk(b"", |key, text| {
            let (scope, name) = split_key(key)?;
            visit(scope, name, &*self.parse(key, text)?).map(|()| true)
        })
    }

    /// The replicated map.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for rules"))
    }

    /// Visits the records after the key `after` while `visit` returns true.
    fn walk(
        &self,
        after: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<bool>,
    ) -> io::Result<()> {
        let mut result = Ok(true);
        if let Some(map) = &self.map {
            map.walk(after, &mut |key, text| {
                result = visit(key, text);
                match result {
                    Ok(true) => ControlFlow::Continue(()),
                    Ok(false) | Err(_) => ControlFlow::Break(()),
                }
            })?;
        }
        result.map(drop)
    }

    fn text(&self, key: &[u8]) -> io::Result<Vec<u8>> {
        let text = self.map.as_ref().map_or(Ok(None), |map| map.find(key))?;
        Ok(text.unwrap_or_default())
    }

    fn parse(&self, key: &[u8], text: &[u8]) -> io::Result<Arc<ParsedRules>> {
        self.interner.parse(text).ok_or_else(|| damaged(key))
    }
}

#[cfg(test)]
mod tests;
