//! Plugins and ExHook servers in access control. They decide what the built-in authenticators and ACL sources leave
//! undecided.

use core::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use broker_access::{DecisionReason, Policy};
use shard_engine::{
    Access, AclAction, AclRequest, AclRules, AuthDecision, CredentialKind, Credentials,
    OwnedPrincipal, Permission, Principal, RuleChanges,
};
use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::chain::AccessChain;

/// The chain of hooks for authentication and authorization. The trait keeps their libraries out of this crate.
#[async_trait]
pub trait AccessHooks: Debug + Send + Sync {
    /// Whether any hook authenticates.
    fn authenticates(&self) -> bool;

    /// Whether any hook authorizes.
    fn authorizes(&self) -> bool;

    /// Decides about a client that no authenticator knows. Without a decision it connects if `is_allowed`.
    async fn authenticate(&self, credentials: Credentials, is_allowed: bool) -> Option<Decision>;

    /// Decides about a request that no ACL rule matches. Without a decision it is granted if `is_allowed`.
    async fn authorize(
        &self,
        principal: OwnedPrincipal,
        request: AclRequest,
        is_allowed: bool,
    ) -> Option<Decision>;
}

/// What a hook has decided.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The hook's description for messages, such as ``the plugin `x` ``.
    pub by: String,
    /// The result.
    pub outcome: HookOutcome,
}

/// The result of an access hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookOutcome {
    /// Allowed.
    Allow,
    /// Authenticated, and exempt from authorization.
    Superuser,
    /// Denied.
    Deny,
    /// The hook failed, so the client must try again. This is neither cached nor counted as a wrong password.
    Failed,
}

impl AccessChain {
    /// Wraps `access` so that shards defer to the control plane wherever a hook may decide.
    #[must_use]
    pub fn with_hooks(&self, access: Arc<dyn Access>) -> Arc<dyn Access> {
        let hooks = self.hooks.as_ref();
        match hooks.filter(|hooks| hooks.authenticates() || hooks.authorizes()) {
            None => access,
            Some(hooks) => Arc::new(Hooked {
                rest: access,
                policy: Arc::clone(&self.policy),
                authenticates: hooks.authenticates(),
                authorizes: hooks.authorizes(),
            }),
        }
    }

    /// The hooks, if they take part in authenticating this client.
    pub(crate) fn authenticating_hooks(
        &self,
        credentials: &Credentials,
    ) -> Option<&Arc<dyn AccessHooks>> {
        let is_exempt = credentials.step.is_some() || self.policy.is_open(&credentials.listener);
        let hooks = self.hooks.as_ref();
        hooks.filter(|hooks| hooks.authenticates() && !is_exempt)
    }
}

/// Whether no rule of `policy` matches, and no backend is left to ask.
pub(crate) fn is_unmatched(
    policy: &Policy,
    principal: &Principal<'_>,
    action: &AclAction<'_>,
) -> bool {
    let is_superuser = principal.grant.is_some_and(|grant| grant.superuser);
    !is_superuser && matches!(policy.reason(principal, action), DecisionReason::NoMatch)
}

/// Wraps the policy `rest`, and defers to the control plane where a hook may decide.
#[derive(Debug)]
struct Hooked {
    rest: Arc<dyn Access>,
    policy: Arc<Policy>,
    authenticates: bool,
    authorizes: bool,
}

impl AclRules for Hooked {
    fn permit(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.evaluate(principal, action).0
    }

    fn permit_source(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> Permission {
        self.rest.permit_source(principal, action)
    }

    fn evaluate(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> (Permission, bool) {
        if self.authorizes && is_unmatched(&self.policy, principal, action) {
            return (Permission::Undecided, true);
        }
        self.rest.evaluate(principal, action)
    }
}

impl Access for Hooked {
    fn authenticate(
        &self,
        principal: &Principal<'_>,
        kind: CredentialKind,
        now: UnixMillis,
    ) -> AuthDecision {
        let decision = self.rest.authenticate(principal, kind, now);
        let is_final = decision == AuthDecision::Refuse(ReasonCode::Banned)
            || !self.authenticates
            || self.policy.is_open(principal.listener);
        if is_final {
            decision
        } else {
            AuthDecision::Defer
        }
    }

    fn disconnect_reason(&self, principal: &Principal<'_>, now: UnixMillis) -> Option<ReasonCode> {
        self.rest.disconnect_reason(principal, now)
    }

    fn may_filter(&self, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        // A hook cannot be asked about each delivery.
        !self.authorizes && self.rest.may_filter(principal, action)
    }

    fn permits_all(&self) -> bool {
        !self.authorizes && self.rest.permits_all()
    }

    fn authenticates_usernames(&self) -> bool {
        self.authenticates || self.rest.authenticates_usernames()
    }

    fn has_own_chain(&self, listener: &str) -> bool {
        self.rest.has_own_chain(listener)
    }

    fn rule_changes(&self) -> Option<&dyn RuleChanges> {
        self.rest.rule_changes()
    }

    fn acl_version(&self) -> u64 {
        self.rest.acl_version()
    }

    fn decisions_max(&self) -> u32 {
        self.rest.decisions_max()
    }

    fn is_still_valid(
        &self,
        version: u64,
        principal: &Principal<'_>,
        action: &AclAction<'_>,
    ) -> bool {
        self.rest.is_still_valid(version, principal, action)
    }

    fn is_decided_by(&self, rule: &str, principal: &Principal<'_>, action: &AclAction<'_>) -> bool {
        self.rest.is_decided_by(rule, principal, action)
    }
}
