//! Hashes whose text does not name their function.

use super::{HashError, Password, speaks};

/// How passwords are kept whose hash does not say so itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashForm {
    /// `md5`, `sha1`, `sha256`, `sha512`, `sm3`, `pbkdf2` or `plain`; for new passwords also `argon2id`, `bcrypt`, `scrypt`, `scram_sha256` or
    /// `scram_sha512`. `None`: every hash says what it is, and new ones are of Argon2id.
    pub function: Option<&'static str>,
    /// For `pbkdf2`: `sha1`, `sha256`, `sha384` or `sha512`, and how often.
    pub rounds: (&'static str, u32),
    /// For `bcrypt`: the binary logarithm of how often, from 4 to 31.
    pub cost: u8,
    /// Where the salt goes: `prefix`, `suffix` or `none`.
    pub salt: &'static str,
}

impl HashForm {
    pub(crate) fn password(self, hash: &str, salt: &str) -> Result<Password, HashError> {
        let speaks = speaks(hash);
        match (self.function, self.salt) {
            // A plain password may begin like a hash.
            (Some("plain"), _) => {
                Password::new(hash).or_else(|_| Password::new(&format!("$plain${hash}")))
            }
            (Some("pbkdf2"), _) if !speaks => {
                let (function, rounds) = self.rounds;
                Password::new(&format!("$pbkdf2${function}${rounds}${salt}${hash}"))
            }
            (Some(function), "none") if !speaks => {
                Password::new(&format!("${function}$none$${hash}"))
            }
            (Some(function), position) if !speaks => {
                Password::new(&format!("${function}${position}${salt}${hash}"))
            }
            _ => Password::new(hash),
        }
    }
}
