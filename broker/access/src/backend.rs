//! Builds requests to external backends and interprets their answers, without I/O.
//!
//! Client input only ever appears as a value in a request and cannot change its structure.

mod breaker;
pub(crate) mod claims;
mod ldap;
mod mongo;
mod query;
pub(crate) mod record;
mod redis;
mod reply;
mod request;
mod scram;
mod sql;
mod template;

use shard_engine::{AclRequest, Grant, OwnedPrincipal, Placeholders};

use crate::acl::Effect;
use crate::credentials::{AuthContext, AuthRequest, Decoy, Outcome, Password, Refusal};

pub use breaker::Breaker;
pub use ldap::{Attributes, Comparison, LdapFilter, LdapRequest, LdapSettings, LdapTemplate};
pub use mongo::{MongoRequest, MongoTemplate};
pub use query::{QueryError, QueryTemplate, Request};
pub use record::{ReplyError, Row};
pub use redis::{RedisRequest, RedisTemplate};
pub use reply::{Answer, StoredUser, read_answer, read_form_answer};
pub use request::{HttpRequest, Method, RequestError, RequestSettings, RequestTemplate};
pub use sql::{Dialect, SqlRequest, SqlTemplate};
pub use template::{Purpose, TemplateError, TemplateValues};

/// What to do if a backend does not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnTimeout {
    /// Deny the client or action.
    #[default]
    Deny,
    /// Continue with the next authenticator or source.
    Ignore,
}

/// An index into the list of backends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendId(pub usize);

/// A backend and the query to send to it.
#[derive(Debug)]
pub struct BackendQuery {
    /// The backend.
    pub backend: BackendId,
    /// The request template.
    pub template: QueryTemplate,
    /// What to do if it does not answer.
    pub on_timeout: OnTimeout,
    /// The backend's configuration as text, which identifies it across reloads.
    pub config_text: Box<str>,
}

impl BackendQuery {
    /// Builds the authentication request, or returns the outcome if none can be built.
    #[expect(clippy::result_large_err, reason = "created only once per connection")]
    pub(crate) fn authentication_request(
        &self,
        auth: &AuthRequest<'_>,
    ) -> Result<Request, Outcome> {
        // A missing password would be sent as an empty one, which some servers accept for any user.
        if auth.password.is_none() && self.template.needs_password() {
            return Err(Outcome::Ignore);
        }
        let password = auth.password.map(core::str::from_utf8).transpose();
        let password = match password {
            Err(_) if self.template.sends_password() => return Err(Outcome::Ignore),
            other => other.unwrap_or_default(),
        };
        let inputs = TemplateValues {
            client: auth.client,
            username: auth.username,
            password,
            peer: auth.peer,
            acl_request: None,
            attributes: auth.attributes,
            certificate: auth.certificate,
            listener: auth.listener,
            zone: auth.zone,
            mountpoint: "",
        };
        self.template.fill(&inputs).ok_or(Outcome::Ignore)
    }

    /// Identifies the account that a login addresses: a digest of all that the backend is sent,
    /// apart from the source port.
    pub(crate) fn account(&self, auth: &AuthRequest<'_>) -> [u8; 32] {
        let request = self.authentication_request(&AuthRequest {
            // A request's digest may cover the client ID even if it is not sent.
            client: if self.template.sends_client_id() {
                auth.client
            } else {
                ""
            },
            peer: (auth.peer.ip(), 0).into(),
            ..*auth
        });
        request.map_or([0; 32], |request| request.digest())
    }

