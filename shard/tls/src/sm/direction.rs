//! One direction of an established SM connection.
//!
//! Keys stay expanded, unlike those of AES: the table-free key schedule costs as much as
//! a short record.

use gmcrypto_core::hmac::HmacSm3;
use gmcrypto_core::tlcp::key_schedule::{TlcpRole, derive_key_block};
use gmcrypto_core::tlcp::record::TLCP_RECORD_VERSION;
use rustls::AlertDescription;
use rustls::crypto::SecureRandom;
use zeroize::Zeroizing;

use super::cbc::{MAC_BYTES, Sm4Cbc};
use super::gcm::{BLOCK_BYTES, KEY_BYTES, NONCE_BYTES, Sm4Gcm, TAG_BYTES, xor};
use super::keys::SystemRandom;
use crate::direction::{ContentType, EXPLICIT_NONCE_BYTES, HEADER_BYTES, bad_record_mac};
use crate::fatal::{FatalError, protocol_error};
use crate::limits::{BLOCKS_PER_KEY_MAX, RECORD_PLAIN_MAX};
use crate::protection::Protection;
use crate::secret::Secret;

const HASH_BYTES: usize = 32;
const SALT_BYTES: usize = NONCE_BYTES - EXPLICIT_NONCE_BYTES;

/// The keys of one direction and the number of its next record. Erased when dropped.
pub(crate) struct SmDirection {
    keys: Keys,
    sequence: u64,
    /// Blocks that the key has encrypted.
    blocks: u64,
}

enum Keys {
    Tls13 {
        gcm: Sm4Gcm,
        iv: Zeroizing<[u8; NONCE_BYTES]>,
        secret: Zeroizing<[u8; HASH_BYTES]>,
    },
    TlcpGcm {
        gcm: Sm4Gcm,
        salt: [u8; SALT_BYTES],
    },
    TlcpCbc(Sm4Cbc),
}

impl SmDirection {
    /// A direction of TLS 1.3 in which the handshake has used `sequence` records.
    pub(crate) fn from_secret(secret: &Secret, sequence: u64) -> Self {
        Self {
            sequence,
            ..Self::new(Keys::tls13(Zeroizing::new(secret.prefix())))
        }
    }

    /// The direction of TLCP in which `sender` writes, GB/T 38636 section 6.5.2.
    pub(super) fn from_master(
        sender: TlcpRole,
        is_gcm: bool,
        master: &[u8; 48],
        [client_random, server_random]: &[[u8; 32]; 2],
    ) -> Self {
        let mut block = Zeroizing::new([0; 2 * (MAC_BYTES + KEY_BYTES)]);
        derive_key_block(master, client_random, server_random, &mut *block);
        let index = usize::from(sender == TlcpRole::Server);
        if !is_gcm {
            let (mac_keys, keys) = block.split_at(2 * MAC_BYTES);
            let cbc = Sm4Cbc::new(&keys.as_chunks().0[index], &mac_keys.as_chunks().0[index]);
            return Self::new(Keys::TlcpCbc(cbc));
        }
        let (keys, salts) = block.split_at(2 * KEY_BYTES);
        Self::new(Keys::TlcpGcm {
            gcm: Sm4Gcm::new(&keys.as_chunks().0[index]),
            salt: salts.as_chunks().0[index],
        })
    }

    const fn new(keys: Keys) -> Self {
        Self {
            keys,
            sequence: 0,
            blocks: 0,
        }
    }

    const fn count_record(&mut self, text_bytes: usize) {
        self.sequence += 1;
        self.blocks += (text_bytes / BLOCK_BYTES + 2) as u64;
    }

