//! ACL rules that can be edited at run time: per client, per user and for all clients.
//!
//! The rules of client IDs and user names are on disk, and each connected client has a copy of its own. A snapshot holds
//! only the rules for all clients and the recent changes, which take precedence over those copies.

mod list;
mod rule;

use std::sync::Arc;

use shard_engine::{AclAction, Principal, RuleChanges, StoredRules};

use super::Effect;
use super::trie::HashTrie;

pub use list::{ClientRules, ParsedRules};
pub use rule::DynamicRule;

/// Maximum number of a client's changes that are examined to keep a cached decision. After more, it is invalid.
const COMPARISONS_MAX: usize = 64;

const SCOPES: [RuleScope; 3] = [RuleScope::Client, RuleScope::User, RuleScope::All];

/// The clients that a rule list applies to, in evaluation order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleScope {
    /// One client ID.
    Client,
    /// One authenticated user.
    User,
    /// All clients. This list has an empty name.
    All,
}

/// A scope, a client ID or user name, and its rules.
pub type RuleList = (RuleScope, Box<str>, Vec<DynamicRule>);

/// The replacement of one rule list.
#[derive(Clone, Debug)]
pub struct ListChange {
    /// The list's scope.
    pub scope: RuleScope,
    /// The client ID or user name.
    pub name: Arc<str>,
    /// The former rules; `None` if they are damaged.
    pub before: Option<Arc<ParsedRules>>,
    /// The new rules.
    pub after: Arc<ParsedRules>,
}

/// One version of the dynamic ACL. Evaluation neither locks nor allocates.
#[derive(Clone, Debug, Default)]
pub struct DynamicAcl {
    for_all: Arc<ParsedRules>,
    /// The number of non-empty lists per scope.
    counts: [usize; 3],
    /// Per scope, the lists that have changed after `oldest_version`.
    recent: [HashTrie<Arc<str>, Arc<History>>; 3],
    /// The memory that `recent` holds, in typical rules.
    weight: usize,
    version: u32,
    oldest_version: u32,
    /// See [`Self::cleared`].
    is_cleared: bool,
}

/// The recent changes of one list.
#[derive(Debug)]
struct History {
    current: Arc<ParsedRules>,
    /// Each version that has changed the list, in ascending order, with [`ListChange::before`].
    replaced: Vec<(u32, Option<Arc<ParsedRules>>)>,
}

impl ListChange {
    /// The memory that the change holds, in typical rules.
    #[must_use]
    pub fn weight(&self) -> usize {
        replaced_weight(self.before.as_deref()) + self.after.weight()
    }
}

impl DynamicAcl {
    /// The first version of a table in which `clients` client IDs and `users` user names have rules.
    #[must_use]
    pub fn new(for_all: Arc<ParsedRules>, clients: usize, users: usize) -> Self {
        Self {
            counts: [clients, users, usize::from(!for_all.is_empty())],
            for_all,
            ..Self::default()
        }
    }

    /// Returns the next version. Each list may occur only once in `changes`.
    #[must_use]
    pub fn changed(&self, changes: &[ListChange]) -> Self {
        let mut next = self.clone();
        next.version += 1;
        for change in changes {
            let (index, current) = (change.scope as usize, Arc::clone(&change.after));
            let existed = change.before.as_ref().is_none_or(|it| !it.is_empty());
            next.counts[index] += usize::from(!current.is_empty());
            next.counts[index] -= usize::from(existed);
            if change.scope == RuleScope::All {
                next.for_all = Arc::clone(&current);
            }
            let known = self.history(change.scope, &change.name);
            next.weight -= known.map_or(0, History::weight);
            let earlier = known.map_or(&[][..], |it| &it.replaced);
            let replaced = [earlier, &[(next.version, change.before.clone())]].concat();
            next.insert(index, &change.name, History { current, replaced });
        }
        next
    }

    /// Returns a next version in which no rule matches. It is only for previews, and must not be installed.
    #[must_use]
    pub fn cleared(&self) -> Self {
        Self {
            is_cleared: true,
            ..self.changed(&[])
        }
    }

    /// Drops the changes up to version `applied`, which all copies must contain already.
    ///
    /// # Panics
    ///
    /// If that version does not exist yet.
    #[must_use]
    pub fn trimmed(&self, applied: u32) -> Self {
        assert!(applied <= self.version, "a shard reports only what it got");
        let mut next = self.clone();
        if applied <= self.oldest_version {
            return next;
        }
        (next.oldest_version, next.weight) = (applied, 0);
        for (index, lists) in core::mem::take(&mut next.recent).iter().enumerate() {
            lists.for_each(&mut |name, history| {
                let replaced = history.after(applied).to_vec();
                if !replaced.is_empty() {
                    let current = Arc::clone(&history.current);
                    next.insert(index, name, History { current, replaced });
                }
            });
        }
        next
    }

