//! Authentication and authorization for an operator's test.
//!
//! Backends are queried, but hooks are not called. A test is not reported as a denial, and causes no login back-off.

use core::cell::Cell;
use core::time::Duration;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use broker_access::{
    Answer, AuthContext, AuthzStep, BackendId, Decider, Policy, Progress, Purpose, Request, Step,
};
use broker_backends::BackendRequest;
use shard_engine::{
    Access as _, AclRequest, AuthDecision, CredentialKind, Credentials, Grant, OwnedPrincipal,
    Permission,
};
use wire_message::ClientId;
use wire_mqtt::ReasonCode;

use super::authenticate::SECRET_BYTES_MAX;
use super::chain::{AccessChain, auth_request, unauthenticated};
use super::denials::authentication_event;
use crate::clock::wall_time;

/// Time limit for all backend requests of one test.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The result of testing credentials.
#[derive(Clone, Debug)]
pub struct LoginOutcome {
    /// Whether the client is accepted; `None` if a hook would decide.
    pub is_allowed: Option<bool>,
    /// A stable name for the reason.
    pub code: &'static str,
    /// The reason in words.
    pub reason: String,
    /// The ID of the deciding authenticator.
    pub authenticator: Option<Box<str>>,
    /// Whether the client is exempt from the ACL.
    pub is_superuser: bool,
}

impl LoginOutcome {
    fn new(is_allowed: Option<bool>, code: &'static str, reason: &str) -> Self {
        Self {
            is_allowed,
            code,
            reason: reason.to_owned(),
            authenticator: None,
            is_superuser: false,
        }
    }

    fn denied(code: &'static str, reason: &str) -> Self {
        Self::new(Some(false), code, reason)
    }

    fn without_tenant() -> Self {
        let reason =
            "it has no valid tenant, or its client ID is too long or reserved (`tenants.isolate`)";
        Self::denied("refused", reason)
    }
}

impl AccessChain {
    /// Tests credentials. `is_isolated` is the setting `tenants.isolate`. Blocks on backends and password hashing.
    #[must_use]
    pub fn test_login(&self, credentials: &Credentials, is_isolated: bool) -> LoginOutcome {
        let access = self.dynamic.wrap(Arc::<Policy>::clone(&self.policy));
        let anonymous = || LoginOutcome::new(Some(true), "anonymous", "it needs no authentication");
        let principal = unauthenticated(credentials);
        let outcome = match access.authenticate(&principal, credentials.kind, wall_time()) {
            AuthDecision::Accept => anonymous(),
            AuthDecision::Refuse(ReasonCode::Banned) => {
                LoginOutcome::denied("banned", "it is banned")
            }
            AuthDecision::Refuse(ReasonCode::NotAuthorized) => {
                let reason = "anonymous clients are not allowed from its address";
                LoginOutcome::denied("anonymous_refused", reason)
            }
            AuthDecision::Refuse(_) => {
                LoginOutcome::denied("unavailable", "this node accepts no clients yet")
            }
            AuthDecision::Defer => match self.early_verdict(credentials) {
                Some(Ok(())) => anonymous(),
                Some(Err(_)) => LoginOutcome::denied("refused", "a `cinfo` check refuses it"),
                None => self.test_authenticators(credentials, is_isolated),
            },
        };
        let is_undecided =
            ["anonymous", "anonymous_refused", "unknown_client"].contains(&outcome.code);
        if is_undecided && self.authenticating_hooks(credentials).is_some() {
            return LoginOutcome::new(None, "hooks", "plugins and ExHook servers are asked");
        }
        if is_isolated
            && outcome.code == "anonymous"
            && !self.passes_isolation(credentials, &Progress::default(), &Grant::default())
        {
            return LoginOutcome::without_tenant();
        }
        outcome
    }

