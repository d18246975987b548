//! ACL rules that can be edited at run time: per client, per user and for all clients.
//!
//! Each version is immutable and shares unchanged data with its predecessor, so an update is cheap
//! regardless of the number of rules.

mod content;
mod rule;

use std::collections::VecDeque;
use std::sync::Arc;

use shard_engine::{AclAction, Principal};

use super::Effect;
use content::Content;

pub use rule::DynamicRule;

/// Maximum number of rules in one list, which is scanned linearly. Longer lists are rejected.
const LIST_RULES_MAX: usize = 100;

/// Maximum total number of rules. A rule larger than the typical 200 bytes counts as several.
/// Updates beyond it are rejected.
const DYNAMIC_RULES_MAX: usize = 500_000;

/// Maximum number of previous versions. Dropping the oldest invalidates the decisions cached under
/// it.
const HISTORY_MAX: usize = 64;

/// Maximum memory held by previous versions, in typical rules. Beyond it, the oldest is dropped.
const HISTORY_RULES_MAX: usize = 10_000;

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

/// Why an update was rejected. The ACL is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DynamicAclError {
    /// The total limit would be exceeded.
    #[error(
        "the rules would exceed the limit of {DYNAMIC_RULES_MAX}, in number or in size; use an external database for more"
    )]
    Full,
    /// The named list would be too long.
    #[error("{0} would have more than {LIST_RULES_MAX} rules")]
    ListFull(String),
}

/// One version of the dynamic ACL. Evaluation neither locks nor allocates.
#[derive(Clone, Debug, Default)]
pub struct DynamicAcl {
    content: Arc<Content>,
    /// Incremented by each update.
    version: u32,
    /// Previous versions, newest last.
    history: VecDeque<PreviousVersion>,
}

#[derive(Clone, Debug)]
struct PreviousVersion {
    content: Arc<Content>,
    /// Memory not shared with the next version, in typical rules.
    rules: usize,
}

impl DynamicAcl {
    /// Maximum total [weight](DynamicRule::weight) of all rules.
    pub const RULES_MAX: usize = DYNAMIC_RULES_MAX;

    /// Returns the next version, with `lists` replaced. An empty list deletes the entry.
    ///
    /// # Errors
    ///
    /// If a list or the total would exceed its limit.
    pub fn changed(
        &self,
        lists: impl IntoIterator<Item = RuleList>,
    ) -> Result<Self, DynamicAclError> {
        let mut content = Content::clone(&self.content);
        let mut replaced = 0;
        for (scope, name, rules) in lists {
            if rules.len() > LIST_RULES_MAX {
                return Err(DynamicAclError::ListFull(match scope {
                    RuleScope::All => "all clients together".to_owned(),
                    RuleScope::Client => format!("the client `{name}`"),
                    RuleScope::User => format!("the user `{name}`"),
                }));
            }
            replaced += content.replace(scope, name, rules);
        }
        if content.rules() > DYNAMIC_RULES_MAX {
            return Err(DynamicAclError::Full);
        }
        let mut history = self.history.clone();
        history.push_back(PreviousVersion {
            content: Arc::clone(&self.content),
            rules: replaced,
        });
        let held_rules =
            |history: &VecDeque<PreviousVersion>| history.iter().map(|it| it.rules).sum::<usize>();
        while history.len() > HISTORY_MAX || held_rules(&history) > HISTORY_RULES_MAX {
            history.pop_front();
        }
        Ok(Self {
            content: Arc::new(content),
            version: self.version.wrapping_add(1),
            history,
        })
    }

    /// Returns the first matching rule and its scope.
    #[must_use]
    pub fn decide(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<(RuleScope, &DynamicRule)> {
        self.content.decide(principal, action)
    }

    /// The effect of the first rule that matches all topics of a subscription.
    pub(crate) fn decide_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<Effect> {
        let is_match = |rule: &DynamicRule| rule.matches_whole(principal, action);
        Some(self.content.first(principal, is_match)?.1.effect)
    }

    /// The rule list with this scope and name; empty if there is none.
    #[must_use]
    pub fn rules(&self, scope: RuleScope, name: &str) -> &[DynamicRule] {
        self.content.find(scope, name).unwrap_or_default()
    }

    /// How many clients or users have rules.
    #[must_use]
    pub fn count(&self, scope: RuleScope) -> usize {
        self.content.count(scope)
    }

    /// The scope and name of each list, in unspecified order.
    pub fn names(&self) -> impl Iterator<Item = (RuleScope, &str)> {
        self.content.names()
    }

    pub(crate) const fn version(&self) -> u32 {
        self.version
    }

    /// Whether an earlier version gave this action the same effect. False if that version has been
    /// dropped.
    pub(crate) fn is_unchanged_since(
        &self,
        version: u32,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        if version == self.version {
            return true;
        }
        let age = self.version.checked_sub(version);
        let age = age.and_then(|age| usize::try_from(age).ok());
        let index = age.and_then(|age| self.history.len().checked_sub(age));
        let effect = |content: &Content| {
            content
                .decide(principal, action)
                .map(|(_, rule)| rule.effect)
        };
        index.is_some_and(|index| effect(&self.history[index].content) == effect(&self.content))
    }
}

#[cfg(test)]
mod tests;
