//! Finds the end of a run of bytes, 16 bytes at a time.
#![expect(
    clippy::inline_always,
    reason = "a call costs as much as a token, which the gate's mix `rule` shows"
)]

use core::hint::black_box;

/// The width of an SSE2 or NEON register.
const LANES: usize = 16;

/// The offset of the first quote, backslash or control character from `at` on, or the length.
#[inline(always)]
pub(super) fn skip_unescaped(text: &[u8], at: usize) -> usize {
    // Flipping one bit moves the quote next to the control characters, which saves a comparison.
    find(text, at, |byte| (byte ^ 2) <= 0x20 || byte == b'\\')
}

/// Whether `text` is ASCII that needs no escape.
pub(super) fn is_plain(text: &[u8]) -> bool {
    find(text, 0, |byte| {
        (byte ^ 2).cast_signed() <= 0x20 || byte == b'\\'
    }) == text.len()
}

/// The offset of the first byte from `at` on that is not a digit, or the length.
#[inline(always)]
pub(super) fn skip_digits(text: &[u8], at: usize) -> usize {
    find(text, at, |byte| !byte.is_ascii_digit())
}

#[inline(always)]
fn find(text: &[u8], mut at: usize, is_end: impl Fn(u8) -> bool) -> usize {
    while let Some(chunk) = text.get(at..at + LANES) {
        // A loop of fixed length without an exit compiles to vector comparisons.
        let mut mask = [0; LANES];
        for (lane, &byte) in mask.iter_mut().zip(chunk) {
            *lane = if is_end(byte) { u8::MAX } else { 0 };
        }
        // Without the hint, the optimiser assembles the integers bit by bit, at twice the cost.
        for half in black_box(mask).as_chunks().0 {
            let half = u64::from_le_bytes(*half);
            if half != 0 {
                return at + half.trailing_zeros() as usize / 8;
            }
            at += LANES / 2;
        }
    }
    while text.get(at).is_some_and(|&byte| !is_end(byte)) {
        at += 1;
    }
    at
}
