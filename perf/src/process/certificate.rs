//! A throwaway self-signed certificate for TLS listeners.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};

/// Writes `server.pem` and `server.key` into `folder`, for the loopback interface.
pub(crate) fn write(folder: &Path) -> Result<()> {
    let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
    // P-256 is the common choice. The library's default, P-384, is many times slower.
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).context("generate a key")?;
    let made = CertificateParams::new(names).and_then(|params| params.self_signed(&key));
    let made = made.context("generate a certificate")?;
    fs::write(folder.join("server.pem"), made.pem()).context("write a certificate")?;
    fs::write(folder.join("server.key"), key.serialize_pem()).context("write its key")
}
