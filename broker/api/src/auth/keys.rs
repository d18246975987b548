//! API keys and the key file, which has one `name:secret[:role[@tenant][:scopes][:until]]` per line.
//!
//! Only hashes are kept in memory. One round of SHA-256 is enough for random secrets such as those of [`KeyLine::new`], and cheap
//! enough for every request.

mod caller;

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use broker_control::{read_locked, write_locked};
use ring::digest;
use store_model::UnixMillis;
use subtle::ConstantTimeEq as _;

pub(crate) use self::caller::Caller;
use super::scopes::{Scope, Scopes};
use crate::request::time;

/// Marks a hash in the secret field.
pub(crate) const HASH_PREFIX: &str = "sha256$";

/// Length of the secrets that [`KeyLine::new`] generates.
pub(crate) const GENERATED_SECRET_LENGTH: usize = 43;

/// Maximum length of a tenant's name, so that a device's ID has room beside it. A longer one is refused.
const TENANT_BYTES_MAX: usize = 64;

/// The role of an API key or user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Full access.
    #[default]
    Administrator,
    /// May only publish messages.
    Publisher,
    /// Read-only access.
    Viewer,
}

impl Role {
    /// All roles, in alphabetical order.
    pub const ALL: [Self; 3] = [Self::Administrator, Self::Publisher, Self::Viewer];

    /// The name used in key files and in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Administrator => "administrator",
            Self::Publisher => "publisher",
            Self::Viewer => "viewer",
        }
    }
}

impl FromStr for Role {
    type Err = KeyError;

    fn from_str(name: &str) -> Result<Self, KeyError> {
        let role = Self::ALL.into_iter().find(|role| role.name() == name);
        role.ok_or(KeyError::Role)
    }
}

/// Why an API key definition is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Two lines have the same name.
    #[error("another line has the same name")]
    DuplicateName,
    /// ` #` in a plain secret, which could also start a comment.
    #[error(
        "` #` after a plain secret is ambiguous: move the comment to its own line, or add the role before it"
    )]
    Comment,
    /// The name is empty.
    #[error("expected a name before the first colon")]
    Name,
    /// A publisher key has a scope other than `publish`.
    #[error("a publisher can have only the scope publish")]
    Publisher,
    /// The role is unknown.
    #[error("the role must be administrator, publisher or viewer")]
    Role,
    /// A scope is unknown.
    #[error(
        "the role must be followed by scopes such as monitoring,publish, or by a time such as 2027-01-31T12:00:00Z"
    )]
    Scope,
    /// The secret is empty, or its hash is malformed.
    #[error("expected a secret after the first colon, or a hash as `skein keys make` prints it")]
    Secret,
    /// The expiry is not a valid time.
    #[error("the last field is not a time such as 2027-01-31T12:00:00Z")]
    Expiry,
    /// The tenant's name is invalid.
    #[error("a tenant's name has 1 to 64 bytes, without spaces, `/`, `+`, `#`, `:` or `$`")]
    Tenant,
}

/// The secret hash and permissions of a key. It has no `Debug`, so the hash can't be logged.
#[derive(Clone)]
struct Key {
    hash: [u8; 32],
    role: Role,
    scopes: Scopes,
    tenant: Option<Box<str>>,
    /// When the key expires; `None` for never.
    expires_at: Option<UnixMillis>,
}

/// A named key: one line of a key file.
#[derive(Clone)]
pub struct KeyLine {
    name: Box<str>,
    key: Key,
}

impl KeyLine {
    /// The name of the key that a broker writes to its data directory at each start.
    pub const LOCAL_NAME: &str = "local";

    /// Generates a key and its secret from `random`, which must be cryptographically random.
    ///
    /// # Errors
    ///
    /// [`KeyError::Name`] if the name is empty, starts with `#`, or has a colon, a line break or surrounding whitespace;
    /// [`KeyError::Publisher`]; [`KeyError::Expiry`].
    pub fn new(
        name: &str,
        (role, scopes): (Role, Scopes),
        expires_at: Option<&str>,
        random: [u8; 32],
    ) -> Result<(Self, String), KeyError> {
        if name.is_empty()
            || name.starts_with('#')
            || name.contains([':', '\n', '\r'])
            || name.trim() != name
        {
            return Err(KeyError::Name);
        }
        let secret = URL_SAFE_NO_PAD.encode(random);
        let deadline = |text| time::parse_future(text).ok_or(KeyError::Expiry);
        let key = Key {
            hash: hash(secret.as_bytes()),
            role,
            scopes: check_scopes(role, scopes)?,
            tenant: None,
            expires_at: expires_at.map(deadline).transpose()?,
        };
        let name = name.into();
        Ok((Self { name, key }, secret))
    }