    /// The grant of a client with these names, if it had the right password. No backend is queried. Blocks on the user database.
    ///
    /// If only a login could tell, as with a token, a backend or a certificate, it counts as an ordinary user.
    ///
    /// # Errors
    ///
    /// Why it can't connect with any password.
    pub fn assume_login(
        &self,
        credentials: &Credentials,
        is_isolated: bool,
    ) -> Result<Grant, String> {
        let (principal, now) = (unauthenticated(credentials), wall_time());
        let kind = principal
            .username
            .map_or(CredentialKind::Nothing, |_| CredentialKind::Password);
        let is_exempt = self.policy.authenticate(&principal, kind, now) == AuthDecision::Accept
            || self
                .policy
                .is_exempt_from_authentication(&principal, kind, now);
        let attributes = self.attributes.claimed(&auth_request(credentials, None));
        let mut auth = auth_request(credentials, Some(&attributes));
        auth.password = Some(b"".as_slice());
        let context = AuthContext {
            dynamic: &|name| self.dynamic.users.find(name).ok().flatten(),
            compare: &|_| true,
            ..AuthContext::at(now)
        };
        let is_local = |it: &Decider<'_>| {
            matches!(
                it,
                Decider::User {
                    scram_only: false,
                    ..
                }
            )
        };
        let is_plain = |prefix: &&str| credentials.listener.starts_with(*prefix);
        let is_conclusive = self
            .chain
            .deciders(&principal, &context)
            .iter()
            .all(is_local)
            && ["tcp:", "ws:"].iter().any(is_plain)
            && self.authenticating_hooks(credentials).is_none();
        let mut progress = Progress::default();
        let step = (!is_exempt).then(|| self.chain.advance(&auth, &mut progress, &context));
        let mut grant = match step {
            None => Grant::default(),
            Some(Step::Done(Ok(grant))) => grant,
            Some(Step::Done(Err(refusal))) if is_conclusive => {
                let (progress, reason) = (Some(&progress), refusal.reason);
                let event = authentication_event(self, credentials, progress, reason);
                return Err(event.why.into());
            }
            Some(Step::Ask(..) | Step::Challenge(..) | Step::Done(Err(_))) => Grant {
                is_user: principal.username.is_some(),
                ..Grant::default()
            },
        };
        if is_isolated && is_conclusive && !self.passes_isolation(credentials, &progress, &grant) {
            return Err(LoginOutcome::without_tenant().reason);
        }
        grant.attributes = self.attributes.verified(&auth, &progress, &grant);
        Ok(grant)
    }

    /// Whether a shard that isolates tenants would admit this authenticated client.
    fn passes_isolation(
        &self,
        credentials: &Credentials,
        progress: &Progress,
        grant: &Grant,
    ) -> bool {
        let auth = auth_request(credentials, None);
        let attributes = self.attributes.verified(&auth, progress, grant);
        let id = grant
            .client_id
            .as_deref()
            .unwrap_or(credentials.client.as_str());
        let Some(tenant) = self.tenants.name_of(&attributes) else {
            return grant.superuser && ClientId::within_tenant(id).is_none();
        };
        !tenant.contains(['/', '+', '#']) && ClientId::of_tenant(tenant, id).is_some()
    }

    fn test_authenticators(&self, credentials: &Credentials, is_isolated: bool) -> LoginOutcome {
        let username = credentials.username.as_deref().unwrap_or("");
        let password = credentials.password.as_deref().unwrap_or(&[]);
        if username.len().max(password.len()) > SECRET_BYTES_MAX {
            return LoginOutcome::denied("refused", "its user name or password is too long");
        }
        let attributes = self.attributes.claimed(&auth_request(credentials, None));
        let auth = auth_request(credentials, Some(&attributes));
        let is_unreadable = Cell::new(false);
        let find_user = |name: &str| {
            self.dynamic.users.find(name).unwrap_or_else(|_| {
                is_unreadable.set(true);
                None
            })
        };
        let context = AuthContext {
            dynamic: &find_user,
            ..AuthContext::at(wall_time())
        };
        let (mut progress, deadline) = (Progress::default(), Instant::now() + TIMEOUT);
        let verdict = loop {
            match self.chain.advance(&auth, &mut progress, &context) {
                Step::Ask(backend, request) => {
                    progress.set_answer(self.query(backend, request, deadline));
                }
                Step::Challenge(..) => break Err(ReasonCode::BadAuthenticationMethod),
                Step::Done(verdict) => break verdict.map_err(|refusal| refusal.reason),
            }
        };
        let key = self.chain.name_at(&progress);
        let mut outcome = match verdict {
            Ok(grant) if is_isolated && !self.passes_isolation(credentials, &progress, &grant) => {
                LoginOutcome::without_tenant()
            }
            Ok(grant) => LoginOutcome {
                is_superuser: grant.superuser,
                ..LoginOutcome::new(Some(true), "accepted", "its credentials are accepted")
            },
            Err(_) if is_unreadable.get() => {
                LoginOutcome::denied("unavailable", "the built-in user database is unreadable")
            }
            Err(reason) => {
                let code = match key {
                    _ if reason == ReasonCode::ServerUnavailable => "unavailable",
                    Some(_) => "refused",
                    None => "unknown_client",
                };
                let event = authentication_event(self, credentials, Some(&progress), reason);
                LoginOutcome::denied(code, &event.why)
            }
        };
        let mut providers = self.providers.of(Purpose::Authentication);
        let provider = providers.find(|provider| Some(&*provider.key) == key);
        outcome.authenticator = provider.map(|provider| provider.id.clone());
        outcome
    }

    /// Evaluates all ACL sources, including external ones, and names the deciding one. Blocks on backends.
    #[must_use]
    pub fn test_sources(
        &self,
        client: &OwnedPrincipal,
        request: &AclRequest,
    ) -> (Permission, String) {
        let (mut progress, deadline) = (Progress::default(), Instant::now() + TIMEOUT);
        let mut has_failed = false;
        let permission = loop {
            match self.policy.advance(client, request, &mut progress) {
                AuthzStep::Ask(backend, query) => {
                    let answer = self.query(backend, query, deadline);
                    has_failed = matches!(
                        answer,
                        None | Some(Answer::ClientError(_) | Answer::Unusable(_))
                    );
                    progress.set_answer(answer);
                }
                AuthzStep::Done(permission) => break permission,
            }
        };
        let (_, backend) = self.policy.queried_backends(&progress);
        let reason = match backend.and_then(|backend| self.backends.name(backend)) {
            Some(name) if has_failed => format!("`{name}` gives no usable response"),
            Some(name) => format!("the decision of `{name}`"),
            None if !self.policy.is_unmatched(&progress) => {
                "a rule of a local source that follows the external ones".to_owned()
            }
            None if self.hooks.as_ref().is_some_and(|hooks| hooks.authorizes()) => {
                let reason = "no rule matches, so plugins and ExHook servers are asked";
                return (Permission::Undecided, reason.to_owned());
            }
            None if permission == Permission::Undecided => {
                "all ACL sources are disabled".to_owned()
            }
            None => "no rule matches (`authorization.no_match`)".to_owned(),
        };
        (permission, reason)
    }

    fn query(&self, backend: BackendId, request: Request, deadline: Instant) -> Option<Answer> {
        let (sender, receiver) = sync_channel(1);
        let callback = Box::new(move |answer: Option<Answer>| {
            // The test may have timed out.
            _ = sender.try_send(answer);
        });
        self.backends.submit(
            backend,
            BackendRequest {
                request,
                deadline,
                callback,
            },
        );
        let remaining = deadline.saturating_duration_since(Instant::now());
        receiver.recv_timeout(remaining).ok().flatten()
    }
}
