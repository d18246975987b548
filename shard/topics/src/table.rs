//! A hash table from 32 bits of hash to 32-bit values.

/// The hash bits that select a segment. Segments resize independently, which keeps pauses short.
const SEGMENT_BITS: u32 = 6;

/// Slots in a bucket: a cache line.
const WIDTH: usize = 8;

/// A multimap from 32-bit hashes to non-zero values.
///
/// Each bucket is one cache line, whose hashes are compared at once. A lookup has no unpredictable
/// branch, so the CPU can overlap the memory accesses of several. A full bucket overflows into the
/// following ones. The bucket count is arbitrary, so a segment grows by a quarter and stays 60 to
/// 75 % full. Callers must resolve hash collisions.
#[derive(Debug)]
pub(crate) struct Table {
    segments: Box<[Segment; 1 << SEGMENT_BITS]>,
}

#[derive(Clone, Debug)]
struct Segment {
    buckets: Vec<Bucket>,
    /// Marks empty slots. It is a hash of another segment, so no lookup matches it.
    vacant: u32,
    /// The number of home buckets. A few overflow buckets follow them.
    homes: u32,
    used: u32,
}

#[derive(Clone, Copy, Debug)]
#[repr(align(64))]
struct Bucket {
    hashes: [u32; WIDTH],
    /// 0 in an empty slot.
    values: [u32; WIDTH],
}

impl Table {
    pub(crate) fn new() -> Self {
        let mut number = 0_u32;
        let segments = [(); 1 << SEGMENT_BITS].map(|()| {
            let vacant = (number ^ 1) << (32 - SEGMENT_BITS);
            number += 1;
            Segment {
                buckets: Vec::new(),
                vacant,
                homes: 0,
                used: 0,
            }
        });
        Self {
            segments: Box::new(segments),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.segments.iter().map(|it| it.used as usize).sum()
    }

    /// Calls `take` with each value of `hash`.
    pub(crate) fn each(&self, hash: u32, mut take: impl FnMut(u32)) {
        let segment = &self.segments[segment_of(hash)];
        let mut position = segment.home(hash);
        while let Some(bucket) = segment.buckets.get(position) {
            let mut hits = bucket.hits(hash);
            while hits != 0 {
                take(bucket.values[hits.trailing_zeros() as usize / 8]);
                hits &= hits - 1;
            }
            if !bucket.is_full() {
                return;
            }
            position += 1;
        }
    }

    /// The first `Some` that `test` returns for a value of `hash`.
    pub(crate) fn find<R>(&self, hash: u32, mut test: impl FnMut(u32) -> Option<R>) -> Option<R> {
        let mut found = None;
        self.each(hash, |value| {
            if found.is_none() {
                found = test(value);
            }
        });
        found
    }

    /// Visits about `count` buckets of entries with hashes of at least `from`, unordered. Returns
    /// the next cursor, or `None` at the end.
    ///
    /// A full scan visits each entry that exists throughout exactly once, despite other changes.
    pub(crate) fn walk(
        &self,
        from: u32,
        count: usize,
        mut take: impl FnMut(u32, u32),
    ) -> Option<u32> {
        let number = segment_of(from);
        let segment = &self.segments[number];
        let first = segment.home(from);
        let end = first + count.max(1);
        let next = segment.first_hash(end).map_or_else(
            || segment_start(number + 1),
            |rest| segment_start(number) | rest,
        );
        let is_last = next == 0;
        for (position, bucket) in segment.buckets.iter().enumerate().skip(first) {
            for (hash, value) in bucket.hashes.iter().zip(&bucket.values).take(bucket.used()) {
                if *hash >= from && (is_last || *hash < next) {
                    take(*hash, *value);
                }
            }
            // Entries in range may have overflowed past `end`.
            if position + 1 >= end && !bucket.is_full() {
                break;
            }
        }
        (!is_last).then_some(next)
    }

    /// Inserts a value, which must not be present.
    pub(crate) fn insert(&mut self, hash: u32, value: u32) {
        self.segments[segment_of(hash)].insert(hash, value);
    }

    /// Replaces the value `from`, which must be present, with `to`.
    pub(crate) fn replace(&mut self, hash: u32, from: u32, to: u32) {
        let segment = &mut self.segments[segment_of(hash)];
        let (position, slot) = segment.find(hash, from);
        segment.buckets[position].values[slot] = to;
    }

    /// Removes a value, which must be present.
    pub(crate) fn remove(&mut self, hash: u32, value: u32) {
        self.segments[segment_of(hash)].remove(hash, value);
    }
}

impl Bucket {
    const fn empty(vacant: u32) -> Self {
        Self {
            hashes: [vacant; WIDTH],
            values: [0; WIDTH],
        }
    }

