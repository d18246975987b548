//! Hashes new passwords and imports hashes from other brokers.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use ring::pbkdf2;

use super::settings::HashSettings;
use super::{HashError, Kind, Password, hash_password, hex_digest};
use crate::credentials::scram::{ScramHash, scram_password};

/// Output length of PBKDF2.
const PBKDF2_BYTES: usize = 32;

/// The scrypt parameters `(log_n, r, p)`: 16 MiB with `p = 5`, which OWASP rates equal to 128 MiB
/// with `p = 1`.
const SCRYPT: (u8, u32, u32) = (14, 8, 5);

/// Maps a configured function name to a SCRAM hash.
fn scram(function: &str) -> Option<ScramHash> {
    match function {
        "scram_sha256" => Some(ScramHash::Sha256),
        "scram_sha512" => Some(ScramHash::Sha512),
        _ => None,
    }
}

/// Whether the function's output lacks a prefix that identifies it.
fn has_bare_output(function: &str) -> bool {
    !["argon2id", "bcrypt", "scrypt"].contains(&function) && scram(function).is_none()
}

/// Formats a scrypt hash as a PHC string.
fn scrypt_text(salt: &[u8], hash: &[u8]) -> String {
    let (log_n, r, p) = SCRYPT;
    let [salt, hash] = [salt, hash].map(|bytes| STANDARD_NO_PAD.encode(bytes));
    format!("$scrypt$ln={log_n},r={r},p={p}${salt}${hash}")
}

/// Whether a hash has a prefix that identifies its format.
pub(crate) fn is_self_describing(hash: &str) -> bool {
    ["$", "{", "SCRAM-"].iter().any(|it| hash.starts_with(it))
}

impl HashSettings {
    /// Interprets a hash from another broker. The function defaults to SHA-256, and an empty `salt`
    /// means unsalted.
    pub(crate) fn imported(self, hash: &str, salt: &str) -> Result<Password, HashError> {
        let function = self.function.filter(|function| has_bare_output(function));
        let settings = Self {
            function: function.or(Some("sha256")),
            salt: match (self.salt, salt) {
                ("none", _) | (_, "") => "none",
                ("suffix", _) => "suffix",
                _ => "prefix",
            },
            ..self
        };
        settings.password(hash, salt)
    }

    /// A stand-in for unknown users that takes as long to verify as a real hash with these
    /// settings.
    pub(crate) fn decoy(self) -> Password {
        let decoy = self.function.map(|function| {
            if let Some(hash) = scram(function) {
                let key = match hash {
                    ScramHash::Sha256 => STANDARD.encode([0; 32]),
                    ScramHash::Sha512 => STANDARD.encode([0; 64]),
                };
                let salt = STANDARD.encode([0; 16]);
                return Password::new(&format!("{}$4096:{salt}${key}:{key}", hash.method()));
            }
            let digits = match function {
                "argon2id" => return Ok(Password::decoy()),
                "bcrypt" => format!("$2b${:02}${}", self.cost, ".".repeat(53)),
                "scrypt" => scrypt_text(&[0; 16], &[0; 32]),
                "pbkdf2" => "00".repeat(PBKDF2_BYTES),
                "plain" => "nobody".to_owned(),
                function => hex_digest(function, b"nobody"),
            };
            self.password(&digits, "c2FsdCBvZiBub2JvZHkhIQ")
        });
        decoy.and_then(Result::ok).unwrap_or_else(Password::decoy)
    }

    /// Whether a new password takes milliseconds to hash.
    #[must_use]
    pub fn is_slow(self) -> bool {
        let function = self.function.filter(|it| *it != "pbkdf2");
        function.is_none_or(|it| !has_bare_output(it))
    }

    /// Hashes a new password, by default with Argon2id. `random` provides the salt and must be
    /// fresh each time.
    ///
    /// # Errors
    ///
    /// [`HashError::Input`], for example if bcrypt would truncate a password of more than 72 bytes.
    pub fn hash(self, password: &[u8], random: &[u8; 16]) -> Result<Password, HashError> {
        let function = match self.function {
            None | Some("argon2id") => return Password::new(&hash_password(password, random)?),
            Some("bcrypt") => {
                let cost = self.cost.into();
                let derived = bcrypt::non_truncating_hash_with_salt(password, cost, *random);
                let derived = derived.map_err(|_| HashError::Input)?;
                return Password::new(&derived.format_for_version(bcrypt::Version::TwoB));
            }
            Some("scrypt") => {
                let ((log_n, r, p), mut derived) = (SCRYPT, [0; 32]);
                let params = scrypt::Params::new(log_n, r, p).map_err(|_| HashError::Input)?;
                let hashed = scrypt::scrypt(password, random, &params, &mut derived);
                hashed.map_err(|_| HashError::Input)?;
                return Password::new(&scrypt_text(random, &derived));
            }
            Some("plain") => {
                let plain = core::str::from_utf8(password).map_err(|_| HashError::Input)?;
                return Password::new(&format!("$plain${plain}")).map_err(|_| HashError::Input);
            }
            Some(function) => function,
        };
        if let Some(hash) = scram(function) {
            return Password::new(&scram_password(hash, password, random));
        }
        let salt = STANDARD_NO_PAD.encode(random);
        let digits = if function == "pbkdf2" {
            self.pbkdf2(password, &salt)?
        } else {
            let (salt, password) = (salt.as_bytes(), password);
            let salted = match self.salt {
                "none" => password.to_vec(),
                "suffix" => [password, salt].concat(),
                _ => [salt, password].concat(),
            };
            hex_digest(function, &salted)
        };
        self.password(&digits, &salt)
    }

