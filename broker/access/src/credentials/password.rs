//! Passwords as they are kept: never themselves, unless they were imported so.
//!
//! | text | what it is |
//! | --- | --- |
//! | `$argon2id$..`, `$argon2i$..`, `$argon2d$..` | Argon2, what [`hash_password`] makes |
//! | `$scrypt$..`, `$pbkdf2-sha256$..`, `$pbkdf2-sha512$..` | the same form with other functions |
//! | `$2a$..`, `$2b$..`, `$2y$..` | bcrypt |
//! | `$6$<salt>$<hash>`, `$7$<iterations>$<salt>$<hash>` | as in Mosquitto's password files |
//! | `$5$[rounds=<n>$]<salt>$<hash>`, the same with `$6$` | SHA-crypt of crypt(3) |
//! | `$sha256$<prefix, suffix or none>$<salt>$<hex>`, the same with `sha512`, `sha1`, `md5`, `sm3` | salted digests of other brokers |
//! | `$pbkdf2$<sha1, sha256, sha384 or sha512>$<iterations>$<salt>$<hex>` | PBKDF2, as other brokers keep it |
//! | `SCRAM-SHA-256$..`, `SCRAM-SHA-512$..` | SCRAM, as `PostgreSQL` has it: see `scram.rs` |
//! | `{SSHA}..`, `{SSHA256}..` and others in braces | as in LDAP directories: see `password/directory.rs` |
//! | `$plain$<password>` | the password itself |

mod crypt;
mod directory;
mod form;
mod memory;
mod new;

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

pub use form::HashForm;
pub use memory::HashMemory;
pub(crate) use new::speaks;

/// A password that can be compared with, and not be read.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(Box<str>);

/// A text that is no kept password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// It names no function that we know.
    #[error("unknown hash format")]
    Kind,
    /// It names one, and what follows can't be of it.
    #[error("the hash is malformed")]
    Damaged,
    /// The password or the salt can't be hashed.
    #[error("the password can't be hashed")]
    Input,
}

/// What nobody's password gives; compared with when there is no such user, so that it takes as long.
const DECOY: &str = "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5IGlzIGhlcmU$\
                     qJ0yS3rW8n5x1cTz7uKfVbGhPmLdEaRoIiQwNtXyZ0M";

/// Shortest hash that is taken, bytes.
const HASH_BYTES_MIN: usize = 16;

/// The hash of a password, Argon2id with the parameters that OWASP recommends: 19 MiB, two passes.
///
/// # Errors
///
/// [`HashError::Input`]: the salt is shorter than 8 bytes, or the password longer than 4 GiB.
pub fn hash_password(password: &[u8], salt: &[u8]) -> Result<String, HashError> {
    let hash = Argon2::default().hash_password_with_salt(password, salt);
    hash.map(|hash| hash.to_string())
        .map_err(|_| HashError::Input)
}

/// The parts of a text between dollar signs, after the first sign.
fn parts<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
    let mut parts = text.strip_prefix('$')?.splitn(COUNT, '$');
    let mut found = [""; COUNT];
    for part in &mut found {
        *part = parts.next()?;
    }
    Some(found)
}

/// The same where the last two parts are a salt, which may contain dollar signs, and a digest.
fn salted_parts<const COUNT: usize>(text: &str) -> Option<[&str; COUNT]> {
    let mut found: [&str; COUNT] = parts(text)?;
    let [.., salt, digest] = &mut found[..] else {
        return None;
    };
    let tail = &text[text.len() - digest.len() - 1 - salt.len()..];
    (*salt, *digest) = tail.rsplit_once('$')?;
    Some(found)
}

