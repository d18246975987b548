//! Random device secrets. With 128 bits they cannot be guessed, so they need no slow hash.

use super::{HashError, HashSettings, Password, hex, hex_digest};

/// The start of the salt of a generated secret, whose hash is an ordinary salted SHA-256 digest.
const MARKER: &str = "generated.";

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
        let text = |bytes: &[u8]| hex(bytes).into_iter().map(char::from).collect::<String>();
        let secret = text(secret);
        let stored = if self.is_scram() {
            self.hash(secret.as_bytes(), salt)?
        } else {
            let salt = format!("{MARKER}{}", text(salt));
            let digest = hex_digest("sha256", format!("{salt}{secret}").as_bytes());
            Password::new(&format!("{FORMAT}{salt}${digest}"))?
        };
        Ok((secret, stored))
    }
}

impl Password {
    /// Whether this is the fast hash of a generated secret.
    pub(crate) fn is_generated(&self) -> bool {
        self.0
            .strip_prefix(FORMAT)
            .is_some_and(|salt| salt.starts_with(MARKER))
    }
}
