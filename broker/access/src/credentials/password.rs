//! Stored password formats and their verification.
//!
//! | prefix or layout | format |
//! | --- | --- |
//! | `$argon2id$..`, `$argon2i$..`, `$argon2d$..` | Argon2, as created by [`hash_password`] |
//! | `$scrypt$..`, `$pbkdf2-sha256$..`, `$pbkdf2-sha512$..` | scrypt and PBKDF2 as PHC strings |
//! | `$2a$..`, `$2b$..`, `$2y$..` | bcrypt |
//! | `$6$<salt>$<hash>`, `$7$<iterations>$<salt>$<hash>` | as in Mosquitto's password files |
//! | `$5$[rounds=<n>$]<salt>$<hash>`, the same with `$6$` | SHA-crypt of crypt(3) |
//! | `$sha256$<prefix, suffix or none>$<salt>$<hex>`, the same with `sha512`, `sha1`, `md5`, `sm3` | salted digests of other brokers |
//! | `$pbkdf2$<sha1, sha256, sha384 or sha512>$<iterations>$<salt>$<hex>` | PBKDF2, as stored by other brokers |
//! | `SCRAM-SHA-256$..`, `SCRAM-SHA-512$..` | SCRAM, as in `PostgreSQL`: see `scram.rs` |
//! | `{SSHA}..`, `{SSHA256}..` and others in braces | as in LDAP directories: see `password/directory.rs` |
//! | `$plain$<password>` | plain text |

mod crypt;
mod directory;
mod generated;
mod memory;
mod new;
mod settings;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use pbkdf2::Pbkdf2;
use ring::{digest, pbkdf2 as ring_pbkdf2};
use scrypt::Scrypt;
use subtle::ConstantTimeEq as _;

use super::scram::{ScramHash, Verifier};
use directory::Salted;

pub use memory::HashMemory;
pub(crate) use new::is_self_describing;
pub use settings::HashSettings;

/// A stored password, normally a hash, in one of the supported formats.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(Box<str>);

/// Why a password hash cannot be parsed or computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// The format is unknown.
    #[error("unknown hash format")]
    Kind,
    /// The format is known, but the hash is malformed.
    #[error("the hash is malformed")]
    Malformed,
    /// The password or the salt can't be hashed.
    #[error("the password can't be hashed")]
    Input,
}

/// A hash that matches no password. Checking it for unknown users prevents user enumeration by
/// timing.
const DECOY: &str = "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5IGlzIGhlcmU$\
                     qJ0yS3rW8n5x1cTz7uKfVbGhPmLdEaRoIiQwNtXyZ0M";

/// Minimum accepted hash length.
const HASH_BYTES_MIN: usize = 16;

/// Memory for verifying one hash, the most that RFC 9106 recommends. A hash that needs more matches no password.
const MEMORY_BYTES_MAX: u128 = 2 << 30;

/// Hashes a password with Argon2id and the parameters that OWASP recommends: 19 MiB, two passes.
///
/// # Errors
///
/// [`HashError::Input`]: the salt is shorter than 8 bytes, or the password longer than 4 GiB.
pub fn hash_password(password: &[u8], salt: &[u8]) -> Result<String, HashError> {
    let hash = Argon2::default().hash_password_with_salt(password, salt);
    hash.map(|hash| hash.to_string())
        .map_err(|_| HashError::Input)
}

/// Splits `$a$b$c` into `COUNT` fields, of which the last takes the remainder.
fn parts<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
    let mut parts = text.strip_prefix('$')?.splitn(COUNT, '$');
    let mut found = [""; COUNT];
    for part in &mut found {
        *part = parts.next()?;
    }
    Some(found)
}

/// Like [`parts`], where the last two fields are a salt, which may contain `$`, and a digest.
fn salted_parts<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
    let mut found: [&str; COUNT] = parts(text)?;
    let [.., salt, digest] = &mut found[..] else {
        return None;
    };
    let tail = &text[text.len() - digest.len() - 1 - salt.len()..];
    (*salt, *digest) = tail.rsplit_once('$')?;
    Some(found)
}