    /// Computes PBKDF2 in hexadecimal.
    fn pbkdf2(self, password: &[u8], salt: &str) -> Result<String, HashError> {
        let mut derived = [0; PBKDF2_BYTES];
        // Parse a dummy hash, to resolve the function exactly as verification will.
        let blank = self.password(&hex::encode(derived), salt)?;
        let Kind::Pbkdf2 {
            function, rounds, ..
        } = Kind::parse(&blank.0)?
        else {
            return Err(HashError::Kind);
        };
        pbkdf2::derive(function, rounds, salt.as_bytes(), password, &mut derived);
        Ok(hex::encode(derived))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FUNCTIONS: [Option<&str>; 13] = [
        None,
        Some("argon2id"),
        Some("bcrypt"),
        Some("md5"),
        Some("pbkdf2"),
        Some("plain"),
        Some("scram_sha256"),
        Some("scram_sha512"),
        Some("scrypt"),
        Some("sha1"),
        Some("sha256"),
        Some("sha512"),
        Some("sm3"),
    ];

    #[test]
    fn a_new_password_verifies_with_every_function() {
        for function in FUNCTIONS {
            for salt in ["prefix", "suffix", "none"] {
                let rounds = ("sha384", 7);
                let settings = HashSettings {
                    function,
                    rounds,
                    cost: 4,
                    salt,
                };
                let hashed = |random| {
                    settings
                        .hash(b"open", &[random; 16])
                        .expect("it can be hashed")
                };
                let password = hashed(1);
                assert!(
                    password.verify(b"open") && !password.verify(b"shut"),
                    "{settings:?}"
                );
                assert_eq!(password.is_slow(), settings.is_slow(), "{settings:?}");
                // The decoy has the same format as a real hash.
                let decoy = settings.decoy();
                let kinds = [&password, &decoy].map(|it| {
                    let kind = Kind::parse(&it.0).expect("valid");
                    core::mem::discriminant(&kind)
                });
                assert_eq!(kinds[0], kinds[1], "{settings:?}");
                let has_salt = function != Some("plain") && (salt != "none" || settings.is_slow());
                assert_eq!(password != hashed(2), has_salt, "{settings:?}");
            }
        }
    }

    /// Other brokers export a bare digest and a separate salt.
    #[test]
    fn imported_hashes_use_the_configured_salt_position() {
        let digest = |text: &str| hex_digest("sha256", text.as_bytes());
        for (function, salt, text, expected) in [
            (None, "", "NaClopen", "$sha256$prefix$NaCl$"),
            (None, "suffix", "openNaCl", "$sha256$suffix$NaCl$"),
            (Some("sha256"), "suffix", "openNaCl", "$sha256$suffix$NaCl$"),
            (
                Some("scram_sha256"),
                "prefix",
                "NaClopen",
                "$sha256$prefix$NaCl$",
            ),
            (Some("bcrypt"), "", "NaClopen", "$sha256$prefix$NaCl$"),
            (Some("sha256"), "none", "open", "$sha256$none$$"),
        ] {
            let settings = HashSettings {
                function,
                salt,
                ..HashSettings::default()
            };
            let password = settings.imported(&digest(text), "NaCl").expect("valid");
            assert_eq!(password.to_text(), format!("{expected}{}", digest(text)));
            assert!(password.verify(b"open"));
            // An empty salt means an unsalted hash.
            let password = settings.imported(&digest("open"), "").expect("valid");
            assert!(password.verify(b"open"));
        }
        let bcrypt = HashSettings {
            function: Some("bcrypt"),
            cost: 4,
            ..HashSettings::default()
        };
        assert_eq!(bcrypt.hash(&[b'x'; 73], &[1; 16]), Err(HashError::Input));
        let truncated = "$sha256$none$$c0ffee";
        let damaged = HashSettings::default().imported(truncated, "NaCl");
        assert_eq!(damaged, Err(HashError::Malformed));
    }
}
