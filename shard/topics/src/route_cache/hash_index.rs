//! A hash index from topics to cache entries.

use crate::bits::{high_32, low_32};

/// The initial number of slots.
const SLOTS_MIN: usize = 16;

/// An open-addressing table with linear probing. It is at most half full, so a lookup usually takes
/// one or two probes. Uses 16 to 32 bytes per entry.
///
/// A slot holds the upper half of the hash, which selects the home slot, and the entry index plus
/// one. 0 is empty.
#[derive(Debug)]
pub(super) struct HashIndex {
    slots: Box<[u64]>,
    used: usize,
}

impl HashIndex {
    pub(super) fn new() -> Self {
        Self {
            slots: vec![0; SLOTS_MIN].into(),
            used: 0,
        }
    }

    /// The entry index with this hash that satisfies `is_match`.
    pub(super) fn find(&self, hash: u64, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        self.slot(hash, is_match)
            .map(|slot| low_32(self.slots[slot]) - 1)
    }

    /// Inserts an index, which must be absent and less than `u32::MAX`.
    pub(super) fn insert(&mut self, hash: u64, index: u32) {
        self.used += 1;
        if self.used * 2 > self.slots.len() {
            let larger = vec![0; self.slots.len() * 2].into();
            for slot in core::mem::replace(&mut self.slots, larger) {
                if slot != 0 {
                    self.put(slot);
                }
            }
        }
        self.put(pack(hash, index));
    }

    /// Replaces `old`, which must be present, with `new`.
    pub(super) fn replace(&mut self, hash: u64, old: u32, new: u32) {
        let slot = self
            .slot(hash, |index| index == old)
            .expect("the replaced index is present");
        self.slots[slot] = pack(hash, new);
    }

    /// Removes an index, which must be present.
    pub(super) fn remove(&mut self, hash: u64, index: u32) {
        let slot = self.slot(hash, |other| other == index);
        let mut hole = slot.expect("the removed index is present");
        self.used -= 1;
        let mask = self.slots.len() - 1;
        let mut at = hole;
        loop {
            at = (at + 1) & mask;
            let slot = self.slots[at];
            if slot == 0 {
                break;
            }
            // Backward-shift deletion, so that no probe sequence ends early.
            let distance = at.wrapping_sub(self.home(high_32(slot))) & mask;
            if distance >= at.wrapping_sub(hole) & mask {
                self.slots[hole] = slot;
                hole = at;
            }
        }
        self.slots[hole] = 0;
    }

    fn slot(&self, hash: u64, is_match: impl Fn(u32) -> bool) -> Option<usize> {
        let mask = self.slots.len() - 1;
        let mut at = self.home(high_32(hash));
        loop {
            let slot = self.slots[at & mask];
            if slot == 0 {
                return None;
            }
            if (slot ^ hash) >> 32 == 0 && is_match(low_32(slot) - 1) {
                return Some(at & mask);
            }
            at += 1;
        }
    }

    fn put(&mut self, slot: u64) {
        let mask = self.slots.len() - 1;
        let mut at = self.home(high_32(slot));
        while self.slots[at & mask] != 0 {
            at += 1;
        }
        self.slots[at & mask] = slot;
    }

    /// The home slot for this upper half of a hash.
    fn home(&self, upper: u32) -> usize {
        upper as usize & (self.slots.len() - 1)
    }
}

const fn pack(hash: u64, index: u32) -> u64 {
    hash & !0xffff_ffff | (index as u64 + 1)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The table finds what a set holds, whatever the order of changes.
        #[test]
        fn the_table_agrees_with_a_set(
            steps in prop::collection::vec((0..40_u64, 0..60_u32), 0..400),
            spread in prop::sample::select(vec![1_u64, 16, 0x9e37_79b9]),
        ) {
            let (mut table, mut model) = (HashIndex::new(), BTreeSet::new());
            for (hash, index) in steps {
                let hash = (hash * spread) << 32;
                if model.insert((hash, index)) {
                    table.insert(hash, index);
                } else if index % 3 == 0 && model.insert((hash, index + 1_000)) {
                    model.remove(&(hash, index));
                    table.replace(hash, index, index + 1_000);
                } else {
                    model.remove(&(hash, index));
                    table.remove(hash, index);
                }
                prop_assert_eq!(table.used, model.len());
            }
            for (hash, index) in &model {
                prop_assert_eq!(table.find(*hash, |other| other == *index), Some(*index));
                prop_assert_eq!(table.find(*hash, |other| other == 60), None);
            }
        }
    }
}
