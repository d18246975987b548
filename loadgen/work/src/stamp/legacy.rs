//! The checksum of versions 0.1.0 and 0.2.0, whose retained messages a broker may still hold.

use super::LONG;
use super::series::term;

/// Whether `payload` has the long form with a checksum of the stamp and the filler's CRC-32C.
#[cold]
#[inline(never)]
pub(super) fn is_valid(payload: &[u8]) -> bool {
    let Some((head, filler)) = payload.split_first_chunk::<LONG>() else {
        return false;
    };
    let (chunks, _) = head.as_chunks::<8>();
    let mut words: [u64; 4] = core::array::from_fn(|index| u64::from_le_bytes(chunks[index]));
    let checksum = words[0] & 0xffff_ffff;
    words[0] -= checksum;
    let mut sum = u64::from(crc32c::crc32c(filler)).wrapping_mul(0xa076_1d64_78bd_642f);
    for (index, word) in words.into_iter().enumerate() {
        sum = sum.wrapping_add(term(index, word));
    }
    (sum ^ sum >> 32).wrapping_mul(0xe703_7ed1_a0b4_28db) >> 32 == checksum
}
