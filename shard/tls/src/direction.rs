//! One direction of an established connection: its keys, its place, and how records are made.
//!
//! Keys are kept as the few bytes they are and expanded for each call: that costs a fraction of
//! encrypting a packet, and an idle connection a tenth of what expanded ones take.

use rustls::{AlertDescription, ConnectionTrafficSecrets};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::TlsVersion;
use crate::limits::{BLOCKS_PER_KEY_MAX, RECORD_BODY_MAX, RECORD_PLAIN_MAX};
use crate::provider::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use crate::refusal::{Refusal, refuse};
use crate::secret::Secret;

/// Bytes before each record's body: type, version, length.
pub(crate) const HEADER_BYTES: usize = 5;

/// Bytes of the tag that every suite of ours adds.
const TAG_BYTES: usize = 16;

/// Bytes of the nonce that TLS 1.2 sends along with AES-GCM, RFC 5288 section 3.
pub(crate) const EXPLICIT_NONCE_BYTES: usize = 8;

/// What a record carries, RFC 8446 section 5.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Alert = 21,
    Handshake = 22,
    ApplicationData = 23,
}

/// A cipher with its hash: what a suite is once the handshake is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cipher {
    Aes128Gcm,
    Aes256Gcm,
    Chacha20Poly1305,
}

/// The keys of one direction and the number of its next record. Forgotten when dropped.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct Direction {
    #[zeroize(skip)]
    version: TlsVersion,
    #[zeroize(skip)]
    cipher: Cipher,
    key: [u8; 32],
    iv: [u8; NONCE_LEN],
    sequence: u64,
    /// Blocks of 16 bytes that AES-GCM has encrypted since the keys were new.
    pub(crate) blocks: u64,
    /// What the next keys come from; TLS 1.2 has none.
    secret: Option<Secret>,
}

impl Direction {
    /// The direction as a handshake of rustls left it. `None` if the cipher is not one of ours, or if TLS 1.3
    /// comes without the secret of later keys.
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

    /// A direction of TLS 1.2 in which one record was sealed. `None` if `key` is not the cipher's.
    ///
    /// `iv` and the record's number make up the nonce; with AES-GCM its last 8 bytes must be those that the
    /// first record had, so that no nonce comes twice.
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

    /// A direction of TLS 1.3 that begins.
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

    /// The key, ready for as many records as one call has.
    pub(crate) fn expand(&self) -> LessSafeKey {
        let key = &self.key[..self.cipher.key_bytes()];
        let key = UnboundKey::new(self.cipher.algorithm(), key)
            .expect("the slice has the algorithm's length");
        LessSafeKey::new(key)
    }

    /// Goes on to the next keys, RFC 8446 section 7.2. Expanded ones are void from here on.
    pub(crate) fn update(&mut self) {
        let secret = self.secret.as_mut().expect("only TLS 1.3 updates keys");
        secret.advance(self.cipher);
        self.derive();
        self.sequence = 0;
        self.blocks = 0;
    }

    /// Takes key and nonce from the secret, RFC 8446 section 7.3.
    fn derive(&mut self) {
        let secret = self.secret.as_ref().expect("all of TLS 1.3 has a secret");
        let key = &mut self.key[..self.cipher.key_bytes()];
        secret.derive(self.cipher, "key", key);
        secret.derive(self.cipher, "iv", &mut self.iv);
    }

    /// Whether the keys have encrypted all that they may.
    pub(crate) const fn is_worn(&self) -> bool {
        self.blocks > BLOCKS_PER_KEY_MAX
    }

    /// Whether keys can be renewed.
    pub(crate) const fn has_updates(&self) -> bool {
        matches!(self.version, TlsVersion::Tls13)
    }

    /// Bytes before a record's text: its header, and the nonce that TLS 1.2 sends along with AES-GCM.
    pub(crate) const fn head_bytes(&self) -> usize {
        HEADER_BYTES + self.explicit_nonce_bytes()
    }

    /// Bytes behind a record's text: its type, which TLS 1.3 hides there, and the tag.
    pub(crate) const fn tail_bytes(&self) -> usize {
        self.has_updates() as usize + TAG_BYTES
    }

