//! XOR masking of client payloads.

/// Bytes to copy before masking them. Small chunks stay in the L1 cache, and avoid libc's
/// `rep movsb` path above 2 KiB, which is slow on AMD processors when the destination's page offset
/// is just past the source's.
const COPIED_AT_ONCE: usize = 2048;

/// Masks `bytes`, or unmasks them, which is the same.
///
/// Returns the mask rotated for the next byte, because the length may not be a multiple of four.
///
/// # Specification
///
/// RFC 6455 section 5.3.
pub(crate) fn apply(bytes: &mut [u8], mask: [u8; 4]) -> [u8; 4] {
    let key = u32::from_ne_bytes(mask);
    // The compiler vectorizes this loop.
    let (words, rest) = bytes.as_chunks_mut();
    for word in words {
        *word = (u32::from_ne_bytes(*word) ^ key).to_ne_bytes();
    }
    let [a, b, c, d] = mask;
    // Unrolled: for a typical packet, a loop here would cost more than the one above.
    match rest {
        [first] => {
            *first ^= a;
            [b, c, d, a]
        }
        [first, second] => {
            *first ^= a;
            *second ^= b;
            [c, d, a, b]
        }
        [first, second, third] => {
            *first ^= a;
            *second ^= b;
            *third ^= c;
            [d, a, b, c]
        }
        _ => mask,
    }
}

/// Appends `bytes` to `out` and masks or unmasks them there; returns the mask for what follows.
pub(crate) fn append(bytes: &[u8], mut mask: [u8; 4], out: &mut Vec<u8>) -> [u8; 4] {
    out.reserve(bytes.len());
    for piece in bytes.chunks(COPIED_AT_ONCE) {
        let start = out.len();
        out.extend_from_slice(piece);
        mask = apply(out.get_mut(start..).unwrap_or_default(), mask);
    }
    mask
}

/// Generates a client's masking keys.
///
/// Splitmix64 is fast but not cryptographic. Masks only keep caches and proxies from mistaking
/// payload for HTTP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Masks(u64);

impl Masks {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next(&mut self) -> [u8; 4] {
        let [a, b, c, d, ..] = self.next_wide();
        [a, b, c, d]
    }

    /// The nonce for `Sec-WebSocket-Key`.
    pub(crate) fn nonce(&mut self) -> [u8; 16] {
        let mut nonce = [0; 16];
        for half in nonce.as_chunks_mut::<8>().0 {
            *half = self.next_wide();
        }
        nonce
    }

    fn next_wide(&mut self) -> [u8; 8] {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut value = self.0;
        value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (value ^ (value >> 31)).to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masking_continues_across_any_split() {
        let mask = [0x37, 0xfa, 0x21, 0x3d];
        let plain = (0..=255).collect::<Vec<u8>>();
        let keys = mask.iter().cycle();
        let expected = plain.iter().zip(keys).map(|(byte, key)| byte ^ key);
        let expected = expected.collect::<Vec<u8>>();
        for cut in 0..plain.len() {
            let mut masked = plain.clone();
            let (start, end) = masked.split_at_mut(cut);
            let next = apply(start, mask);
            apply(end, next);
            assert_eq!(masked, expected, "cut at {cut}");
        }
    }

    #[test]
    fn chunked_append_equals_masking_in_place() {
        let mask = [0x37, 0xfa, 0x21, 0x3d];
        for size in [0, 1, COPIED_AT_ONCE, COPIED_AT_ONCE + 1, 10_003] {
            let plain = (0..=250).cycle().take(size).collect::<Vec<u8>>();
            let mut whole = plain.clone();
            let next = apply(&mut whole, mask);
            let mut appended = b"before".to_vec();
            assert_eq!(append(&plain, mask, &mut appended), next);
            assert_eq!(appended, [b"before", &whole[..]].concat(), "{size} bytes");
        }
    }
}
