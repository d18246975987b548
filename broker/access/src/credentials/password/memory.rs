//! Reusable working memory for Argon2.

use argon2::password_hash::PasswordVerifier as _;
use argon2::password_hash::phc::{Output, PasswordHash};
use argon2::{Algorithm, Argon2, Block, Params, Version};
use subtle::ConstantTimeEq as _;

/// Maximum number of 1 KiB blocks to keep: 64 MiB, where a default hash needs 19. Larger hashes
/// allocate their own.
const BLOCKS_MAX: usize = 64 << 10;

/// Argon2 working memory that is reused between verifications.
///
/// This avoids zeroing fresh memory, which takes a fifteenth of the time of a hash.
#[derive(Default)]
pub struct HashMemory(Vec<Block>);

impl HashMemory {
    /// Whether no memory is allocated.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Verifies `password` against an Argon2 hash.
    pub(super) fn verify(&mut self, hash: &PasswordHash, password: &[u8]) -> bool {
        let blocks = Params::try_from(hash).map_or(0, |params| params.block_count());
        if blocks > BLOCKS_MAX {
            return Argon2::default().verify_password(password, hash).is_ok();
        }
        if blocks > self.0.len() {
            // Free the old buffer first, to limit peak memory.
            self.0 = Vec::new();
            self.0 = vec![Block::new(); blocks];
        }
        self.compare(hash, password).unwrap_or(false)
    }

    /// `None` if the hash's parameters are invalid.
    fn compare(&mut self, hash: &PasswordHash, password: &[u8]) -> Option<bool> {
        let (salt, expected) = (hash.salt.as_ref()?, hash.hash.as_ref()?);
        let algorithm = Algorithm::try_from(hash.algorithm.as_str()).ok()?;
        let version = hash
            .version
            .map_or(Ok(Version::default()), Version::try_from);
        let argon2 = Argon2::new(algorithm, version.ok()?, Params::try_from(hash).ok()?);
        let mut output = [0; Output::MAX_LENGTH];
        let output = output.get_mut(..expected.len())?;
        let derived = argon2.hash_password_into_with_memory(password, salt, output, &mut self.0);
        derived.ok()?;
        Some((*output).ct_eq(expected.as_ref()).into())
    }
}

#[cfg(test)]
mod tests {
    use argon2::CustomizedPasswordHasher as _;

    use super::*;

    /// Data left by one hash must not affect the next, whether that needs more memory or less.
    #[test]
    fn reused_memory_gives_the_same_hashes() {
        let mut memory = HashMemory::default();
        let versions = [Version::V0x10, Version::V0x13];
        for (kibibytes, passes, lanes, length) in [
            (64, 1, 1, 32),
            (999, 3, 2, 64),
            (8, 1, 1, 16),
            (40, 2, 5, 32),
        ] {
            for algorithm in [Algorithm::Argon2d, Algorithm::Argon2i, Algorithm::Argon2id] {
                for version in versions {
                    let params = Params::new(kibibytes, passes, lanes, Some(length));
                    let hash = Argon2::default().hash_password_customized(
                        b"open",
                        b"0123456789abcdef",
                        Some(algorithm.as_str()),
                        Some(version.into()),
                        params.expect("valid"),
                    );
                    let hash = hash.expect("valid");
                    assert!(memory.verify(&hash, b"open"), "{hash}");
                    assert!(!memory.verify(&hash, b"shut"), "{hash}");
                }
            }
        }
        assert_eq!(memory.0.len(), 992, "whole segments of the largest");
    }

    #[test]
    fn an_oversized_hash_allocates_its_own_memory() {
        let mut memory = HashMemory::default();
        let params = Params::new(1 + (64 << 10) + 3, 1, 1, None).expect("valid");
        let hash = Argon2::from(params);
        let hash = argon2::PasswordHasher::hash_password_with_salt(&hash, b"open", b"01234567");
        let hash = hash.expect("valid");
        assert!(memory.verify(&hash, b"open") && !memory.verify(&hash, b"shut"));
        assert!(memory.is_empty());
    }
}
