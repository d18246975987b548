//! The time between two policies.

use std::sync::Arc;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Permission, Principal,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::Policy;

/// One policy in place of another, while listeners change with it: whom either would not let in stays outside.
///
/// For a moment new listeners are there with old rules, or the other way round, and who gets in stays.
#[derive(Debug)]
pub struct PolicyTransition {
    /// What has held.
    pub before: Arc<Policy>,
    /// What will hold.
    pub after: Arc<Policy>,
}

impl AclRules for PolicyTransition {
    fn permit(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> Permission {
        self.after.permit(who, intent)
    }

    fn judge(&self, who: &Principal<'_>, intent: &AclAction<'_>) -> (Permission, bool) {
        self.after.judge(who, intent)
    }
}

impl Access for PolicyTransition {
    fn welcome(&self, who: &Principal<'_>, proof: CredentialKind, now: UnixMillis) -> AuthDecision {
        let [before, after] = [&self.before, &self.after].map(|p| p.welcome(who, proof, now));
        match (before, after) {
            (refused @ AuthDecision::Refuse(_), _) | (_, refused @ AuthDecision::Refuse(_)) => {
                refused
            }
            (AuthDecision::Ask, _) | (_, AuthDecision::Ask) => AuthDecision::Ask,
            (AuthDecision::Accept, AuthDecision::Accept) => AuthDecision::Accept,
        }
    }

    fn expels(&self, who: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.after.expels(who, now)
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

    fn keeps(&self, edition: u64, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.after.keeps(edition, who, intent)
    }

    fn rests_on(&self, rule: &str, who: &Principal<'_>, intent: &AclAction<'_>) -> bool {
        self.after.rests_on(rule, who, intent)
    }
}
