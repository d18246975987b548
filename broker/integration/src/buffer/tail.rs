//! The newest entries of a buffer, so that a reader that keeps up need not read the store.

use std::collections::VecDeque;

use broker_connectors::Entry;
use shard_engine::BufferLevel;

use crate::limits::CACHED_BYTES_MAX;

/// All new entries from some position on.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The entries before this position have been dropped.
    start: u64,
    /// At [`CACHED_BYTES_MAX`], the oldest are dropped.
    entries: VecDeque<Entry>,
    bytes: u64,
}

impl Tail {
    /// Adds the next entry.
    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += BufferLevel::cost(entry.output.len());
        self.entries.push_back(entry);
        while self.bytes > CACHED_BYTES_MAX {
            self.drop_below(self.entries[0].position + 1);
        }
    }

    pub(super) const fn start(&self) -> u64 {
        self.start
    }

    /// The entries from a position on, or `None` if some of them have been dropped.
    pub(super) fn entries(&self, from: u64) -> Option<impl Iterator<Item = &Entry>> {
        let skipped = self.entries.partition_point(|it| it.position < from);
        (from >= self.start).then(|| self.entries.range(skipped..))
    }

    pub(super) fn drop_below(&mut self, position: u64) {
        while let Some(entry) = self.entries.pop_front_if(|it| it.position < position) {
            self.bytes -= BufferLevel::cost(entry.output.len());
            self.start = entry.position + 1;
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// An entry of which two fit into a cache.
    pub(in crate::buffer) fn large_entry(position: u64) -> Entry {
        Entry {
            position,
            sequence: position,
            key: 0,
            created_ms: position,
            rule: "r".into(),
            output: vec![0; usize::try_from(CACHED_BYTES_MAX * 2 / 5).unwrap()].into(),
        }
    }

    fn positions(tail: &Tail, from: u64) -> Option<Vec<u64>> {
        Some(tail.entries(from)?.map(|it| it.position).collect())
    }

    #[test]
    fn a_reader_that_would_miss_an_entry_is_sent_to_the_store() {
        let mut tail = Tail::default();
        tail.push(large_entry(10));
        tail.push(large_entry(20));
        assert_eq!(positions(&tail, 9), Some(vec![10, 20]));
        assert_eq!(positions(&tail, 11), Some(vec![20]));
        tail.push(large_entry(30));
        assert_eq!(positions(&tail, 10), None);
        assert_eq!(positions(&tail, 11), Some(vec![20, 30]));
        tail.drop_below(31);
        assert_eq!(positions(&tail, 30), None);
        assert_eq!((positions(&tail, 31), tail.bytes), (Some(vec![]), 0));
    }
}
