//! The access control configuration as the control plane uses it.

use core::time::Duration;
use std::sync::Arc;

use broker_access::{
    AclRule, AttributeRules, AuthRequest, BackendId, Chain, HashSettings, Policy, Progress,
};
use broker_backends::Backends;
use shard_engine::{
    AclRequest, ClientAttributes, Credentials, Grant, OwnedPrincipal, Permission, Principal,
};
use wire_mqtt::ReasonCode;

use super::dynamic::DynamicAccess;
use super::hooks::AccessHooks;
use super::providers::Providers;
use super::tenants::Tenants;
use crate::clock::wall_time;

/// Everything needed to authenticate and authorize clients.
#[derive(Clone, Debug, Default)]
pub struct AccessChain {
    /// The authenticators, in order.
    pub chain: Arc<Chain>,
    /// The access policy, which the shards also have.
    pub policy: Arc<Policy>,
    /// The backends that the authenticators and the policy query.
    pub backends: Arc<Backends>,
    /// How long a connection may cache an external authorization result.
    pub acl_cache_ttl: Duration,
    /// Requests that match this rule are never cached.
    pub acl_cache_excludes: Option<Arc<AclRule>>,
    /// The built-in database of users, bans and ACL rules.
    pub dynamic: DynamicAccess,
    /// The password hash settings of built-in users.
    pub hash_settings: HashSettings,
    /// The rules that derive client attributes.
    pub attributes: Arc<AttributeRules>,
    /// The per-tenant limits.
    pub tenants: Arc<Tenants>,
    /// The configured authenticators and ACL sources, with their counters.
    pub providers: Arc<Providers>,
    /// Plugins and ExHook servers. After the start, only [`crate::BrokerHandle::set_access_hooks`] changes them.
    pub hooks: Option<Arc<dyn AccessHooks>>,
}

impl AccessChain {
    /// Adds the attributes and a tenant permit to the grant of an accepted client.
    pub(crate) fn complete_grant(
        &self,
        credentials: &Credentials,
        progress: &Progress,
        mut grant: Grant,
    ) -> Result<Grant, ReasonCode> {
        // A client that re-authenticates keeps its attributes and permit.
        if credentials.reauth_attributes.is_some() {
            return Ok(grant);
        }
        // Another client ID would need another handover, but a QUIC connection can be handed over only once (ADR 18).
        if grant.client_id.is_some() && credentials.listener.starts_with("quic:") {
            return Err(ReasonCode::ImplementationSpecificError);
        }
        let auth = auth_request(credentials, None);
        grant.attributes = self.attributes.verified(&auth, progress, &grant);
        grant.tenant = self.tenants.admit(&grant.attributes)?;
        Ok(grant)
    }

    /// The verdict for a client that needs only its attributes; `None` if it must authenticate.
    pub(crate) fn early_verdict(
        &self,
        credentials: &Credentials,
    ) -> Option<Result<(), ReasonCode>> {
        let principal = unauthenticated(credentials);
        if !self
            .policy
            .is_exempt_from_authentication(&principal, credentials.kind, wall_time())
        {
            return None;
        }
        // [v5 4.12.0-1]: no authenticator runs, so the method is unsupported.
        if credentials.step.is_some() {
            return Some(Err(ReasonCode::BadAuthenticationMethod));
        }
        if self.chain.has_client_checks() && !self.policy.is_open(&credentials.listener) {
            let attributes = credentials.reauth_attributes.clone();
            let attributes = attributes
                .unwrap_or_else(|| self.attributes.claimed(&auth_request(credentials, None)));
            if self
                .chain
                .denies(&auth_request(credentials, Some(&attributes)), usize::MAX)
            {
                return Some(Err(ReasonCode::BadUserNameOrPassword));
            }
        }
        Some(Ok(()))
    }

    /// How long the verdict on `request` may be cached.
    pub(crate) fn cache_ttl(&self, principal: &OwnedPrincipal, request: &AclRequest) -> Duration {
        let is_excluded =
            |rule: &Arc<AclRule>| rule.matches(&principal.principal(), &request.intent());
        if self.acl_cache_excludes.as_ref().is_some_and(is_excluded) {
            Duration::ZERO
        } else {
            self.acl_cache_ttl
        }
    }

    /// Updates the counters of the authenticators that checked a client.
    pub(crate) fn record_authentication(&self, progress: &Progress, is_allowed: bool) {
        for name in self.chain.undecided(progress) {
            self.providers.record(name, None);
        }
        if let Some(name) = self.chain.name_at(progress) {
            self.providers.record(name, Some(is_allowed));
        }
    }

    /// Updates the counters of the backends that checked an ACL request.
    pub(crate) fn record_authorization(&self, progress: &Progress, permission: Permission) {
        let (no_match, decided) = self.policy.queried_backends(progress);
        let record = |backend: BackendId, is_allowed| {
            let name = self.backends.name(backend).unwrap_or_default();
            self.providers.record(name, is_allowed);
        };
        for backend in no_match {
            record(backend, None);
        }
        if let Some(backend) = decided {
            record(backend, Some(permission == Permission::Allow));
        }
    }

    /// Applies the default limits of tenants, also to those that have clients.
    pub fn set_tenant_limits(&self, config: &broker_config::TenantsConfig) {
        self.tenants.set_settings(config.settings());
        if let Some(store) = &self.dynamic.tenants {
            store.set_defaults(config);
        }
    }

    /// Takes over the state of the chain that this one replaces.
    ///
    /// That is the tenants with their connections and limits, the provider counters, and the JWKS keys of unchanged
    /// endpoints, which stay usable until the endpoint responds.
    pub fn inherit(&mut self, previous: &Self) {
        self.tenants = Arc::clone(&previous.tenants);
        Arc::make_mut(&mut self.providers).inherit(&previous.providers);
        for (backend, request) in self.chain.jwks_endpoints() {
            let mut endpoints = previous.chain.jwks_endpoints();
            if let Some((other, _)) =
                endpoints.find(|(_, previous_request)| *previous_request == request)
            {
                let backends = &self.backends;
                backends.inherit_keys(backend, &previous.backends, other);
            }
        }
    }
}

/// The principal of a client before authentication.
pub(crate) fn unauthenticated(credentials: &Credentials) -> Principal<'_> {
    Principal {
        client: credentials.client.as_str(),
        username: credentials.username.as_deref(),
        is_user: credentials.is_name_verified,
        address: credentials.peer.ip().to_canonical(),
        listener: &credentials.listener,
        zone: &credentials.zone,
        grant: None,
    }
}

pub(crate) fn auth_request<'a>(
    credentials: &'a Credentials,
    attributes: Option<&'a ClientAttributes>,
) -> AuthRequest<'a> {
    AuthRequest {
        client: credentials.client.as_str(),
        username: credentials.username.as_deref(),
        password: credentials.password.as_deref(),
        peer: credentials.peer,
        step: credentials.step.as_ref(),
        listener: &credentials.listener,
        zone: &credentials.zone,
        version: credentials.version,
        certificate: credentials.certificate.as_deref(),
        user_properties: &credentials.user_properties,
        attributes,
        is_name_verified: credentials.is_name_verified,
    }
}
