//! Record encryption and decryption for one direction of an established connection.
//!
//! Keys are stored raw and expanded for each call. Expansion costs a fraction of encrypting a packet, and raw keys take
//! a tenth of the memory.

use rustls::{AlertDescription, ConnectionTrafficSecrets};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::TlsVersion;
use crate::fatal::{FatalError, protocol_error};
use crate::limits::{BLOCKS_PER_KEY_MAX, RECORD_BODY_MAX, RECORD_PLAIN_MAX};
use crate::provider::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use crate::secret::Secret;

/// Size of a record header: content type, version and length.
pub(crate) const HEADER_BYTES: usize = 5;

/// Size of the AEAD tag in all supported suites.
const TAG_BYTES: usize = 16;

/// Size of the explicit nonce of AES-GCM in TLS 1.2 (RFC 5288 section 3).
pub(crate) const EXPLICIT_NONCE_BYTES: usize = 8;

/// The content type of a record (RFC 8446 section 5.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ContentType {
    Alert = 21,
    Handshake = 22,
    ApplicationData = 23,
}

/// The AEAD algorithm of a cipher suite, which also determines the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cipher {
    Aes128Gcm,
    Aes256Gcm,
    Chacha20Poly1305,
}

/// The keys and the sequence number of one direction. Zeroized on drop.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Direction {
    #[zeroize(skip)]
    version: TlsVersion,
    #[zeroize(skip)]
    cipher: Cipher,
    key: [u8; 32],
    iv: [u8; NONCE_LEN],
    sequence: u64,
    /// The 16-byte blocks that AES-GCM has processed with the current key.
    pub(crate) blocks: u64,
    /// The traffic secret for key updates; `None` in TLS 1.2.
    secret: Option<Secret>,
}

impl Direction {
    /// Takes the keys of a finished rustls handshake. `None` for an unsupported cipher, or for TLS 1.3 without a
    /// traffic secret.
    pub(crate) fn from_rustls(
        version: TlsVersion,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
        secret: Option<Secret>,
    ) -> Option<Self> {
        if secret.is_some() != (version == TlsVersion::Tls13) {
            return None;
        }
        let (cipher, key, iv) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (Cipher::Aes128Gcm, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (Cipher::Aes256Gcm, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (Cipher::Chacha20Poly1305, key, iv)
            }
            _ => return None,
        };
        let mut direction = Self::new(version, cipher, secret);
        direction
            .key
            .get_mut(..key.as_ref().len())?
            .copy_from_slice(key.as_ref());
        direction.iv = iv.as_ref().try_into().ok()?;
        direction.sequence = sequence;
        Some(direction)
    }

    /// Creates a TLS 1.2 direction at sequence number 1, after `Finished`. `None` if `key` has the wrong length.
    ///
    /// The nonce is `iv` XOR the sequence number. With AES-GCM, the last 8 bytes of `iv` must be the explicit nonce of
    /// the first record, so that no nonce is reused.
    pub(crate) fn from_key(cipher: Cipher, key: &[u8], iv: [u8; NONCE_LEN]) -> Option<Self> {
        let mut direction = Self::new(TlsVersion::Tls12, cipher, None);
        if key.len() != cipher.key_bytes() {
            return None;
        }
        direction.key[..key.len()].copy_from_slice(key);
        direction.iv = iv;
        direction.sequence = 1;
        Some(direction)
    }

    /// Creates a TLS 1.3 direction at sequence number 0.
    pub(crate) fn from_secret(cipher: Cipher, secret: Secret) -> Self {
        let mut direction = Self::new(TlsVersion::Tls13, cipher, Some(secret));
        direction.derive();
        direction
    }

    const fn new(version: TlsVersion, cipher: Cipher, secret: Option<Secret>) -> Self {
        Self {
            version,
            cipher,
            key: [0; 32],
            iv: [0; NONCE_LEN],
            sequence: 0,
            blocks: 0,
            secret,
        }
    }

    /// Expands the key, once for all records of a call.
    pub(crate) fn expand(&self) -> LessSafeKey {
        let key = &self.key[..self.cipher.key_bytes()];
        let key = UnboundKey::new(self.cipher.algorithm(), key)
            .expect("the slice has the algorithm's length");
        LessSafeKey::new(key)
    }

