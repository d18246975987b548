//! A seeded random generator, so that endpoints need no entropy source.

use super::provider::hmac;

/// A cryptographically secure generator: HMAC-SHA-256 over a counter. Deterministic for a given
/// seed and purpose.
pub(crate) struct RandomBytes {
    key: hmac::Key,
    counter: u64,
}

impl RandomBytes {
    pub(crate) fn new(seed: &[u8; 32], purpose: &[u8]) -> Self {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, seed), purpose);
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref()),
            counter: 0,
        }
    }

    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(32) {
            self.counter += 1;
            let block = hmac::sign(&self.key, &self.counter.to_be_bytes());
            chunk.copy_from_slice(&block.as_ref()[..chunk.len()]);
        }
    }
}
