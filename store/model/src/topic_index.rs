//! The topic index of a stream: an inverted index for each segment of consecutive offsets.
//!
//! The terms of a message are hashes of its topic and of each level with its depth. The index is derived data: a reader
//! checks every message that it names, and scans what it does not cover.
//!
//! ```text
//! bucket 4 | hash 18 | position 14     a posting, in bits; the bucket selects the record that holds the other 32
//! ```

use wire_message::{FilterRef, TopicRef};

use crate::Number;
use crate::limits::{INDEX_LEVELS_MAX, INDEX_POSTINGS_MAX};

/// The number of offsets in a segment. It is part of the format.
pub const SEGMENT_OFFSETS: u64 = 8192;

/// The number of records per segment.
pub(crate) const BUCKETS: u64 = 16;

const POSITION_BITS: u32 = 14;
const POSITION_MASK: u64 = (1 << POSITION_BITS) - 1;

/// The position in the only posting of a term that is too frequent to list.
const FREQUENT: u64 = SEGMENT_OFFSETS;

/// A change to the topic index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexUpdate {
    /// The segments to delete.
    pub removed: Vec<u64>,
    /// The segment to write, unless there are no postings.
    pub segment: u64,
    /// Its messages below this offset are covered.
    pub end: u64,
    /// In ascending order.
    pub postings: Vec<u64>,
}

/// One record of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexBucket<'a> {
    pub(crate) bucket: u64,
    pub(crate) segment: u64,
    pub(crate) end: u64,
    pub(crate) postings: &'a [[u8; 4]],
}

/// A posting without its position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Term(u64);

impl Term {
    /// The whole topic has depth 0. The hash function is part of the format.
    fn new(stream: Number, depth: u64, text: &str) -> Self {
        let word = u64::from(crc32c::crc32c(text.as_bytes())) | (depth << 32);
        let hash = (word ^ stream.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self((hash >> 28) & !POSITION_MASK)
    }

    /// The terms that every matching topic has, the deepest first.
    pub(crate) fn of_filter(stream: Number, filter: FilterRef<'_>) -> Vec<Self> {
        if !filter.as_str().contains(['+', '#']) {
            return vec![Self::new(stream, 0, filter.as_str())];
        }
        let mut terms: Vec<_> = (1..=INDEX_LEVELS_MAX)
            .zip(filter.levels())
            .filter(|(_, level)| !matches!(*level, "+" | "#"))
            .map(|(depth, level)| Self::new(stream, depth, level))
            .collect();
        terms.reverse();
        terms
    }

    pub(crate) const fn bucket(self) -> u64 {
        self.0 >> 32
    }
}

impl IndexUpdate {
    /// Adds the postings of a message. [`Self::finish`] must follow.
    pub(crate) fn add(&mut self, stream: Number, offset: u64, topic: TopicRef<'_>) {
        let levels = (1..=INDEX_LEVELS_MAX).zip(topic.levels());
        for (depth, text) in levels.chain([(0, topic.as_str())]) {
            let term = Term::new(stream, depth, text);
            self.postings.push(term.0 | (offset % SEGMENT_OFFSETS));
        }
    }

    /// Sorts the postings, and collapses those of frequent terms.
    pub(crate) fn finish(&mut self) {
        let mut all = core::mem::take(&mut self.postings);
        all.sort_unstable();
        all.dedup();
        for term in all.chunk_by(|one, other| one >> POSITION_BITS == other >> POSITION_BITS) {
            match term.last() {
                Some(last)
                    if term.len() > INDEX_POSTINGS_MAX || last & POSITION_MASK == FREQUENT =>
                {
                    self.postings.push((last & !POSITION_MASK) | FREQUENT);
                }
                Some(_) | None => self.postings.extend_from_slice(term),
            }
        }
    }

    /// The stored form of one bucket's postings.
    pub(crate) fn bucket(&self, bucket: u64) -> Vec<[u8; 4]> {
        let first = self.postings.partition_point(|it| it >> 32 < bucket);
        let rest = self.postings.iter().skip(first);
        rest.take_while(|it| *it >> 32 == bucket)
            .map(|it| {
                let [_, _, _, _, low @ ..] = it.to_be_bytes();
                low
            })
            .collect()
    }
}

impl IndexBucket<'_> {
    fn posting(&self, stored: [u8; 4]) -> u64 {
        (self.bucket << 32) | u64::from(u32::from_be_bytes(stored))
    }

    pub(crate) fn postings(&self) -> impl Iterator<Item = u64> {
        self.postings.iter().map(|it| self.posting(*it))
    }

    /// The offsets that may have a term, in ascending order; `None` if it is frequent.
    pub(crate) fn offsets(&self, term: Term) -> Option<Vec<u64>> {
        let first = self
            .postings
            .partition_point(|it| self.posting(*it) < term.0);
        let rest = self.postings.iter().skip(first);
        rest.map(|it| self.posting(*it) ^ term.0)
            .take_while(|position| *position <= POSITION_MASK)
            .map(|position| {
                (position < FREQUENT).then_some(self.segment * SEGMENT_OFFSETS + position)
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postings_keep_their_bits() {
        let mut update = IndexUpdate::default();
        update.add(
            Number(5),
            SEGMENT_OFFSETS + 3,
            TopicRef::new("a/b").unwrap(),
        );
        assert_eq!(
            update.postings,
            [0x8_550c_c003, 0x7_1420_0003, 0x9_12dc_c003]
        );
    }
}
