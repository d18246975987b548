//! Rules in order, ready to be asked.

use shard_engine::{AclAction, AclRules, Permission, Principal};

use super::index::Index;
use super::rule::{AclRule, Effect};

/// Rules of which the first that fits decides. Immutable; a decision allocates nothing.
#[derive(Debug)]
pub struct RuleSet {
    rules: Vec<AclRule>,
    index: Index,
}

impl RuleSet {
    /// Takes the rules in their order.
    #[must_use]
    pub fn new(rules: Vec<AclRule>) -> Self {
        Self {
            index: Index::new(&rules),
            rules,
        }
    }

    /// The place of the rule that decides, and what it says; `None` if none fits.
    #[must_use]
    pub fn decide(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Option<(usize, Effect)> {
        let place = self.index.first(&self.rules, who, intent)?;
        Some((place, self.rules[place].effect))
    }

    /// The rules.
    #[must_use]
    pub fn rules(&self) -> &[AclRule] {
        &self.rules
    }
}

/// What no rule speaks of is left to others.
impl AclRules for RuleSet {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        match self.decide(who, intent) {
            Some((_, Effect::Allow)) => Permission::Allow,
            Some((_, Effect::Deny)) => Permission::Deny,
            None => Permission::Undecided,
        }
    }
}
