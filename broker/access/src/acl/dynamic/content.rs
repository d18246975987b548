//! A copy-on-write map from scope and name to rule list.

use std::sync::Arc;

use shard_engine::{AclAction, Principal};
use wire_message::{Seed, Table};

use super::{DynamicRule, RuleScope};

/// Number of partitions. An update copies the partition list and one partition: about 650 pointers
/// for 100,000 names.
const PARTITIONS: usize = 256;

/// All rules of a dynamic ACL.
#[derive(Clone, Debug)]
pub(super) struct Content {
    /// Partitioned by the hash of scope and name.
    pub(super) partitions: Vec<Arc<Table<Arc<List>>>>,
    /// Number of lists per scope.
    lists: [usize; 3],
    /// Total [`weight`] of all lists.
    rules: usize,
}

/// A non-empty rule list.
#[derive(Debug)]
pub(super) struct List {
    scope: RuleScope,
    name: Box<str>,
    rules: Box<[DynamicRule]>,
}

impl Default for Content {
    fn default() -> Self {
        Self {
            partitions: core::iter::repeat_n(Arc::default(), PARTITIONS).collect(),
            lists: [0; 3],
            rules: 0,
        }
    }
}

impl Content {
    /// Replaces a list. Returns the memory that only the previous version still holds, in typical
    /// rules.
    pub(super) fn replace(
        &mut self,
        scope: RuleScope,
        name: Box<str>,
        rules: Vec<DynamicRule>,
    ) -> usize {
        let hash = hash(scope, &name);
        let partition = &mut self.partitions[partition_index(hash)];
        // A table entry takes about 25 bytes, an eighth of a rule.
        let copied = match Arc::get_mut(partition) {
            Some(_unshared) => 0,
            None => partition.len() / 8,
        };
        let partition = Arc::make_mut(partition);
        let before = match partition.find_entry(hash, |list| list.has_key(scope, &name)) {
            Ok(entry) => weight(&entry.remove().0.rules),
            Err(_) => 0,
        };
        self.rules = self.rules - before + weight(&rules);
        let lists = &mut self.lists[scope as usize];
        *lists = *lists - usize::from(before > 0) + usize::from(!rules.is_empty());
        if !rules.is_empty() {
            let rules = rules.into();
            let list = Arc::new(List { scope, name, rules });
            partition.insert_unique(hash, list, |list| self::hash(list.scope, &list.name));
        }
        before + copied
    }

    pub(super) fn decide(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<(RuleScope, &DynamicRule)> {
        self.first(principal, |rule| rule.matches(principal, action))
    }

    /// The first of a client's rules for which `is_match` holds.
    pub(super) fn first(
        &self,
        principal: &Principal<'_>,
        is_match: impl Fn(&DynamicRule) -> bool,
    ) -> Option<(RuleScope, &DynamicRule)> {
        let names = [
            (RuleScope::Client, Some(principal.client)),
            // An unverified user name must not select a user's rules.
            (
                RuleScope::User,
                principal.username.filter(|_| principal.is_user),
            ),
            (RuleScope::All, Some("")),
        ];
        names.into_iter().find_map(|(scope, name)| {
            let mut rules = self.find(scope, name?)?.iter();
            let rule = rules.find(|rule| is_match(rule))?;
            Some((scope, rule))
        })
    }

    pub(super) fn find(&self, scope: RuleScope, name: &str) -> Option<&[DynamicRule]> {
        if self.count(scope) == 0 {
            return None;
        }
        let hash = hash(scope, name);
        let list =
            self.partitions[partition_index(hash)].find(hash, |list| list.has_key(scope, name))?;
        Some(&list.rules)
    }

    pub(super) const fn count(&self, scope: RuleScope) -> usize {
        self.lists[scope as usize]
    }

    /// Total [`weight`] of all lists.
    pub(super) const fn rules(&self) -> usize {
        self.rules
    }

    pub(super) fn names(&self) -> impl Iterator<Item = (RuleScope, &str)> {
        let lists = self
            .partitions
            .iter()
            .flat_map(|partition| partition.iter());
        lists.map(|list| (list.scope, &*list.name))
    }
}

impl List {
    fn has_key(&self, scope: RuleScope, name: &str) -> bool {
        self.scope == scope && *self.name == *name
    }
}

/// The memory that `rules` take, in typical rules.
fn weight(rules: &[DynamicRule]) -> usize {
    rules.iter().map(DynamicRule::weight).sum()
}

/// A fixed seed is safe: only the operator inserts names, so clients cannot flood a bucket.
fn hash(scope: RuleScope, name: &str) -> u64 {
    Seed(scope as u64).hash(name.as_bytes())
}

/// Uses the middle bits, because the hash table uses the lowest and highest.
const fn partition_index(hash: u64) -> usize {
    (hash >> 40) as usize % PARTITIONS
}
