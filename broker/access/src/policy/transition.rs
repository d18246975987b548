//! The policy in force during a reload.

use std::sync::Arc;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal,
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

    fn judge(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        self.after.judge(principal, action)
    }
}

impl Access for PolicyTransition {
    fn welcome(
        &self,
        principal: &Principal<'_>,
        credentials: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let [before, after] =
            [&self.before, &self.after].map(|p| p.welcome(principal, credentials, now));
        match (before, after) {
            (refused @ AuthDecision::Refuse(_), _) | (_, refused @ AuthDecision::Refuse(_)) => {
                refused
            }
            (AuthDecision::Ask, _) | (_, AuthDecision::Ask) => AuthDecision::Ask,
            (AuthDecision::Accept, AuthDecision::Accept) => AuthDecision::Accept,
        }
    }

    fn expels(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.after.expels(principal, now)
    }

    fn permits_all(&self) -> bool {
        self.after.permits_all()
    }

    fn proves_names(&self) -> bool {
        self.before.proves_names() || self.after.proves_names()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.before.has_own_chain(listener) || self.after.has_own_chain(listener)
    }

    fn edition(&self) -> u64 {
        self.after.edition()
    }

    fn decisions_max(&self) -> u32 {
        self.after.decisions_max()
    }

    fn keeps(&self, version: u64, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.after.keeps(version, principal, action)
    }

    fn rests_on(&self, rule: &str, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.after.rests_on(rule, principal, action)
    }
}
