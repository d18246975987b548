//! SCRAM verifiers, for mutual authentication without sending the password (RFC 5802, and RFC 7677
//! for SHA-256; SHA-512 is analogous).
//!
//! A verifier is stored as `SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>`, as in RFC
//! 5803 and `PostgreSQL`. It is not by itself enough to log in.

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

/// The stored form of a SCRAM password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Verifier {
    pub(crate) hash: ScramHash,
    pub(crate) iterations: NonZeroU32,
    pub(crate) salt: Vec<u8>,
    pub(crate) stored_key: Vec<u8>,
    pub(crate) server_key: Vec<u8>,
}

/// The verifier parameters of a user store, which the decoys for unknown users imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramSettings {
    /// The iteration count of verifiers that do not specify one.
    pub iterations: NonZeroU32,
    /// The salt length.
    pub salt_bytes: u8,
}

impl Default for ScramSettings {
    /// The parameters of verifiers that the broker creates.
    fn default() -> Self {
        Self {
            iterations: ITERATIONS,
            salt_bytes: 16,
        }
    }
}

/// The iteration count for new passwords, as in `PostgreSQL`. Each device must compute them too,
/// and strong passwords gain nothing from more.
pub(crate) const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");

/// Maximum accepted iteration count, which bounds the work demanded of a client.
pub(crate) const ITERATIONS_MAX: u32 = 10_000_000;

impl ScramHash {
    /// All functions, strongest first.
    pub(crate) const ALL: [Self; 2] = [Self::Sha512, Self::Sha256];

    /// The name of the method in CONNECT.
    #[must_use]
    pub const fn method(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The inverse of [`Self::method`].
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

    /// Computes `SaltedPassword` (RFC 5802 section 3).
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
        let salted = hash.salted(&normalize(password), salt, iterations);
        let client_key = hash.mac(&salted, b"Client Key");
        Self {
            hash,
            iterations,
            salt: salt.to_vec(),
            stored_key: digest::digest(hash.digest(), &client_key).as_ref().to_vec(),
            server_key: hash.mac(&salted, b"Server Key"),
        }
    }

    /// Parses the `Display` format; `None` if it is malformed.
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
        let is_complete = parts.next().is_none() && !verifier.salt.is_empty();
        (is_complete && iterations.get() <= ITERATIONS_MAX).then_some(verifier)
    }

    /// Whether a plain-text password matches.
    pub(crate) fn verify(&self, password: &[u8]) -> bool {
        let other = Self::new(self.hash, password, &self.salt, self.iterations);
        other.stored_key.ct_eq(&self.stored_key).into()
    }

    /// A fake verifier for an unknown user. It is the same on every attempt, to prevent user
    /// enumeration.
    pub(crate) fn decoy(example: &Self, name: &str, secret: &[u8]) -> Self {
        let hash = example.hash;
        let derive = |label: &str| hash.mac(secret, format!("{label}:{name}").as_bytes());
        let mut salt = derive("salt");
        while salt.len() < example.salt.len() {
            salt.extend(derive(&format!("salt{}", salt.len())));
        }
        salt.truncate(example.salt.len());
        Self {
            salt,
            stored_key: derive("stored"),
            server_key: derive("server"),
            ..example.clone()
        }
    }

    /// An all-zero verifier with these parameters.
    pub(crate) fn example(hash: ScramHash, settings: ScramSettings) -> Self {
        let key = vec![0; hash.digest().output_len()];
        Self {
            hash,
            iterations: settings.iterations,
            salt: vec![0; settings.salt_bytes.into()],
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

/// Never shows the keys.
impl core::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Verifier({:?})", self.hash)
    }
}

/// Encodes a password as a SCRAM verifier, which also works for plain-text logins.
#[must_use]
pub fn scram_password(hash: ScramHash, password: &[u8], salt: &[u8]) -> String {
    Verifier::new(hash, password, salt, ITERATIONS).to_string()
}

/// Normalizes a password with `SASLprep` (RFC 4013). Input that it rejects is used unchanged.
fn normalize(password: &[u8]) -> Cow<'_, [u8]> {
    let text = core::str::from_utf8(password).ok();
    match text.and_then(|text| stringprep::saslprep(text).ok()) {
        Some(Cow::Owned(text)) => Cow::Owned(text.into_bytes()),
        Some(Cow::Borrowed(_)) | None => Cow::Borrowed(password),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decoy_has_a_salt_as_long_as_a_real_one() {
        for salt_bytes in [16, 33, 255] {
            let settings = ScramSettings {
                salt_bytes,
                ..ScramSettings::default()
            };
            let example = Verifier::example(ScramHash::Sha256, settings);
            let decoy = Verifier::decoy(&example, "unknown", b"secret");
            assert_eq!(decoy.salt.len(), usize::from(salt_bytes));
        }
    }
}
