//! Loads the server's private keys, which may be encrypted.

use std::path::Path;
use std::sync::Arc;

use openssl::pkey::PKey;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::SigningKey;
use zeroize::Zeroizing;

use crate::TlsSettingsError;
use crate::ecdsa::P521Key;
use crate::files::{MALFORMED, pem_text, read, unusable};

/// The kind of file content, as error messages name it.
pub(crate) const KEY: &str = "private key";

/// Marks an encrypted key, in the PEM label (PKCS #8) or in a legacy PEM header.
const ENCRYPTED_MARKER: &str = "ENCRYPTED";

/// The DER of the identifier that `GmSSL` gives HMAC-SM3, 1.2.156.10197.1.401.2.
const GMSSL_HMAC_SM3: &[u8] = b"\x06\x09\x2a\x81\x1c\xcf\x55\x01\x83\x11\x02";

const UNSUPPORTED: &str = "it is malformed or of an unsupported type; supported are RSA with 2048 \
                           to 4096 bits, ECDSA on P-256, P-384 or P-521, and Ed25519";

/// Candidate passwords for private keys, in the order in which they are tried.
pub(crate) struct Passwords(Vec<Zeroizing<Vec<u8>>>);

impl Passwords {
    /// Reads one password per line. Without a path, the list is empty.
    pub(crate) fn read(path: Option<&Path>) -> Result<Self, TlsSettingsError> {
        let Some(path) = path else {
            return Ok(Self(Vec::new()));
        };
        let bytes = Zeroizing::new(read(path)?);
        // A password need not be text.
        let text = wire_text::decode(&bytes).map_or(bytes, |text| Zeroizing::new(text.into()));
        let lines = text.split(|byte| *byte == b'\n');
        let lines = lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line));
        // Trailing spaces may be part of the password, or an accident.
        let lines = lines.flat_map(|line| {
            let trimmed = line.trim_ascii_end();
            [line, if trimmed == line { &[] } else { trimmed }]
        });
        let lines = lines.filter(|line| !line.is_empty());
        let passwords: Vec<_> = lines.map(|line| Zeroizing::new(line.to_vec())).collect();
        if passwords.is_empty() {
            return Err(unusable(path, "password", &"it is empty"));
        }
        Ok(Self(passwords))
    }

    /// Decrypts a PEM key with the first password that works.
    fn decrypt(&self, text: &[u8]) -> Result<PrivateKeyDer<'static>, &'static str> {
        if is_encrypted_by_gmssl(text) {
            return Err(
                "it is encrypted with GmSSL's PBKDF2 function HMAC-SM3, which is not supported",
            );
        }
        if self.0.is_empty() {
            return Err(
                "it is encrypted, and no password is configured; `openssl pkey` decrypts it",
            );
        }
        // The bindings panic on a NUL byte.
        let mut passwords = self.0.iter().filter(|password| !password.contains(&0));
        let key = passwords
            .find_map(|password| PKey::private_key_from_pem_passphrase(text, password).ok());
        let key = key.and_then(|key| key.private_key_to_pkcs8().ok());
        let key = key.ok_or("none of the configured passwords decrypts it")?;
        Ok(PrivatePkcs8KeyDer::from(key).into())
    }
}

fn is_encrypted_by_gmssl(pem: &[u8]) -> bool {
    let text = String::from_utf8_lossy(pem);
    let mut parts = text
        .split("-----")
        .skip_while(|it| *it != "BEGIN ENCRYPTED PRIVATE KEY");
    let base64: String = parts
        .nth(1)
        .unwrap_or_default()
        .split_whitespace()
        .collect();
    let der = openssl::base64::decode_block(&base64).unwrap_or_default();
    der.windows(GMSSL_HMAC_SM3.len())
        .any(|it| it == GMSSL_HMAC_SM3)
}

/// The key in a PEM file.
pub(crate) fn signing_key(
    path: &Path,
    provider: &CryptoProvider,
    passwords: &Passwords,
) -> Result<Arc<dyn SigningKey>, TlsSettingsError> {
    let key = read_key(path, passwords)?;
    let loaded = provider.key_provider.load_private_key(key.clone_key()).ok();
    let loaded = loaded.or_else(|| P521Key::load(key.secret_der()));
    loaded.ok_or_else(|| unusable(path, KEY, &UNSUPPORTED))
}

/// The key in a PEM file, decrypted, as DER.
pub(crate) fn read_key(
    path: &Path,
    passwords: &Passwords,
) -> Result<Zeroizing<PrivateKeyDer<'static>>, TlsSettingsError> {
    let text = pem_text(path, &Zeroizing::new(read(path)?), KEY)?;
    // OpenSSL 3.0 has a label of its own for SM2 keys in SEC 1.
    let text = Zeroizing::new(text.replace(" SM2 PRIVATE KEY-", " EC PRIVATE KEY-"));
    let key = match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Err(_) if text.contains(ENCRYPTED_MARKER) => passwords
            .decrypt(text.as_bytes())
            .map_err(|reason| unusable(path, KEY, &reason)),
        Err(pem::Error::NoItemsFound) => Err(unusable(path, KEY, &"there is none in PEM")),
        read => read.map_err(|_| unusable(path, KEY, &MALFORMED)),
    }?;
    Ok(Zeroizing::new(key))
}
