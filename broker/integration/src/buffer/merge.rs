//! Merges the parts of a buffer in many partitions into one sequence, the oldest entry first.
//!
//! A part is named by its [term](shard_engine::BufferEvent). Term 0 has the entries outside any partition.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use broker_connectors::Entry;
use shard_engine::BufferLevel;
use store_model::Number;

use super::entries::first_within;
use crate::limits::CACHED_BYTES_MAX;

/// An index of the entries that have been read or come next. Of the others, it holds only counts.
#[derive(Debug, Default)]
pub(super) struct Merge {
    parts: BTreeMap<Number, Part>,
    /// The merged entries that are not released, by their positions in the sequence.
    unreleased: BTreeMap<u64, Location>,
    last_position: u64,
    entries: u64,
    bytes: u64,
    cached_bytes: u64,
}

/// Where an entry is stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    pub(super) term: Number,
    pub(super) number: Number,
    /// The bytes charged to the buffer: the output and a fixed overhead.
    pub(super) cost: u64,
}

#[derive(Debug, Default)]
struct Part {
    entries: u64,
    bytes: u64,
    /// The number of entries that are not indexed.
    unread: u64,
    /// Where they begin.
    cursor: Number,
    /// The indexed entries that are not merged, with their creation times.
    ahead: VecDeque<(u64, Location)>,
    /// The entries that were indexed without a read. They stay until they are released, as the store may not have them yet.
    cached: BTreeMap<Number, Entry>,
    /// Released entries that the store still has.
    finished: Vec<Number>,
}

impl Merge {
    /// The unreleased entries, and their bytes.
    pub(super) const fn size(&self) -> (u64, u64) {
        (self.entries, self.bytes)
    }

    /// Counts entries at the end of a part.
    pub(super) fn add(&mut self, term: Number, entries: u64, bytes: u64) {
        let part = self.parts.entry(term).or_insert_with(|| Part {
            cursor: term
                .partition()
                .map_or(Number(0), |it| Number(0).in_partition(it)),
            ..Part::default()
        });
        part.unread += entries;
        part.entries += entries;
        part.bytes += bytes;
        self.entries += entries;
        self.bytes += bytes;
    }

    /// Adds a new entry. It is indexed and cached if there is room, and all before it in its part are indexed.
    pub(super) fn push(&mut self, term: Number, number: Number, entry: Entry) {
        let (created_ms, cost) = (entry.created_ms, cost_of(&entry));
        self.add(term, 1, cost);
        if self.cached_bytes + cost <= CACHED_BYTES_MAX
            && let Some(part) = self.parts.get_mut(&term).filter(|it| it.unread == 1)
        {
            part.cached.insert(number, entry);
            self.cached_bytes += cost;
            self.index(created_ms, Location { term, number, cost });
        }
    }

    /// Merges and returns the entries from a position on, unless that takes a read of the store.
    pub(super) fn read_cached(
        &mut self,
        from: u64,
        max_entries: usize,
        max_bytes: usize,
    ) -> Option<Vec<Entry>> {
        if self.parts.values().any(|it| it.unread > 0) {
            return None;
        }
        self.advance(self.missing(from, max_entries));
        let positions = self.positions(from, max_entries, max_bytes);
        positions.into_iter().map(|it| self.cached(it)).collect()
    }

    /// A merged entry, if it is cached.
    pub(super) fn cached(&self, position: u64) -> Option<Entry> {
        let Location { term, number, .. } = self.location(position)?;
        let entry = self.parts.get(&term)?.cached.get(&number)?.clone();
        Some(Entry { position, ..entry })
    }

    /// How many more entries must be merged to have `count` from a position on.
    pub(super) fn missing(&self, from: u64, count: usize) -> usize {
        count - self.merged(from).take(count).count()
    }

    /// The merged positions from `from` on that fit into a read.
    pub(super) fn positions(&self, from: u64, max_entries: usize, max_bytes: usize) -> Vec<u64> {
        let costs = self.merged(from).map(|(position, it)| (position, it.cost));
        first_within(costs, max_entries, max_bytes)
    }

    /// Forgets a part, and returns whether a reader may hold entries of it.
    pub(super) fn remove(&mut self, term: Number) -> bool {
        let before = self.unreleased.len();
        if let Some(part) = self.parts.remove(&term) {
            self.entries -= part.entries;
            self.bytes -= part.bytes;
            self.cached_bytes -= part.cached.values().map(cost_of).sum::<u64>();
            self.unreleased.retain(|_, it| it.term != term);
        }
        self.unreleased.len() < before
    }

    /// The parts whose next entry is not indexed: each one's term, cursor and unread entries.
    pub(super) fn unindexed(&self) -> Vec<(Number, Number, u64)> {
        let parts = self
            .parts
            .iter()
            .filter(|(_, it)| it.ahead.is_empty() && it.unread > 0);
        parts
            .map(|(term, it)| (*term, it.cursor, it.unread))
            .collect()
    }

    /// Indexes the next unread entry of its part.
    pub(super) fn index(&mut self, created_ms: u64, location: Location) {
        if let Some(part) = self.parts.get_mut(&location.term) {
            part.unread -= 1;
            part.cursor = Number(location.number.0 + 1);
            part.ahead.push_back((created_ms, location));
        }
    }

