//! Keyed digests, which recognize a password without storing it.

use ring::hmac;

use crate::credentials::PasswordCheck;

/// HMAC-SHA-256, truncated to 128 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u8; 16]);

/// The key of [`Fingerprint`]s. Clients cannot compute fingerprints without it, so comparing them
/// need not take constant time.
#[derive(Debug)]
pub struct FingerprintKey(hmac::Key);

impl FingerprintKey {
    /// Creates a key. `random` must be secret, and should never be stored.
    #[must_use]
    pub fn new(random: &[u8; 32]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, random))
    }

    /// The fingerprint of a sequence of fields.
    #[must_use]
    pub fn of(&self, fields: &[&[u8]]) -> Fingerprint {
        let mut context = hmac::Context::with_key(&self.0);
        for field in fields {
            // The length prefix makes the encoding unambiguous.
            context.update(&field.len().to_be_bytes());
            context.update(field);
        }
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&context.sign().as_ref()[..16]);
        Fingerprint(bytes)
    }

    /// The fingerprint of a comparison. It changes with the stored hash.
    #[must_use]
    pub fn of_check(&self, check: PasswordCheck<'_>) -> Fingerprint {
        self.of(&[
            check.account,
            check.stored.to_text().as_bytes(),
            check.password,
        ])
    }
}

/// Never shows the digest.
impl core::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Fingerprint")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_depends_on_the_key_and_the_field_boundaries() {
        let [key, other] = [1, 2].map(|byte| FingerprintKey::new(&[byte; 32]));
        let fingerprint = key.of(&[b"ab", b"c"]);
        assert_eq!(fingerprint, key.of(&[b"ab", b"c"]));
        assert_ne!(fingerprint, key.of(&[b"a", b"bc"]));
        assert_ne!(fingerprint, other.of(&[b"ab", b"c"]));
    }
}