/// The functions, by how a text begins.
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
    fn of(text: &'a str) -> Result<Self, HashError> {
        if text.starts_with("SCRAM-") {
            let verifier = Verifier::parse(text);
            return verifier.map(Self::Scram).ok_or(HashError::Damaged);
        }
        if let Some(salted) = directory::parse(text) {
            return salted.map(Self::Salted);
        }
        let name = text
            .strip_prefix('$')
            .and_then(|text| text.split('$').next());
        let name = name.ok_or(HashError::Kind)?;
        let decode = |text: &str| STANDARD.decode(text).map_err(|_| HashError::Damaged);
        // A part of a hash would be easier to hit.
        let whole = |hash: Vec<u8>| match hash.len() {
            digest::SHA512_OUTPUT_LEN => Ok(hash),
            _ => Err(HashError::Damaged),
        };
        match name {
            "2a" | "2b" | "2y" => {
                let valid = text.parse::<bcrypt::HashParts>().is_ok();
                valid.then_some(Self::Bcrypt).ok_or(HashError::Damaged)
            }
            "5" | "6" if crypt::is_hash(text) => Ok(Self::Crypt),
            "5" => Err(HashError::Damaged),
            "6" => {
                let [_, salt, hash] = parts(text).ok_or(HashError::Damaged)?;
                let (salt, hash) = (decode(salt)?, whole(decode(hash)?)?);
                Ok(Self::Sha512 { salt, hash })
            }
            "7" => {
                let [_, rounds, salt, hash] = parts(text).ok_or(HashError::Damaged)?;
                let rounds = rounds.parse().map_err(|_| HashError::Damaged)?;
                let (salt, hash) = (decode(salt)?, whole(decode(hash)?)?);
                let function = ring_pbkdf2::PBKDF2_HMAC_SHA512;
                Ok(Self::Pbkdf2 {
                    function,
                    rounds,
                    salt,
                    hash,
                })
            }
            "pbkdf2" => Self::bare_pbkdf2(text).ok_or(HashError::Damaged),
            "plain" => {
                let plain = text
                    .strip_prefix("$plain$")
                    .filter(|plain| !plain.is_empty());
                plain.map(Self::Plain).ok_or(HashError::Damaged)
            }
            "md5" | "sha1" | "sha256" | "sha512" | "sm3" => {
                Self::digest(text).ok_or(HashError::Damaged)
            }
            "argon2d" | "argon2i" | "argon2id" | "pbkdf2-sha256" | "pbkdf2-sha512" | "scrypt" => {
                let hash = PasswordHash::new(text).map_err(|_| HashError::Damaged)?;
                let bytes = hash.hash.as_ref().map_or(0, |hash| hash.as_ref().len());
                (hash.salt.is_some() && bytes >= HASH_BYTES_MIN)
                    .then(|| Self::Phc(Box::new(hash)))
                    .ok_or(HashError::Damaged)
            }
            _ => Err(HashError::Kind),
        }
    }

    /// A salted digest in hexadecimal.
    fn digest(text: &'a str) -> Option<Self> {
        let parts: [&str; 4] = salted_parts(text)?;
        let [name, position, salt, hash] = parts;
        let known =
            matches!(position, "prefix" | "suffix") || position == "none" && salt.is_empty();
        let length = digest_of(name, &[]).len() * 2;
        let is_hex = hash.len() == length && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        (known && is_hex).then_some(Self::Digest(parts))
    }

    /// One of which nothing but the digits was kept.
    fn bare_pbkdf2(text: &str) -> Option<Self> {
        let [_, function, rounds, salt, digits] = salted_parts(text)?;
        let function = match function {
            "sha1" => ring_pbkdf2::PBKDF2_HMAC_SHA1,
            "sha256" => ring_pbkdf2::PBKDF2_HMAC_SHA256,
            "sha384" => ring_pbkdf2::PBKDF2_HMAC_SHA384,
            "sha512" => ring_pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return None,
        };
        let hash = unhex(digits)?;
        (hash.len() >= HASH_BYTES_MIN).then_some(Self::Pbkdf2 {
            function,
            rounds: rounds.parse().ok()?,
            salt: salt.into(),
            hash,
        })
    }

    fn is(&self, text: &str, password: &[u8]) -> bool {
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
                let own: Vec<u8> = hex(&digest_of(name, &both));
                own.ct_eq(hash.to_ascii_lowercase().as_bytes()).into()
            }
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
            Self::Scram(verifier) => verifier.is(password),
            Self::Sha512 { salt, hash } => {
                digest_of("sha512", &[password, salt]).ct_eq(hash).into()
            }
        }
    }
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

/// The digest of a text by one of these functions, in hexadecimal digits.
pub(crate) fn hex_digest(name: &str, text: &[u8]) -> String {
    let digits = hex(&digest_of(name, &[text]));
    digits.into_iter().map(char::from).collect()
}

fn hex(bytes: &[u8]) -> Vec<u8> {
    let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
    let digits = bytes
        .iter()
        .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    digits.collect()
}

/// The bytes that hexadecimal digits stand for; `None`: something else stands there.
pub(crate) fn unhex(digits: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes = digits.as_bytes().chunks(2).map(|pair| match *pair {
        [high, low] => u8::try_from(digit(high)? << 4 | digit(low)?).ok(),
        _ => None,
    });
    bytes.collect()
}

impl Password {
    /// Takes a text that stands for a password.
    ///
    /// # Errors
    ///
    /// [`HashError::Kind`] and [`HashError::Damaged`].
    pub fn new(text: &str) -> Result<Self, HashError> {
        let text = directory::unwrapped(text);
        Kind::of(text)?;
        Ok(Self(text.into()))
    }

    /// The text that stands for the password, for those who write it down again.
    #[must_use]
    pub fn to_text(&self) -> &str {
        &self.0
    }

    /// What no password is.
    #[must_use]
    pub(crate) fn decoy() -> Self {
        Self(DECOY.into())
    }

    /// With what its user can use SCRAM; `None`: it is not kept so.
    pub(crate) fn scram(&self, hash: ScramHash) -> Option<Verifier> {
        let has_method = self.0.starts_with(hash.method());
        has_method.then(|| Verifier::parse(&self.0))?
    }

    /// Whether it takes milliseconds to compare with, so that guessing does.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        let fast = ["$plain$", "$md5$", "$sha", "$sm3$", "$6$", "{"];
        !fast.iter().any(|prefix| self.0.starts_with(prefix)) || crypt::is_hash(&self.0)
    }

    /// Whether `password` is the one. Takes as long as its function wants: milliseconds.
    #[must_use]
    pub fn is(&self, password: &[u8]) -> bool {
        Kind::of(&self.0).is_ok_and(|kind| kind.is(&self.0, password))
    }

    /// The same for those who keep memory for the next one.
    #[must_use]
    pub fn is_with(&self, memory: &mut HashMemory, password: &[u8]) -> bool {
        match Kind::of(&self.0) {
            Ok(Kind::Phc(hash)) if hash.algorithm.as_str().starts_with("argon2") => {
                memory.verify(&hash, password)
            }
            kind => kind.is_ok_and(|kind| kind.is(&self.0, password)),
        }
    }
}

/// Never shows what it holds.
impl core::fmt::Debug for Password {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Password")
    }
}

#[cfg(test)]
mod tests;
