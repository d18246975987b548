//! Passwords as LDAP directories keep them, RFC 2307: a scheme in braces, then digest and salt in one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{HashError, Password, digest_of};

/// A digest, and the salt that was behind the password.
pub(super) struct Salted {
    pub(super) name: &'static str,
    pub(super) digest: Vec<u8>,
    pub(super) salt: Vec<u8>,
}

impl Password {
    /// Reads a value of `userPassword`. One without a scheme that is not a hash is the password itself, RFC 4519 section 2.41.
    pub(crate) fn of_directory(text: &str) -> Result<Self, HashError> {
        match Self::new(text) {
            Err(_) if scheme(text).is_none() => Self::new(&format!("$plain${text}")),
            read => read,
        }
    }
}

/// The scheme and what follows it.
fn scheme(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix('{')?.split_once('}')
}

/// What stands behind a scheme that only says that the rest speaks for itself.
pub(super) fn unwrapped(text: &str) -> &str {
    let Some((scheme, rest)) = scheme(text) else {
        return text;
    };
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| rest.starts_with(prefix));
    let speaks = match &*scheme.to_ascii_uppercase() {
        "ARGON2" => begins(&["$argon2"]),
        "BCRYPT" => begins(&["$2a$", "$2b$", "$2y$"]),
        // The `$7$` of crypt(3) is scrypt, not Mosquitto's PBKDF2.
        "CRYPT" => begins(&["$2a$", "$2b$", "$2y$", "$5$", "$6$"]),
        _ => false,
    };
    if speaks { rest } else { text }
}

/// Reads a text with one of the schemes; `None`: it has none.
pub(super) fn parse(text: &str) -> Option<Result<Salted, HashError>> {
    let (scheme, rest) = scheme(text)?;
    let name = match &*scheme.to_ascii_uppercase() {
        "MD5" | "SMD5" => "md5",
        "SHA" | "SSHA" => "sha1",
        "SHA256" | "SSHA256" => "sha256",
        "SHA512" | "SSHA512" => "sha512",
        _ => return Some(Err(HashError::Kind)),
    };
    let Ok(mut digest) = STANDARD.decode(rest) else {
        return Some(Err(HashError::Damaged));
    };
    let length = digest_of(name, &[]).len();
    if digest.len() < length {
        return Some(Err(HashError::Damaged));
    }
    let salt = digest.split_off(length);
    Some(Ok(Salted { name, digest, salt }))
}
