//! Hashes whose text does not name their function.

use super::{HashError, Password, is_self_describing};

/// How to hash new passwords, and how to interpret hashes that do not name their function.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashSettings {
    /// `md5`, `sha1`, `sha256`, `sha512`, `sm3`, `pbkdf2` or `plain`; for new passwords also
    /// `argon2id`, `bcrypt`, `scrypt`, `scram_sha256` or `scram_sha512`. With `None`, hashes must
    /// be self-describing and new ones use Argon2id.
    pub function: Option<&'static str>,
    /// For `pbkdf2`: the HMAC function (`sha1`, `sha256`, `sha384` or `sha512`) and the iteration
    /// count.
    pub rounds: (&'static str, u32),
    /// For `bcrypt`: the cost, a base-2 logarithm from 4 to 31.
    pub cost: u8,
    /// Where the salt goes: `prefix`, `suffix` or `none`.
    pub salt: &'static str,
}

impl HashSettings {
    /// Parses a stored hash and its salt. These settings apply unless the hash names its function.
    pub(crate) fn password(self, hash: &str, salt: &str) -> Result<Password, HashError> {
        let is_self_describing = is_self_describing(hash);
        match (self.function, self.salt) {
            // A plain password may begin like a hash.
            (Some("plain"), _) => {
                Password::new(hash).or_else(|_| Password::new(&format!("$plain${hash}")))
            }
            (Some("pbkdf2"), _) if !is_self_describing => {
                let (function, rounds) = self.rounds;
                Password::new(&format!("$pbkdf2${function}${rounds}${salt}${hash}"))
            }
            (Some(function), "none") if !is_self_describing => {
                Password::new(&format!("${function}$none$${hash}"))
            }
            (Some(function), position) if !is_self_describing => {
                Password::new(&format!("${function}${position}${salt}${hash}"))
            }
            _ => Password::new(hash),
        }
    }
}
