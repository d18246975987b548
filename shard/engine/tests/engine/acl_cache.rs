//! Invalidation of cached ACL decisions when the policy changes.

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{
    Access, AclAction, AclRules, AdminQuery, AuthDecision, ControlInput, ControlOutput,
    CredentialKind, Permission, Principal,
};
use store_model::UnixMillis;
use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::clients::{acl_answer, settings_with_access};
use super::harness::Broker;

/// A policy with one decision for everything. Its last change affects each `client/topic` that starts with `changed`.
#[derive(Debug)]
pub(crate) struct VersionedPolicy {
    number: u64,
    changed: &'static str,
    permission: Permission,
}

impl VersionedPolicy {
    /// Defers to the external authorizer.
    pub(crate) const fn new(number: u64, changed: &'static str) -> Self {
        Self {
            number,
            changed,
            permission: Permission::Undecided,
        }
    }

    /// Denies everything.
    pub(crate) const fn strict(number: u64, changed: &'static str) -> Self {
        Self {
            permission: Permission::Deny,
            ..Self::new(number, changed)
        }
    }
}

impl AclRules for VersionedPolicy {
    fn permit(&self, _principal: &Principal<'_>, _action: &AclAction<'_>) -> Permission {
        self.permission
    }
}

impl Access for VersionedPolicy {
    fn authenticate(&self, _: &Principal<'_>, _: CredentialKind, _: UnixMillis) -> AuthDecision {
        AuthDecision::Accept
    }

    fn disconnect_reason(
        &self,
        _principal: &Principal<'_>,
        _now: UnixMillis,
    ) -> Option<ReasonCode> {
        None
    }

    fn permits_all(&self) -> bool {
        false
    }

    fn acl_version(&self) -> u64 {
        self.number
    }

    fn is_still_valid(
        &self,
        version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        let (AclAction::Publish { topic, .. } | AclAction::Subscribe { filter: topic, .. }) =
            action;
        version + 1 == self.number
            && !format!("{}/{topic}", principal.client).starts_with(self.changed)
    }
}

#[test]
fn a_policy_change_invalidates_only_the_affected_decisions() {
    let mut broker = Broker::with(settings_with_access(VersionedPolicy::new(1, "")), 1);
    let clients = ["c", "d"].map(|name| broker.client(Version::V5, name));
    // Publishes, and returns each `client/topic` that needed an authorization request.
    let requested = |broker: &mut Broker| {
        let mut requested = Vec::new();
        for (name, client) in ["c", "d"].into_iter().zip(clients) {
            for topic in ["a", "b"] {
                broker.publish(client, topic, "x", Qos::AtLeastOnce);
                if let Some(ControlOutput::Authorize { connection, .. }) = broker.control.pop() {
                    requested.push(format!("{name}/{topic}"));
                    let answer =
                        acl_answer(connection, vec![Permission::Allow], Duration::from_mins(1));
                    broker.control_and_settle(answer);
                }
            }
        }
        requested
    };
    let everything = ["c/a", "c/b", "d/a", "d/b"];
    assert_eq!(requested(&mut broker), everything);
    for (access, expected) in [
        (VersionedPolicy::new(1, ""), &[][..]),
        (VersionedPolicy::new(2, "c/b"), &["c/b"]),
        (VersionedPolicy::new(3, "d"), &["d/a", "d/b"]),
        // A skipped version invalidates everything.
        (VersionedPolicy::new(5, "x"), &everything),
        (VersionedPolicy::new(4, "x"), &everything),
        (VersionedPolicy::new(0, "x"), &everything),
    ] {
        let what = format!("{access:?}");
        broker.control_input(0, ControlInput::Access(Arc::new(access)));
        assert_eq!(requested(&mut broker), expected, "{what}");
        assert_eq!(requested(&mut broker), [""; 0], "{what}: it is remembered");
    }
    broker.query(0, AdminQuery::ClearAclCache(None));
    assert_eq!(requested(&mut broker), everything);
}
