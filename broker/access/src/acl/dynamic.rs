//! Rules that come and go while the broker runs: for a client, for a user, and for all.
//!
//! A dynamic ACL is immutable. The next one shares with it what has not changed, so that a change costs little however many rules
//! there are.

mod content;
mod rule;

use std::collections::VecDeque;
use std::sync::Arc;

use shard_engine::{AclAction, Principal};

use content::Content;

pub use rule::DynamicRule;

/// Rules of one client or user, or of all, at the most: they are tried one by one. More: refused.
const LIST_RULES_MAX: usize = 100;

/// Rules of everybody together: each takes some 200 bytes of memory, and counts for several if it takes more. More: refused.
const DYNAMIC_RULES_MAX: usize = 500_000;

/// Earlier versions that are remembered. Full: what backends have said under the oldest is asked again.
const FORMER_MAX: usize = 64;

/// Rules, and as much memory as they take, that are kept for those. Full: the same.
const FORMER_RULES_MAX: usize = 10_000;

/// Whose rules. They are asked in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleScope {
    /// Those of the client with an id.
    Client,
    /// Those of a user, who has to have proved to be that.
    User,
    /// Those of everybody, which go by an empty name.
    All,
}

/// Somebody's rules: whose they are, and the name.
pub type RuleList = (RuleScope, Box<str>, Vec<DynamicRule>);

/// Rules that there can't be; nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DynamicAclError {
    /// For all together.
    #[error(
        "the rules would exceed the limit of {DYNAMIC_RULES_MAX}, in number or in size; use an external database for more"
    )]
    Full,
    /// For one of them, who is named.
    #[error("{0} would have more than {LIST_RULES_MAX} rules")]
    ListFull(String),
}

/// All these rules. A decision takes no lock and allocates nothing.
#[derive(Clone, Debug, Default)]
pub struct DynamicAcl {
    content: Arc<Content>,
    /// Which of those that have held one after the other.
    edition: u32,
    /// What has held before, the newest last.
    former: VecDeque<Former>,
}

#[derive(Clone, Debug)]
struct Former {
    content: Arc<Content>,
    /// Rules that nobody but this one has.
    rules: usize,
}

impl DynamicAcl {
    /// Rules of everybody together, at the most: see [`DynamicRule::weight`].
    pub const RULES_MAX: usize = DYNAMIC_RULES_MAX;

    /// The next one, in which these have such rules and nobody else's have changed. An empty list takes them away.
    ///
    /// # Errors
    ///
    /// [`DynamicAclError`].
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
        let mut former = self.former.clone();
        former.push_back(Former {
            content: Arc::clone(&self.content),
            rules: replaced,
        });
        let kept = |former: &VecDeque<Former>| former.iter().map(|it| it.rules).sum::<usize>();
        while former.len() > FORMER_MAX || kept(&former) > FORMER_RULES_MAX {
            former.pop_front();
        }
        Ok(Self {
            content: Arc::new(content),
            edition: self.edition.wrapping_add(1),
            former,
        })
    }

    /// The first rule that fits, and whose it is.
    #[must_use]
    pub fn decide(
        &self,
        who: &Principal<'_>,
        intent: &AclAction<'_>,
    ) -> Option<(RuleScope, &DynamicRule)> {
        self.content.decide(who, intent)
    }

    /// The rules of a client or a user, or of all.
    #[must_use]
    pub fn rules(&self, scope: RuleScope, name: &str) -> &[DynamicRule] {
        self.content.find(scope, name).unwrap_or_default()
    }

    /// How many clients or users have rules.
    #[must_use]
    pub fn count(&self, scope: RuleScope) -> usize {
        self.content.count(scope)
    }

    /// Whose rules there are, in no order.
    pub fn names(&self) -> impl Iterator<Item = (RuleScope, &str)> {
        self.content.names()
    }

    /// The number of this version among those that have held one after the other.
    pub(crate) const fn edition(&self) -> u32 {
        self.edition
    }

    /// Whether it says the same about this as that edition did.
    pub(crate) fn agrees_with(
        &self,
        edition: u32,
        who: &Principal<'_>,
        intent: &AclAction<'_>,
    ) -> bool {
        if edition == self.edition {
            return true;
        }
        let age = self.edition.checked_sub(edition);
        let age = age.and_then(|age| usize::try_from(age).ok());
        let place = age.and_then(|age| self.former.len().checked_sub(age));
        let effect = |content: &Content| content.decide(who, intent).map(|(_, rule)| rule.effect);
        place.is_some_and(|place| effect(&self.former[place].content) == effect(&self.content))
    }
}

#[cfg(test)]
mod tests;
