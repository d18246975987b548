//! Matches the reason for a decision against a rule named by the operator.

use shard_engine::Principal;

use super::{DecisionReason, Policy};
use crate::acl::RuleScope;

/// The name that selects decisions made by `authorization.no_match`.
const NO_MATCH: &str = "no_match";

impl DecisionReason<'_> {
    /// Whether `name` refers to this reason. It is a rule's text, `FILE:LINE` or `no_match`.
    pub(super) fn has_name(&self, name: &str, principal: &Principal<'_>) -> bool {
        let matches_text = |text: &str| text.split_whitespace().eq(name.split_whitespace());
        match self {
            DecisionReason::Backend(_) | DecisionReason::ClientRule => false,
            DecisionReason::Dynamic(scope, rule) => {
                let owner = match scope {
                    RuleScope::All => "",
                    RuleScope::Client => principal.client,
                    RuleScope::User => principal.username.unwrap_or_default(),
                };
                matches_text(&rule.line(*scope, owner))
            }
            DecisionReason::NoMatch => name == NO_MATCH,
            DecisionReason::Rule(rule) => rule.origin.as_ref().is_some_and(|origin| {
                let location = name.rsplit_once(':');
                let matches_location = location.is_some_and(|(file, line)| {
                    *file == *origin.file && line.parse::<usize>() == Ok(origin.line)
                });
                matches_location || matches_text(&origin.text)
            }),
        }
    }
}

impl Policy {
    /// Whether there are authorization sources and the client is not a superuser.
    pub(super) fn is_subject_to_rules(&self, principal: &Principal<'_>) -> bool {
        let is_superuser = principal.grant.is_some_and(|grant| grant.superuser);
        !is_superuser && !self.settings.sources.is_empty()
    }
}