    /// Makes a record of all of `record`: its text, at most [`RECORD_PLAIN_MAX`] bytes, stands between
    /// [`head_bytes`](Self::head_bytes) and [`tail_bytes`](Self::tail_bytes) of room. `key` is what [`expand`](Self::expand) gave.
    pub(crate) fn seal(&mut self, key: &LessSafeKey, content: Content, record: &mut [u8]) {
        let nonce = self.next_nonce();
        let (start, end) = (self.head_bytes(), record.len() - self.tail_bytes());
        debug_assert!((start..=start + RECORD_PLAIN_MAX).contains(&end));
        let outer = if self.has_updates() {
            record[end] = content as u8;
            Content::ApplicationData
        } else {
            content
        };
        let header = header(outer as u8, record.len() - HEADER_BYTES);
        record[..HEADER_BYTES].copy_from_slice(&header);
        record[HEADER_BYTES..start].copy_from_slice(&nonce[NONCE_LEN + HEADER_BYTES - start..]);
        let (additional, length) = self.additional(header, end - start);
        let (record, place) = record.split_at_mut(record.len() - TAG_BYTES);
        let tag = key
            .seal_in_place_separate_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(&additional[..length]),
                &mut record[start..],
            )
            .expect("a record is shorter than any cipher's limit");
        place.copy_from_slice(tag.as_ref());
        self.count(end - start);
    }

    /// Opens the record that takes all of `bytes` from `begin` on, and puts its text at their front. Returns the number of
    /// its content's type, and the length of the text.
    pub(crate) fn open(
        &mut self,
        key: &LessSafeKey,
        bytes: &mut [u8],
        begin: usize,
    ) -> Result<(u8, usize), Refusal> {
        let (header, body) = bytes[begin..]
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or_else(forged)?;
        debug_assert!(body.len() <= RECORD_BODY_MAX);
        let (header, inner) = (*header, usize::from(self.has_updates()));
        // RFC 8446 section 5: nothing is sent in the clear behind the handshake, no change_cipher_spec either.
        if inner == 1 && header[0] != Content::ApplicationData as u8 {
            return Err(refuse(
                AlertDescription::UnexpectedMessage,
                "a record is not encrypted",
            ));
        }
        let mut nonce = self.next_nonce();
        let (explicit, sealed) = body
            .split_at_checked(self.explicit_nonce_bytes())
            .ok_or_else(forged)?;
        nonce[NONCE_LEN - explicit.len()..].copy_from_slice(explicit);
        let length = sealed.len().checked_sub(TAG_BYTES).ok_or_else(forged)?;
        // Padding counts, RFC 8446 section 5.4.
        if length > RECORD_PLAIN_MAX + inner {
            return Err(refuse(
                AlertDescription::RecordOverflow,
                "a record is too long",
            ));
        }
        let (additional, additional_length) = self.additional(header, length);
        // Deciphered to where it belongs: no copy.
        let opened = key.open_within(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(&additional[..additional_length]),
            bytes,
            begin + self.head_bytes()..,
        );
        let text = opened.map_err(|_| forged())?;
        self.count(length);
        if inner == 0 {
            return Ok((header[0], length));
        }
        // RFC 8446 section 5.4: the type stands behind the text, then any number of zeros.
        let end = text.iter().rposition(|byte| *byte != 0);
        Ok(end.map_or((0, 0), |end| (text[end], end)))
    }

    /// Goes on to the next record's number, after one of `size` bytes.
    fn count(&mut self, size: usize) {
        self.sequence += 1;
        // Numbers run out before ChaCha20 does.
        if self.cipher != Cipher::Chacha20Poly1305 {
            // One more for the rest of a block, one for the lengths that GCM appends.
            self.blocks += size as u64 / 16 + 2;
        }
    }

    fn next_nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        for (byte, counted) in nonce[NONCE_LEN - 8..]
            .iter_mut()
            .zip(self.sequence.to_be_bytes())
        {
            *byte ^= counted;
        }
        nonce
    }

    const fn explicit_nonce_bytes(&self) -> usize {
        match (self.version, self.cipher) {
            (TlsVersion::Tls12, Cipher::Aes128Gcm | Cipher::Aes256Gcm) => EXPLICIT_NONCE_BYTES,
            _ => 0,
        }
    }

    /// What is authenticated beside the text, and its length: RFC 8446 section 5.2, RFC 5246 section 6.2.3.3.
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

/// Damaged, out of order, or somebody else's.
pub(crate) fn forged() -> Refusal {
    refuse(
        AlertDescription::BadRecordMac,
        "a record is forged or damaged",
    )
}

/// The header of a record whose body has `size` bytes. All versions call themselves 1.2 here.
fn header(content: u8, size: usize) -> [u8; HEADER_BYTES] {
    let [high, low] = u16::try_from(size)
        .expect("a record is shorter than 2^14 bytes and what ciphers add")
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

    /// Bytes of the nonce that TLS 1.2 takes from the handshake: RFC 5288 section 3, RFC 7905 section 2.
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