    /// Builds a key from the hash of its secret.
    pub(crate) fn hashed(
        name: &str,
        hash: &str,
        (role, scopes): (Role, Scopes),
        expires_at: Option<&str>,
    ) -> Result<Self, KeyError> {
        let key = Key {
            hash: hash
                .strip_prefix(HASH_PREFIX)
                .and_then(from_hex)
                .ok_or(KeyError::Secret)?,
            role,
            scopes: check_scopes(role, scopes)?,
            tenant: None,
            expires_at: expires_at.map(parse_expiry).transpose()?,
        };
        let name = name.into();
        Ok(Self { name, key })
    }

    /// Confines the key to a tenant, if one is given.
    ///
    /// # Errors
    ///
    /// [`KeyError::Tenant`].
    pub fn with_tenant(mut self, tenant: Option<&str>) -> Result<Self, KeyError> {
        if tenant.is_some_and(|name| !is_tenant_name(name)) {
            return Err(KeyError::Tenant);
        }
        self.key.tenant = tenant.map(Box::from);
        Ok(self)
    }
}

/// Whether a name is one topic level, ends a prefix of client IDs, and has no placeholder.
pub(crate) fn is_tenant_name(name: &str) -> bool {
    let is_invalid = |it: char| "/+#:$".contains(it) || it.is_control() || it.is_whitespace();
    (1..=TENANT_BYTES_MAX).contains(&name.len()) && !name.contains(is_invalid)
}

impl FromStr for KeyLine {
    type Err = KeyError;

    fn from_str(line: &str) -> Result<Self, KeyError> {
        // The expiry contains colons itself.
        let mut fields = line.splitn(4, ':');
        let name = fields.next().filter(|name| !name.is_empty());
        let name = name.ok_or(KeyError::Name)?;
        let secret = fields.next().filter(|secret| !secret.is_empty());
        let secret = secret.ok_or(KeyError::Secret)?;
        let hash = match secret.strip_prefix(HASH_PREFIX) {
            Some(hex) => from_hex(hex).ok_or(KeyError::Secret)?,
            None => hash(secret.as_bytes()),
        };
        let role = fields.next().filter(|role| !role.is_empty());
        let (role, tenant) = match role.and_then(|role| role.split_once('@')) {
            Some((role, tenant)) => (Some(role), Some(tenant)),
            None => (role, None),
        };
        let role = role.map_or(Ok(Role::default()), str::parse)?;
        let (scopes, expires_at) = match fields.next() {
            None => (None, None),
            // No scope name starts with a digit.
            Some(expires_at) if expires_at.starts_with(|first: char| first.is_ascii_digit()) => {
                (None, Some(expires_at))
            }
            Some(rest) => match rest.split_once(':') {
                Some((scopes, expires_at)) => (Some(scopes), Some(expires_at)),
                None => (Some(rest), None),
            },
        };
        let scopes = scopes.map(str::parse::<Scopes>).transpose()?;
        let line = Self {
            name: name.into(),
            key: Key {
                hash,
                role,
                scopes: check_scopes(role, scopes.unwrap_or_default())?,
                tenant: None,
                expires_at: expires_at.map(parse_expiry).transpose()?,
            },
        };
        line.with_tenant(tenant)
    }
}

/// A line without its trailing comment. Names and plain secrets may contain ` #` themselves.
fn without_comment(line: &str) -> Result<&str, KeyError> {
    let name = line.find(':').unwrap_or(line.len());
    let Some(at) = wire_text::comment_starts(line).find(|at| *at > name) else {
        return Ok(line);
    };
    let fields = &line[name + 1..at];
    if fields.contains(':') || fields.starts_with(HASH_PREFIX) {
        Ok(line[..at].trim_end())
    } else {
        Err(KeyError::Comment)
    }
}

fn parse_expiry(text: &str) -> Result<UnixMillis, KeyError> {
    time::parse(text).ok_or(KeyError::Expiry)
}

/// Rejects scopes that the role can't use.
fn check_scopes(role: Role, scopes: Scopes) -> Result<Scopes, KeyError> {
    let is_unusable = |scope| scope != Scope::Publish;
    if role == Role::Publisher && !scopes.is_unrestricted() && scopes.iter().any(is_unusable) {
        return Err(KeyError::Publisher);
    }
    Ok(scopes)
}