    /// Interprets the answer to an authentication request.
    pub(crate) fn authenticate(
        &self,
        answer: Option<Answer>,
        auth: &AuthRequest<'_>,
        decoy: &mut Decoy,
        context: &AuthContext<'_>,
    ) -> Outcome {
        if !self.template.compares_locally() {
            decoy.note_guess();
        }
        let is_user = self.template.verifies_username();
        let backend_key = self.template.user_key();
        match answer {
            Some(Answer::Allow(grant)) if grant.expires_at.is_some_and(|at| at <= context.now) => {
                Outcome::Deny(Refusal::STALE)
            }
            Some(Answer::Allow(grant)) => Outcome::Allow(Grant {
                is_user,
                backend_key,
                ..grant
            }),
            Some(Answer::Deny) => Outcome::Deny(Refusal::UNKNOWN),
            Some(Answer::User(user)) => {
                let mut stored = core::iter::once(&user.password).chain(&user.alternatives);
                let account = self.account(auth);
                let verify = |given| stored.any(|stored| context.verify(&account, stored, given));
                let is_match = auth.password.is_some_and(verify);
                if !is_match {
                    decoy.note_mismatch(&user.password);
                    return Outcome::Deny(Refusal::UNKNOWN);
                }
                Outcome::Allow(Grant {
                    is_user,
                    backend_key,
                    superuser: user.superuser,
                    ..Grant::default()
                })
            }
            // The answer is unusable or of the wrong kind.
            Some(
                Answer::Keys(_)
                | Answer::ScramVerifier(..)
                | Answer::Rules(_)
                | Answer::Unusable(_),
            ) => Outcome::Deny(Refusal::UNAVAILABLE),
            None if self.on_timeout == OnTimeout::Deny => Outcome::Deny(Refusal::UNAVAILABLE),
            Some(Answer::ClientError(_) | Answer::Ignore) => {
                // Take as long as for a wrong password, to prevent user enumeration by timing.
                if self.template.compares_locally() {
                    decoy.defer(&self.account(auth), Password::decoy());
                }
                Outcome::Ignore
            }
            None => Outcome::Ignore,
        }
    }

    /// Builds the authorization request. If none can be built, fails with the effect to apply, or
    /// `None` to skip the source.
    pub(crate) fn authorization_request(
        &self,
        client: &OwnedPrincipal,
        acl_request: &AclRequest,
    ) -> Result<Request, Option<Effect>> {
        let principal = client.principal();
        let attributes = principal.grant.map(|grant| &grant.attributes);
        // A request holds one value. Skipping the source would also skip its deny rules.
        if attributes.is_some_and(|it| self.template.uses_list(it)) {
            return Err(Some(Effect::Deny));
        }
        let placeholders = Placeholders {
            client: principal.client,
            username: principal.username.unwrap_or_default(),
            peer: client.peer,
            grant: principal.grant,
        };
        let mountpoint = placeholders.fill(self.template.mountpoint(principal.listener));
        let inputs = TemplateValues {
            client: principal.client,
            // An unverified user name must not select a user's rules.
            username: client.username.as_deref().filter(|_| client.is_user),
            password: None,
            peer: client.peer,
            acl_request: Some(acl_request),
            attributes,
            certificate: principal.certificate(),
            listener: principal.listener,
            zone: principal.zone,
            mountpoint: &mountpoint,
        };
        let request = self.template.fill(&inputs);
        // A database has no rules for a client that lacks the lookup key. HTTP fails closed.
        let is_http = matches!(self.template, QueryTemplate::Http(_));
        request.ok_or(is_http.then_some(Effect::Deny))
    }

    /// Interprets the answer to an authorization request; `None` if it does not decide. A failure ends the
    /// evaluation like a denial, and [`crate::Progress::is_inconclusive`] tells the two apart.
    pub(crate) fn effect(
        &self,
        answer: Option<&Answer>,
        client: &OwnedPrincipal,
        acl_request: &AclRequest,
    ) -> Option<Effect> {
        match answer {
            Some(Answer::Allow(_)) => Some(Effect::Allow),
            Some(Answer::Rules(rules)) => {
                let decided = rules.decide(&client.principal(), &acl_request.intent());
                decided.map(|(_, effect)| effect)
            }
            Some(
                Answer::ClientError(_)
                | Answer::Deny
                | Answer::Keys(_)
                | Answer::ScramVerifier(..)
                | Answer::Unusable(_)
                | Answer::User(_),
            ) => Some(Effect::Deny),
            None if self.on_timeout == OnTimeout::Deny => Some(Effect::Deny),
            Some(Answer::Ignore) | None => None,
        }
    }
}
