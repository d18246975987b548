//! Passwords of users who are new here: hashed now, or by another broker.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use ring::pbkdf2;

use super::form::HashForm;
use super::{HashError, Kind, Password, hash_password, hex, hex_digest};
use crate::credentials::scram::{ScramHash, scram_password};

/// Bytes that PBKDF2 makes.
const PBKDF2_BYTES: usize = 32;

/// How scrypt is used for new passwords: 16 MiB five times, which OWASP takes for as good as 128 MiB once.
const SCRYPT: (u8, u32, u32) = (14, 8, 5);

/// SCRAM by the words that operators have for it.
fn scram(function: &str) -> Option<ScramHash> {
    match function {
        "scram_sha256" => Some(ScramHash::Sha256),
        "scram_sha512" => Some(ScramHash::Sha512),
        _ => None,
    }
}

/// Whether a function leaves mere digits, which don't say how they were made.
fn leaves_digits(function: &str) -> bool {
    !["argon2id", "bcrypt", "scrypt"].contains(&function) && scram(function).is_none()
}

/// What is kept of a password that scrypt has hashed.
fn scrypt_text(salt: &[u8], hash: &[u8]) -> String {
    let (log_n, r, p) = SCRYPT;
    let [salt, hash] = [salt, hash].map(|bytes| STANDARD_NO_PAD.encode(bytes));
    format!("$scrypt$ln={log_n},r={r},p={p}${salt}${hash}")
}

/// Whether a hash says itself how it was made.
pub(crate) fn speaks(hash: &str) -> bool {
    ["$", "{", "SCRAM-"].iter().any(|it| hash.starts_with(it))
}

impl HashForm {
    /// The password of a user of another broker. The usual function there is SHA-256, and a hash without a salt had none.
    pub(crate) fn imported(self, hash: &str, salt: &str) -> Result<Password, HashError> {
        let function = self.function.filter(|function| leaves_digits(function));
        let form = Self {
            function: function.or(Some("sha256")),
            salt: match (self.salt, salt) {
                ("none", _) | (_, "") => "none",
                ("suffix", _) => "suffix",
                _ => "prefix",
            },
            ..self
        };
        form.password(hash, salt)
    }

    /// What no password is, and takes as long to compare with as one that is kept in this way.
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
        function.is_none_or(|it| !leaves_digits(it))
    }

    /// Hashes a new password: by Argon2id, if there is no function. `chance` is another one each time.
    ///
    /// # Errors
    ///
    /// [`HashError::Input`]: bcrypt takes 72 bytes at the most, and would pass over the rest.
    pub fn hash(self, password: &[u8], chance: &[u8; 16]) -> Result<Password, HashError> {
        let function = match self.function {
            None | Some("argon2id") => return Password::new(&hash_password(password, chance)?),
            Some("bcrypt") => {
                let cost = self.cost.into();
                let made = bcrypt::non_truncating_hash_with_salt(password, cost, *chance);
                let made = made.map_err(|_| HashError::Input)?;
                return Password::new(&made.format_for_version(bcrypt::Version::TwoB));
            }
            Some("scrypt") => {
                let ((log_n, r, p), mut made) = (SCRYPT, [0; 32]);
                let params = scrypt::Params::new(log_n, r, p).map_err(|_| HashError::Input)?;
                let hashed = scrypt::scrypt(password, chance, &params, &mut made);
                hashed.map_err(|_| HashError::Input)?;
                return Password::new(&scrypt_text(chance, &made));
            }
            Some("plain") => {
                let plain = core::str::from_utf8(password).map_err(|_| HashError::Input)?;
                return Password::new(&format!("$plain${plain}")).map_err(|_| HashError::Input);
            }
            Some(function) => function,
        };
        if let Some(hash) = scram(function) {
            return Password::new(&scram_password(hash, password, chance));
        }
        let salt = STANDARD_NO_PAD.encode(chance);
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

    /// What PBKDF2 makes of a password, in hexadecimal digits.
    fn pbkdf2(self, password: &[u8], salt: &str) -> Result<String, HashError> {
        let mut made = [0; PBKDF2_BYTES];
        // Whoever compares with it later finds the function by the same name.
        let blank = hex(&made).into_iter().map(char::from);
        let blank = self.password(&blank.collect::<String>(), salt)?;
        let Kind::Pbkdf2 {
            function, rounds, ..
        } = Kind::of(&blank.0)?
        else {
            return Err(HashError::Kind);
        };
        pbkdf2::derive(function, rounds, salt.as_bytes(), password, &mut made);
        Ok(hex(&made).into_iter().map(char::from).collect())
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
    fn a_new_password_opens_however_it_is_kept() {
        for function in FUNCTIONS {
            for salt in ["prefix", "suffix", "none"] {
                let rounds = ("sha384", 7);
                let form = HashForm {
                    function,
                    rounds,
                    cost: 4,
                    salt,
                };
                let kept = |chance| form.hash(b"open", &[chance; 16]).expect("it can be hashed");
                let password = kept(1);
                assert!(password.is(b"open") && !password.is(b"shut"), "{form:?}");
                assert_eq!(password.is_slow(), form.is_slow(), "{form:?}");
                // Both are compared with in the same way.
                let decoy = form.decoy();
                let kinds = [&password, &decoy].map(|it| {
                    let kind = Kind::of(&it.0).expect("valid");
                    core::mem::discriminant(&kind)
                });
                assert_eq!(kinds[0], kinds[1], "{form:?}");
                let has_salt = function != Some("plain") && (salt != "none" || form.is_slow());
                assert_eq!(password != kept(2), has_salt, "{form:?}");
            }
        }
    }

    /// What others have exported: bare digits, and the salt beside them.
    #[test]
    fn a_salt_of_others_is_where_it_was() {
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
            let form = HashForm {
                function,
                salt,
                ..HashForm::default()
            };
            let password = form.imported(&digest(text), "NaCl").expect("valid");
            assert_eq!(password.to_text(), format!("{expected}{}", digest(text)));
            assert!(password.is(b"open"));
            // Whoever has none needs none.
            let password = form.imported(&digest("open"), "").expect("valid");
            assert!(password.is(b"open"));
        }
        let bcrypt = HashForm {
            function: Some("bcrypt"),
            cost: 4,
            ..HashForm::default()
        };
        assert_eq!(bcrypt.hash(&[b'x'; 73], &[1; 16]), Err(HashError::Input));
        let own = "$sha256$none$$c0ffee";
        let damaged = HashForm::default().imported(own, "NaCl");
        assert_eq!(damaged, Err(HashError::Damaged));
    }
}
