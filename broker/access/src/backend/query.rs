//! Templates and requests for every kind of backend.

use ring::digest;
use shard_engine::{ClientAttributes, UserKey};

use super::ldap::{LdapRequest, LdapTemplate};
use super::mongo::{MongoRequest, MongoTemplate};
use super::redis::{RedisRequest, RedisTemplate};
use super::request::{HttpRequest, RequestError, RequestTemplate};
use super::sql::{SqlRequest, SqlTemplate};
use super::template::{TemplateError, TemplateValues, Variable};
use crate::credentials::ScramSettings;

/// A backend request with placeholders for client properties.
#[derive(Clone, Debug)]
pub enum QueryTemplate {
    /// An HTTP request.
    Http(RequestTemplate),
    /// An LDAP search.
    Ldap(LdapTemplate),
    /// A `MongoDB` query.
    Mongo(MongoTemplate),
    /// A command for Redis or a compatible server.
    Redis(RedisTemplate),
    /// An SQL statement.
    Sql(SqlTemplate),
}

/// A backend request that is ready to send. It may contain the client's password.
#[derive(Clone, PartialEq, Eq)]
pub enum Request {
    /// See [`QueryTemplate::Http`].
    Http(HttpRequest),
    /// Fetches a JWKS, which all clients share. The flag asks for a refresh because a token has an
    /// unknown key ID.
    Keys(HttpRequest, bool),
    /// Fetches a user's SCRAM verifier, which is expected to have these parameters.
    ScramVerifier(HttpRequest, ScramSettings),
    /// See [`QueryTemplate::Ldap`].
    Ldap(LdapRequest),
    /// See [`QueryTemplate::Mongo`].
    Mongo(MongoRequest),
    /// See [`QueryTemplate::Redis`].
    Redis(RedisRequest),
    /// See [`QueryTemplate::Sql`].
    Sql(SqlRequest),
}

/// Why a query template is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The Redis command is not a supported read, or names an unknown field.
    #[error(
        "unsupported command `{0}`: use `HMGET`, `HGET` or `GET` with a key and `password_hash`, `salt` or `is_superuser`, or `HGETALL` with a key"
    )]
    Command(String),
    /// The `MongoDB` filter does not select one user.
    #[error(
        "the filter must select one user by a placeholder such as `${{username}}` or `${{clientid}}`, and not by `${{password}}`"
    )]
    NoUserSelector,
    /// The LDAP filter is malformed or does not select one client.
    #[error("`{0}` is not a filter that selects one client, such as `(uid=${{username}})`")]
    Filter(String),
    /// A placeholder is in a position that would allow `MongoDB` injection.
    #[error(
        "`{0}` can't be or contain a placeholder: `${{...}}` is allowed only as a value to compare with"
    )]
    Operator(String),
    /// A placeholder is inside SQL quotes, where it cannot be a bind parameter.
    #[error(
        "a placeholder (`${{...}}`) is inside a quoted string or identifier; concatenate with a database function instead"
    )]
    Quoted,
    /// See [`RequestError`].
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A placeholder is invalid.
    #[error(transparent)]
    Template(#[from] TemplateError),
}

