//! SHA-crypt, the `$5$` and `$6$` hashes of crypt(3).

use sha_crypt::{Params, PasswordHashRef, PasswordVerifier as _, ShaCrypt};

/// Longest password that is hashed, as in libxcrypt: the work grows with the square of its length. Longer ones never match.
const PASSWORD_BYTES_MAX: usize = 512;

/// Whether this is a well-formed `$5$[rounds=N$]salt$digest`, or the same with `$6$`. Mosquitto's `$6$` is not: its digest is
/// padded to 88 characters.
pub(super) fn is_hash(text: &str) -> bool {
    let (rest, length) = match text.split_at_checked(3) {
        Some(("$5$", rest)) => (rest, 43),
        Some(("$6$", rest)) => (rest, 86),
        _ => return false,
    };
    let digest = match rest.split('$').collect::<Vec<_>>()[..] {
        [_, digest] => digest,
        [rounds, _, digest] if rounds.parse::<Params>().is_ok() => digest,
        _ => return false,
    };
    digest.len() == length && PasswordHashRef::new(text).is_ok()
}

/// Whether `password` matches the hash.
pub(super) fn verify(hash: &str, password: &[u8]) -> bool {
    password.len() <= PASSWORD_BYTES_MAX
        && ShaCrypt::default().verify_password(password, hash).is_ok()
}
