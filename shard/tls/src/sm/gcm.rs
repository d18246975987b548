//! SM4 in Galois/Counter Mode (NIST SP 800-38D), from a table-free SM4 and GHASH of two libraries.
//!
//! A single block takes as long as a batch of eight, so the block that masks the tag is encrypted
//! in the first batch. Idle connections keep no table of GHASH powers.

use ghash::GHash;
use ghash::universal_hash::UniversalHash;
use purecrypto::cipher::{BlockCipher, Sm4};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

pub(super) const KEY_BYTES: usize = 16;
pub(super) const NONCE_BYTES: usize = 12;
pub(super) const TAG_BYTES: usize = 16;
pub(super) const BLOCK_BYTES: usize = 16;

/// Blocks that the library encrypts in parallel.
const BATCH_BLOCKS: usize = 8;

type Batch = [[u8; BLOCK_BYTES]; BATCH_BLOCKS];

/// An expanded key, erased when dropped.
pub(super) struct Sm4Gcm {
    cipher: Sm4,
    hash_key: Zeroizing<[u8; BLOCK_BYTES]>,
}

impl Sm4Gcm {
    pub(super) fn new(key: &[u8; KEY_BYTES]) -> Self {
        let cipher = Sm4::new(key);
        let mut hash_key = Zeroizing::new([0; BLOCK_BYTES]);
        cipher.encrypt_block(&mut hash_key);
        Self { cipher, hash_key }
    }

    /// Encrypts `text` in place and returns the tag.
    pub(super) fn seal(
        &self,
        nonce: &[u8; NONCE_BYTES],
        additional: &[u8],
        text: &mut [u8],
    ) -> [u8; TAG_BYTES] {
        let first = self.keystream(nonce, 0);
        self.apply(nonce, &first, text);
        self.tag(&first, additional, text)
    }

    /// Verifies the tag at the end of `sealed`, then decrypts the rest in place and returns its length.
    pub(super) fn open(
        &self,
        nonce: &[u8; NONCE_BYTES],
        additional: &[u8],
        sealed: &mut [u8],
    ) -> Option<usize> {
        let (text, tag) = sealed.split_last_chunk_mut::<TAG_BYTES>()?;
        let first = self.keystream(nonce, 0);
        if !bool::from(self.tag(&first, additional, text).ct_eq(tag)) {
            return None;
        }
        self.apply(nonce, &first, text);
        Some(text.len())
    }

    /// The counter blocks of batch `index`, encrypted. The very first block masks the tag.
    fn keystream(&self, nonce: &[u8; NONCE_BYTES], index: usize) -> Batch {
        let mut batch = Batch::default();
        for (block, counter) in batch.iter_mut().zip(1 + index * BATCH_BLOCKS..) {
            let counter = u32::try_from(counter).expect("a record has at most 2^11 blocks");
            block[..NONCE_BYTES].copy_from_slice(nonce);
            block[NONCE_BYTES..].copy_from_slice(&counter.to_be_bytes());
        }
        self.cipher.encrypt_blocks(batch.as_flattened_mut());
        batch
    }

    /// Encrypts or decrypts `text` with the keystream, whose first batch is `first`.
    fn apply(&self, nonce: &[u8; NONCE_BYTES], first: &Batch, text: &mut [u8]) {
        let first = first[1..].as_flattened();
        let (front, rest) = text.split_at_mut(text.len().min(first.len()));
        xor(front, first);
        for (chunk, index) in rest.chunks_mut(size_of::<Batch>()).zip(1..) {
            xor(chunk, self.keystream(nonce, index).as_flattened());
        }
    }

    fn tag(&self, first: &Batch, additional: &[u8], ciphertext: &[u8]) -> [u8; TAG_BYTES] {
        let mut hash = GHash::new(&(*self.hash_key).into());
        hash.update_padded(additional);
        hash.update_padded(ciphertext);
        let bits = [additional, ciphertext].map(|part| (8 * part.len() as u64).to_be_bytes());
        hash.update_padded(bits.as_flattened());
        let mut tag: [u8; TAG_BYTES] = hash.finalize().into();
        xor(&mut tag, &first[0]);
        tag
    }
}

pub(super) fn xor(bytes: &mut [u8], mask: &[u8]) {
    for (byte, mask) in bytes.iter_mut().zip(mask) {
        *byte ^= mask;
    }
}

#[cfg(test)]
mod tests {
    use gmcrypto_core::sm4::mode_gcm;

    use super::*;

    fn bytes<const COUNT: usize>(digits: &str) -> [u8; COUNT] {
        hex::decode(digits).unwrap().try_into().unwrap()
    }

    #[test]
    fn the_block_cipher_matches_gb_t_32907_appendix_a() {
        let key = bytes("0123456789abcdeffedcba9876543210");
        let mut batch = [key; BATCH_BLOCKS];
        Sm4Gcm::new(&key)
            .cipher
            .encrypt_blocks(batch.as_flattened_mut());
        let expected = bytes("681edf34d206965e86b3e94f536e4246");
        assert_eq!(batch, [expected; BATCH_BLOCKS]);
    }

    #[test]
    fn the_mode_matches_rfc_8998_appendix_a_1() {
        let gcm = Sm4Gcm::new(&bytes("0123456789abcdeffedcba9876543210"));
        let nonce = bytes("00001234567800000000abcd");
        let additional: [u8; 20] = bytes("feedfacedeadbeeffeedfacedeadbeefabaddad2");
        let plain = [0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff, 0xee, 0xaa].map(|byte| [byte; 8]);
        let mut text = plain.concat();
        let tag = gcm.seal(&nonce, &additional, &mut text);
        assert_eq!(
            hex::encode(&text),
            "17f399f08c67d5ee19d0dc9969c4bb7d5fd46fd3756489069157b282bb200735\
             d82710ca5c22f0ccfa7cbf93d496ac15a56834cbcf98c397b4024a2691233b8d"
        );
        assert_eq!(tag, bytes("83de3541e4c2b58177e065a9bf7b62ec"));
    }

    #[test]
    fn lengths_around_the_batches_match_another_implementation() {
        let (key, nonce) = ([3; KEY_BYTES], [5; NONCE_BYTES]);
        let gcm = Sm4Gcm::new(&key);
        for length in [0, 1, 16, 111, 112, 113, 239, 240, 241, 16_385] {
            let plain: Vec<u8> = (0..=250).cycle().take(length).collect();
            let mut text = plain.clone();
            let tag = gcm.seal(&nonce, b"header", &mut text);
            let expected = mode_gcm::encrypt(&key, &nonce, b"header", &plain).unwrap();
            assert_eq!((text.clone(), tag), expected, "{length} bytes");
            text.extend(tag);
            assert_eq!(gcm.open(&nonce, b"other", &mut text), None);
            assert_eq!(gcm.open(&nonce, b"header", &mut text), Some(length));
            assert_eq!(text[..length], plain);
        }
    }
}