    /// Performs a key update (RFC 8446 section 7.2). Keys expanded earlier must be discarded.
    pub(crate) fn update(&mut self) {
        let secret = self.secret.as_mut().expect("only TLS 1.3 updates keys");
        secret.advance(self.cipher);
        self.derive();
        self.sequence = 0;
        self.blocks = 0;
    }

    /// Derives the key and IV from the traffic secret (RFC 8446 section 7.3).
    fn derive(&mut self) {
        let secret = self
            .secret
            .as_ref()
            .expect("a TLS 1.3 direction has a traffic secret");
        let key = &mut self.key[..self.cipher.key_bytes()];
        secret.derive(self.cipher, "key", key);
        secret.derive(self.cipher, "iv", &mut self.iv);
    }

    /// Whether the key has reached its usage limit.
    pub(crate) const fn is_exhausted(&self) -> bool {
        self.blocks > BLOCKS_PER_KEY_MAX
    }

    /// Whether the protocol version has key updates.
    pub(crate) const fn has_key_updates(&self) -> bool {
        matches!(self.version, TlsVersion::Tls13)
    }

    /// Bytes before the plaintext: the header and, for AES-GCM in TLS 1.2, the explicit nonce.
    pub(crate) const fn head_bytes(&self) -> usize {
        HEADER_BYTES + self.explicit_nonce_bytes()
    }

    /// Bytes after the plaintext: the inner content type of TLS 1.3, and the tag.
    pub(crate) const fn tail_bytes(&self) -> usize {
        self.has_key_updates() as usize + TAG_BYTES
    }