    /// Decrypts `body` in place; returns where the plaintext is in it.
    fn decrypt(&self, header: [u8; HEADER_BYTES], body: &mut [u8]) -> Option<(usize, usize)> {
        let (sequence, content) = (self.sequence, header[0]);
        match &self.keys {
            Keys::Tls13 { gcm, iv, .. } => {
                Some((0, gcm.open(&tls13_nonce(iv, sequence), &header, body)?))
            }
            Keys::TlcpGcm { gcm, salt } => {
                let (explicit, sealed) = body.split_first_chunk_mut()?;
                let length = sealed.len().checked_sub(TAG_BYTES)?;
                let additional = tlcp_additional(sequence, content, length);
                gcm.open(&tlcp_nonce(*salt, *explicit), &additional, sealed)?;
                Some((EXPLICIT_NONCE_BYTES, length))
            }
            Keys::TlcpCbc(cbc) => {
                let (iv, blocks) = body.split_first_chunk_mut()?;
                let additional = |length| tlcp_additional(sequence, content, length);
                Some((BLOCK_BYTES, cbc.open(iv, additional, blocks)?))
            }
        }
    }
}

impl Protection for SmDirection {
    type Key = ();

    fn expand(&self) {}

    fn major_version(&self) -> u8 {
        if self.has_key_updates() { 3 } else { 1 }
    }

    fn head_bytes(&self) -> usize {
        HEADER_BYTES
            + match self.keys {
                Keys::Tls13 { .. } => 0,
                Keys::TlcpGcm { .. } => EXPLICIT_NONCE_BYTES,
                Keys::TlcpCbc(_) => BLOCK_BYTES,
            }
    }

    fn tail_bytes(&self, text_bytes: usize) -> usize {
        match self.keys {
            Keys::Tls13 { .. } => 1 + TAG_BYTES,
            Keys::TlcpGcm { .. } => TAG_BYTES,
            Keys::TlcpCbc(_) => MAC_BYTES + BLOCK_BYTES - text_bytes % BLOCK_BYTES,
        }
    }

    fn seal(&mut self, (): &(), content: ContentType, record: &mut [u8], text_bytes: usize) {
        let (sequence, content) = (self.sequence, content as u8);
        let (head, body) = record.split_at_mut(HEADER_BYTES);
        head.copy_from_slice(&header(content, TLCP_RECORD_VERSION, body.len()));
        match &self.keys {
            Keys::Tls13 { gcm, iv, .. } => {
                head[..3].copy_from_slice(&[ContentType::ApplicationData as u8, 3, 3]);
                body[text_bytes] = content;
                let (text, tag) = body.split_at_mut(text_bytes + 1);
                tag.copy_from_slice(&gcm.seal(&tls13_nonce(iv, sequence), head, text));
            }
            Keys::TlcpGcm { gcm, salt } => {
                let (explicit, rest) = body.split_at_mut(EXPLICIT_NONCE_BYTES);
                explicit.copy_from_slice(&sequence.to_be_bytes());
                let nonce = tlcp_nonce(*salt, sequence.to_be_bytes());
                let additional = tlcp_additional(sequence, content, text_bytes);
                let (text, tag) = rest.split_at_mut(text_bytes);
                tag.copy_from_slice(&gcm.seal(&nonce, &additional, text));
            }
            Keys::TlcpCbc(cbc) => {
                let (iv, blocks) = body
                    .split_first_chunk_mut::<BLOCK_BYTES>()
                    .expect("the head has room for an IV");
                SystemRandom
                    .fill(iv)
                    .expect("the system has random numbers");
                let additional = tlcp_additional(sequence, content, text_bytes);
                cbc.seal(iv, &additional, blocks, text_bytes);
            }
        }
        self.count_record(text_bytes);
    }

