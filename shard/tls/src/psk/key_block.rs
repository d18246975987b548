//! The keys of TLS 1.2 from its master secret, RFC 5246 sections 5 and 6.3.

use zeroize::Zeroizing;

use crate::direction::Cipher;
use crate::provider::hmac;

/// Size of the client and server randoms.
pub(super) const RANDOM_BYTES: usize = 32;

/// Bytes of the master secret.
pub(super) const MASTER_BYTES: usize = 48;

/// The keys of both sides.
pub(super) struct KeyBlock {
    bytes: Zeroizing<Vec<u8>>,
    key_bytes: usize,
    salt_bytes: usize,
}

impl KeyBlock {
    pub(super) fn new(
        cipher: Cipher,
        master: &[u8; MASTER_BYTES],
        client_random: &[u8; RANDOM_BYTES],
        server_random: &[u8; RANDOM_BYTES],
    ) -> Self {
        let (key_bytes, salt_bytes) = (cipher.key_bytes(), cipher.salt_bytes());
        let mut bytes = Zeroizing::new(vec![0; 2 * (key_bytes + salt_bytes)]);
        let seed = [server_random.as_slice(), client_random].concat();
        expand(hash(cipher), master, b"key expansion", &seed, &mut bytes);
        Self {
            bytes,
            key_bytes,
            salt_bytes,
        }
    }

    /// Key and salt of the client.
    pub(super) fn client(&self) -> (&[u8], &[u8]) {
        self.side(0)
    }

    /// Key and salt of the server.
    pub(super) fn server(&self) -> (&[u8], &[u8]) {
        self.side(1)
    }

    fn side(&self, side: usize) -> (&[u8], &[u8]) {
        let (keys, salts) = self.bytes.split_at(2 * self.key_bytes);
        (
            &keys[side * self.key_bytes..][..self.key_bytes],
            &salts[side * self.salt_bytes..][..self.salt_bytes],
        )
    }
}

/// `PRF(secret, label, seed)`, as long as `out`.
fn expand(hash: hmac::Algorithm, secret: &[u8], label: &[u8], seed: &[u8], out: &mut [u8]) {
    let key = hmac::Key::new(hash, secret);
    let seed = [label, seed].concat();
    let mut chain_value = hmac::sign(&key, &seed);
    for part in out.chunks_mut(chain_value.as_ref().len()) {
        let bytes = hmac::sign(&key, &[chain_value.as_ref(), &seed].concat());
        part.copy_from_slice(&bytes.as_ref()[..part.len()]);
        chain_value = hmac::sign(&key, chain_value.as_ref());
    }
}

const fn hash(cipher: Cipher) -> hmac::Algorithm {
    match cipher {
        Cipher::Aes128Gcm | Cipher::Chacha20Poly1305 => hmac::HMAC_SHA256,
        Cipher::Aes256Gcm => hmac::HMAC_SHA384,
    }
}
