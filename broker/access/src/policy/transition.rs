//! The policy in force during a reload.

use std::sync::Arc;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal, RuleChanges,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::Policy;

/// Admits only clients that both the old and the new policy admit.
///
/// Listeners and policy are not replaced atomically. Without this, a client could connect through a
/// new listener under the old policy, or the reverse, and stay connected.
#[derive(Debug)]
pub struct PolicyTransition {
    /// The old policy.
    pub before: Arc<Policy>,
    /// The new policy.
    pub after: Arc<Policy>,
}

impl AclRules for PolicyTransition {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.after.permit(principal, action)
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.after.permit_source(principal, action)
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        self.after.evaluate(principal, action)
    }
}

impl Access for PolicyTransition {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let [before, after] =
            [&self.before, &self.after].map(|p| p.authenticate(principal, credentials, now));
        match (before, after) {
            (refused @ AuthDecision::Refuse(_), _) | (_, refused @ AuthDecision::Refuse(_)) => {
                refused
            }
            (AuthDecision::Defer, _) | (_, AuthDecision::Defer) => AuthDecision::Defer,
            (AuthDecision::Accept, AuthDecision::Accept) => AuthDecision::Accept,
        }
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.after.disconnect_reason(principal, now)
    }

    fn may_filter(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.after.may_filter(principal, action)
    }

    fn permits_all(&self) -> bool {
        self.after.permits_all()
    }

    fn authenticates_usernames(&self) -> bool {
        self.before.authenticates_usernames() || self.after.authenticates_usernames()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.before.has_own_chain(listener) || self.after.has_own_chain(listener)
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        self.after.rule_changes()
    }

    fn acl_version(&self) -> u64 {
        self.after.acl_version()
    }

    fn decisions_max(&self) -> u32 {
        self.after.decisions_max()
    }

    fn is_still_valid(
        &self,
        version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        self.after.is_still_valid(version, principal, action)
    }

    fn is_decided_by(&self, rule: &str, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.after.is_decided_by(rule, principal, action)
    }
}
