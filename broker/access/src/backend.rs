//! Somebody outside of the process who knows clients: what he is asked, and what his answer means.
//!
//! Nothing here asks. What a client calls itself is a value in the question and never a part of its form.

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

use shard_engine::{AclRequest, Grant, OwnedPrincipal};

use crate::acl::Effect;
use crate::credentials::{AuthContext, AuthRequest, Outcome, Password, Refusal};

pub use breaker::Breaker;
pub use ldap::{Attributes, Comparison, LdapFilter, LdapForm, LdapRequest, LdapTemplate};
pub use mongo::{MongoRequest, MongoTemplate};
pub use query::{QueryError, QueryTemplate, Request};
pub use record::{ReplyError, Row};
pub use redis::{RedisRequest, RedisTemplate};
pub use reply::{Answer, StoredUser, read_answer};
pub use request::{HttpRequest, Method, RequestError, RequestForm, RequestTemplate};
pub use sql::{Dialect, SqlRequest, SqlTemplate};
pub use template::{Facts, Purpose, TemplateError};

/// What holds if he does not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnTimeout {
    /// The client is refused.
    #[default]
    Deny,
    /// Whoever stands behind him is asked.
    Ignore,
}

/// The place of a backend in the list of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackendId(pub usize);

/// How one backend is asked.
#[derive(Debug)]
pub struct BackendQuery {
    /// Who.
    pub backend: BackendId,
    /// What.
    pub question: QueryTemplate,
    /// What no answer means.
    pub on_timeout: OnTimeout,
    /// What the operator wrote: if that is the same, so is the backend.
    pub written: Box<str>,
}

impl BackendQuery {
    /// What to ask about a client, or what holds for one that can't be asked about.
    #[expect(
        clippy::result_large_err,
        reason = "it is made once for each client that connects"
    )]
    pub(crate) fn question(&self, auth: &AuthRequest<'_>) -> Result<Request, Outcome> {
        // None is not the same as an empty one, which some servers take for anybody's.
        if auth.password.is_none() && self.question.needs_password() {
            return Err(Outcome::Ignore);
        }
        let password = auth.password.map(core::str::from_utf8).transpose();
        let password = match password {
            Err(_) if self.question.sends_password() => return Err(Outcome::Ignore),
            other => other.unwrap_or_default(),
        };
        let facts = Facts {
            client: auth.client,
            username: auth.username,
            password,
            peer: auth.peer,
            wish: None,
            attributes: auth.attributes,
            certificate: auth.certificate,
            listener: auth.listener,
            zone: auth.zone,
        };
        self.question.fill(&facts).ok_or(Outcome::Ignore)
    }

    /// What an answer means for the client.
    pub(crate) fn judge(
        &self,
        answer: Option<Answer>,
        auth: &AuthRequest<'_>,
        context: &AuthContext<'_>,
    ) -> Outcome {
        let is_user = self.question.names_user();
        match answer {
            Some(Answer::Allow(grant)) if grant.expires_at.is_some_and(|at| at <= context.now) => {
                Outcome::Deny(Refusal::OUTDATED)
            }
            Some(Answer::Allow(grant)) => Outcome::Allow(Grant { is_user, ..grant }),
            Some(Answer::Deny) => Outcome::Deny(Refusal::UNKNOWN),
            Some(Answer::User(user)) => {
                let mut stored = core::iter::once(&user.password).chain(&user.alternatives);
                let is = |given| stored.any(|stored| (context.compare)(stored, given));
                let is_right = auth.password.is_some_and(is);
                if !is_right {
                    return Outcome::Deny(Refusal::UNKNOWN);
                }
                Outcome::Allow(Grant {
                    is_user,
                    superuser: user.superuser,
                    ..Grant::default()
                })
            }
            // Answers to other questions, and none that is one.
            Some(Answer::Keys(_) | Answer::Kept(..) | Answer::Rules(_) | Answer::Unusable) => {
                Outcome::Deny(Refusal::UNANSWERED)
            }
            None if self.on_timeout == OnTimeout::Deny => Outcome::Deny(Refusal::UNANSWERED),
            Some(Answer::Ignore) => {
                // It takes as long as a wrong password, so that nobody learns who is there.
                if let Some(password) = auth.password.filter(|_| self.question.is_compared()) {
                    _ = (context.compare)(&Password::decoy(), password);
                }
                Outcome::Ignore
            }
            None => Outcome::Ignore,
        }
    }

    /// What to ask about something that a client wants to do, or what holds if that can't be asked; in it `None`:
    /// nothing.
    pub(crate) fn question_about(
        &self,
        asker: &OwnedPrincipal,
        acl_request: &AclRequest,
    ) -> Result<Request, Option<Effect>> {
        let who = asker.who();
        let facts = Facts {
            client: who.client,
            // Anybody can call himself anything.
            username: asker.username.as_deref().filter(|_| asker.is_user),
            password: None,
            peer: asker.peer,
            wish: Some(acl_request),
            attributes: who.grant.map(|grant| &grant.attributes),
            certificate: who.certificate(),
            listener: who.listener,
            zone: who.zone,
        };
        let request = self.question.fill(&facts);
        // Databases know nothing of those who have no name.
        let is_asked = matches!(self.question, QueryTemplate::Http(_));
        request.ok_or(is_asked.then_some(Effect::Deny))
    }

    /// What an answer means for that; `None`: nothing.
    pub(crate) fn effect(
        &self,
        answer: Option<&Answer>,
        asker: &OwnedPrincipal,
        acl_request: &AclRequest,
    ) -> Option<Effect> {
        match answer {
            Some(Answer::Allow(_)) => Some(Effect::Allow),
            Some(Answer::Rules(rules)) => {
                let decided = rules.decide(&asker.who(), &acl_request.intent());
                decided.map(|(_, effect)| effect)
            }
            Some(
                Answer::Deny
                | Answer::Keys(_)
                | Answer::Kept(..)
                | Answer::Unusable
                | Answer::User(_),
            ) => Some(Effect::Deny),
            None if self.on_timeout == OnTimeout::Deny => Some(Effect::Deny),
            Some(Answer::Ignore) | None => None,
        }
    }
}
