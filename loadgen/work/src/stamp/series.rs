//! Payloads of consecutive messages of one stream that share their timestamps.

use core::ops::Range;

use super::{LONG, Stamp, bytes, finish, term, words};

/// Largest header that takes the fixed-size copy.
const SHORT_HEAD: usize = 48;

/// Precomputed state for payloads that differ only in sequence number, checksum and filler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series<'a> {
    /// The filler table; `sums` holds the CRC at each offset.
    pub(super) table: &'a [u8],
    pub(super) sums: &'a [u32],
    /// Bytes of a filler.
    pub(super) filler: usize,
    /// The stamp without sequence number and checksum.
    words: [u64; 4],
    /// Sum of the checksum terms of the constant words.
    common: u64,
    stream: u32,
}

impl<'a> Series<'a> {
    /// The payloads with the stamp's stream, run and times.
    pub(super) fn new(stamp: &Stamp, table: &'a [u8], sums: &'a [u32], filler: usize) -> Self {
        let words = words(&Stamp {
            sequence: 0,
            ..*stamp
        });
        let unchanging = [0, 2, 3].map(|at| term(at, words[at]));
        Self {
            table,
            sums,
            filler,
            words,
            common: unchanging.into_iter().fold(0, u64::wrapping_add),
            stream: stamp.stream,
        }
    }

    /// The stamp words and filler of message `sequence`.
    #[expect(
        clippy::inline_always,
        reason = "returning the stamp through memory stalls store forwarding, which dominates the cost"
    )]
    #[inline(always)]
    fn parts(&self, sequence: u32) -> ([u64; 4], &'a [u8]) {
        let offset = super::filler::offset(self.stream, sequence);
        let mut words = self.words;
        words[1] |= u64::from(sequence);
        let sum = self.common.wrapping_add(term(1, words[1]));
        words[0] |= u64::from(finish(sum, self.sums[offset]));
        (words, &self.table[offset..offset + self.filler])
    }

    /// Appends the packets with these `sequences`, each a `head` and a payload.
    #[inline]
    pub(crate) fn append(&self, head: &[u8], sequences: Range<u32>, out: &mut Vec<u8>) {
        out.reserve(sequences.len() * (head.len() + LONG + self.filler) + SHORT_HEAD);
        // A fixed-size copy avoids a call to `memcpy`.
        let mut short = [0; SHORT_HEAD];
        let spare = SHORT_HEAD.checked_sub(head.len());
        if spare.is_some() {
            short[..head.len()].copy_from_slice(head);
        }
        for sequence in sequences {
            let (words, filler) = self.parts(sequence);
            if let Some(spare) = spare {
                out.extend_from_slice(&short);
                out.truncate(out.len() - spare);
            } else {
                out.extend_from_slice(head);
            }
            out.extend_from_slice(&bytes(&words));
            out.extend_from_slice(filler);
        }
    }

    /// Whether `payload` is that of message `sequence`, to the last bit.
    #[inline]
    pub(crate) fn is(&self, payload: &[u8], sequence: u32) -> bool {
        let (words, filler) = self.parts(sequence);
        payload
            .split_first_chunk::<LONG>()
            .is_some_and(|(head, behind)| {
                // Compare word by word: assembling the stamp in memory would stall store
                // forwarding.
                let given = head
                    .as_chunks()
                    .0
                    .iter()
                    .map(|word| u64::from_le_bytes(*word));
                given.zip(words).all(|(given, word)| given == word) && behind == filler
            })
    }
}
