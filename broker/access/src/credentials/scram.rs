//! SCRAM: a client proves that it knows a password without sending it, and the broker that it knows the client.
//! RFC 5802, and RFC 7677 for SHA-256; SHA-512 works alike.
//!
//! What is kept of a password is `SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>`, as RFC 5803 and
//! `PostgreSQL` have it. It opens nothing by itself: who reads it can't log in with it.

use core::num::NonZeroU32;
use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq as _;

/// The hash function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScramHash {
    /// `SCRAM-SHA-256`.
    Sha256,
    /// `SCRAM-SHA-512`.
    Sha512,
}

/// What is kept of a password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Verifier {
    pub(crate) hash: ScramHash,
    pub(crate) iterations: NonZeroU32,
    pub(crate) salt: Vec<u8>,
    pub(crate) stored_key: Vec<u8>,
    pub(crate) server_key: Vec<u8>,
}

/// What kept passwords look like at one place. Users whom there is not seem to have such ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramForm {
    /// Rounds of those that do not say so themselves.
    pub iterations: NonZeroU32,
    /// Length of their salts.
    pub salt_bytes: u8,
}

impl Default for ScramForm {
    /// What those look like that we make.
    fn default() -> Self {
        Self {
            iterations: ITERATIONS,
            salt_bytes: 16,
        }
    }
}

/// Rounds for new passwords, as `PostgreSQL` has them. More is no safer for those who choose passwords well, and each
/// device has to do them, too.
pub(crate) const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");

/// Rounds that are taken from elsewhere at the most; a client is told them, and does them.
pub(crate) const ITERATIONS_MAX: u32 = 10_000_000;

impl ScramHash {
    /// Both, the stronger first.
    pub(crate) const ALL: [Self; 2] = [Self::Sha512, Self::Sha256];

    /// The name of the method in CONNECT.
    #[must_use]
    pub const fn method(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The one of that name.
    #[must_use]
    pub fn named(method: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.method() == method)
    }

    pub(crate) const fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        }
    }

    pub(crate) fn mac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        let function = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        let tag = hmac::sign(&hmac::Key::new(function, key), text);
        tag.as_ref().to_vec()
    }

    pub(crate) fn salted(self, password: &[u8], salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let function = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.digest().output_len()];
        pbkdf2::derive(function, iterations, salt, password, &mut salted);
        salted
    }
}

impl Verifier {
    pub(crate) fn new(
        hash: ScramHash,
        password: &[u8],
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Self {
        let salted = hash.salted(&prepared(password), salt, iterations);
        let client_key = hash.mac(&salted, b"Client Key");
        Self {
            hash,
            iterations,
            salt: salt.to_vec(),
            stored_key: digest::digest(hash.digest(), &client_key).as_ref().to_vec(),
            server_key: hash.mac(&salted, b"Server Key"),
        }
    }

    /// Reads what [`Self::to_string`] writes; `None` if it is damaged.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('$');
        let hash = ScramHash::named(parts.next()?)?;
        let (iterations, salt) = parts.next()?.split_once(':')?;
        let (stored_key, server_key) = parts.next()?.split_once(':')?;
        let decode = |text: &str| STANDARD.decode(text).ok();
        let key = |text| decode(text).filter(|key| key.len() == hash.digest().output_len());
        let iterations: NonZeroU32 = iterations.parse().ok()?;
        let verifier = Self {
            hash,
            iterations,
            salt: decode(salt)?,
            stored_key: key(stored_key)?,
            server_key: key(server_key)?,
        };
        let is_whole = parts.next().is_none() && !verifier.salt.is_empty();
        (is_whole && iterations.get() <= ITERATIONS_MAX).then_some(verifier)
    }

    /// Whether this is the password.
    pub(crate) fn is(&self, password: &[u8]) -> bool {
        let other = Self::new(self.hash, password, &self.salt, self.iterations);
        other.stored_key.ct_eq(&self.stored_key).into()
    }

    /// What a user might have whom there is not: the same each time, so that nobody learns that there is none.
    pub(crate) fn of_nobody(like: &Self, name: &str, secret: &[u8]) -> Self {
        let hash = like.hash;
        let noise = |what: &str| hash.mac(secret, format!("{what}:{name}").as_bytes());
        let mut salt = noise("salt");
        salt.truncate(like.salt.len());
        Self {
            salt,
            stored_key: noise("stored"),
            server_key: noise("server"),
            ..like.clone()
        }
    }

    /// One that looks like those of this form.
    pub(crate) fn example(hash: ScramHash, form: ScramForm) -> Self {
        let key = vec![0; hash.digest().output_len()];
        Self {
            hash,
            iterations: form.iterations,
            salt: vec![0; form.salt_bytes.into()],
            stored_key: key.clone(),
            server_key: key,
        }
    }
}

impl core::fmt::Display for Verifier {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let [salt, stored, server] =
            [&self.salt, &self.stored_key, &self.server_key].map(|bytes| STANDARD.encode(bytes));
        let (method, iterations) = (self.hash.method(), self.iterations);
        write!(f, "{method}${iterations}:{salt}${stored}:{server}")
    }
}

/// Never shows what it holds.
impl core::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Verifier({:?})", self.hash)
    }
}

/// What is kept of a password with which its user can use SCRAM, and send it as well.
#[must_use]
pub fn scram_password(hash: ScramHash, password: &[u8], salt: &[u8]) -> String {
    Verifier::new(hash, password, salt, ITERATIONS).to_string()
}

/// RFC 4013: however a password is typed, it is the same bytes. What that is not made for stays as it is.
fn prepared(password: &[u8]) -> Cow<'_, [u8]> {
    let text = core::str::from_utf8(password).ok();
    match text.and_then(|text| stringprep::saslprep(text).ok()) {
        Some(Cow::Owned(text)) => Cow::Owned(text.into_bytes()),
        Some(Cow::Borrowed(_)) | None => Cow::Borrowed(password),
    }
}
