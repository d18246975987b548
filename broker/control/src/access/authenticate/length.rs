//! The length limit of credentials.

use shard_engine::Credentials;

/// Maximum length of a password, user name or authentication data; large enough for a token. Longer ones are refused.
pub(crate) const SECRET_BYTES_MAX: usize = 16 << 10;

/// Whether a field exceeds [`SECRET_BYTES_MAX`].
pub(crate) fn is_too_long(credentials: &Credentials) -> bool {
    let username = credentials.username.as_deref().unwrap_or("");
    let password = credentials.password.as_deref().unwrap_or(&[]);
    let data_bytes = credentials.step.as_ref().map_or(0, |step| step.data.len());
    username.len().max(password.len()).max(data_bytes) > SECRET_BYTES_MAX
}
