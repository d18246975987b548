//! Messages that may not have reached the broker.

use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::limits::UNCERTAIN_RANGES_MAX;

/// Messages whose delivery is optional, because the broker rejected them or they were in flight at
/// a disconnect. Mergeable across pools.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Uncertain {
    /// Sorted, non-adjacent ranges, as stream, start and exclusive end.
    ranges: Vec<(u32, u32, u32)>,
}

/// The uncertain sequence ranges of one publisher.
#[derive(Debug, Default)]
pub(crate) struct Ranges(Vec<Range<u32>>);

impl Uncertain {
    /// Collects the ranges of the given streams.
    pub(crate) fn new<'a>(publishers: impl Iterator<Item = (u32, &'a Ranges)>) -> Self {
        let ranges = publishers.flat_map(|(stream, Ranges(ranges))| {
            ranges
                .iter()
                .map(move |range| (stream, range.start, range.end))
        });
        let mut all = Self {
            ranges: ranges.collect(),
        };
        all.normalize();
        all
    }

    /// Adds the ranges of another pool.
    pub fn merge(&mut self, other: &Self) {
        self.ranges.extend_from_slice(&other.ranges);
        self.normalize();
    }

    fn normalize(&mut self) {
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|next, range| {
            let touches = next.0 == range.0 && next.1 <= range.2;
            if touches {
                range.2 = range.2.max(next.2);
            }
            touches
        });
    }

    /// The uncertain ranges of `stream`.
    pub(crate) fn of(&self, stream: u32) -> impl Iterator<Item = Range<u32>> + '_ {
        let from = self.ranges.partition_point(|range| range.0 < stream);
        let own = self.ranges[from..].iter();
        own.take_while(move |range| range.0 == stream)
            .map(|range| range.1..range.2)
    }

    /// Number of uncertain messages in `stream`.
    pub(crate) fn count(&self, stream: u32) -> u64 {
        self.of(stream)
            .map(|range| u64::from(range.end - range.start))
            .sum()
    }

    /// Whether a message is uncertain.
    pub(crate) fn has(&self, stream: u32, sequence: u32) -> bool {
        let before = |range: &(u32, u32, u32)| (range.0, range.1) <= (stream, sequence);
        let range = self.ranges.partition_point(before).checked_sub(1);
        range.is_some_and(|at| self.ranges[at].0 == stream && sequence < self.ranges[at].2)
    }
}

impl Ranges {
    pub(crate) fn add(&mut self, range: Range<u32>) {
        if range.is_empty() {
            return;
        }
        let is_full = self.0.len() >= UNCERTAIN_RANGES_MAX;
        match self.0.last_mut() {
            Some(last) if is_full || last.end == range.start => {
                last.start = last.start.min(range.start);
                last.end = last.end.max(range.end);
            }
            _ => self.0.push(range),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_merged_and_sorted() {
        let (mut early, mut late) = (Ranges::default(), Ranges::default());
        for range in [7..9, 9..9, 9..10, 2..3] {
            early.add(range);
        }
        late.add(5..8);
        let mut all = Uncertain::new([(4, &late)].into_iter());
        all.merge(&Uncertain::new([(1, &early)].into_iter()));
        assert_eq!(all.of(1).collect::<Vec<_>>(), [2..3, 7..10]);
        assert_eq!((all.count(1), all.count(2), all.count(4)), (4, 0, 3));
        let has = |stream| (0..12).filter(move |sequence| all.has(stream, *sequence));
        assert_eq!(has(1).collect::<Vec<_>>(), [2, 7, 8, 9]);
    }

    #[test]
    fn excess_ranges_extend_the_last_one() {
        let mut ranges = Ranges::default();
        for number in 0..5000 {
            ranges.add(2 * number..2 * number + 1);
        }
        assert_eq!(ranges.0.len(), UNCERTAIN_RANGES_MAX);
        assert_eq!(ranges.0.last().map(|range| range.end), Some(9999));
    }
}
