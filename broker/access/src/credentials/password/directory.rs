//! LDAP password hashes (RFC 2307): a scheme in braces, then digest and salt in base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{HashError, Password, digest_of};

/// A digest, and the salt that was appended to the password.
pub(super) struct Salted {
    pub(super) name: &'static str,
    pub(super) digest: Vec<u8>,
    pub(super) salt: Vec<u8>,
}

impl Password {
    /// Parses a `userPassword` value. If it has no scheme and is not a hash, it is plain text (RFC
    /// 4519 section 2.41).
    pub(crate) fn from_ldap(text: &str) -> Result<Self, HashError> {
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

/// Strips a scheme such as `{CRYPT}` that only wraps a self-describing hash.
pub(super) fn strip_wrapper(text: &str) -> &str {
    let Some((scheme, rest)) = scheme(text) else {
        return text;
    };
    let begins = |prefixes: &[&str]| prefixes.iter().any(|prefix| rest.starts_with(prefix));
    let is_self_describing = match &*scheme.to_ascii_uppercase() {
        "ARGON2" => begins(&["$argon2"]),
        "BCRYPT" => begins(&["$2a$", "$2b$", "$2y$"]),
        // The `$7$` of crypt(3) is scrypt, not Mosquitto's PBKDF2.
        "CRYPT" => begins(&["$2a$", "$2b$", "$2y$", "$5$", "$6$"]),
        _ => false,
    };
    if is_self_describing { rest } else { text }
}

/// Parses a `{SCHEME}` digest; `None` if there is no scheme prefix.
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
        return Some(Err(HashError::Malformed));
    };
    let length = digest_of(name, &[]).len();
    if digest.len() < length {
        return Some(Err(HashError::Malformed));
    }
    let salt = digest.split_off(length);
    Some(Ok(Salted { name, digest, salt }))
}
