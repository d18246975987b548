//! Everybody who decides about clients on this side.

use core::time::Duration;
use std::sync::Arc;

use broker_access::{
    AclRule, AttributeRules, AuthRequest, BackendId, Chain, HashForm, Policy, Progress,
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

/// Who knows clients and what they may do.
#[derive(Clone, Debug, Default)]
pub struct AccessChain {
    /// To whom clients prove who they are, in this order.
    pub chain: Arc<Chain>,
    /// What they may do: the same that shards have.
    pub policy: Arc<Policy>,
    /// Those that both of them ask.
    pub backends: Arc<Backends>,
    /// For how long a connection need not ask again whether it may do the same.
    pub rights_last: Duration,
    /// Fits what has to be asked each time all the same.
    pub asked_each_time: Option<Arc<AclRule>>,
    /// Users and bans that come and go while the broker runs.
    pub dynamic: DynamicAccess,
    /// How passwords of such users are kept.
    pub kept: HashForm,
    /// How what else is known of clients is made.
    pub attributes: Arc<AttributeRules>,
    /// Limits that some of them share.
    pub tenants: Arc<Tenants>,
    /// All who are asked, and what they have said.
    pub providers: Arc<Providers>,
    /// Plugins and ExHook servers. After the start, only [`crate::BrokerHandle::set_access_hooks`] changes them.
    pub hooks: Option<Arc<dyn AccessHooks>>,
}

impl AccessChain {
    /// What a client gets that may connect: with its attributes, and a place among those of its tenant.
    pub(crate) fn describe(
        &self,
        credentials: &Credentials,
        progress: &Progress,
        mut grant: Grant,
    ) -> Result<Grant, ReasonCode> {
        // It has all that, and keeps it.
        if credentials.known.is_some() {
            return Ok(grant);
        }
        // A connection of QUIC moves once, and has done so: see decision 18.
        if grant.client_id.is_some() && credentials.listener.starts_with("quic:") {
            return Err(ReasonCode::ImplementationSpecificError);
        }
        let auth = auth_request(credentials, None);
        grant.attributes = self.attributes.proved(&auth, progress, &grant);
        grant.tenant = self.tenants.admit(&grant.attributes)?;
        Ok(grant)
    }

    /// What holds for a client that has nothing to prove, and is asked about only because of its attributes; `None`: it has.
    pub(crate) fn welcome(&self, credentials: &Credentials) -> Option<Result<(), ReasonCode>> {
        let who = unauthenticated(credentials);
        if !self.policy.knows(&who, credentials.proof, wall_time()) {
            return None;
        }
        // [v5 4.12.0-1]: nobody is asked who could know the method.
        if credentials.step.is_some() {
            return Some(Err(ReasonCode::BadAuthenticationMethod));
        }
        if self.chain.asks_unproved() && !self.policy.is_open(&credentials.listener) {
            let known = credentials.known.clone();
            let known =
                known.unwrap_or_else(|| self.attributes.claimed(&auth_request(credentials, None)));
            if self
                .chain
                .forbids(&auth_request(credentials, Some(&known)), usize::MAX)
            {
                return Some(Err(ReasonCode::BadUserNameOrPassword));
            }
        }
        Some(Ok(()))
    }

    /// For how long the answer to a client's wish holds.
    pub(crate) fn lasts(&self, asker: &OwnedPrincipal, request: &AclRequest) -> Duration {
        let is_excluded = |rule: &Arc<AclRule>| rule.fits(&asker.who(), &request.intent());
        if self.asked_each_time.as_ref().is_some_and(is_excluded) {
            Duration::ZERO
        } else {
            self.rights_last
        }
    }

    /// Counts what was said about a client by those who were asked who it is.
    pub(crate) fn note_client(&self, progress: &Progress, is_known: bool) {
        for name in self.chain.unsure(progress) {
            self.providers.note(name, None);
        }
        if let Some(name) = self.chain.name_at(progress) {
            self.providers.note(name, Some(is_known));
        }
    }

    /// Counts what backends have said about a client's wish.
    pub(crate) fn note_wish(&self, progress: &Progress, permission: Permission) {
        let (unsure, decided) = self.policy.asked(progress);
        let note = |backend: BackendId, is_allowed| {
            let name = self.backends.name(backend).unwrap_or_default();
            self.providers.note(name, is_allowed);
        };
        for backend in unsure {
            note(backend, None);
        }
        if let Some(backend) = decided {
            note(backend, Some(permission == Permission::Allow));
        }
    }

    /// Has these go on where others end: with the clients that tenants have, whose limits stay as they are, and with the
    /// published keys that come from the same place, which are better than none until somebody answers there.
    pub fn inherit(&mut self, former: &Self) {
        self.tenants = Arc::clone(&former.tenants);
        Arc::make_mut(&mut self.providers).inherit(&former.providers);
        for (backend, request) in self.chain.publishers() {
            let mut known = former.chain.publishers();
            if let Some((other, _)) = known.find(|(_, asked)| *asked == request) {
                let backends = &self.backends;
                backends.inherit_keys(backend, &former.backends, other);
            }
        }
    }
}

/// A client that has proved nothing yet, as the policy sees it.
pub(crate) fn unauthenticated(credentials: &Credentials) -> Principal<'_> {
    Principal {
        client: credentials.client.as_str(),
        username: credentials.username.as_deref(),
        is_user: credentials.is_named,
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
        is_named: credentials.is_named,
    }
}
