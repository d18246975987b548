//! A shard's current access policy, and the cached answers of the control plane.

use std::sync::Arc;

use store_model::UnixMillis;
use wire_message::{ClientId, Seed};
use wire_mqtt::ReasonCode;

use super::cache::AclCache;
use super::{Access, AclAction, Principal, RuleChanges};
use crate::key::ConnectionKey;

/// Owns the access policy and the ACL cache, and keeps the two consistent.
#[derive(Debug)]
pub(crate) struct Authorizer {
    policy: Arc<dyn Access>,
    /// How often the policy has been replaced.
    policy_version: u32,
    /// How often operators have invalidated the cache. Answers to earlier requests are stale.
    cache_generation: u32,
    /// Whether the policy can deny anything that connected clients do.
    is_restricted: bool,
    /// Whether a CONNECT must wait for the client's stored rules.
    has_stored_rules: bool,
    /// Whether an operator traces ACL decisions, which the fast path does not report.
    is_traced: bool,
    cache: AclCache,
}

/// Identifies the policy that deferred a decision to the control plane, to detect stale answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeferringPolicy {
    policy_version: u32,
    pub(crate) acl_version: u64,
    cache_generation: u32,
}

impl Authorizer {
    pub(crate) fn new(policy: Arc<dyn Access>, seed: Seed) -> Self {
        Self {
            policy_version: 0,
            cache_generation: 0,
            is_restricted: !policy.permits_all(),
            has_stored_rules: has_stored_rules(&*policy),
            is_traced: false,
            cache: AclCache::new(seed, &*policy),
            policy,
        }
    }

    pub(crate) fn policy(&self) -> &dyn Access {
        &*self.policy
    }

    /// Checks a tenant's client against bans by its session ID, which is the ID that operators see.
    pub(crate) fn session_disconnect_reason(
        &self,
        principal: &Principal<'_>,
        session: &ClientId,
        now: UnixMillis,
    ) -> Option<ReasonCode> {
        let client = Some(session.as_str()).filter(|client| *client != principal.client)?;
        self.policy.disconnect_reason(
            &Principal {
                client,
                ..*principal
            },
            now,
        )
    }

    pub(crate) const fn cache_mut(&mut self) -> &mut AclCache {
        &mut self.cache
    }

    /// Whether the policy can deny anything to a connected client.
    pub(crate) const fn is_restricted(&self) -> bool {
        self.is_restricted
    }

    pub(crate) const fn has_stored_rules(&self) -> bool {
        self.has_stored_rules
    }

    /// The version of the stored rules; 0 if they have not changed since the start.
    pub(crate) fn rules_version(&self) -> u32 {
        self.policy.rule_changes().map_or(0, RuleChanges::version)
    }

    pub(crate) const fn is_traced(&self) -> bool {
        self.is_traced
    }

    pub(crate) const fn set_traced(&mut self, is_traced: bool) {
        self.is_traced = is_traced;
    }

    /// Installs another policy, and returns the former one.
    pub(crate) fn replace(&mut self, policy: Arc<dyn Access>) -> Arc<dyn Access> {
        self.is_restricted = !policy.permits_all();
        self.has_stored_rules = has_stored_rules(&*policy);
        self.policy_version = self.policy_version.wrapping_add(1);
        self.cache.change(&*policy);
        core::mem::replace(&mut self.policy, policy)
    }

    /// Invalidates the cached answers about one connection, or about all.
    pub(crate) fn invalidate(&mut self, connection: Option<ConnectionKey>) {
        self.cache_generation = self.cache_generation.wrapping_add(1);
        match connection {
            Some(connection) => self.cache.forget(connection),
            None => self.cache.clear(&*self.policy),
        }
    }

    /// The version to store with a request to the control plane, for [`Self::is_current`].
    pub(crate) fn version(&self) -> DeferringPolicy {
        DeferringPolicy {
            policy_version: self.policy_version,
            acl_version: self.policy.acl_version(),
            cache_generation: self.cache_generation,
        }
    }

    /// Whether the answer to a request still applies: no change since then affects it. Otherwise a policy that changes
    /// faster than the backend answers would have it repeated for ever.
    pub(crate) fn is_current<'i>(
        &self,
        deferred_by: DeferringPolicy,
        principal: &Principal<'_>,
        mut actions: impl Iterator<Item = AclAction<'i>>,
    ) -> bool {
        let is_valid = |action| {
            self.policy
                .is_still_valid(deferred_by.acl_version, principal, &action)
        };
        deferred_by == self.version()
            || deferred_by.cache_generation == self.cache_generation && actions.all(is_valid)
    }
}

fn has_stored_rules(policy: &dyn Access) -> bool {
    let changes = policy.rule_changes();
    changes.is_some_and(RuleChanges::has_stored_rules)
}
