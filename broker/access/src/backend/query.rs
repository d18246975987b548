//! Questions to whatever kind of server.

use ring::digest;

use super::ldap::{LdapRequest, LdapTemplate};
use super::mongo::{MongoRequest, MongoTemplate};
use super::redis::{RedisRequest, RedisTemplate};
use super::request::{HttpRequest, RequestError, RequestTemplate};
use super::sql::{SqlRequest, SqlTemplate};
use super::template::{Fact, Facts, TemplateError};
use crate::credentials::ScramForm;

/// A question with places for what is known of a client.
#[derive(Clone, Debug)]
pub enum QueryTemplate {
    /// To a server that decides.
    Http(RequestTemplate),
    /// To a directory.
    Ldap(LdapTemplate),
    /// To `MongoDB`.
    Mongo(MongoTemplate),
    /// To Redis, or who speaks like it.
    Redis(RedisTemplate),
    /// To a database with SQL.
    Sql(SqlTemplate),
}

/// A question about one client, ready to be asked. It may hold the client's password.
#[derive(Clone, PartialEq, Eq)]
pub enum Request {
    /// See [`QueryTemplate::Http`].
    Http(HttpRequest),
    /// For keys that prove tokens, which are the same for all clients. If somebody brought a token that none of those
    /// proves that are known, newer ones are wanted.
    Keys(HttpRequest, bool),
    /// For what is kept of a user's password, which looks like this.
    Kept(HttpRequest, ScramForm),
    /// See [`QueryTemplate::Ldap`].
    Ldap(LdapRequest),
    /// See [`QueryTemplate::Mongo`].
    Mongo(MongoRequest),
    /// See [`QueryTemplate::Redis`].
    Redis(RedisRequest),
    /// See [`QueryTemplate::Sql`].
    Sql(SqlRequest),
}

/// A question that can't be asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// It does something else than to look, or asks for what means nothing.
    #[error(
        "unsupported command `{0}`: use `HMGET`, `HGET` or `GET` with a key and `password_hash`, `salt` or `is_superuser`, or `HGETALL` with a key"
    )]
    Command(String),
    /// Whoever is asked about, others would be found, or nobody.
    #[error(
        "the filter must select one user by a placeholder such as `${{username}}` or `${{clientid}}`, and not by `${{password}}`"
    )]
    Everybody,
    /// It finds more than the client.
    #[error("`{0}` is not a filter that selects one client, such as `(uid=${{username}})`")]
    Filter(String),
    /// What a client calls itself would be more than a value there.
    #[error(
        "`{0}` can't be or contain a placeholder: `${{...}}` is allowed only as a value to compare with"
    )]
    Operator(String),
    /// A value can't be a part of a text.
    #[error(
        "a placeholder (`${{...}}`) is inside a quoted string or identifier; concatenate with a database function instead"
    )]
    Quoted,
    /// See [`RequestError`].
    #[error(transparent)]
    Request(#[from] RequestError),
    /// Somewhere in it.
    #[error(transparent)]
    Template(#[from] TemplateError),
}

impl QueryTemplate {
    fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        match self {
            Self::Http(template) => template.has(is_wanted),
            Self::Ldap(template) => template.has(is_wanted),
            Self::Mongo(template) => template.has(is_wanted),
            Self::Redis(template) => template.has(is_wanted),
            Self::Sql(template) => template.has(is_wanted),
        }
    }

    /// Whether the answer is about the user as well: he is named. Where a database is asked for a client id besides, for
    /// what may be made of one, or for the name in a certificate, the password may be that of either.
    pub(crate) fn names_user(&self) -> bool {
        let is_other =
            |fact: &Fact| fact.is_client_id() || fact.is_attribute() || fact.is_certified();
        let is_clear = matches!(self, Self::Http(_)) || !self.has(is_other);
        self.has(Fact::is_username) && is_clear
    }

    /// Whether it is about the client id, whatever the user name.
    pub(crate) fn names_client(&self) -> bool {
        self.has(Fact::is_client_id) && !self.has(Fact::is_username)
    }

    /// Whether the server gets the password.
    pub(crate) fn sends_password(&self) -> bool {
        self.has(Fact::is_password) || matches!(self, Self::Ldap(template) if template.binds())
    }

    /// Whether nobody is asked about a client without a password.
    pub(super) fn needs_password(&self) -> bool {
        !matches!(self, Self::Http(_)) || self.sends_password()
    }

    /// Whether the password is compared with what the server knows.
    pub(super) fn is_compared(&self) -> bool {
        !matches!(self, Self::Http(_)) && !self.sends_password()
    }

    /// The question about one client; `None` if what it calls itself can't be sent, or it lacks what is wanted.
    #[must_use]
    pub fn fill(&self, facts: &Facts<'_>) -> Option<Request> {
        match self {
            Self::Http(template) => template.fill(facts).map(Request::Http),
            Self::Ldap(template) => template.fill(facts).map(Request::Ldap),
            Self::Mongo(template) => template.fill(facts).map(Request::Mongo),
            Self::Redis(template) => template.fill(facts).map(Request::Redis),
            Self::Sql(template) => template.fill(facts).map(Request::Sql),
        }
    }
}

impl Request {
    /// Stands for the whole question and for what its answer is compared with, and tells nothing of them.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut context = digest::Context::new(&digest::SHA256);
        let mut add = |text: Option<&str>| {
            // With its length, so that no other texts give the same bytes.
            let length = text.map_or(u64::MAX, |text| text.len() as u64);
            context.update(&length.to_be_bytes());
            context.update(text.unwrap_or_default().as_bytes());
        };
        match self {
            Self::Http(request) | Self::Keys(request, _) | Self::Kept(request, _) => {
                request.texts().for_each(add);
            }
            Self::Ldap(request) => request.texts().into_iter().for_each(add),
            Self::Mongo(request) => request.texts().iter().for_each(|text| add(text.as_deref())),
            Self::Redis(request) => request
                .words
                .iter()
                .for_each(|word| add(Some(word.as_str()))),
            Self::Sql(request) => request.texts().for_each(add),
        }
        let mut bytes = [0; 32];
        bytes.copy_from_slice(context.finish().as_ref());
        bytes
    }
}

/// Never shows the password.
impl core::fmt::Debug for Request {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Request").finish_non_exhaustive()
    }
}
