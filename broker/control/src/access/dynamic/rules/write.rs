//! Changing the built-in ACL rules. Each write becomes a new version, which stays in memory until all sessions have it.

use core::time::Duration;
use std::io;
use std::sync::PoisonError;

use broker_access::{DynamicAcl, ListChange, RuleList, RuleScope};
use shard_engine::RuleChanges as _;
use tracing::warn;

use super::record::{Record, concatenate, damaged, key, name_of, split_key};
use super::{FORMAT, OnExisting, RuleStore, RuleTexts, RulesChange, RulesDifference, RulesError};
use crate::access::dynamic::lww_map::RemoteChanges;
use crate::sync::{locked, write_locked};

/// The weight of the changes at which a batch ends.
const BATCH_WEIGHT: usize = 20_000;

/// The weight of the recent changes that are kept for cached decisions. Full: those that all shards have applied are dropped.
const HISTORY_WEIGHT_MAX: usize = 10_000;

/// The weight of the changes that some shard has yet to apply. Full: the next change waits.
const UNAPPLIED_WEIGHT_MAX: usize = 100_000;

/// A change fails if it has waited this long without progress of the slowest shard.
const APPLY_TIMEOUT: Duration = Duration::from_mins(1);

/// Changes that are written atomically.
#[derive(Default)]
struct Batch {
    records: Vec<Record>,
    changes: Vec<ListChange>,
}

/// What the batches of one change have done so far.
#[derive(Default)]
struct Written {
    lists: usize,
    difference: RulesDifference,
}

impl RuleStore {
    /// Applies a change; `None` if there was nothing to change. Calls `install` after each write, which must send the new
    /// version to the shards.
    pub(crate) fn change(
        &self,
        change: RulesChange,
        install: &dyn Fn(),
    ) -> Result<Option<RulesDifference>, RulesError> {
        let mut written = Written::default();
        let mut write = |mut records: &[Record], on_existing, weight_max| {
            while !records.is_empty() {
                let changes = self.write_batch(&mut records, on_existing, weight_max)?;
                written.lists += changes.len();
                written.difference.count(&changes);
                install();
            }
            Ok(())
        };
        let result = match change {
            RulesChange::Clear => {
                self.delete_all(|it| write(it, OnExisting::Replace, BATCH_WEIGHT))
            }
            RulesChange::Remove(scope, name) => {
                let key = key(scope, &name);
                if self.text(&key)?.is_empty() {
                    return Ok(None);
                }
                write(&[(key, Box::default())], OnExisting::Replace, usize::MAX)
            }
            RulesChange::Set(lists, on_existing) => write(&encode(lists)?, on_existing, usize::MAX),
            RulesChange::Import(texts, on_existing) => {
                let records = texts.into_records()?;
                self.validate(&records, on_existing)?;
                write(&records, on_existing, BATCH_WEIGHT)
            }
        };
        match result {
            Ok(()) => Ok(Some(written.difference)),
            Err(error) if written.lists == 0 => Err(error),
            Err(error) => Err(RulesError::Incomplete(written.lists, Box::new(error))),
        }
    }

    /// Computes the effect of an import without applying it.
    ///
    /// # Errors
    ///
    /// The [`RulesError`] that applying it would cause.
    pub fn dry_run(
        &self,
        texts: RuleTexts,
        on_existing: OnExisting,
    ) -> Result<RulesDifference, RulesError> {
        self.validate(&texts.into_records()?, on_existing)
    }

    /// The version that replacing these lists would lead to.
    ///
    /// # Errors
    ///
    /// If a list is too long or the table is unreadable.
    pub fn preview(&self, lists: Vec<RuleList>) -> Result<DynamicAcl, RulesError> {
        let _writer = locked(&self.writer);
        let batch = self.plan(&mut &encode(lists)?[..], OnExisting::Replace, usize::MAX)?;
        Ok(self.dynamic_acl().changed(&batch.changes))
    }

    /// Merges another node's changes, and returns whether any was applied.
    pub(in crate::access::dynamic) fn merge(&self, mut remote: RemoteChanges) -> io::Result<bool> {
        let map = self.map()?;
        let _writer = locked(&self.writer);
        let mut changes = Vec::new();
        for change in map.newer(core::mem::take(&mut remote.changes))? {
            let after = change.text.as_deref().unwrap_or_default();
            if let Some(parsed) = self.list_change(&change.key, &self.text(&change.key)?, after) {
                changes.push(parsed);
                remote.changes.push(change);
            } else {
                let (name, reason) = (
                    name_of(&change.key),
                    "this version does not understand them",
                );
                warn!(
                    code = "rules_not_taken",
                    name, reason, "Skipped ACL rules from another node"
                );
            }
        }
        let write = || map.merge(&remote, &mut header);
        if changes.is_empty() {
            return write().map(|()| false);
        }
        self.commit(&changes, write).map_err(io::Error::other)?;
        Ok(true)
    }

    /// Records that all sessions of all shards have `version`.
    pub(crate) fn set_applied(&self, version: u32) {
        *locked(&self.applied) = version;
        self.applied_changed.notify_all();
    }

