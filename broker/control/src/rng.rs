//! Cryptographically secure randomness.

use std::io;

use ring::rand::{SecureRandom as _, SystemRandom};

/// Returns bytes from the system's secure random number generator.
///
/// # Errors
///
/// Fails if the generator is unavailable.
pub fn random_bytes<const SIZE: usize>() -> io::Result<[u8; SIZE]> {
    let mut random = [0; SIZE];
    let filled = SystemRandom::new().fill(&mut random);
    filled.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(random)
}
