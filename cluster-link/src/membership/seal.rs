//! Authenticated encryption of gossip datagrams.
//!
//! ```text
//! version 1 | sender's incarnation salt 16 | number 8 | sealed content | tag 16
//! ```
//!
//! Each incarnation derives its own key from the cluster key, the cluster name and its salt, and uses sequence numbers
//! as nonces. No key and nonce pair repeats unless two incarnations generate the same 128-bit salt.

use core::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk};

use super::reader::Reader;

const VERSION: u8 = 1;
const HEAD: usize = 25;

/// Bytes that a datagram has besides its content.
pub(crate) const OVERHEAD: usize = HEAD + 16;

/// The shared secret that authenticates cluster members.
#[derive(Clone)]
pub struct ClusterKey(Prk);

impl ClusterKey {
    /// A key of 32 random bytes.
    #[must_use]
    pub fn new(secret: &[u8; 32]) -> Self {
        Self(Prk::new_less_safe(HKDF_SHA256, secret))
    }

    /// An independent key for `purpose`.
    ///
    /// # Panics
    ///
    /// Never: the output has the length of the hash.
    #[must_use]
    pub fn derive(&self, purpose: &[u8]) -> [u8; 32] {
        let mut key = [0; 32];
        self.0
            .expand(&[purpose], HKDF_SHA256)
            .and_then(|output| output.fill(&mut key))
            .expect("the output has the length of the hash");
        key
    }

    /// The root key for key derivation.
    pub(crate) const fn root(&self) -> &Prk {
        &self.0
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

/// The active keys. To rotate without downtime, complete each step on all nodes: accept the new key, send with it, then
/// remove the old key.
#[derive(Clone, Debug)]
pub struct Keyring {
    /// The key for outgoing traffic, also accepted for incoming traffic.
    pub sending: ClusterKey,
    /// An additional key accepted for incoming traffic.
    pub accepted: Option<ClusterKey>,
}

/// Encrypts and decrypts datagrams for one incarnation.
#[derive(Debug)]
pub(crate) struct Sealer {
    keys: Keyring,
    cluster: Box<str>,
    salt: Salt,
    next: u64,
}

/// A random value unique to one incarnation of one node.
pub(crate) type Salt = [u8; 16];

/// The sender's salt and sequence number of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatagramId {
    pub(crate) salt: Salt,
    pub(crate) number: u64,
}

impl Sealer {
    pub(crate) fn new(keys: Keyring, cluster: &str, salt: Salt) -> Self {
        Self {
            keys,
            cluster: cluster.into(),
            salt,
            next: 0,
        }
    }

    pub(crate) const fn salt(&self) -> Salt {
        self.salt
    }

    /// Appends a datagram with the content that `write` appends.
    pub(crate) fn seal(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        let start = out.len();
        out.push(VERSION);
        out.extend(self.salt);
        out.extend(self.next.to_be_bytes());
        write(out);
        let (head, content) = out[start..].split_at_mut(HEAD);
        let key = self.key(&self.keys.sending, &self.salt);
        let tag = key
            .seal_in_place_separate_tag(nonce(self.next), Aad::from(&*head), content)
            .expect("a datagram is far shorter than the cipher's limit");
        out.extend(tag.as_ref());
        self.next += 1;
    }

    /// Opens a datagram into `content`; `None` if it was not sealed with a key in force.
    pub(crate) fn open(&self, datagram: &[u8], content: &mut Vec<u8>) -> Option<DatagramId> {
        let (head, sealed) = datagram.split_at_checked(HEAD)?;
        let mut reader = Reader(head);
        if reader.byte()? != VERSION {
            return None;
        }
        let (salt, number) = (reader.array()?, u64::from_be_bytes(reader.array()?));
        let keys = [Some(&self.keys.sending), self.keys.accepted.as_ref()];
        keys.into_iter().flatten().find_map(|key| {
            // A failed decryption overwrites the buffer.
            content.clear();
            content.extend(sealed);
            let opened =
                self.key(key, &salt)
                    .open_in_place(nonce(number), Aad::from(head), content);
            let length = opened.ok()?.len();
            content.truncate(length);
            Some(DatagramId { salt, number })
        })
    }

    /// Derives an incarnation's key. This takes about a microsecond, so gossip needs no cache.
    fn key(&self, key: &ClusterKey, salt: &Salt) -> LessSafeKey {
        let parts: [&[u8]; 3] = [b"skein gossip ", self.cluster.as_bytes(), salt];
        let derived = key.0.expand(&parts, &CHACHA20_POLY1305);
        let derived = derived.expect("HKDF can derive 32 bytes");
        LessSafeKey::new(UnboundKey::from(derived))
    }
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keyring(sending: u8, accepted: Option<u8>) -> Keyring {
        let key = |byte| ClusterKey::new(&[byte; 32]);
        Keyring {
            sending: key(sending),
            accepted: accepted.map(key),
        }
    }

    fn sealed(keys: Keyring, cluster: &str) -> Vec<u8> {
        let mut out = Vec::new();
        Sealer::new(keys, cluster, [7; 16]).seal(&mut out, |out| out.extend(b"hello"));
        out
    }

    #[test]
    fn only_authentic_datagrams_are_decrypted() {
        let other = Sealer::new(keyring(1, None), "c", [8; 16]);
        let mut content = Vec::new();
        let datagram = sealed(keyring(1, None), "c");
        assert_eq!(datagram.len(), 5 + OVERHEAD);
        let datagram_id = DatagramId {
            salt: [7; 16],
            number: 0,
        };
        assert_eq!(other.open(&datagram, &mut content), Some(datagram_id));
        assert_eq!(content, b"hello");
        for at in 0..datagram.len() {
            let mut changed = datagram.clone();
            changed[at] ^= 1;
            assert_eq!(other.open(&changed, &mut content), None, "byte {at}");
            assert_eq!(
                other.open(&datagram[..at], &mut content),
                None,
                "cut at {at}"
            );
        }
        let foreign = sealed(keyring(1, None), "d");
        assert_eq!(other.open(&foreign, &mut content), None, "another cluster");
    }

    #[test]
    fn keys_rotate_without_downtime() {
        // Each step is safe while some nodes are still at the step before.
        let steps = [(1, None), (1, Some(2)), (2, Some(1)), (2, None)];
        for pair in steps.windows(2) {
            for (from, to) in [(pair[0], pair[1]), (pair[1], pair[0])] {
                let receiver = Sealer::new(keyring(to.0, to.1), "c", [8; 16]);
                let datagram = sealed(keyring(from.0, from.1), "c");
                assert!(
                    receiver.open(&datagram, &mut Vec::new()).is_some(),
                    "{from:?} {to:?}"
                );
            }
        }
        let old = sealed(keyring(1, None), "c");
        let receiver = Sealer::new(keyring(2, None), "c", [8; 16]);
        assert_eq!(receiver.open(&old, &mut Vec::new()), None);
    }

    #[test]
    fn equal_contents_make_different_datagrams() {
        let (mut sealer, mut out) = (Sealer::new(keyring(1, None), "c", [7; 16]), Vec::new());
        sealer.seal(&mut out, |out| out.extend(b"hello"));
        let first = core::mem::take(&mut out);
        sealer.seal(&mut out, |out| out.extend(b"hello"));
        assert_ne!(first[HEAD..], out[HEAD..]);
    }
}