/// A parsed hash, whose format is identified by its prefix.
enum Kind<'a> {
    Bcrypt,
    Crypt,
    Digest([&'a str; 4]),
    Phc(Box<PasswordHash>),
    Pbkdf2 {
        function: ring_pbkdf2::Algorithm,
        rounds: core::num::NonZeroU32,
        salt: Vec<u8>,
        hash: Vec<u8>,
    },
    Plain(&'a str),
    Salted(Salted),
    Scram(Verifier),
    Sha512 {
        salt: Vec<u8>,
        hash: Vec<u8>,
    },
}

impl<'a> Kind<'a> {
    fn parse(text: &'a str) -> Result<Self, HashError> {
        if text.starts_with("SCRAM-") {
            let verifier = Verifier::parse(text);
            return verifier.map(Self::Scram).ok_or(HashError::Malformed);
        }
        if let Some(salted) = directory::parse(text) {
            return salted.map(Self::Salted);
        }
        let name = text
            .strip_prefix('$')
            .and_then(|text| text.split('$').next());
        let name = name.ok_or(HashError::Kind)?;
        let decode = |text: &str| STANDARD.decode(text).map_err(|_| HashError::Malformed);
        // A truncated hash would be easier to match.
        let full_length = |hash: Vec<u8>| match hash.len() {
            digest::SHA512_OUTPUT_LEN => Ok(hash),
            _ => Err(HashError::Malformed),
        };
        match name {
            "2a" | "2b" | "2y" => {
                let valid = text.parse::<bcrypt::HashParts>().is_ok();
                valid.then_some(Self::Bcrypt).ok_or(HashError::Malformed)
            }
            "5" | "6" if crypt::is_hash(text) => Ok(Self::Crypt),
            "5" => Err(HashError::Malformed),
            "6" => {
                let [_, salt, hash] = parts(text).ok_or(HashError::Malformed)?;
                let (salt, hash) = (decode(salt)?, full_length(decode(hash)?)?);
                Ok(Self::Sha512 { salt, hash })
            }
            "7" => {
                let [_, rounds, salt, hash] = parts(text).ok_or(HashError::Malformed)?;
                let rounds = rounds.parse().map_err(|_| HashError::Malformed)?;
                let (salt, hash) = (decode(salt)?, full_length(decode(hash)?)?);
                let function = ring_pbkdf2::PBKDF2_HMAC_SHA512;
                Ok(Self::Pbkdf2 {
                    function,
                    rounds,
                    salt,
                    hash,
                })
            }
            "pbkdf2" => Self::bare_pbkdf2(text).ok_or(HashError::Malformed),
            "plain" => {
                let plain = text
                    .strip_prefix("$plain$")
                    .filter(|plain| !plain.is_empty());
                plain.map(Self::Plain).ok_or(HashError::Malformed)
            }
            "md5" | "sha1" | "sha256" | "sha512" | "sm3" => {
                Self::digest(text).ok_or(HashError::Malformed)
            }
            "argon2d" | "argon2i" | "argon2id" | "pbkdf2-sha256" | "pbkdf2-sha512" | "scrypt" => {
                let hash = PasswordHash::new(text).map_err(|_| HashError::Malformed)?;
                let bytes = hash.hash.as_ref().map_or(0, |hash| hash.as_ref().len());
                (hash.salt.is_some() && bytes >= HASH_BYTES_MIN)
                    .then(|| Self::Phc(Box::new(hash)))
                    .ok_or(HashError::Malformed)
            }
            _ => Err(HashError::Kind),
        }
    }

    /// Parses a salted digest in hexadecimal.
    fn digest(text: &'a str) -> Option<Self> {
        let parts: [&str; 4] = salted_parts(text)?;
        let [name, position, salt, hash] = parts;
        let known =
            matches!(position, "prefix" | "suffix") || position == "none" && salt.is_empty();
        let length = digest_of(name, &[]).len() * 2;
        let is_hex = hash.len() == length && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        (known && is_hex).then_some(Self::Digest(parts))
    }

    /// Parses a PBKDF2 hash in hexadecimal.
    fn bare_pbkdf2(text: &str) -> Option<Self> {
        let [_, function, rounds, salt, digits] = salted_parts(text)?;
        let function = match function {
            "sha1" => ring_pbkdf2::PBKDF2_HMAC_SHA1,
            "sha256" => ring_pbkdf2::PBKDF2_HMAC_SHA256,
            "sha384" => ring_pbkdf2::PBKDF2_HMAC_SHA384,
            "sha512" => ring_pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return None,
        };
        let hash = hex::decode(digits).ok()?;
        (hash.len() >= HASH_BYTES_MIN).then_some(Self::Pbkdf2 {
            function,
            rounds: rounds.parse().ok()?,
            salt: salt.into(),
            hash,
        })
    }

    fn verify(&self, text: &str, password: &[u8]) -> bool {
        match self {
            Self::Bcrypt => bcrypt::verify(password, text).unwrap_or(false),
            Self::Crypt => crypt::verify(text, password),
            Self::Digest([name, position, salt, hash]) => {
                let salt = salt.as_bytes();
                let both = if *position == "suffix" {
                    [password, salt]
                } else {
                    [salt, password]
                };
                let computed = hex::encode(digest_of(name, &both)).into_bytes();
                computed.ct_eq(hash.to_ascii_lowercase().as_bytes()).into()
            }
            Self::Phc(hash) if !fits_memory(hash) => false,
            Self::Phc(hash) => match hash.algorithm.as_str() {
                "scrypt" => Scrypt::default().verify_password(password, &**hash).is_ok(),
                name if name.starts_with("pbkdf2") => {
                    Pbkdf2::default().verify_password(password, &**hash).is_ok()
                }
                _ => Argon2::default().verify_password(password, &**hash).is_ok(),
            },
            Self::Pbkdf2 {
                function,
                rounds,
                salt,
                hash,
            } => ring_pbkdf2::verify(*function, *rounds, salt, password, hash).is_ok(),
            Self::Plain(plain) => plain.as_bytes().ct_eq(password).into(),
            Self::Salted(Salted { name, digest, salt }) => {
                digest_of(name, &[password, salt]).ct_eq(digest).into()
            }
            Self::Scram(verifier) => verifier.verify(password),
            Self::Sha512 { salt, hash } => {
                digest_of("sha512", &[password, salt]).ct_eq(hash).into()
            }
        }
    }
}

/// A hash names its own memory cost, and an allocation that fails ends the process.
fn fits_memory(hash: &PasswordHash) -> bool {
    let bytes = if hash.algorithm.as_str() == "scrypt" {
        scrypt::Params::try_from(hash).map_or(0, |it| {
            128 * u128::from(it.r()) * (u128::from(it.n()) + u128::from(it.p()))
        })
    } else {
        argon2::Params::try_from(hash).map_or(0, |it| u128::from(it.m_cost()) << 10)
    };
    bytes <= MEMORY_BYTES_MAX
}

fn digest_of(name: &str, parts: &[&[u8]]) -> Vec<u8> {
    let function = match name {
        "sha1" => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        "sha256" => &digest::SHA256,
        "sha512" => &digest::SHA512,
        "sm3" => return gmcrypto_core::sm3::hash(&parts.concat()).to_vec(),
        _ => return Md5::digest(parts.concat()).to_vec(),
    };
    digest::digest(function, &parts.concat()).as_ref().to_vec()
}

/// Hashes `text` with the named function and returns the digest in hexadecimal.
pub(crate) fn hex_digest(name: &str, text: &[u8]) -> String {
    hex::encode(digest_of(name, &[text]))
}

impl Password {
    /// Parses a stored password.
    ///
    /// # Errors
    ///
    /// [`HashError::Kind`] and [`HashError::Malformed`].
    pub fn new(text: &str) -> Result<Self, HashError> {
        let text = directory::strip_wrapper(text);
        Kind::parse(text)?;
        Ok(Self(text.into()))
    }

    /// The encoded form, for storage or export.
    #[must_use]
    pub fn to_text(&self) -> &str {
        &self.0
    }

    /// A hash that matches no password.
    #[must_use]
    pub(crate) fn decoy() -> Self {
        Self(DECOY.into())
    }

    /// The SCRAM verifier, if the password is stored as one for `hash`.
    pub(crate) fn scram(&self, hash: ScramHash) -> Option<Verifier> {
        let has_method = self.0.starts_with(hash.method());
        has_method.then(|| Verifier::parse(&self.0))?
    }

    /// Whether the hash function is deliberately slow (milliseconds), to resist guessing.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let fast = ["$plain$", "$md5$", "$sha", "$sm3$", "$6$", "{"];
        !fast.iter().any(|prefix| self.0.starts_with(prefix)) || crypt::is_hash(&self.0)
    }

    /// Whether `password` matches. Blocks for milliseconds if the hash is slow.
    #[must_use]
    pub fn verify(&self, password: &[u8]) -> bool {
        Kind::parse(&self.0).is_ok_and(|kind| kind.verify(&self.0, password))
    }

    /// Like [`Self::verify`], but reuses `memory` for Argon2.
    #[must_use]
    pub fn verify_with(&self, memory: &mut HashMemory, password: &[u8]) -> bool {
        match Kind::parse(&self.0) {
            Ok(Kind::Phc(hash)) if hash.algorithm.as_str().starts_with("argon2") => {
                fits_memory(&hash) && memory.verify(&hash, password)
            }
            kind => kind.is_ok_and(|kind| kind.verify(&self.0, password)),
        }
    }
}

/// Never shows the hash.
impl core::fmt::Debug for Password {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Password")
    }
}

#[cfg(test)]
mod tests;
