//! Seeds from the kernel.

use std::fs::File;
use std::io::{self, Read};

/// Returns a cryptographically random number.
///
/// # Errors
///
/// Fails if `/dev/urandom` cannot be read.
pub(crate) fn seed() -> io::Result<u64> {
    Ok(u64::from_ne_bytes(random()?))
}

/// Returns 32 cryptographically random bytes.
///
/// # Errors
///
/// Same as [`seed`].
pub(crate) fn secret() -> io::Result<[u8; 32]> {
    random()
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}
