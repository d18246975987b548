//! API keys: who may ask, and for what. One a line: `name:secret[:role[:scopes][:until]]`.
//!
//! Kept are hashes only. One round of SHA-256 is enough for secrets that are made by chance, as [`KeyLine::new`]
//! does, and costs nothing for each request.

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

/// What stands before a hash in place of a secret.
pub(crate) const HASHED: &str = "sha256$";

/// Characters of a secret that [`KeyLine::new`] makes.
pub(crate) const RANDOM_CHARACTERS: usize = 43;

/// What a key is good for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Everything.
    #[default]
    Administrator,
    /// Publishing messages, and nothing else.
    Publisher,
    /// Looking at everything.
    Viewer,
}

impl Role {
    /// All of them, by name.
    pub const ALL: [Self; 3] = [Self::Administrator, Self::Publisher, Self::Viewer];

    /// The role in a word.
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
    type Err = KeyProblem;

    fn from_str(name: &str) -> Result<Self, KeyProblem> {
        let role = Self::ALL.into_iter().find(|role| role.name() == name);
        role.ok_or(KeyProblem::Role)
    }
}

/// Why a line is no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyProblem {
    /// Two lines have the same name.
    #[error("another line has the same name")]
    Again,
    /// ` #` in a plain secret, which could also start a comment.
    #[error(
        "` #` after a plain secret is ambiguous: move the comment to its own line, or add the role before it"
    )]
    Comment,
    /// The name is empty.
    #[error("expected a name before the first colon")]
    Name,
    /// A key that may only publish is limited to something else.
    #[error("a publisher can have only the scope publish")]
    Publisher,
    /// There is no such role.
    #[error("the role must be administrator, publisher or viewer")]
    Role,
    /// There is no such part of the API.
    #[error(
        "the role must be followed by scopes such as monitoring,publish, or by a time such as 2027-01-31T12:00:00Z"
    )]
    Scope,
    /// The secret is empty, or what stands in its place is no hash.
    #[error("expected a secret after the first colon, or a hash as `skein keys make` prints it")]
    Secret,
    /// The end is no time.
    #[error("the last field is not a time such as 2027-01-31T12:00:00Z")]
    Until,
}

/// A key without its name. It never shows more than the role.
#[derive(Clone)]
struct Key {
    hash: [u8; 32],
    role: Role,
    scopes: Scopes,
    /// Not from then on; `None`: for ever.
    until: Option<UnixMillis>,
}

/// A key as a line of the file.
#[derive(Clone)]
pub struct KeyLine {
    name: Box<str>,
    key: Key,
}

impl KeyLine {
    /// A new key, and the secret that opens with it; `chance` is what nobody else knows.
    ///
    /// # Errors
    ///
    /// [`KeyProblem::Name`] if the name has a colon or more than one line, begins with `#` or is empty;
    /// [`KeyProblem::Publisher`]; [`KeyProblem::Until`].
    pub fn new(
        name: &str,
        (role, scopes): (Role, Scopes),
        until: Option<&str>,
        random: [u8; 32],
    ) -> Result<(Self, String), KeyProblem> {
        if name.is_empty()
            || name.starts_with('#')
            || name.contains([':', '\n', '\r'])
            || name.trim() != name
        {
            return Err(KeyProblem::Name);
        }
        let secret = URL_SAFE_NO_PAD.encode(random);
        let key = Key {
            hash: hash(secret.as_bytes()),
            role,
            scopes: suiting(role, scopes)?,
            until: until.map(end).transpose()?,
        };
        let name = name.into();
        Ok((Self { name, key }, secret))
    }

    /// A key of which the hash is known.
    pub(crate) fn hashed(
        name: &str,
        hash: &str,
        (role, scopes): (Role, Scopes),
        until: Option<&str>,
    ) -> Result<Self, KeyProblem> {
        let key = Key {
            hash: hash
                .strip_prefix(HASHED)
                .and_then(from_hex)
                .ok_or(KeyProblem::Secret)?,
            role,
            scopes: suiting(role, scopes)?,
            until: until.map(end).transpose()?,
        };
        let name = name.into();
        Ok(Self { name, key })
    }
}

impl FromStr for KeyLine {
    type Err = KeyProblem;

    fn from_str(line: &str) -> Result<Self, KeyProblem> {
        // Times have colons.
        let mut fields = line.splitn(4, ':');
        let name = fields.next().filter(|name| !name.is_empty());
        let name = name.ok_or(KeyProblem::Name)?;
        let secret = fields.next().filter(|secret| !secret.is_empty());
        let secret = secret.ok_or(KeyProblem::Secret)?;
        let hash = match secret.strip_prefix(HASHED) {
            Some(hex) => from_hex(hex).ok_or(KeyProblem::Secret)?,
            None => hash(secret.as_bytes()),
        };
        let role = fields.next().filter(|role| !role.is_empty());
        let role = role.map_or(Ok(Role::default()), str::parse)?;
        let (scopes, until) = match fields.next() {
            None => (None, None),
            // Scopes never begin like that.
            Some(until) if until.starts_with(|first: char| first.is_ascii_digit()) => {
                (None, Some(until))
            }
            Some(rest) => match rest.split_once(':') {
                Some((scopes, until)) => (Some(scopes), Some(until)),
                None => (Some(rest), None),
            },
        };
        let scopes = scopes.map(str::parse::<Scopes>).transpose()?;
        Ok(Self {
            name: name.into(),
            key: Key {
                hash,
                role,
                scopes: suiting(role, scopes.unwrap_or_default())?,
                until: until.map(end).transpose()?,
            },
        })
    }
}

