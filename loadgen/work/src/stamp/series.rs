//! Encodes and verifies the payloads of one stream that share their size and timestamps.
//!
//! A payload is a *stamp*, the header that identifies the message, followed by pseudorandom *filler*.

use core::ops::Range;

use loadgen_plan::random::mix;

use super::{LONG, SHORT, Stamp};

/// Number of possible filler offsets in the table.
pub(super) const OFFSETS: usize = 1024;
/// Largest packet header that takes the fixed-size copy.
const SHORT_HEADER: usize = 48;
/// The largest prime of 16 bits. Flipping any single bit changes the remainder.
const PRIME: u64 = 65_521;

/// Precomputed state for payloads that differ only in sequence number, checksum and filler.
pub(crate) struct Series<'a> {
    table: &'a [u8],
    filler_bytes: usize,
    is_long: bool,
    /// The stamp without sequence number and checksum. The short form uses two words.
    words: [u64; 4],
    /// The constant part of the checksum.
    salt: u64,
    stream: u32,
}

impl<'a> Series<'a> {
    pub(super) fn new(stamp: &Stamp, table: &'a [u8], bytes: usize) -> Self {
        let (stream, run) = (u64::from(stamp.stream), u64::from(stamp.run) << 32);
        let intended = stamp.intended.as_nanos();
        let is_long = bytes >= LONG;
        let (words, salt, filler_bytes) = if is_long {
            let sent = stamp.sent.unwrap_or(stamp.intended).as_nanos();
            let salt = term(0, stream << 32 | bytes as u64)
                .wrapping_add(term(2, intended))
                .wrapping_add(term(3, sent));
            ([stream << 32, run, intended, sent], salt, bytes - LONG)
        } else {
            let salt = mix(run | bytes as u64) >> 48;
            ([stream << 16, intended << 8, 0, 0], salt, bytes - SHORT)
        };
        Self {
            table,
            filler_bytes,
            is_long,
            words,
            salt,
            stream: stamp.stream,
        }
    }

    /// Appends the payload of message `sequence`.
    pub(super) fn append(&self, sequence: u32, out: &mut Vec<u8>) {
        if self.is_long {
            out.extend_from_slice(self.long(sequence).map(u64::to_le_bytes).as_flattened());
        } else {
            out.extend_from_slice(self.short(sequence).map(u64::to_le_bytes).as_flattened());
        }
        out.extend_from_slice(self.filler(sequence).expect("the table fits the payload"));
    }

    /// Appends `header` and the payload for each of `sequences`.
    pub(crate) fn append_packets(&self, header: &[u8], sequences: Range<u32>, out: &mut Vec<u8>) {
        out.reserve(sequences.len() * (header.len() + LONG + self.filler_bytes) + SHORT_HEADER);
        // A fixed-size copy avoids a call to `memcpy`.
        let mut padded = [0; SHORT_HEADER];
        let padding = SHORT_HEADER.checked_sub(header.len());
        if padding.is_some() {
            padded[..header.len()].copy_from_slice(header);
        }
        for sequence in sequences {
            if let Some(padding) = padding {
                out.extend_from_slice(&padded);
                out.truncate(out.len() - padding);
            } else {
                out.extend_from_slice(header);
            }
            self.append(sequence, out);
        }
    }

    /// Whether `payload` is exactly that of message `sequence`.
    pub(crate) fn matches(&self, payload: &[u8], sequence: u32) -> bool {
        let filler = self.strip_stamp(payload, sequence);
        filler.is_some() && filler == self.filler(sequence)
    }

    /// The rest of `payload`, if it starts with the stamp of message `sequence`.
    pub(super) fn strip_stamp<'p>(&self, payload: &'p [u8], sequence: u32) -> Option<&'p [u8]> {
        if self.is_long {
            strip_words(payload, self.long(sequence))
        } else {
            strip_words(payload, self.short(sequence))
        }
    }

    /// The filler of message `sequence`; `None` if the table is too small.
    pub(super) fn filler(&self, sequence: u32) -> Option<&'a [u8]> {
        // Odd factors give adjacent streams and sequence numbers different offsets.
        let mixed = self.stream.wrapping_mul(0x9e37_79b1) ^ sequence.wrapping_mul(0x85eb_ca6b);
        let offset = (mixed >> 20) as usize % OFFSETS;
        self.table.get(offset..offset + self.filler_bytes)
    }

    /// The 32-byte stamp of message `sequence`, with its checksum.
    fn long(&self, sequence: u32) -> [u64; 4] {
        let mut words = self.words;
        words[1] |= u64::from(sequence);
        let sum = self.salt.wrapping_add(term(1, words[1]));
        words[0] |= (sum ^ sum >> 32).wrapping_mul(0xe703_7ed1_a0b4_28db) >> 32;
        words
    }

    /// The 16-byte stamp of message `sequence`, with its checksum.
    fn short(&self, sequence: u32) -> [u64; 2] {
        let low = self.words[0] | u64::from(sequence) << 40;
        let high = self.words[1] | u64::from(sequence) >> 24;
        let remainder = ((high % PRIME) << 48 | low >> 16) % PRIME;
        [low | (remainder ^ self.salt), high]
    }
}

/// One word's term of the long checksum. With odd factors, changing one word changes the sum.
const fn term(index: usize, word: u64) -> u64 {
    const FACTORS: [u64; 4] = [
        0x9e37_79b9_7f4a_7c15,
        0xbf58_476d_1ce4_e5b9,
        0x94d0_49bb_1331_11eb,
        0xd6e8_feb8_6659_fd93,
    ];
    (word ^ word >> 29).wrapping_mul(FACTORS[index])
}

fn strip_words<const N: usize>(payload: &[u8], words: [u64; N]) -> Option<&[u8]> {
    let (head, rest) = payload.split_at_checked(8 * N)?;
    let mut pairs = head.as_chunks::<8>().0.iter().zip(words);
    pairs
        .all(|(bytes, word)| u64::from_le_bytes(*bytes) == word)
        .then_some(rest)
}
