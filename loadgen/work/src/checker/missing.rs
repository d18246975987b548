//! Sequence gaps that late deliveries may still fill.

use core::ops::Range;
use std::collections::BTreeMap;

use crate::limits::GAPS_MAX;

/// Gaps in the sequences of all records. A record tracks one publisher's messages at one client.
#[derive(Debug, Default)]
pub(super) struct Missing {
    /// Maps record index and gap start to the exclusive gap end.
    gaps: BTreeMap<(u32, u32), u32>,
}

impl Missing {
    /// Stores the gap `start..end` of `record`. Returns `false` if the table is full.
    #[must_use]
    pub(super) fn insert(&mut self, record: u32, start: u32, end: u32) -> bool {
        if self.gaps.len() >= GAPS_MAX {
            return false;
        }
        self.gaps.insert((record, start), end);
        true
    }

    /// Removes `sequence` from the gaps of `record`. Returns whether it was missing.
    #[must_use]
    pub(super) fn take(&mut self, record: u32, sequence: u32) -> bool {
        let mut before = self.gaps.range((record, 0)..=(record, sequence));
        let Some((&key, &end)) = before.next_back() else {
            return false;
        };
        if end <= sequence {
            return false;
        }
        let (_, start) = key;
        if start == sequence {
            self.gaps.remove(&key);
        } else {
            self.gaps.insert(key, sequence);
        }
        if sequence + 1 < end {
            self.gaps.insert((record, sequence + 1), end);
        }
        true
    }

    /// How many messages of `range` are missing in `record`.
    pub(super) fn count_within(&self, record: u32, range: &Range<u32>) -> u64 {
        if range.is_empty() {
            return 0;
        }
        let mut before = self.gaps.range((record, 0)..(record, range.start));
        let inside = self.gaps.range((record, range.start)..(record, range.end));
        let gaps = before.next_back().into_iter().chain(inside);
        let common = gaps.map(|(&(_, start), &end)| {
            let end = end.min(range.end);
            u64::from(end.saturating_sub(start.max(range.start)))
        });
        common.sum()
    }

    /// How many messages `record` lacks.
    pub(super) fn count(&self, record: u32) -> u64 {
        let gaps = self.gaps(record);
        gaps.map(|(start, end)| u64::from(end - start)).sum()
    }

    /// The gaps of `record`, as start and exclusive end.
    pub(super) fn gaps(&self, record: u32) -> impl Iterator<Item = (u32, u32)> + '_ {
        let gaps = self.gaps.range((record, 0)..=(record, u32::MAX));
        gaps.map(|(&(_, start), &end)| (start, end))
    }
}