/// A line without its trailing comment. Names and plain secrets may contain ` #` themselves.
fn without_comment(line: &str) -> Result<&str, KeyProblem> {
    let name = line.find(':').unwrap_or(line.len());
    let Some(at) = wire_text::comment_starts(line).find(|at| *at > name) else {
        return Ok(line);
    };
    let fields = &line[name + 1..at];
    if fields.contains(':') || fields.starts_with(HASHED) {
        Ok(line[..at].trim_end())
    } else {
        Err(KeyProblem::Comment)
    }
}

/// When a key ends.
fn end(text: &str) -> Result<UnixMillis, KeyProblem> {
    time::parse(text).ok_or(KeyProblem::Until)
}

/// The scopes, if a key with that role can make use of them.
fn suiting(role: Role, scopes: Scopes) -> Result<Scopes, KeyProblem> {
    let is_vain = |scope| scope != Scope::Publish;
    if role == Role::Publisher && !scopes.are_all() && scopes.iter().any(is_vain) {
        return Err(KeyProblem::Publisher);
    }
    Ok(scopes)
}

/// The line, with a hash in place of the secret.
impl fmt::Display for KeyLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{HASHED}{}", self.name, hex::encode(self.key.hash))?;
        write!(f, ":{}", self.key.role.name())?;
        if !self.key.scopes.are_all() {
            write!(f, ":{}", self.key.scopes)?;
        }
        match self.key.until {
            Some(until) => write!(f, ":{}", time::whole(until)),
            None => Ok(()),
        }
    }
}

/// Who may ask.
#[derive(Clone, Default)]
pub struct Keys(BTreeMap<Box<str>, Key>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Keys").field(&self.0.len()).finish()
    }
}

impl Keys {
    /// Reads a file of keys. Empty lines and those that begin with `#` say nothing.
    ///
    /// # Errors
    ///
    /// The number of the first line that is no key, and why.
    pub fn parse(text: &str) -> Result<Self, (usize, KeyProblem)> {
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
    /// [`KeyProblem::Again`]; nothing has changed.
    pub fn add(&mut self, line: KeyLine) -> Result<(), KeyProblem> {
        if self.0.contains_key(&line.name) {
            return Err(KeyProblem::Again);
        }
        self.0.insert(line.name, line.key);
        Ok(())
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Who opens with this name and secret, if the key is good.
    pub(crate) fn open(&self, name: &str, secret: &str, now: UnixMillis) -> Option<Caller> {
        let hash = hash(secret.as_bytes());
        let (name, key) = self.0.get_key_value(name)?;
        let is_right = bool::from(key.hash.ct_eq(&hash));
        let is_good = is_right && key.until.is_none_or(|until| now < until);
        is_good.then(|| Caller {
            name: name.clone(),
            role: key.role,
            scopes: key.scopes,
            is_user: false,
            is_replicated: false,
            hash,
        })
    }

    /// Who has opened before, as the key is now, if it has the same secret and is still good.
    pub(crate) fn is_still(&self, before: &Caller, now: UnixMillis) -> Option<Caller> {
        let key = self.0.get(&before.name)?;
        let is_good = key.hash == before.hash && key.until.is_none_or(|until| now < until);
        is_good.then(|| Caller {
            role: key.role,
            scopes: key.scopes,
            ..before.clone()
        })
    }
}

/// Name and secret in an `Authorization` header.
pub(crate) fn name_and_secret(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (name, secret) = pair.split_once(':')?;
    Some((name.to_owned(), secret.to_owned()))
}

/// The keys that are good now; all clones change together.
#[derive(Clone, Debug, Default)]
pub struct KeyRing(Arc<RwLock<Keys>>);

impl KeyRing {
    /// Has these be good from now on, and no others.
    pub fn replace(&self, keys: Keys) {
        *write_locked(&self.0) = keys;
    }

    /// Whether a key has this name.
    pub(crate) fn contains(&self, name: &str) -> bool {
        read_locked(&self.0).0.contains_key(name)
    }

    /// As [`Keys::open`].
    pub(crate) fn open(&self, name: &str, secret: &str, now: UnixMillis) -> Option<Caller> {
        read_locked(&self.0).open(name, secret, now)
    }

    /// As [`Keys::is_still`].
    pub(crate) fn is_still(&self, before: &Caller, now: UnixMillis) -> Option<Caller> {
        read_locked(&self.0).is_still(before, now)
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
