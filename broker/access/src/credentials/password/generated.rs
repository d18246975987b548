//! Random device secrets. With 128 bits they cannot be guessed, so they need no slow hash.
//! An imported password of a device may be guessable, and gets one unless the settings name a fast hash.

use super::{HashError, HashSettings, Password, hash_password, hex_digest};

/// The start of the salt of a generated secret, whose hash is an ordinary salted SHA-256 digest.
const MARKER: &str = "generated.";

/// The same for an enrolled device. As part of the hash, it passes unchanged through exports, backups and nodes of any version.
const DEVICE_MARKER: &str = "generated.device.";

/// The start of the Argon2id salt of a device with an imported password, and its Base64 form. Its length is a multiple of three,
/// so the rest of the salt does not affect that form.
const IMPORTED_MARKER: &[u8] = b"imported.device";
const IMPORTED_MARKER_BASE64: &str = "aW1wb3J0ZWQuZGV2aWNl";

/// The same for a fast hash. It extends [`DEVICE_MARKER`], so that nodes of any version see a device.
const FAST_IMPORTED_MARKER: &str = "generated.device.imported.";

const FORMAT: &str = "$sha256$prefix$";

impl HashSettings {
    /// Whether new passwords are stored as SCRAM verifiers.
    #[must_use]
    pub fn is_scram(self) -> bool {
        matches!(self.function, Some("scram_sha256" | "scram_sha512"))
    }

    /// Turns fresh random bytes into a secret of 32 hexadecimal digits and its hash. The hash is
    /// SHA-256, unless clients need a SCRAM verifier.
    ///
    /// # Errors
    ///
    /// As for [`Self::hash`].
    pub fn generate(
        self,
        secret: &[u8; 16],
        salt: &[u8; 16],
    ) -> Result<(String, Password), HashError> {
        if !self.is_scram() {
            return generated(MARKER, secret, salt);
        }
        let secret = hex::encode(secret);
        let stored = self.hash(secret.as_bytes(), salt)?;
        Ok((secret, stored))
    }

    /// Hashes the imported password of an enrolled device: with Argon2id, or with salted SHA-256 if these settings name a
    /// fast hash. Only these two formats can mark a device. `salt` must be random.
    ///
    /// # Errors
    ///
    /// As for [`hash_password`].
    pub fn hash_for_device(self, password: &[u8], salt: &[u8; 16]) -> Result<Password, HashError> {
        if self.is_slow() {
            Password::new(&hash_password(password, &[IMPORTED_MARKER, salt].concat())?)
        } else {
            fast_hash(FAST_IMPORTED_MARKER, password, salt)
        }
    }
}

impl Password {
    /// Turns fresh random bytes into the secret of an enrolled device and its hash.
    ///
    /// # Errors
    ///
    /// As for [`Self::new`].
    pub fn generate_for_device(
        secret: &[u8; 16],
        salt: &[u8; 16],
    ) -> Result<(String, Self), HashError> {
        generated(DEVICE_MARKER, secret, salt)
    }

    /// Whether this belongs to an enrolled device: a user that is bound to the client ID of the same name.
    #[must_use]
    pub fn is_for_device(&self) -> bool {
        if let Some(fields) = self.0.strip_prefix("$argon2id$") {
            let salt = fields.rsplit('$').nth(1);
            return salt.is_some_and(|salt| salt.starts_with(IMPORTED_MARKER_BASE64));
        }
        self.0
            .strip_prefix(FORMAT)
            .is_some_and(|salt| salt.starts_with(DEVICE_MARKER))
    }

    /// The salt that [`Self::generate_for_device`] was given.
    #[must_use]
    pub fn device_salt(&self) -> Option<[u8; 16]> {
        let fields = self.0.strip_prefix(FORMAT)?.strip_prefix(DEVICE_MARKER)?;
        let mut salt = [0; 16];
        hex::decode_to_slice(fields.split_once('$')?.0, &mut salt).ok()?;
        Some(salt)
    }

    /// Whether this is the fast hash of a generated secret.
    pub(crate) fn is_generated(&self) -> bool {
        self.0
            .strip_prefix(FORMAT)
            .is_some_and(|salt| salt.starts_with(MARKER) && !salt.starts_with(FAST_IMPORTED_MARKER))
    }
}

fn generated(marker: &str, secret: &[u8], salt: &[u8]) -> Result<(String, Password), HashError> {
    let secret = hex::encode(secret);
    let stored = fast_hash(marker, secret.as_bytes(), salt)?;
    Ok((secret, stored))
}

fn fast_hash(marker: &str, password: &[u8], salt: &[u8]) -> Result<Password, HashError> {
    let salt = format!("{marker}{}", hex::encode(salt));
    let digest = hex_digest("sha256", &[salt.as_bytes(), password].concat());
    Password::new(&format!("{FORMAT}{salt}${digest}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_imported_device_gets_a_fast_hash_only_if_the_settings_name_one() {
        for (function, is_slow) in [
            (None, true),
            (Some("bcrypt"), true),
            (Some("pbkdf2"), true),
            (Some("scram_sha256"), true),
            (Some("md5"), false),
            (Some("plain"), false),
            (Some("sha256"), false),
        ] {
            let settings = HashSettings {
                function,
                salt: "none",
                ..HashSettings::default()
            };
            let hashed = |salt| settings.hash_for_device(b"factory", &[salt; 16]);
            let stored = hashed(1).expect("it can be hashed");
            assert_eq!(stored.is_slow(), is_slow, "{function:?}");
            assert!(stored.verify(b"factory") && !stored.verify(b"other"));
            assert!(stored.is_for_device());
            assert!(!stored.is_generated() && stored.device_salt().is_none());
            assert_ne!(hashed(2), Ok(stored), "it is always salted");
        }
    }
}
