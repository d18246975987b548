//! The stamp at the start of every payload, which identifies and timestamps the message.
//!
//! Fields are little-endian. Payloads of 32 bytes or more use the long form:
//!
//! ```text
//! check u32 | stream u32 | sequence u32 | run u32 | intended u64 | sent u64 | filler
//! ```
//!
//! Payloads of 16 to 31 bytes use the short form, without run id and send time:
//!
//! ```text
//! check u16 | stream u24 | sequence u32 | intended u56 | filler
//! ```
//!
//! Times are nanoseconds of the monotonic clock. The long checksum is a 32-bit hash of the stamp
//! and the filler's CRC-32C. The short one is the CRC-32C of the remaining bytes, seeded with the
//! run id and folded to 16 bits. Both detect corruption; the short one also rejects other runs.
//!
//! The filler is a slice of a table that is identical in all processes of a run. Its CRC is
//! precomputed, so the receiver only compares it with the table, and computes a CRC on a mismatch.

mod filler;
mod series;

use wire_message::Instant;

pub use filler::Filler;
pub(crate) use series::Series;

/// Size of the long form, used whenever the payload can hold it.
const LONG: usize = 32;

/// Bytes of the short form, and so of the smallest payload.
const SHORT: usize = 16;

/// Flag in the stream field that marks a will. The other bits hold the client number.
pub(crate) const WILL: u32 = 1 << 31;

/// A decoded stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The publisher's stream number.
    pub stream: u32,
    /// Sequence number within the stream, starting at 0.
    pub sequence: u32,
    /// The run.
    pub run: u32,
    /// The scheduled send time.
    pub intended: Instant,
    /// When it was sent; not in the short form.
    pub sent: Option<Instant>,
}

/// The long form as words, with a zero checksum.
#[inline]
fn words(stamp: &Stamp) -> [u64; 4] {
    [
        u64::from(stamp.stream) << 32,
        (u64::from(stamp.run) << 32) | u64::from(stamp.sequence),
        stamp.intended.as_nanos(),
        stamp.sent.unwrap_or(stamp.intended).as_nanos(),
    ]
}

/// The bytes of the long form.
#[inline]
fn bytes(words: &[u64; 4]) -> [u8; LONG] {
    let mut bytes = [0; LONG];
    for (to, word) in bytes.chunks_exact_mut(8).zip(words) {
        to.copy_from_slice(&word.to_le_bytes());
    }
    bytes
}

/// Decodes the long form into stamp and checksum.
#[inline]
fn parse(head: &[u8; LONG]) -> (Stamp, u32) {
    let (words, _) = head.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(0, |bytes| u64::from_le_bytes(*bytes));
    let (first, second) = (word(0), word(1));
    let stamp = Stamp {
        stream: high(first),
        sequence: low(second),
        run: high(second),
        intended: Instant::from_nanos(word(2)),
        sent: Some(Instant::from_nanos(word(3))),
    };
    (stamp, low(first))
}

/// Checksum of the long form; depends on every bit of the stamp and of the filler's CRC.
#[inline]
fn check(words: &[u64; 4], filler_sum: u32) -> u32 {
    let terms = words.iter().enumerate().map(|(at, word)| term(at, *word));
    finish(terms.fold(0, u64::wrapping_add), filler_sum)
}

/// One word's term of the checksum. Odd factors ensure that changing one word changes the sum.
#[inline]
const fn term(at: usize, word: u64) -> u64 {
    const FACTORS: [u64; 4] = [
        0x9e37_79b9_7f4a_7c15,
        0xbf58_476d_1ce4_e5b9,
        0x94d0_49bb_1331_11eb,
        0xd6e8_feb8_6659_fd93,
    ];
    (word ^ word >> 29).wrapping_mul(FACTORS[at])
}

/// Mixes the sum of the terms and the filler's CRC into the checksum.
#[inline]
const fn finish(sum: u64, filler_sum: u32) -> u32 {
    let sum = sum.wrapping_add((filler_sum as u64).wrapping_mul(0xa076_1d64_78bd_642f));
    high((sum ^ sum >> 32).wrapping_mul(0xe703_7ed1_a0b4_28db))
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the lower half is what is wanted"
)]
const fn low(word: u64) -> u32 {
    word as u32
}

const fn high(word: u64) -> u32 {
    low(word >> 32)
}

/// Writes the short form over the start of `payload`, whose filler must already be there.
fn write_short(payload: &mut [u8], stamp: &Stamp) {
    let head = payload.first_chunk_mut::<SHORT>();
    let head = head.expect("payloads have 16 bytes at least");
    head[2..5].copy_from_slice(&stamp.stream.to_le_bytes()[..3]);
    head[5..9].copy_from_slice(&stamp.sequence.to_le_bytes());
    head[9..16].copy_from_slice(&stamp.intended.as_nanos().to_le_bytes()[..7]);
    let check = fold(crc32c::crc32c_append(stamp.run, &payload[2..]));
    payload[..2].copy_from_slice(&check.to_le_bytes());
}

/// The sequence number in a payload of this run, unchecked; none if it has no stamp.
pub(crate) fn sequence(payload: &[u8]) -> Option<u32> {
    let at = if payload.len() >= LONG { 8 } else { 5 };
    let bytes = payload.get(..SHORT)?.get(at..at + 4)?;
    bytes.try_into().ok().map(u32::from_le_bytes)
}

/// The bytes of both times in a payload with the long form, unchecked; none in a shorter one.
#[inline]
pub(crate) fn times(payload: &[u8]) -> Option<&[u8; 16]> {
    payload.get(16..)?.first_chunk()
}

#[cold]
fn read_short(payload: &[u8], run: u32) -> Option<Stamp> {
    let head = payload.first_chunk::<SHORT>()?;
    let check = fold(crc32c::crc32c_append(run, &payload[2..]));
    let &[
        low,
        high,
        s0,
        s1,
        s2,
        q0,
        q1,
        q2,
        q3,
        t0,
        t1,
        t2,
        t3,
        t4,
        t5,
        t6,
    ] = head;
    if check != u16::from_le_bytes([low, high]) {
        return None;
    }
    Some(Stamp {
        stream: u32::from_le_bytes([s0, s1, s2, 0]),
        sequence: u32::from_le_bytes([q0, q1, q2, q3]),
        run,
        intended: Instant::from_nanos(u64::from_le_bytes([t0, t1, t2, t3, t4, t5, t6, 0])),
        sent: None,
    })
}

/// Folds a CRC to 16 bits that still detect any single-bit error.
#[expect(
    clippy::cast_possible_truncation,
    reason = "half of the bits is what is wanted"
)]
const fn fold(check: u32) -> u16 {
    (check ^ check >> 16) as u16
}

#[cfg(test)]
mod tests;
