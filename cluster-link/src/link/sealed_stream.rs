//! Authenticated encryption of a connection between nodes that hold the cluster key.
//!
//! ```text
//! length 4 | sealed bytes | tag 16
//! ```
//!
//! Both ends generate an ephemeral key pair per connection and exchange the public keys. One key per direction is
//! derived from the shared secret and the cluster key. A record is thus valid for only one connection, direction and
//! position, and a leaked cluster key does not expose recorded traffic (forward secrecy).

use core::fmt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use thiserror::Error;
use wire_message::append;

use super::limits::RECORD_BYTES_MAX;
use crate::membership::ClusterKey;

/// Size of a record's length prefix.
const HEAD: usize = 4;

/// Size of the authentication tag.
const TAG: usize = 16;

/// The inputs to key derivation, besides the cluster key.
#[derive(Clone, Copy)]
pub struct Exchange<'a> {
    /// The cluster's name.
    pub cluster: &'a str,
    /// The two public keys, the initiator's first.
    pub offers: [&'a [u8; 32]; 2],
    /// The shared secret from the key exchange.
    pub secret: &'a [u8],
}

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It accepted the connection.
    Accepted,
    /// It made the connection.
    Connected,
}

/// A record failed authentication or is out of sequence. The connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the received data is not from a node of this cluster")]
pub struct DecryptError;

/// One end of a sealed connection.
pub struct SealedStream {
    sealing: Direction,
    opening: Direction,
    input: Vec<u8>,
}

struct Direction {
    key: LessSafeKey,
    next: u64,
}

impl SealedStream {
    /// Derives the keys for one end of a new connection.
    ///
    /// # Panics
    ///
    /// Never: the derived keys have the cipher's key length.
    #[must_use]
    pub fn new(key: &ClusterKey, exchange: &Exchange<'_>, end: End) -> Self {
        let [first, second] = exchange.offers;
        let parts: [&[u8]; 4] = [b"skein link ", exchange.cluster.as_bytes(), first, second];
        let salt = key.root().expand(&parts, HKDF_SHA256);
        let salt = Salt::from(salt.expect("HKDF can derive 32 bytes"));
        let root = salt.extract(exchange.secret);
        let direction = |label: &[u8]| {
            let label = [label];
            let key = root.expand(&label, &AES_256_GCM);
            let key = UnboundKey::from(key.expect("HKDF can derive 32 bytes"));
            Direction {
                key: LessSafeKey::new(key),
                next: 0,
            }
        };
        let (from_initiator, to_initiator) = (direction(b"there"), direction(b"back"));
        let (sealing, opening) = match end {
            End::Accepted => (to_initiator, from_initiator),
            End::Connected => (from_initiator, to_initiator),
        };
        Self {
            sealing,
            opening,
            input: Vec::new(),
        }
    }

    /// Appends `plain` as sealed records.
    pub fn seal(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        for record in plain.chunks(RECORD_BYTES_MAX) {
            self.seal_with(out, |out| out.extend(record));
        }
    }

    /// Encrypts the bytes that `write` appends to `out`, in place if they fit [`RECORD_BYTES_MAX`].
    ///
    /// # Panics
    ///
    /// Never: records are far shorter than the cipher's limit.
    pub fn seal_with(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        let begin = out.len();
        let start = begin + HEAD;
        out.resize(start, 0);
        write(out);
        let bytes = out.len() - start;
        if bytes == 0 || bytes > RECORD_BYTES_MAX {
            let plain = out.split_off(start);
            out.truncate(begin);
            self.seal(&plain, out);
            return;
        }
        let length = u32::try_from(bytes + TAG).expect("a record is short");
        let head = length.to_le_bytes();
        out[begin..start].copy_from_slice(&head);
        let Direction { key, next } = &mut self.sealing;
        let tag = key
            .seal_in_place_separate_tag(nonce(next), Aad::from(head), &mut out[start..])
            .expect("a record is far shorter than the cipher's limit");
        out.extend(tag.as_ref());
    }

    /// Decrypts received bytes and appends the plaintext to `plain`.
    ///
    /// # Errors
    ///
    /// [`DecryptError`]; close the connection. Plaintext already appended is authentic.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), DecryptError> {
        self.open_in_place(&mut bytes.to_vec(), |opened| append(plain, opened))
    }

    /// Decrypts received bytes in place and calls `take` with each record's plaintext, in order.
    ///
    /// # Errors
    ///
    /// [`DecryptError`]; close the connection. Plaintext already passed to `take` is authentic.
    pub fn open_in_place(
        &mut self,
        bytes: &mut [u8],
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), DecryptError> {
        let mut rest = bytes;
        // Only records split across reads are copied.
        while !self.input.is_empty() && !rest.is_empty() {
            let missing = record_bytes(&self.input)? - self.input.len();
            let (part, tail) = rest.split_at_mut(missing.min(rest.len()));
            append(&mut self.input, part);
            rest = tail;
            if self.input.len() == record_bytes(&self.input)? {
                take(self.opening.open(&mut self.input)?);
                self.input.clear();
            }
        }
        while record_bytes(rest)? <= rest.len() {
            let (record, tail) = rest.split_at_mut(record_bytes(rest)?);
            take(self.opening.open(record)?);
            rest = tail;
        }
        append(&mut self.input, rest);
        Ok(())
    }
}