impl QueryTemplate {
    /// Whether any placeholder satisfies `predicate`.
    fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        match self {
            Self::Http(template) => template.has(predicate),
            Self::Ldap(template) => template.has(predicate),
            Self::Mongo(template) => template.has(predicate),
            Self::Redis(template) => template.has(predicate),
            Self::Sql(template) => template.has(predicate),
        }
    }

    /// Whether the query has `${mountpoint}`, which needs [`RequestTemplate::set_mountpoints`].
    #[must_use]
    pub fn uses_mountpoint(&self) -> bool {
        self.has(|variable| *variable == Variable::Mountpoint)
    }

    /// The configured mount point of a listener, if the query needs it.
    pub(super) fn mountpoint(&self, listener: &str) -> &str {
        let Self::Http(template) = self else {
            return "";
        };
        template
            .mountpoints
            .get(listener)
            .map_or("", String::as_str)
    }

    /// Whether a placeholder stands for an attribute that is a list.
    pub(super) fn uses_list(&self, attributes: &ClientAttributes) -> bool {
        self.has(|it| matches!(it, Variable::Attribute(name) if attributes.is_list(name)))
    }

    /// Whether success verifies the user name. It does not if a database query also uses the client
    /// ID, an attribute or a certificate name, since the password may belong to that instead.
    pub(crate) fn verifies_username(&self) -> bool {
        let is_other = |variable: &Variable| {
            variable.is_client_id() || variable.is_attribute() || variable.is_certificate_field()
        };
        let is_unambiguous = matches!(self, Self::Http(_)) || !self.has(is_other);
        self.has(Variable::is_username) && is_unambiguous
    }

    /// The field by which the backend looks up an account. An HTTP service may accept any name, such as a token.
    pub(crate) fn user_key(&self) -> Option<UserKey> {
        if matches!(self, Self::Http(_)) {
            None
        } else if self.verifies_username() {
            Some(UserKey::Username)
        } else {
            self.is_keyed_by_client_id().then_some(UserKey::ClientId)
        }
    }

    /// Whether the query uses the client ID and not the user name.
    pub(crate) fn is_keyed_by_client_id(&self) -> bool {
        self.has(Variable::is_client_id) && !self.has(Variable::is_username)
    }

    /// Whether the server gets the client ID.
    pub(super) fn sends_client_id(&self) -> bool {
        self.has(Variable::is_client_id)
    }

    /// Whether the server gets the password.
    pub(crate) fn sends_password(&self) -> bool {
        self.has(Variable::is_password) || matches!(self, Self::Ldap(template) if template.binds())
    }

    /// Whether clients without a password skip this backend.
    pub(super) fn needs_password(&self) -> bool {
        !matches!(self, Self::Http(_)) || self.sends_password() && !self.asks_without_password()
    }

    /// Whether the backend is configured to decide about clients without credentials.
    pub(crate) const fn asks_without_password(&self) -> bool {
        matches!(self, Self::Http(template) if template.asks_without_password)
    }

    /// Whether the backend returns a hash that the broker compares the password with.
    pub(crate) fn compares_locally(&self) -> bool {
        !matches!(self, Self::Http(_)) && !self.sends_password()
    }

    /// Builds the request for a client; `None` if a required value is missing or cannot be sent.
    #[must_use]
    pub fn fill(&self, inputs: &TemplateValues<'_>) -> Option<Request> {
        match self {
            Self::Http(template) => template.fill(inputs).map(Request::Http),
            Self::Ldap(template) => template.fill(inputs).map(Request::Ldap),
            Self::Mongo(template) => template.fill(inputs).map(Request::Mongo),
            Self::Redis(template) => template.fill(inputs).map(Request::Redis),
            Self::Sql(template) => template.fill(inputs).map(Request::Sql),
        }
    }
}

impl Request {
    /// A cache key that covers the request and the names its answer is checked against, without
    /// revealing them.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut context = digest::Context::new(&digest::SHA256);
        let mut add = |text: Option<&str>| {
            // The length prefix makes the encoding unambiguous.
            let length = text.map_or(u64::MAX, |text| text.len() as u64);
            context.update(&length.to_be_bytes());
            context.update(text.unwrap_or_default().as_bytes());
        };
        match self {
            Self::Http(request) | Self::Keys(request, _) | Self::ScramVerifier(request, _) => {
                request.cache_key_parts().for_each(add);
            }
            Self::Ldap(request) => request.cache_key_parts().into_iter().for_each(add),
            Self::Mongo(request) => request
                .cache_key_parts()
                .iter()
                .for_each(|text| add(text.as_deref())),
            Self::Redis(request) => request
                .words
                .iter()
                .for_each(|word| add(Some(word.as_str()))),
            Self::Sql(request) => request.cache_key_parts().for_each(add),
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