/// The line, with a hash in place of the secret.
impl fmt::Display for KeyLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{HASH_PREFIX}{}",
            self.name,
            hex::encode(self.key.hash)
        )?;
        write!(f, ":{}", self.key.role.name())?;
        if let Some(tenant) = &self.key.tenant {
            write!(f, "@{tenant}")?;
        }
        if !self.key.scopes.is_unrestricted() {
            write!(f, ":{}", self.key.scopes)?;
        }
        match self.key.expires_at {
            Some(expires_at) => write!(f, ":{}", time::seconds_text(expires_at)),
            None => Ok(()),
        }
    }
}

/// A set of API keys, by name.
#[derive(Clone, Default)]
pub struct Keys(BTreeMap<Box<str>, Key>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Keys").field(&self.0.len()).finish()
    }
}

impl Keys {
    /// Parses a key file, skipping empty lines and lines that start with `#`.
    ///
    /// # Errors
    ///
    /// The number of the first invalid line, and the cause.
    pub fn parse(text: &str) -> Result<Self, (usize, KeyError)> {
        let mut keys = Self::default();
        for (number, line) in wire_text::lines(text) {
            let key = without_comment(line).and_then(str::parse);
            let added = key.and_then(|key| keys.add(key));
            added.map_err(|problem| (number, problem))?;
        }
        Ok(keys)
    }

    /// Adds a key.
    ///
    /// # Errors
    ///
    /// [`KeyError::DuplicateName`], which leaves the set unchanged.
    pub fn add(&mut self, line: KeyLine) -> Result<(), KeyError> {
        if self.0.contains_key(&line.name) {
            return Err(KeyError::DuplicateName);
        }
        self.0.insert(line.name, line.key);
        Ok(())
    }

    /// The number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The caller for these credentials; `None` if they are wrong or the key has expired.
    pub(crate) fn authenticate(&self, name: &str, secret: &str, now: UnixMillis) -> Option<Caller> {
        let hash = hash(secret.as_bytes());
        let (name, key) = self.0.get_key_value(name)?;
        let is_correct = bool::from(key.hash.ct_eq(&hash));
        let is_valid = is_correct && key.expires_at.is_none_or(|expires_at| now < expires_at);
        is_valid.then(|| Caller {
            name: name.clone(),
            role: key.role,
            scopes: key.scopes,
            tenant: key.tenant.clone(),
            is_user: false,
            is_replicated: false,
            hash,
        })
    }

    /// An authenticated key with its current permissions; `None` if it is deleted, has expired or has another secret.
    pub(crate) fn revalidate(&self, before: &Caller, now: UnixMillis) -> Option<Caller> {
        let key = self.0.get(&before.name)?;
        let is_valid =
            key.hash == before.hash && key.expires_at.is_none_or(|expires_at| now < expires_at);
        is_valid.then(|| Caller {
            role: key.role,
            scopes: key.scopes,
            tenant: key.tenant.clone(),
            ..before.clone()
        })
    }
}

/// The name and secret in an `Authorization: Basic` header.
pub(crate) fn basic_credentials(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, secret) = pair.split_once(':')?;
    Some((name.to_owned(), secret.to_owned()))
}

/// A shared, replaceable set of API keys.
#[derive(Clone, Debug, Default)]
pub struct KeyRing(Arc<RwLock<Keys>>);

impl KeyRing {
    /// Replaces all keys, for every clone of this ring.
    pub fn replace(&self, keys: Keys) {
        *write_locked(&self.0) = keys;
    }

    /// Whether a key has this name.
    pub(crate) fn contains(&self, name: &str) -> bool {
        read_locked(&self.0).0.contains_key(name)
    }

    /// See [`Keys::authenticate`].
    pub(crate) fn authenticate(&self, name: &str, secret: &str, now: UnixMillis) -> Option<Caller> {
        read_locked(&self.0).authenticate(name, secret, now)
    }

    /// See [`Keys::revalidate`].
    pub(crate) fn revalidate(&self, before: &Caller, now: UnixMillis) -> Option<Caller> {
        read_locked(&self.0).revalidate(before, now)
    }
}

impl From<Keys> for KeyRing {
    fn from(keys: Keys) -> Self {
        Self(Arc::new(RwLock::new(keys)))
    }
}

pub(crate) fn hash(secret: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, secret).as_ref());
    hash
}

fn from_hex(text: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests;
