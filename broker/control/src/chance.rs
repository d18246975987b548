//! Chance.

use std::io;

use ring::rand::{SecureRandom as _, SystemRandom};

/// What nobody can foresee.
///
/// # Errors
///
/// If the system has none.
pub fn chance<const SIZE: usize>() -> io::Result<[u8; SIZE]> {
    let mut chance = [0; SIZE];
    let filled = SystemRandom::new().fill(&mut chance);
    filled.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(chance)
}
