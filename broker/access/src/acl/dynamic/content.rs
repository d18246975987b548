//! Lists of rules by name, of which a copy shares what is not changed.

use std::sync::Arc;

use shard_engine::{AclAction, Principal};
use wire_message::{Seed, Table};

use super::{DynamicRule, RuleScope};

/// A change copies the list of these, and what stands in one of them: a hundred thousand names cost some 650 steps.
const PARTS: usize = 256;

/// All rules of a dynamic ACL.
#[derive(Clone, Debug)]
pub(super) struct Content {
    /// By the hash of whose they are.
    pub(super) parts: Vec<Arc<Table<Arc<List>>>>,
    /// How many lists there are of each kind.
    lists: [usize; 3],
    /// See [`weight`].
    rules: usize,
}

/// Somebody's rules, one at the least.
#[derive(Debug)]
pub(super) struct List {
    scope: RuleScope,
    name: Box<str>,
    rules: Box<[DynamicRule]>,
}

impl Default for Content {
    fn default() -> Self {
        Self {
            parts: core::iter::repeat_n(Arc::default(), PARTS).collect(),
            lists: [0; 3],
            rules: 0,
        }
    }
}

impl Content {
    /// Gives somebody these rules, and says what the content before it has for itself then, in rules.
    pub(super) fn replace(
        &mut self,
        scope: RuleScope,
        name: Box<str>,
        rules: Vec<DynamicRule>,
    ) -> usize {
        let hash = hash(scope, &name);
        let part = &mut self.parts[part(hash)];
        // A list is found by some 25 bytes.
        let copied = match Arc::get_mut(part) {
            Some(_alone) => 0,
            None => part.len() / 8,
        };
        let part = Arc::make_mut(part);
        let before = match part.find_entry(hash, |list| list.is(scope, &name)) {
            Ok(entry) => weight(&entry.remove().0.rules),
            Err(_) => 0,
        };
        self.rules = self.rules - before + weight(&rules);
        let lists = &mut self.lists[scope as usize];
        *lists = *lists - usize::from(before > 0) + usize::from(!rules.is_empty());
        if !rules.is_empty() {
            let rules = rules.into();
            let list = Arc::new(List { scope, name, rules });
            part.insert_unique(hash, list, |list| self::hash(list.scope, &list.name));
        }
        before + copied
    }

    pub(super) fn decide(
        &self,
        who: &Principal<'_>,
        intent: &AclAction<'_>,
    ) -> Option<(RuleScope, &DynamicRule)> {
        let names = [
            (RuleScope::Client, Some(who.client)),
            // Anybody can call himself anything.
            (RuleScope::User, who.username.filter(|_| who.is_user)),
            (RuleScope::All, Some("")),
        ];
        names.into_iter().find_map(|(scope, name)| {
            let mut rules = self.find(scope, name?)?.iter();
            let rule = rules.find(|rule| rule.fits(who, intent))?;
            Some((scope, rule))
        })
    }

    pub(super) fn find(&self, scope: RuleScope, name: &str) -> Option<&[DynamicRule]> {
        if self.count(scope) == 0 {
            return None;
        }
        let hash = hash(scope, name);
        let list = self.parts[part(hash)].find(hash, |list| list.is(scope, name))?;
        Some(&list.rules)
    }

    pub(super) const fn count(&self, scope: RuleScope) -> usize {
        self.lists[scope as usize]
    }

    /// How many rules there are, where one with a long topic or with expressions counts for as many as it takes the memory of.
    pub(super) const fn rules(&self) -> usize {
        self.rules
    }

    pub(super) fn names(&self) -> impl Iterator<Item = (RuleScope, &str)> {
        let lists = self.parts.iter().flat_map(|part| part.iter());
        lists.map(|list| (list.scope, &*list.name))
    }
}

impl List {
    fn is(&self, scope: RuleScope, name: &str) -> bool {
        self.scope == scope && *self.name == *name
    }
}

/// Of how many usual rules these take the memory.
fn weight(rules: &[DynamicRule]) -> usize {
    rules.iter().map(DynamicRule::weight).sum()
}

/// Names come from the operator, so nobody can choose colliding ones.
fn hash(scope: RuleScope, name: &str) -> u64 {
    Seed(scope as u64).hash(name.as_bytes())
}

/// Tables look at the lowest bits and at the highest ones.
const fn part(hash: u64) -> usize {
    (hash >> 40) as usize % PARTS
}
