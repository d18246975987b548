//! What rules are called by those who want to know what they decide.

use shard_engine::Principal;

use super::{DecisionReason, Policy};
use crate::acl::RuleScope;

/// What stands for no rule at all: see `authorization.no_match`.
const NO_MATCH: &str = "no_match";

impl DecisionReason<'_> {
    /// Whether this is what somebody means who names a rule: by its text, by `FILE:LINE`, or by `no_match` where none fits.
    pub(super) fn is_called(&self, name: &str, who: &Principal<'_>) -> bool {
        let is_text = |text: &str| text.split_whitespace().eq(name.split_whitespace());
        match self {
            DecisionReason::Backend(_) | DecisionReason::Own => false,
            DecisionReason::Dynamic(scope, rule) => {
                let owner = match scope {
                    RuleScope::All => "",
                    RuleScope::Client => who.client,
                    RuleScope::User => who.username.unwrap_or_default(),
                };
                is_text(&rule.line(*scope, owner))
            }
            DecisionReason::NoMatch => name == NO_MATCH,
            DecisionReason::Rule(rule) => rule.origin.as_ref().is_some_and(|origin| {
                let place = name.rsplit_once(':');
                let is_there = place.is_some_and(|(file, line)| {
                    *file == *origin.file && line.parse::<usize>() == Ok(origin.line)
                });
                is_there || is_text(&origin.text)
            }),
        }
    }
}

impl Policy {
    /// Whether rules decide about what a client does.
    pub(super) fn is_asked(&self, who: &Principal<'_>) -> bool {
        let is_superuser = who.grant.is_some_and(|grant| grant.superuser);
        !is_superuser && !self.settings.sources.is_empty()
    }
}