    /// The slots that hold `hash`: the lowest bit of a byte each.
    fn hits(&self, hash: u32) -> u64 {
        // In this form the compiler compares four at a time.
        u64::from_le_bytes(self.hashes.map(|other| u8::from(other == hash)))
    }

    fn is_full(&self) -> bool {
        // Slots are filled from the first on, and a hole is closed with the last one.
        self.values[WIDTH - 1] != 0
    }

    fn used(&self) -> usize {
        self.values
            .iter()
            .position(|value| *value == 0)
            .unwrap_or(WIDTH)
    }

    fn push(&mut self, hash: u32, value: u32) {
        let free = self.used();
        (self.hashes[free], self.values[free]) = (hash, value);
    }

    fn take(&mut self, slot: usize, vacant: u32) -> (u32, u32) {
        let last = self.used() - 1;
        let taken = (self.hashes[slot], self.values[slot]);
        (self.hashes[slot], self.values[slot]) = (self.hashes[last], self.values[last]);
        (self.hashes[last], self.values[last]) = (vacant, 0);
        taken
    }
}

impl Segment {
    /// The home bucket of a hash.
    fn home(&self, hash: u32) -> usize {
        let rest = u64::from(hash << SEGMENT_BITS);
        ((rest * u64::from(self.homes)) >> 32) as usize
    }

    /// The lowest hash, without the segment bits, whose home bucket is at least `position`.
    fn first_hash(&self, position: usize) -> Option<u32> {
        if position >= self.homes as usize {
            return None;
        }
        let rest = ((position as u64) << 32).div_ceil(self.homes.into());
        let hash = u32::try_from(rest.div_ceil(1 << SEGMENT_BITS)).ok()?;
        (hash >> (32 - SEGMENT_BITS) == 0).then_some(hash)
    }

    fn insert(&mut self, hash: u32, value: u32) {
        if self.used >= self.homes * 6 {
            self.resize((self.homes + self.homes / 4).max(self.homes + 1));
        }
        while !self.try_insert(hash, value) {
            self.resize(self.homes + 1);
        }
        self.used += 1;
    }

    /// Puts a value into the first bucket with room; false if all are full to the end.
    fn try_insert(&mut self, hash: u32, value: u32) -> bool {
        let home = self.home(hash);
        let Some(bucket) = self.buckets[home..]
            .iter_mut()
            .find(|bucket| !bucket.is_full())
        else {
            return false;
        };
        bucket.push(hash, value);
        true
    }

    /// The bucket and slot of a value, which must be present.
    fn find(&self, hash: u32, value: u32) -> (usize, usize) {
        let mut position = self.home(hash);
        loop {
            let bucket = &self.buckets[position];
            let same = |slot: &usize| bucket.hashes[*slot] == hash && bucket.values[*slot] == value;
            if let Some(slot) = (0..WIDTH).find(same) {
                return (position, slot);
            }
            assert!(bucket.is_full(), "the value must be present");
            position += 1;
        }
    }

    fn remove(&mut self, hash: u32, value: u32) {
        let (position, slot) = self.find(hash, value);
        let was_full = self.buckets[position].is_full();
        self.buckets[position].take(slot, self.vacant);
        self.used -= 1;
        if was_full {
            self.refill(position);
        }
        if self.used == 0 {
            self.homes = 0;
            self.buckets = Vec::new();
        } else if self.used < self.homes * 3 && self.homes > 1 {
            self.resize((self.used.div_ceil(5)).max(1));
        }
    }

    /// Shifts overflowed entries back into `hole`, so that a bucket with a free slot still ends a
    /// probe.
    fn refill(&mut self, mut hole: usize) {
        let mut position = hole + 1;
        while position < self.buckets.len() {
            let bucket = self.buckets[position];
            let overflowed = |slot: &usize| self.home(bucket.hashes[*slot]) <= hole;
            if let Some(slot) = (0..bucket.used()).find(overflowed) {
                let (hash, value) = self.buckets[position].take(slot, self.vacant);
                self.buckets[hole].push(hash, value);
                hole = position;
            }
            if !bucket.is_full() {
                return;
            }
            position += 1;
        }
    }

