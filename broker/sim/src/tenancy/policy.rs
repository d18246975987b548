//! The access policy that the shards get, and the authenticator.

use std::collections::BTreeSet;

use shard_engine::{
    Access, AclAction, AclRules, AuthDecision, CredentialKind, Grant, Permission, Principal,
    RuleChanges, StoredRules,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::roles::number_of;
use crate::history::{Right, mount_of};

/// The client attribute that names the tenant.
pub(super) const ATTRIBUTE: &str = "tenant";

/// One version of the ACL.
#[derive(Debug)]
pub(super) struct Policy {
    /// From 1. A shard confirms it when it has rechecked all sessions.
    pub(super) version: u32,
    /// `None` if a backend decides.
    pub(super) denied: Option<BTreeSet<Right>>,
}

/// A client's user name is its tenant. The one without is the operator's service.
pub(super) fn grant(username: Option<&str>) -> Grant {
    let mut grant = Grant {
        is_user: username.is_some(),
        superuser: username.is_none(),
        ..Grant::default()
    };
    if let Some(tenant) = username {
        assert!(grant.attributes.set(ATTRIBUTE, tenant), "the name is valid");
    }
    grant
}

/// The decision of an ACL that denies these rights.
pub(super) fn decide(
    denied: &BTreeSet<Right>,
    principal: &Principal<'_>,
    action: &AclAction<'_>,
) -> Permission {
    let Some(client) = number_of(principal.username, principal.client) else {
        return Permission::Allow;
    };
    let topic = mount_of(principal.username) + action.topic();
    let right = match action {
        AclAction::Publish { .. } => Right::Publish(client, topic),
        AclAction::Subscribe { .. } => Right::Subscribe(client, topic),
    };
    if denied.contains(&right) {
        Permission::Deny
    } else {
        Permission::Allow
    }
}

impl AclRules for Policy {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        let denied = self.denied.as_ref();
        denied.map_or(Permission::Undecided, |it| decide(it, principal, action))
    }
}

impl Access for Policy {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Defer
    }

    fn disconnect_reason(&self, _: &Principal<'_>, _: UnixMillis) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        self.denied.as_ref().is_some_and(BTreeSet::is_empty)
    }

    fn authenticates_usernames(&self) -> bool {
        true
    }

    fn acl_version(&self) -> u64 {
        self.version.into()
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        Some(self)
    }
}

impl RuleChanges for Policy {
    fn version(&self) -> u32 {
        self.version
    }

    fn oldest_version(&self) -> u32 {
        0
    }

    fn has_stored_rules(&self) -> bool {
        false
    }

    fn updated(&self, _: &Principal<'_>) -> Option<StoredRules> {
        None
    }
}
