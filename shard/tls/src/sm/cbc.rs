//! The records of TLCP's CBC suites: HMAC-SM3, then padding, then SM4-CBC (GB/T 38636 section 6.3.3.4).
//!
//! The padding length is secret until the MAC is verified. Neither the time nor the memory accesses
//! of [`Sm4Cbc::open`] depend on it, which defeats padding oracles such as Lucky Thirteen.

use gmcrypto_core::hmac::HmacSm3;
use gmcrypto_core::sm3::{self, Sm3};
use purecrypto::cipher::{Cbc, Sm4};
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq, ConstantTimeGreater};
use zeroize::Zeroizing;

use super::gcm::{BLOCK_BYTES, KEY_BYTES, xor};

pub(super) const MAC_BYTES: usize = sm3::DIGEST_SIZE;

/// Bytes of padding before its length byte.
const PADDING_BYTES_MAX: usize = 255;

/// The keys of one direction, erased when dropped.
pub(super) struct Sm4Cbc {
    cipher: Sm4,
    mac_key: Zeroizing<[u8; MAC_BYTES]>,
}

impl Sm4Cbc {
    pub(super) fn new(key: &[u8; KEY_BYTES], mac_key: &[u8; MAC_BYTES]) -> Self {
        Self {
            cipher: Sm4::new(key),
            mac_key: Zeroizing::new(*mac_key),
        }
    }

    /// Encrypts `blocks` in place: `text_bytes` of plaintext, then room for the MAC and the padding.
    pub(super) fn seal(
        &self,
        iv: &[u8; BLOCK_BYTES],
        additional: &[u8],
        blocks: &mut [u8],
        text_bytes: usize,
    ) {
        let (text, rest) = blocks.split_at_mut(text_bytes);
        let (mac_slot, padding) = rest.split_at_mut(MAC_BYTES);
        let mut mac = HmacSm3::new(&*self.mac_key);
        mac.update(additional);
        mac.update(text);
        mac_slot.copy_from_slice(&mac.finalize());
        padding.fill(u8::try_from(padding.len() - 1).expect("padding has at most 256 bytes"));
        let encrypted = Cbc::new(self.cipher.clone(), iv).encrypt(blocks);
        encrypted.expect("padding completes the last block");
    }

    /// Decrypts `blocks` in place and returns the length of the plaintext, if padding and MAC are
    /// both right. `additional` gives the authenticated header for that length.
    pub(super) fn open(
        &self,
        iv: &[u8; BLOCK_BYTES],
        additional: impl FnOnce(usize) -> [u8; 13],
        blocks: &mut [u8],
    ) -> Option<usize> {
        let longest = blocks.len().checked_sub(MAC_BYTES + 1)?;
        let shortest = longest.saturating_sub(PADDING_BYTES_MAX);
        Cbc::new(self.cipher.clone(), iv).decrypt(blocks).ok()?;

        let padding = blocks[blocks.len() - 1];
        let mut is_valid = !u64::from(padding).ct_gt(&(longest as u64));
        for (byte, distance) in blocks.iter().rev().zip(0..=u8::MAX) {
            is_valid &= distance.ct_gt(&padding) | byte.ct_eq(&padding);
        }
        let length = longest - usize::from(u8::conditional_select(&0, &padding, is_valid));

        // The inner hash of HMAC is computed for every possible length, and the right one is kept.
        let mut inner = self.keyed(0x36);
        inner.update(&additional(length));
        inner.update(&blocks[..shortest]);
        let (mut digest, mut received) = ([0; MAC_BYTES], [0; MAC_BYTES]);
        for candidate in shortest..=longest {
            let is_actual = candidate.ct_eq(&length);
            copy_if(is_actual, &inner.clone().finalize(), &mut digest);
            copy_if(is_actual, &blocks[candidate..], &mut received);
            inner.update(&blocks[candidate..=candidate]);
        }
        let mut outer = self.keyed(0x5C);
        outer.update(&digest);
        bool::from(is_valid & outer.finalize().ct_eq(&received)).then_some(length)
    }

    /// An SM3 state that has absorbed the MAC key XOR `pad`: HMAC's `ipad` or `opad`, RFC 2104
    /// section 2.
    fn keyed(&self, pad: u8) -> Sm3 {
        let mut block = Zeroizing::new([pad; sm3::BLOCK_SIZE]);
        xor(&mut *block, &*self.mac_key);
        let mut hash = Sm3::new();
        hash.update(&*block);
        hash
    }
}

fn copy_if(condition: Choice, from: &[u8], to: &mut [u8; MAC_BYTES]) {
    for (to, from) in to.iter_mut().zip(from) {
        to.conditional_assign(from, condition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IV: [u8; BLOCK_BYTES] = [9; BLOCK_BYTES];

    fn header(length: usize) -> [u8; 13] {
        [length.to_le_bytes()[0]; 13]
    }

    fn sealed(cbc: &Sm4Cbc, text_bytes: usize, padding_bytes: usize) -> Vec<u8> {
        let mut blocks = vec![7; text_bytes + MAC_BYTES + padding_bytes];
        cbc.seal(&IV, &header(text_bytes), &mut blocks, text_bytes);
        blocks
    }

    #[test]
    fn padding_of_any_allowed_length_is_removed() {
        let cbc = Sm4Cbc::new(&[1; KEY_BYTES], &[2; MAC_BYTES]);
        for (text, padding) in [(0, 16), (0, 256), (15, 1), (1, 255), (1023, 1), (1024, 256)] {
            let mut blocks = sealed(&cbc, text, padding);
            assert_eq!(cbc.open(&IV, header, &mut blocks), Some(text));
            assert_eq!(blocks[..text], vec![7; text]);
        }
    }

    #[test]
    fn every_byte_of_plaintext_mac_and_padding_is_checked() {
        let cbc = Sm4Cbc::new(&[1; KEY_BYTES], &[2; MAC_BYTES]);
        let mode = || Cbc::new(cbc.cipher.clone(), &IV);
        let mut plain = sealed(&cbc, 3, 29);
        mode().decrypt(&mut plain).unwrap();
        for (index, mask) in (0..plain.len()).flat_map(|index| [(index, 1), (index, 0xE0)]) {
            let mut blocks = plain.clone();
            blocks[index] ^= mask;
            mode().encrypt(&mut blocks).unwrap();
            assert_eq!(cbc.open(&IV, header, &mut blocks), None, "byte {index}");
        }
        for size in [0, 32, 33, 63] {
            assert_eq!(
                cbc.open(&IV, header, &mut sealed(&cbc, 3, 29)[..size]),
                None
            );
        }
    }
}
