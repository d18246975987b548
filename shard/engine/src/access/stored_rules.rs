//! The ACL rules of one client ID and user name, which are read from disk at CONNECT.

use core::any::Any;
use std::sync::Arc;

use super::policy::{Grant, Principal};

/// A client's copy of its stored rules. Only the policy can interpret it.
pub type StoredRules = Arc<dyn Any + Send + Sync>;

/// The result of reading a client's stored rules.
#[derive(Clone, Debug)]
pub struct LoadedRules {
    /// The [version](RuleChanges::version) that they belong to.
    pub version: u32,
    /// `None` if the client has no rules.
    pub rules: Option<StoredRules>,
}

/// The recent changes of the stored rules, which take precedence over the clients' copies.
///
/// A policy keeps a change at least until every shard has reported it with [`crate::ControlOutput::RulesApplied`].
pub trait RuleChanges {
    /// Increases with each change.
    fn version(&self) -> u32;

    /// The oldest version that [`Self::updated`] can bring up to date.
    fn oldest_version(&self) -> u32;

    /// Whether any client ID or user name has rules.
    fn has_stored_rules(&self) -> bool;

    /// The client's current rules, if they differ from its copy.
    fn updated(&self, principal: &Principal<'_>) -> Option<StoredRules>;
}

/// Replaces the copy in a grant, which is allocated only if there are rules.
pub(crate) fn set_stored_rules(grant: &mut Option<Arc<Grant>>, rules: Option<StoredRules>) {
    if rules.is_some() || grant.as_ref().is_some_and(|it| it.stored_rules.is_some()) {
        Arc::make_mut(grant.get_or_insert_default()).stored_rules = rules;
    }
}