impl Direction {
    /// Decrypts a complete record in place.
    fn open<'a>(&mut self, record: &'a mut [u8]) -> Result<&'a [u8], DecryptError> {
        let (head, sealed) = record.split_first_chunk_mut::<HEAD>().ok_or(DecryptError)?;
        let opened = self
            .key
            .open_in_place(nonce(&mut self.next), Aad::from(*head), sealed);
        opened.map(|opened| &*opened).map_err(|_| DecryptError)
    }
}

impl fmt::Debug for SealedStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealedStream(..)")
    }
}

/// The size of the record that starts with `begin`, or of the header while that is incomplete.
fn record_bytes(begin: &[u8]) -> Result<usize, DecryptError> {
    let Some((head, _)) = begin.split_first_chunk::<HEAD>() else {
        return Ok(HEAD);
    };
    let length = usize::try_from(u32::from_le_bytes(*head)).map_err(|_| DecryptError)?;
    if !(TAG + 1..=TAG + RECORD_BYTES_MAX).contains(&length) {
        return Err(DecryptError);
    }
    Ok(HEAD + length)
}

fn nonce(next: &mut u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&next.to_be_bytes());
    *next += 1;
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(keys: [u8; 2], secrets: [&[u8]; 2]) -> (SealedStream, SealedStream) {
        let end = |at: usize, end| {
            let exchange = Exchange {
                cluster: "c",
                offers: [&[1; 32], &[2; 32]],
                secret: secrets[at],
            };
            SealedStream::new(&ClusterKey::new(&[keys[at]; 32]), &exchange, end)
        };
        (end(0, End::Connected), end(1, End::Accepted))
    }

    #[test]
    fn bytes_pass_in_both_directions_however_they_are_cut() {
        let (mut one, mut other) = ends([1, 1], [b"s", b"s"]);
        let long: Vec<u8> = (0..200_000_u32)
            .map(|number| number.to_le_bytes()[1])
            .collect();
        for _ in 0..2 {
            let (mut sealed, mut plain) = (Vec::new(), Vec::new());
            one.seal(b"hello", &mut sealed);
            one.seal(&long, &mut sealed);
            for piece in sealed.chunks(7_001) {
                other.open(piece, &mut plain).expect("it was sealed");
            }
            assert!(plain.starts_with(b"hello") && plain[5..] == long);
            core::mem::swap(&mut one, &mut other);
        }
    }

    #[test]
    fn in_place_encryption_handles_any_length() {
        let (mut one, mut other) = ends([1, 1], [b"s", b"s"]);
        let (mut sealed, mut plain, mut wanted) = (Vec::new(), Vec::new(), Vec::new());
        for bytes in [0, 1, 5, RECORD_BYTES_MAX, RECORD_BYTES_MAX + 1, 7] {
            let written = vec![bytes.to_le_bytes()[0]; bytes];
            one.seal_with(&mut sealed, |out| out.extend(&written));
            wanted.extend(written);
        }
        for piece in sealed.chunks(3) {
            other.open(piece, &mut plain).expect("it was sealed");
        }
        assert!(plain == wanted, "{} bytes", plain.len());
    }

    #[test]
    fn decryption_needs_both_key_and_secret() {
        for (keys, secrets) in [([1, 2], [&b"s"[..], b"s"]), ([1, 1], [b"s", b"t"])] {
            let (mut one, mut other) = ends(keys, secrets);
            let (mut sealed, mut plain) = (Vec::new(), Vec::new());
            one.seal(b"hello", &mut sealed);
            assert_eq!(other.open(&sealed, &mut plain), Err(DecryptError));
            assert!(plain.is_empty());
        }
    }

    #[test]
    fn modified_replayed_and_reflected_records_are_rejected() {
        let (mut one, mut other) = ends([1, 1], [b"s", b"s"]);
        let (mut sealed, mut plain) = (Vec::new(), Vec::new());
        one.seal(b"hello", &mut sealed);
        assert_eq!(
            one.open(&sealed, &mut plain),
            Err(DecryptError),
            "a reflected record"
        );
        for at in 0..sealed.len() {
            let (_, mut fresh) = ends([1, 1], [b"s", b"s"]);
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            _ = fresh.open(&changed, &mut plain);
            assert!(plain.is_empty(), "byte {at}");
        }
        other.open(&sealed, &mut plain).expect("the first time");
        assert_eq!(other.open(&sealed, &mut plain), Err(DecryptError), "again");
        assert_eq!(plain, b"hello");
    }
}
