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
        let index = self.index.first::<false>(&self.rules, principal, action)?;
        Some((index, self.rules[index].effect))
    }

    /// The effect of the first rule that matches all topics of a subscription.
    pub(crate) fn decide_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Option<Effect> {
        let index = self.index.first::<true>(&self.rules, principal, action)?;
        Some(self.rules[index].effect)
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
        permission(self.decide(principal, action).map(|(_, effect)| effect))
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        // No wildcard matches a leading `$`, so a matching rule with topics names the source.
        let decision = self.decide(principal, action).filter(|(position, effect)| {
            *effect == Effect::Allow || !self.rules[*position].topics.is_empty()
        });
        permission(decision.map(|(_, effect)| effect))
    }

    fn permit_ignoring_exceptions(
        &self,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> Permission {
        permission(self.decide_ignoring_exceptions(principal, action))
    }
}

const fn permission(effect: Option<Effect>) -> Permission {
    match effect {
        Some(Effect::Allow) => Permission::Allow,
        Some(Effect::Deny) => Permission::Deny,
        None => Permission::Undecided,
    }
}