    fn validate(
        &self,
        mut records: &[Record],
        on_existing: OnExisting,
    ) -> Result<RulesDifference, RulesError> {
        let mut difference = RulesDifference::default();
        while !records.is_empty() {
            let batch = self.plan(&mut records, on_existing, BATCH_WEIGHT)?;
            difference.count(&batch.changes);
        }
        Ok(difference)
    }

    /// Passes an empty record for each stored list to `write`.
    fn delete_all(
        &self,
        mut write: impl FnMut(&[Record]) -> Result<(), RulesError>,
    ) -> Result<(), RulesError> {
        let mut after = Box::<[u8]>::default();
        loop {
            let mut records = Vec::<Record>::new();
            self.walk(&after, |key, _| {
                records.push((key.into(), Box::default()));
                Ok(records.len() < BATCH_WEIGHT)
            })?;
            write(&records)?;
            match records.pop() {
                Some((last, _)) => after = last,
                None => return Ok(()),
            }
        }
    }

    /// Takes a batch off the front of `records`, and writes it. Other changes can be made between two batches.
    fn write_batch(
        &self,
        records: &mut &[Record],
        on_existing: OnExisting,
        weight_max: usize,
    ) -> Result<Vec<ListChange>, RulesError> {
        let map = self.map()?;
        let _writer = locked(&self.writer);
        let Batch { records, changes } = self.plan(records, on_existing, weight_max)?;
        let entries = records.iter().map(|(key, text)| {
            let text = (!text.is_empty()).then_some(text.as_bytes());
            (&key[..], text)
        });
        self.commit(&changes, || map.change(entries, &mut header))?;
        Ok(changes)
    }

    /// Takes a batch off the front of `records`, and combines it with the stored rules.
    fn plan(
        &self,
        records: &mut &[Record],
        on_existing: OnExisting,
        weight_max: usize,
    ) -> Result<Batch, RulesError> {
        let (mut batch, mut weight) = (Batch::default(), 0);
        while weight < weight_max
            && let Some((key, text)) = records.split_off_first()
        {
            let before = self.text(key)?;
            let kept = match on_existing {
                OnExisting::Extend => str::from_utf8(&before).map_err(|_| damaged(key))?,
                OnExisting::Refuse if !before.is_empty() => {
                    return Err(RulesError::Exists(name_of(key).into()));
                }
                OnExisting::Refuse | OnExisting::Replace => "",
            };
            let text = concatenate(key, kept, text)?;
            // A stored rule that does not parse would lock its clients out.
            let change = self
                .list_change(key, &before, text.as_bytes())
                .ok_or_else(|| {
                    io::Error::other(format!("a rule of `{}` can't be serialized", name_of(key)))
                })?;
            weight += change.weight();
            batch.changes.push(change);
            batch.records.push((key.clone(), text));
        }
        Ok(batch)
    }

    /// `None` if the key or the new value is invalid.
    fn list_change(&self, key: &[u8], before: &[u8], after: &[u8]) -> Option<ListChange> {
        let (scope, name) = split_key(key).ok()?;
        Some(ListChange {
            scope,
            name: name.into(),
            before: self.interner.parse(before),
            after: self.interner.parse(after)?,
        })
    }

    /// Makes `changes`, which `write` stores, the next version. The caller holds the writer's lock.
    fn commit(
        &self,
        changes: &[ListChange],
        write: impl FnOnce() -> io::Result<()>,
    ) -> Result<(), RulesError> {
        let next = self.make_room()?.changed(changes);
        *write_locked(&self.staged) = next.clone();
        write()?;
        let mut acl = write_locked(&self.acl);
        for change in changes {
            match change.scope {
                RuleScope::Client => self.changed.add_client(&change.name),
                RuleScope::User => self.changed.add_user(&change.name),
                RuleScope::All => self.changed.add_all(),
            }
        }
        // Freed after the lock is released.
        let _former = core::mem::replace(&mut *acl, next);
        drop(acl);
        Ok(())
    }

    /// Returns the current version once it holds few enough changes.
    fn make_room(&self) -> Result<DynamicAcl, RulesError> {
        let mut acl = self.dynamic_acl();
        while acl.weight() > HISTORY_WEIGHT_MAX {
            let applied = *locked(&self.applied);
            acl = acl.trimmed(applied);
            if acl.weight() <= UNAPPLIED_WEIGHT_MAX {
                break;
            }
            let is_unchanged = |applied: &mut u32| *applied <= acl.oldest_version();
            let waited = self.applied_changed.wait_timeout_while(
                locked(&self.applied),
                APPLY_TIMEOUT,
                is_unchanged,
            );
            if waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
                return Err(RulesError::Busy);
            }
        }
        Ok(acl)
    }
}

fn encode(lists: Vec<RuleList>) -> Result<Vec<Record>, RulesError> {
    let mut texts = RuleTexts::default();
    for (scope, name, rules) in lists {
        texts.push(scope, &name, &rules)?;
    }
    texts.into_records()
}

/// The map's header, which holds only the format version.
fn header(_delta: isize) -> Vec<u8> {
    FORMAT.to_vec()
}
