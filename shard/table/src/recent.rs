//! A bounded cache with approximate LRU eviction.

use core::hash::Hash;
use std::collections::VecDeque;

use wire_message::{Map, Seed};

/// Used entries that get a second chance during one eviction. Full: the next one is evicted regardless.
const SECOND_CHANCES_MAX: usize = 8;

/// A cache with second-chance eviction, which removes the oldest entry not used since it was last considered.
///
/// Operations take constant time, apart from reallocation.
#[derive(Debug)]
pub struct Recent<K, V> {
    entries: Map<K, Entry<V>>,
    /// Each key once, with the next eviction candidate in front.
    eviction_order: VecDeque<K>,
    entries_max: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    is_used: bool,
}

impl<K: Copy + Eq + Hash, V> Recent<K, V> {
    /// Creates a cache with a capacity of `entries_max`, but at least one.
    #[must_use]
    pub fn new(entries_max: usize, seed: Seed) -> Self {
        Self {
            entries: Map::with_hasher(seed),
            eviction_order: VecDeque::new(),
            entries_max: entries_max.max(1),
        }
    }

    /// Looks up `key` and marks it as used.
    pub fn find(&mut self, key: K) -> Option<&mut V> {
        let entry = self.entries.get_mut(&key)?;
        entry.is_used = true;
        Some(&mut entry.value)
    }

    /// All values in arbitrary order, without marking them as used.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.values_mut().map(|entry| &mut entry.value)
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.eviction_order.clear();
    }

    /// Inserts or replaces the value of `key`, evicting an entry if necessary.
    pub fn insert(&mut self, key: K, value: V) {
        if let Some(known) = self.find(key) {
            *known = value;
            return;
        }
        if self.entries.len() >= self.entries_max {
            self.evict();
        }
        self.eviction_order.push_back(key);
        let is_used = false;
        self.entries.insert(key, Entry { value, is_used });
    }

    fn evict(&mut self) {
        for attempt in 0..=SECOND_CHANCES_MAX {
            let Some(key) = self.eviction_order.pop_front() else {
                return;
            };
            match self.entries.get_mut(&key) {
                Some(entry) if entry.is_used && attempt < SECOND_CHANCES_MAX => {
                    entry.is_used = false;
                    self.eviction_order.push_back(key);
                }
                Some(_) | None => {
                    self.entries.remove(&key);
                    return;
                }
            }
        }
    }

    /// Number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_entries_are_evicted_first() {
        let mut recent = Recent::new(100, Seed(1));
        for number in 0..1000_u32 {
            recent.insert(number, number);
            assert_eq!(recent.find(0).copied(), Some(0), "asked for each time");
            let last = number.saturating_sub(5);
            assert_eq!(recent.find(last).copied(), Some(last));
            assert!(recent.len() <= 100);
        }
        assert!(recent.find(500).is_none());
        recent.insert(999, 1);
        assert_eq!(recent.find(999).copied(), Some(1));
    }

    #[test]
    fn an_entry_is_evicted_even_if_all_are_used() {
        let mut recent = Recent::new(50, Seed(1));
        for number in 0..200_u32 {
            recent.insert(number, ());
            for other in 0..=number {
                recent.find(other);
            }
            assert_eq!(recent.len(), 50.min(number as usize + 1));
            assert_eq!(recent.eviction_order.len(), recent.len());
        }
    }
}
