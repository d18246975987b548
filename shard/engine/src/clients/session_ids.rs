//! The index of sessions by the hash of their client IDs.

use wire_message::Table;

/// The number of sessions at which the table is split. Afterwards, growing rehashes one part at a time.
const UNSPLIT_MAX: usize = 3584;

const PARTS: usize = 128;

/// Session indices. An index is half the size of a key, and listed sessions always exist.
#[derive(Debug)]
pub(super) struct SessionIds {
    /// One, or [`PARTS`].
    parts: Vec<Table<u32>>,
}

impl SessionIds {
    pub(super) fn new() -> Self {
        Self {
            parts: vec![Table::new()],
        }
    }

    pub(super) fn find(&self, hash: u64, is_same: impl FnMut(&u32) -> bool) -> Option<u32> {
        self.parts[self.part_of(hash)].find(hash, is_same).copied()
    }

    /// Inserts an index that is not listed. `rehash` returns the hash of a listed one.
    pub(super) fn insert(&mut self, hash: u64, index: u32, rehash: impl Fn(&u32) -> u64) {
        if matches!(&self.parts[..], [only] if only.len() >= UNSPLIT_MAX) {
            let part = || Table::with_capacity(2 * UNSPLIT_MAX / PARTS);
            let parts = core::iter::repeat_with(part).take(PARTS).collect();
            for listed in core::mem::replace(&mut self.parts, parts)
                .into_iter()
                .flatten()
            {
                self.put(rehash(&listed), listed, &rehash);
            }
        }
        self.put(hash, index, &rehash);
    }

    fn put(&mut self, hash: u64, index: u32, rehash: &impl Fn(&u32) -> u64) {
        let part = self.part_of(hash);
        self.parts[part].insert_unique(hash, index, rehash);
    }

    pub(super) fn remove(&mut self, hash: u64, index: u32) {
        let part = self.part_of(hash);
        let table = &mut self.parts[part];
        let entry = table.find_entry(hash, |it| *it == index);
        entry.expect("every session is listed").remove();
        if table.is_empty() {
            *table = Table::new();
        }
    }

    /// Uses bits that select neither a shard nor a slot.
    const fn part_of(&self, hash: u64) -> usize {
        (hash >> 32) as usize & (self.parts.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use wire_message::Seed;

    use super::*;

    #[test]
    fn no_insertion_rehashes_more_than_a_part() {
        let hash = |index: u32| Seed(1).hash(index.to_string().as_bytes());
        let (mut ids, rehashed) = (SessionIds::new(), Cell::new(0));
        for index in 0..120_000 {
            ids.insert(hash(index), index, |it| {
                rehashed.set(rehashed.get() + 1);
                hash(*it)
            });
            assert!(rehashed.take() < 2 * UNSPLIT_MAX);
        }
        for index in 0..120_000 {
            assert_eq!(ids.find(hash(index), |it| *it == index), Some(index));
            ids.remove(hash(index), index);
        }
        assert!(ids.parts.iter().all(|it| it.capacity() == 0));
    }
}
