//! TLS 1.3 traffic secrets and key derivation (RFC 8446 sections 7.1 to 7.3).

use std::fmt;

use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::direction::Cipher;
use crate::provider::hkdf::{self, KeyType, Prk};

/// Bytes of the longest hash in use, SHA-384.
const HASH_BYTES_MAX: usize = 48;

/// The traffic secret of one direction. Zeroized on drop and never printed.
#[derive(Clone, Zeroize, ZeroizeOnDrop)]
pub(crate) struct Secret([u8; HASH_BYTES_MAX]);

impl Secret {
    /// Copies a secret from a handshake. `None` if it is longer than any supported hash.
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        let mut secret = [0; HASH_BYTES_MAX];
        secret.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(Self(secret))
    }

    /// The secret of a suite whose hash has `BYTES` bytes.
    pub(crate) fn prefix<const BYTES: usize>(&self) -> [u8; BYTES] {
        *self.0.first_chunk().expect("no hash is longer")
    }

    /// Replaces the secret with the next generation, from which it cannot be recovered.
    pub(crate) fn advance(&mut self, cipher: Cipher) {
        let mut next = [0; HASH_BYTES_MAX];
        self.derive(cipher, "traffic upd", &mut next[..hash_bytes(cipher)]);
        self.0 = next;
        next.zeroize();
    }

    /// `HKDF-Expand-Label(secret, label, "", out.len())`.
    pub(crate) fn derive(&self, cipher: Cipher, label: &str, out: &mut [u8]) {
        const PREFIX: &str = "tls13 ";
        let byte = |length: usize| u8::try_from(length).expect("labels and keys are short");
        let length = [0, byte(out.len())];
        let label_length = [byte(PREFIX.len() + label.len())];
        let info: [&[u8]; 5] = [
            &length,
            &label_length,
            PREFIX.as_bytes(),
            label.as_bytes(),
            &[0],
        ];
        Prk::new_less_safe(hash(cipher), &self.0[..hash_bytes(cipher)])
            .expand(&info, OutputBytes(out.len()))
            .and_then(|derived| derived.fill(out))
            .expect("keys are within the output limit of HKDF");
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret")
    }
}

/// The output length for HKDF.
struct OutputBytes(usize);

impl KeyType for OutputBytes {
    fn len(&self) -> usize {
        self.0
    }
}

const fn hash_bytes(cipher: Cipher) -> usize {
    match cipher {
        Cipher::Aes128Gcm | Cipher::Chacha20Poly1305 => 32,
        Cipher::Aes256Gcm => HASH_BYTES_MAX,
    }
}

const fn hash(cipher: Cipher) -> hkdf::Algorithm {
    match cipher {
        Cipher::Aes128Gcm | Cipher::Chacha20Poly1305 => hkdf::HKDF_SHA256,
        Cipher::Aes256Gcm => hkdf::HKDF_SHA384,
    }
}