    fn open(&mut self, (): &(), bytes: &mut [u8], begin: usize) -> Result<(u8, usize), FatalError> {
        let (header, body) = bytes[begin..]
            .split_first_chunk_mut()
            .ok_or_else(bad_record_mac)?;
        let (header, is_tls13): ([u8; HEADER_BYTES], _) = (*header, self.has_key_updates());
        if is_tls13 && header[0] != ContentType::ApplicationData as u8 {
            let reason = "a record is not encrypted";
            return Err(protocol_error(AlertDescription::UnexpectedMessage, reason));
        }
        let (offset, length) = self.decrypt(header, body).ok_or_else(bad_record_mac)?;
        if length > RECORD_PLAIN_MAX + usize::from(is_tls13) {
            let reason = "a record is too long";
            return Err(protocol_error(AlertDescription::RecordOverflow, reason));
        }
        let start = begin + HEADER_BYTES + offset;
        bytes.copy_within(start..start + length, 0);
        self.count_record(length);
        if !is_tls13 {
            return Ok((header[0], length));
        }
        // RFC 8446 section 5.4: the content type follows the plaintext, and zeros follow the type.
        let end = bytes[..length].iter().rposition(|byte| *byte != 0);
        Ok(end.map_or((0, 0), |end| (bytes[end], end)))
    }

    fn has_key_updates(&self) -> bool {
        matches!(self.keys, Keys::Tls13 { .. })
    }

    fn update(&mut self) {
        if let Keys::Tls13 { secret, .. } = &self.keys {
            *self = Self::new(Keys::tls13(expand_label(secret, "traffic upd")));
        }
    }

    fn is_exhausted(&self) -> bool {
        self.blocks > BLOCKS_PER_KEY_MAX
    }
}

impl Keys {
    /// RFC 8446 section 7.3.
    fn tls13(secret: Zeroizing<[u8; HASH_BYTES]>) -> Self {
        Self::Tls13 {
            gcm: Sm4Gcm::new(&expand_label(&secret, "key")),
            iv: expand_label(&secret, "iv"),
            secret,
        }
    }
}

/// `HKDF-Expand-Label(secret, label, "", BYTES)` with SM3, for at most one block of output.
fn expand_label<const BYTES: usize>(
    secret: &[u8; HASH_BYTES],
    label: &str,
) -> Zeroizing<[u8; BYTES]> {
    const PREFIX: &[u8] = b"tls13 ";
    let byte = |length: usize| u8::try_from(length).expect("labels and keys are short");
    let lengths = [0, byte(BYTES), byte(PREFIX.len() + label.len())];
    let mut mac = HmacSm3::new(secret);
    // The empty context and the number of the block come last.
    for part in [&lengths, PREFIX, label.as_bytes(), &[0, 1]] {
        mac.update(part);
    }
    let block = Zeroizing::new(mac.finalize());
    Zeroizing::new(*block.first_chunk().expect("no key is longer than a hash"))
}

fn tls13_nonce(iv: &[u8; NONCE_BYTES], sequence: u64) -> [u8; NONCE_BYTES] {
    let mut nonce = *iv;
    xor(&mut nonce[SALT_BYTES..], &sequence.to_be_bytes());
    nonce
}

fn tlcp_nonce(salt: [u8; SALT_BYTES], explicit: [u8; EXPLICIT_NONCE_BYTES]) -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce[..SALT_BYTES].copy_from_slice(&salt);
    nonce[SALT_BYTES..].copy_from_slice(&explicit);
    nonce
}

/// The additional authenticated data (AAD) of a TLCP record: its sequence number and header.
fn tlcp_additional(sequence: u64, content: u8, text_bytes: usize) -> [u8; 13] {
    let mut additional = [0; 13];
    additional[..8].copy_from_slice(&sequence.to_be_bytes());
    additional[8..].copy_from_slice(&header(content, TLCP_RECORD_VERSION, text_bytes));
    additional
}

/// The header of a record whose body has `size` bytes.
pub(super) fn header(content: u8, [major, minor]: [u8; 2], size: usize) -> [u8; HEADER_BYTES] {
    let size = u16::try_from(size).expect("a record is shorter than 2^15 bytes");
    let [high, low] = size.to_be_bytes();
    [content, major, minor, high, low]
}