    /// Merges up to `count` entries, until a part needs indexing. Returns whether there was any.
    pub(super) fn advance(&mut self, count: usize) -> bool {
        let head = |part: &Part| {
            part.ahead
                .front()
                .map(|(created, it)| Reverse((*created, it.term)))
        };
        let mut heads: BinaryHeap<_> = self.parts.values().filter_map(head).collect();
        let before = self.unreleased.len();
        while self.unreleased.len() - before < count
            && let Some(Reverse((_, term))) = heads.pop()
            && let Some(part) = self.parts.get_mut(&term)
            && let Some((_, location)) = part.ahead.pop_front()
        {
            self.last_position += 1;
            self.unreleased.insert(self.last_position, location);
            if part.ahead.is_empty() && part.unread > 0 {
                break;
            }
            heads.extend(head(part));
        }
        self.unreleased.len() > before
    }

    /// The merged entries from a position on.
    pub(super) fn merged(&self, from: u64) -> impl Iterator<Item = (u64, Location)> {
        self.unreleased
            .range(from..)
            .map(|(position, it)| (*position, *it))
    }

    /// Whether there is an entry from a position on, merged or not.
    pub(super) fn has_entries(&self, from: u64) -> bool {
        self.entries > self.unreleased.len() as u64 || self.merged(from).next().is_some()
    }

    /// Where a merged entry is stored, unless it is released.
    pub(super) fn location(&self, position: u64) -> Option<Location> {
        self.unreleased.get(&position).copied()
    }

    /// Releases merged entries.
    pub(super) fn release(&mut self, positions: &[u64]) {
        for position in positions {
            if let Some(Location { term, number, .. }) = self.forget(*position)
                && let Some(part) = self.parts.get_mut(&term)
            {
                part.finished.push(number);
            }
        }
    }

    /// Removes a merged entry from the index and the counts, but not from the store.
    pub(super) fn forget(&mut self, position: u64) -> Option<Location> {
        let location = self.unreleased.remove(&position)?;
        let part = self
            .parts
            .get_mut(&location.term)
            .expect("entries are removed with their part");
        // Damage can change the size of an entry after it was counted.
        let cost = if part.entries == 1 {
            part.bytes
        } else {
            location.cost.min(part.bytes)
        };
        if let Some(entry) = part.cached.remove(&location.number) {
            self.cached_bytes -= cost_of(&entry);
        }
        part.entries -= 1;
        part.bytes -= cost;
        self.entries -= 1;
        self.bytes -= cost;
        Some(location)
    }

    /// Takes the numbers of the released entries, by term.
    pub(super) fn take_finished(&mut self) -> Vec<(Number, Vec<Number>)> {
        let parts = self
            .parts
            .iter_mut()
            .filter(|(_, it)| !it.finished.is_empty());
        parts
            .map(|(term, it)| (*term, core::mem::take(&mut it.finished)))
            .collect()
    }
}

fn cost_of(entry: &Entry) -> u64 {
    BufferLevel::cost(entry.output.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buffer::tail::tests::large_entry;

    const ONE: Number = Number(100).in_partition(1);
    const TWO: Number = Number(100).in_partition(2);

    fn index(merge: &mut Merge, term: Number, times: &[u64]) {
        for &time in times {
            merge.index(
                time,
                Location {
                    term,
                    number: Number(time),
                    cost: 10,
                },
            );
        }
    }

    fn times(merge: &Merge) -> Vec<u64> {
        merge.merged(0).map(|(_, it)| it.number.0).collect()
    }

    #[test]
    fn the_oldest_entry_comes_first_but_never_overtakes_one_of_its_partition() {
        let mut merge = Merge::default();
        merge.add(ONE, 3, 30);
        merge.add(TWO, 3, 30);
        index(&mut merge, ONE, &[1, 4]);
        index(&mut merge, TWO, &[3, 2, 9]);
        assert!(merge.advance(10));
        assert_eq!(times(&merge), [1, 3, 2, 4]);
        assert_eq!(merge.unindexed(), [(ONE, Number(5), 1)]);
        index(&mut merge, ONE, &[5]);
        assert!(merge.advance(10));
        assert_eq!(times(&merge), [1, 3, 2, 4, 5, 9]);
        assert!(merge.unindexed().is_empty() && !merge.has_entries(7));
    }

    #[test]
    fn the_entries_of_a_lost_partition_are_neither_counted_nor_deleted() {
        let mut merge = Merge::default();
        merge.add(ONE, 5, 50);
        merge.add(TWO, 2, 20);
        index(&mut merge, ONE, &[1, 3]);
        index(&mut merge, TWO, &[2, 4]);
        merge.advance(10);
        assert!(merge.remove(ONE));
        assert!(merge.location(1).is_none() && merge.location(2).is_some());
        merge.release(&[1, 2, 3]);
        assert_eq!(merge.take_finished(), [(TWO, vec![Number(2)])]);
        assert_eq!(merge.size(), (1, 10));
    }

    #[test]
    fn a_cached_entry_never_overtakes_one_that_only_the_store_has() {
        let push = |merge: &mut Merge, number| merge.push(ONE, Number(number), large_entry(number));
        let mut merge = Merge::default();
        push(&mut merge, 10);
        push(&mut merge, 20);
        let read = merge.read_cached(0, 10, usize::MAX).unwrap();
        let read: Vec<_> = read.iter().map(|it| (it.position, it.sequence)).collect();
        assert_eq!(read, [(1, 10), (2, 20)]);
        // The cache is full for the first of these, and has room for the second.
        push(&mut merge, 30);
        merge.release(&[1]);
        push(&mut merge, 40);
        assert!(merge.read_cached(3, 10, usize::MAX).is_none());
        assert_eq!(merge.unindexed(), [(ONE, Number(21), 2)]);
        assert!(merge.cached(1).is_none() && merge.cached(2).is_some());
        merge.remove(ONE);
        assert_eq!(merge.cached_bytes, 0);
    }
}