    fn resize(&mut self, homes: u32) {
        let old = core::mem::take(&mut self.buckets);
        self.homes = homes;
        let mut spare = 1 + homes as usize / 32;
        while !self.fill(&old, homes as usize + spare) {
            spare *= 2;
        }
    }

    /// Rehashes `old` into `count` new buckets. Returns false if they overflow at the end.
    fn fill(&mut self, old: &[Bucket], count: usize) -> bool {
        self.buckets = vec![Bucket::empty(self.vacant); count];
        old.iter().all(|bucket| {
            let slots = bucket.hashes.iter().zip(&bucket.values).take(bucket.used());
            slots
                .into_iter()
                .all(|(hash, value)| self.try_insert(*hash, *value))
        })
    }
}

/// The lowest hash of a segment.
fn segment_start(number: usize) -> u32 {
    u32::try_from(number).expect("segments are few") << (32 - SEGMENT_BITS)
}

const fn segment_of(hash: u32) -> usize {
    (hash >> (32 - SEGMENT_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The table holds exactly what a set of pairs holds, whatever the order of changes.
        #[test]
        fn the_table_agrees_with_a_set(
            steps in prop::collection::vec((0..60_u32, 1..40_u32), 0..600),
            spread in prop::sample::select(vec![1_u32, 0x0137_9b1d, u32::MAX / 60]),
        ) {
            let (mut table, mut model) = (Table::new(), BTreeSet::new());
            for (hash, value) in steps {
                let hash = hash.wrapping_mul(spread);
                if model.insert((hash, value)) {
                    table.insert(hash, value);
                } else {
                    model.remove(&(hash, value));
                    table.remove(hash, value);
                }
                let mut found = BTreeSet::new();
                table.each(hash, |value| assert!(found.insert((hash, value))));
                let expected = model.range((hash, 0)..=(hash, u32::MAX)).copied();
                prop_assert_eq!(found, expected.collect());
            }
            for (hash, value) in &model {
                let same = |found| (found == *value).then_some(());
                prop_assert!(table.find(*hash, same).is_some());
            }
            let used: u32 = table.segments.iter().map(|segment| segment.used).sum();
            prop_assert_eq!(used as usize, model.len());
        }
    }

    proptest! {
        /// An incremental scan visits each unchanged entry exactly once.
        #[test]
        fn a_walk_survives_changes(
            steps in prop::collection::vec((0..400_u32, 1..3_u32), 0..900),
            count in 1..5_usize,
            pace in 1..40_usize,
        ) {
            let (mut table, mut model) = (Table::new(), BTreeSet::new());
            let mut change = |table: &mut Table, (hash, value): (u32, u32)| {
                let entry = (hash.wrapping_mul(0x0137_9b1d), value);
                let is_new = model.insert(entry);
                if is_new {
                    table.insert(entry.0, entry.1);
                } else {
                    model.remove(&entry);
                    table.remove(entry.0, entry.1);
                }
                (entry, is_new)
            };
            let (before, after) = steps.split_at(steps.len() / 2);
            let mut steady = BTreeSet::new();
            for step in before {
                let (entry, is_new) = change(&mut table, *step);
                if is_new { steady.insert(entry) } else { steady.remove(&entry) };
            }
            let (mut seen, mut next, mut after) = (Vec::new(), Some(0), after.iter());
            while let Some(from) = next {
                let known = seen.len();
                next = table.walk(from, count, |hash, value| seen.push((hash, value)));
                prop_assert!(seen.len() - known <= (count + 8) * WIDTH, "a bounded number");
                for step in after.by_ref().take(pace) {
                    steady.remove(&change(&mut table, *step).0);
                }
            }
            for entry in steady {
                prop_assert_eq!(seen.iter().filter(|one| **one == entry).count(), 1);
            }
        }
    }

    #[test]
    fn an_empty_table_has_given_its_memory_back() {
        let mut table = Table::new();
        let hash = |n: u32| n.wrapping_mul(0x9e37_79b9);
        (1..10_000).for_each(|n| table.insert(hash(n), n));
        (1..10_000).for_each(|n| table.replace(hash(n), n, n + 1));
        (1..10_000).for_each(|n| table.remove(hash(n), n + 1));
        assert!(
            table
                .segments
                .iter()
                .all(|segment| segment.buckets.capacity() == 0)
        );
    }
}
