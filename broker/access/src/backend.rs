//! Somebody outside of the process who knows clients: what he is asked, and what his answer means.
//!
//! Nothing here asks. What a client calls itself is a value in the question and never a part of its form.

mod breaker;
mod ldap;
mod mongo;
mod question;
mod record;
mod redis;
mod reply;
mod request;
mod sql;
mod template;

use shard_engine::{Asker, Grant, Wish};

use crate::chain::{Guest, Moment, Outcome, Refusal};
use crate::password::Password;
use crate::rule::Effect;

pub use breaker::Breaker;
pub use ldap::{Attributes, Comparison, LdapFilter, LdapForm, LdapRequest, LdapTemplate};
pub use mongo::{MongoRequest, MongoTemplate};
pub use question::{QuestionError, QuestionTemplate, Request};
pub use record::{HashForm, ReplyError, Row};
pub use redis::{RedisRequest, RedisTemplate};
pub(crate) use reply::grant;
pub use reply::{Answer, StoredUser, read_answer};
pub use request::{HttpRequest, Method, RequestError, RequestForm, RequestTemplate};
pub use sql::{Dialect, SqlRequest, SqlTemplate};
pub use template::{Facts, Purpose, TemplateError};

/// What holds if he does not answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Silence {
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
pub struct Inquiry {
    /// Who.
    pub backend: BackendId,
    /// What.
    pub question: QuestionTemplate,
    /// What no answer means.
    pub silence: Silence,
    /// What the operator wrote: if that is the same, so is the backend.
    pub written: Box<str>,
}

impl Inquiry {
    /// What to ask about a client, or what holds for one that can't be asked about.
    #[expect(
        clippy::result_large_err,
        reason = "it is made once for each client that connects"
    )]
    pub(crate) fn question(&self, guest: &Guest<'_>) -> Result<Request, Outcome> {
        // None is not the same as an empty one, which some servers take for anybody's.
        if guest.password.is_none() && self.question.needs_password() {
            return Err(Outcome::Ignore);
        }
        let password = guest.password.map(core::str::from_utf8).transpose();
        let password = match password {
            Err(_) if self.question.sends_password() => return Err(Outcome::Ignore),
            other => other.unwrap_or_default(),
        };
        let facts = Facts {
            client: guest.client,
            username: guest.username,
            password,
            peer: guest.peer,
            wish: None,
            attributes: guest.attributes,
            certificate: guest.certificate,
            listener: guest.listener,
            zone: guest.zone,
        };
        self.question.fill(&facts).ok_or(Outcome::Ignore)
    }

    /// What an answer means for the client.
    pub(crate) fn judge(
        &self,
        answer: Option<Answer>,
        guest: &Guest<'_>,
        moment: &Moment<'_>,
    ) -> Outcome {
        let is_user = self.question.names_user();
        match answer {
            Some(Answer::Allow(grant)) if grant.expires_at.is_some_and(|at| at <= moment.now) => {
                Outcome::Deny(Refusal::OUTDATED)
            }
            Some(Answer::Allow(grant)) => Outcome::Allow(Grant { is_user, ..grant }),
            Some(Answer::Deny) => Outcome::Deny(Refusal::UNKNOWN),
            Some(Answer::User(user)) => {
                let mut stored = core::iter::once(&user.password).chain(&user.alternatives);
                let is = |given| stored.any(|stored| (moment.compare)(stored, given));
                let is_right = guest.password.is_some_and(is);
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
            None if self.silence == Silence::Deny => Outcome::Deny(Refusal::UNANSWERED),
            Some(Answer::Ignore) => {
                // It takes as long as a wrong password, so that nobody learns who is there.
                if let Some(password) = guest.password.filter(|_| self.question.is_compared()) {
                    _ = (moment.compare)(&Password::decoy(), password);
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
        asker: &Asker,
        wish: &Wish,
    ) -> Result<Request, Option<Effect>> {
        let who = asker.who();
        let facts = Facts {
            client: asker.client.as_str(),
            // Anybody can call himself anything.
            username: asker.username.as_deref().filter(|_| asker.is_user),
            password: None,
            peer: asker.peer,
            wish: Some(wish),
            attributes: who.grant.map(|grant| &grant.attributes),
            certificate: who.certificate(),
            listener: who.listener,
            zone: who.zone,
        };
        let request = self.question.fill(&facts);
        // Databases know nothing of those who have no name.
        let is_asked = matches!(self.question, QuestionTemplate::Http(_));
        request.ok_or(is_asked.then_some(Effect::Deny))
    }

    /// What an answer means for that; `None`: nothing.
    pub(crate) fn effect(
        &self,
        answer: Option<&Answer>,
        asker: &Asker,
        wish: &Wish,
    ) -> Option<Effect> {
        match answer {
            Some(Answer::Allow(_)) => Some(Effect::Allow),
            Some(Answer::Rules(rules)) => {
                let decided = rules.decide(&asker.who(), &wish.intent());
                decided.map(|(_, effect)| effect)
            }
            Some(
                Answer::Deny
                | Answer::Keys(_)
                | Answer::Kept(..)
                | Answer::Unusable
                | Answer::User(_),
            ) => Some(Effect::Deny),
            None if self.silence == Silence::Deny => Some(Effect::Deny),
            Some(Answer::Ignore) | None => None,
        }
    }
}
