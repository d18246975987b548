//! An ordered, indexed list of ACL rules.

use shard_engine::{AclAction, AclRules, Permission, Principal};

use super::index::Index;
use super::rule::{AclRule, Effect};

/// An immutable rule list in which the first match decides. Evaluation does not allocate.
#[derive(Debug)]
pub struct RuleSet {
    rules: Vec<AclRule>,
    index: Index,
}

impl RuleSet {
    /// Indexes the rules, preserving their order.
    #[must_use]
    pub fn new(rules: Vec<AclRule>) -> Self {
        Self {
            index: Index::new(&rules),
            rules,
        }
    }

    /// Returns the position and effect of the first matching rule.
    #[must_use]
    pub fn decide(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<(usize, Effect)> {
        let index = self.index.first(&self.rules, principal, action)?;
        Some((index, self.rules[index].effect))
    }

    /// The rules.
    #[must_use]
    pub fn rules(&self) -> &[AclRule] {
        &self.rules
    }
}

/// An action that no rule matches is undecided.
impl AclRules for RuleSet {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        match self.decide(principal, action) {
            Some((_, Effect::Allow)) => Permission::Allow,
            Some((_, Effect::Deny)) => Permission::Deny,
            None => Permission::Undecided,
        }
    }
}
