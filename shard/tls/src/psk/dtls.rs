//! Pre-shared keys for DTLS.

use std::path::Path;

use openssl::ssl::SslContextBuilder;

use super::identities::{Identities, KEY_BYTES_MIN};
use crate::{PskFormat, TlsSettingsError};

/// Configures `context` with the keys in a PSK file.
pub(crate) fn use_keys(
    context: &mut SslContextBuilder,
    path: &Path,
    format: PskFormat,
) -> Result<(), TlsSettingsError> {
    let identities = Identities::read(path, format)?;
    context.set_psk_server_callback(move |_, identity, key| {
        if let Some((_, own)) = identity.and_then(|identity| identities.find(identity)) {
            key[..own.len()].copy_from_slice(own);
            return Ok(own.len());
        }
        // RFC 4279 section 2: an unknown identity fails like a wrong key.
        openssl::rand::rand_bytes(&mut key[..KEY_BYTES_MIN]).map(|()| KEY_BYTES_MIN)
    });
    Ok(())
}
