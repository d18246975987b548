//! Payloads of messages that follow each other in one stream and went out at the same time.

use core::ops::Range;

use super::{LONG, Stamp, bytes, finish, term, words};

/// Bytes of what stands before the payload in a usual packet, at the most.
const SHORT_HEAD: usize = 48;

/// What such payloads have in common, worked out once. They differ in their number, their check and their filler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Series<'a> {
    /// Where fillers come from, and the sums of the pieces, by where they begin.
    pub(super) table: &'a [u8],
    pub(super) sums: &'a [u32],
    /// Bytes of a filler.
    pub(super) filler: usize,
    /// The stamp without number and check.
    words: [u64; 4],
    /// What the words that do not change add to the check.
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

    /// The payload of message `sequence`: the words of its stamp, and what stands behind it.
    #[expect(
        clippy::inline_always,
        reason = "a stamp that is returned in memory is read back before it is written, which takes longer than the rest"
    )]
    #[inline(always)]
    fn parts(&self, sequence: u32) -> ([u64; 4], &'a [u8]) {
        let place = super::filler::place(self.stream, sequence);
        let mut words = self.words;
        words[1] |= u64::from(sequence);
        let sum = self.common.wrapping_add(term(1, words[1]));
        words[0] |= u64::from(finish(sum, self.sums[place]));
        (words, &self.table[place..place + self.filler])
    }

    /// Appends the packets with these `sequences`, each a `head` and a payload.
    #[inline]
    pub(crate) fn append(&self, head: &[u8], sequences: Range<u32>, out: &mut Vec<u8>) {
        out.reserve(sequences.len() * (head.len() + LONG + self.filler) + SHORT_HEAD);
        // A copy of a fixed length takes no call.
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
                // Word by word: put together in memory, they would be read back before they are written.
                let given = head
                    .as_chunks()
                    .0
                    .iter()
                    .map(|word| u64::from_le_bytes(*word));
                given.zip(words).all(|(given, word)| given == word) && behind == filler
            })
    }
}