    /// The memory that the recent changes hold, in typical rules.
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.weight
    }

    /// How many clients or users have rules.
    #[must_use]
    pub const fn count(&self, scope: RuleScope) -> usize {
        self.counts[scope as usize]
    }

    /// A list as of the [oldest version](RuleChanges::oldest_version), given its rules in any version since. `None` stands for
    /// damaged rules, and is returned only if they have not been replaced.
    #[must_use]
    pub fn oldest_rules(
        &self,
        scope: RuleScope,
        name: &str,
        found: Option<Arc<ParsedRules>>,
    ) -> Option<Arc<ParsedRules>> {
        let history = self.history(scope, name);
        let mut replaced = history.into_iter().flat_map(|it| &it.replaced);
        replaced.find_map(|(_, rules)| rules.clone()).or(found)
    }

    /// Returns the first matching rule and its scope.
    #[must_use]
    pub fn decide<'a>(
        &'a self,
        principal: &Principal<'a>,
        action: &AclAction<'_>,
    ) -> Option<(RuleScope, &'a DynamicRule)> {
        self.first(principal, |rule| rule.matches(principal, action))
    }

    /// The effect of the first rule that matches all topics of a subscription.
    pub(crate) fn decide_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<Effect> {
        let is_match = |rule: &DynamicRule| rule.matches_whole(principal, action);
        Some(self.first(principal, is_match)?.1.effect)
    }

    /// Whether this action has had the same effect in every version from `version` on. False if that is no longer known.
    pub(crate) fn is_unchanged_since(
        &self,
        version: u32,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        if !(self.oldest_version..self.version).contains(&version) {
            return version == self.version;
        }
        let effect = self.decide(principal, action).map(|(_, rule)| rule.effect);
        let had_effect = |version| self.had_effect(version, effect, principal, action);
        let histories = lists_of(principal).filter_map(|(scope, name)| self.history(scope, name));
        let mut changes = histories.flat_map(|it| it.after(version)).enumerate();
        had_effect(version)
            && changes.all(|(count, it)| count < COMPARISONS_MAX && had_effect(it.0))
    }

    fn had_effect(
        &self,
        version: u32,
        effect: Option<Effect>,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        for (scope, name) in lists_of(principal) {
            let history = self.history(scope, name);
            let rules = match history.and_then(|it| it.after(version).first()) {
                Some((_, None)) => return false,
                Some((_, rules)) => rules.as_ref(),
                None => self.current(scope, name, principal),
            };
            let mut rules = rules.into_iter().flat_map(|it| it.iter());
            if let Some(rule) = rules.find(|rule| rule.matches(principal, action)) {
                return effect == Some(rule.effect);
            }
        }
        effect.is_none()
    }

    /// The first of a client's rules for which `is_match` holds.
    fn first<'a>(
        &'a self,
        principal: &Principal<'a>,
        is_match: impl Fn(&DynamicRule) -> bool,
    ) -> Option<(RuleScope, &'a DynamicRule)> {
        if self.is_cleared {
            return None;
        }
        lists_of(principal).find_map(|(scope, name)| {
            let mut rules = self.current(scope, name, principal)?.iter();
            Some((scope, rules.find(|rule| is_match(rule))?))
        })
    }

    /// One of a client's lists: the recent change if there is one, or else its copy.
    fn current<'a>(
        &'a self,
        scope: RuleScope,
        name: &str,
        principal: &Principal<'a>,
    ) -> Option<&'a Arc<ParsedRules>> {
        if scope == RuleScope::All {
            return Some(&self.for_all);
        }
        match self.history(scope, name) {
            Some(history) => Some(&history.current).filter(|it| !it.is_empty()),
            None => ClientRules::find(principal, scope),
        }
    }

    fn history(&self, scope: RuleScope, name: &str) -> Option<&History> {
        self.recent[scope as usize].find(name).map(|it| &**it)
    }

    fn insert(&mut self, index: usize, name: &Arc<str>, history: History) {
        self.weight += history.weight();
        self.recent[index].set(Arc::clone(name), Some(Arc::new(history)));
    }
}

impl RuleChanges for DynamicAcl {
    fn version(&self) -> u32 {
        self.version
    }

    fn oldest_version(&self) -> u32 {
        self.oldest_version
    }

    fn has_stored_rules(&self) -> bool {
        self.count(RuleScope::Client) + self.count(RuleScope::User) > 0
    }

    fn updated(&self, principal: &Principal<'_>) -> Option<StoredRules> {
        let client = self.current(RuleScope::Client, principal.client, principal);
        let user = principal.username;
        let user = user.and_then(|name| self.current(RuleScope::User, name, principal));
        let is_copied = |scope, rules: Option<&Arc<ParsedRules>>| {
            ClientRules::find(principal, scope).map(Arc::as_ptr) == rules.map(Arc::as_ptr)
        };
        if is_copied(RuleScope::Client, client) && is_copied(RuleScope::User, user) {
            return None;
        }
        let (client, user) = (client.cloned(), user.cloned());
        Some(Arc::new(ClientRules { client, user }))
    }
}

impl History {
    fn after(&self, version: u32) -> &[(u32, Option<Arc<ParsedRules>>)] {
        &self.replaced[self.replaced.partition_point(|it| it.0 <= version)..]
    }

    fn weight(&self) -> usize {
        let replaced = self.replaced.iter();
        let replaced = replaced.map(|(_, rules)| replaced_weight(rules.as_deref()));
        self.current.weight() + replaced.sum::<usize>()
    }
}

/// A change takes about as much memory as a rule, besides the rules that it replaces.
fn replaced_weight(rules: Option<&ParsedRules>) -> usize {
    1 + rules.map_or(0, ParsedRules::weight)
}

/// The lists that apply to a client, in evaluation order.
fn lists_of<'a>(principal: &Principal<'a>) -> impl Iterator<Item = (RuleScope, &'a str)> + use<'a> {
    // An unverified user name must not select a user's rules.
    let user = principal.username.filter(|_| principal.is_user);
    let lists = SCOPES
        .into_iter()
        .zip([Some(principal.client), user, Some("")]);
    lists.filter_map(|(scope, name)| Some((scope, name?)))
}

#[cfg(test)]
mod tests;