    /// Encrypts `record` in place with a key from [`expand`](Self::expand).
    ///
    /// `record` consists of [`head_bytes`](Self::head_bytes) of space, at most [`RECORD_PLAIN_MAX`] bytes of plaintext,
    /// and [`tail_bytes`](Self::tail_bytes) of space.
    pub(crate) fn seal(&mut self, key: &LessSafeKey, content: ContentType, record: &mut [u8]) {
        let nonce = self.next_nonce();
        let (start, end) = (self.head_bytes(), record.len() - self.tail_bytes());
        debug_assert!((start..=start + RECORD_PLAIN_MAX).contains(&end));
        let outer = if self.has_key_updates() {
            record[end] = content as u8;
            ContentType::ApplicationData
        } else {
            content
        };
        let header = header(outer as u8, record.len() - HEADER_BYTES);
        record[..HEADER_BYTES].copy_from_slice(&header);
        record[HEADER_BYTES..start].copy_from_slice(&nonce[NONCE_LEN + HEADER_BYTES - start..]);
        let (additional, length) = self.additional(header, end - start);
        let (record, tag_slot) = record.split_at_mut(record.len() - TAG_BYTES);
        let tag = key
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(&additional[..length]),
                &mut record[start..],
            )
            .expect("a record is shorter than any cipher's limit");
        tag_slot.copy_from_slice(tag.as_ref());
        self.count_record(end - start);
    }

    /// Decrypts the record in `bytes[begin..]` to the front of `bytes`. Returns the content type and the plaintext
    /// length.
    pub(crate) fn open(
        &mut self,
        key: &LessSafeKey,
        bytes: &mut [u8],
        begin: usize,
    ) -> Result<(u8, usize), FatalError> {
        let (header, body) = bytes[begin..]
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or_else(bad_record_mac)?;
        debug_assert!(body.len() <= RECORD_BODY_MAX);
        let (header, inner) = (*header, usize::from(self.has_key_updates()));
        // RFC 8446 section 5: no unencrypted record may follow the handshake, not even `change_cipher_spec`.
        if inner == 1 && header[0] != ContentType::ApplicationData as u8 {
            return Err(protocol_error(
                AlertDescription::UnexpectedMessage,
                "a record is not encrypted",
            ));
        }
        let mut nonce = self.next_nonce();
        let (explicit, sealed) = body
            .split_at_checked(self.explicit_nonce_bytes())
            .ok_or_else(bad_record_mac)?;
        nonce[NONCE_LEN - explicit.len()..].copy_from_slice(explicit);
        let length = sealed
            .len()
            .checked_sub(TAG_BYTES)
            .ok_or_else(bad_record_mac)?;
        // The limit includes padding (RFC 8446 section 5.4).
        if length > RECORD_PLAIN_MAX + inner {
            return Err(protocol_error(
                AlertDescription::RecordOverflow,
                "a record is too long",
            ));
        }
        let (additional, additional_length) = self.additional(header, length);
        // Decrypting straight to the front saves a copy.
        let opened = key.open_within(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(&additional[..additional_length]),
            bytes,
            begin + self.head_bytes()..,
        );
        let text = opened.map_err(|_| bad_record_mac())?;
        self.count_record(length);
        if inner == 0 {
            return Ok((header[0], length));
        }
        // RFC 8446 section 5.4: the plaintext is followed by the content type and zero padding.
        let end = text.iter().rposition(|byte| *byte != 0);
        Ok(end.map_or((0, 0), |end| (text[end], end)))
    }

    /// Advances the sequence number and the key usage after a record of `size` bytes.
    fn count_record(&mut self, size: usize) {
        self.sequence += 1;
        // With ChaCha20, sequence numbers run out before the key's usage limit.
        if self.cipher != Cipher::Chacha20Poly1305 {
            // Add one for a partial block and one for GCM's length block.
            self.blocks += size as u64 / 16 + 2;
        }
    }

    fn next_nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        for (byte, sequence_byte) in nonce[NONCE_LEN - 8..]
            .iter_mut()
            .zip(self.sequence.to_be_bytes())
        {
            *byte ^= sequence_byte;
        }
        nonce
    }

    const fn explicit_nonce_bytes(&self) -> usize {
        match (self.version, self.cipher) {
            (TlsVersion::Tls12, Cipher::Aes128Gcm | Cipher::Aes256Gcm) => EXPLICIT_NONCE_BYTES,
            _ => 0,
        }
    }

    /// The additional authenticated data and its length (RFC 8446 section 5.2, RFC 5246 section 6.2.3.3).
    fn additional(&self, header: [u8; HEADER_BYTES], plain_bytes: usize) -> ([u8; 13], usize) {
        let mut additional = [0; 13];
        if self.version == TlsVersion::Tls13 {
            additional[..HEADER_BYTES].copy_from_slice(&header);
            return (additional, HEADER_BYTES);
        }
        additional[..8].copy_from_slice(&self.sequence.to_be_bytes());
        additional[8..].copy_from_slice(&self::header(header[0], plain_bytes));
        (additional, 13)
    }
}

/// The error for a record that fails authentication: corrupted, reordered or forged.
pub(crate) fn bad_record_mac() -> FatalError {
    protocol_error(
        AlertDescription::BadRecordMac,
        "a record is forged or damaged",
    )
}

/// Encodes the header for a body of `size` bytes. The version field is 1.2 in TLS 1.3 too.
pub(crate) fn header(content: u8, size: usize) -> [u8; HEADER_BYTES] {
    let [high, low] = u16::try_from(size)
        .expect("a record has at most 2^14 bytes plus overhead")
        .to_be_bytes();
    [content, 3, 3, high, low]
}

impl Cipher {
    pub(crate) const fn key_bytes(self) -> usize {
        match self {
            Self::Aes128Gcm => 16,
            Self::Aes256Gcm | Self::Chacha20Poly1305 => 32,
        }
    }

    /// Size of the implicit part of the nonce in TLS 1.2 (RFC 5288 section 3, RFC 7905 section 2).
    pub(crate) const fn salt_bytes(self) -> usize {
        match self {
            Self::Aes128Gcm | Self::Aes256Gcm => NONCE_LEN - EXPLICIT_NONCE_BYTES,
            Self::Chacha20Poly1305 => NONCE_LEN,
        }
    }

    const fn algorithm(self) -> &'static aead::Algorithm {
        match self {
            Self::Aes128Gcm => &aead::AES_128_GCM,
            Self::Aes256Gcm => &aead::AES_256_GCM,
            Self::Chacha20Poly1305 => &aead::CHACHA20_POLY1305,
        }
    }
}

#[cfg(test)]
mod tests;
