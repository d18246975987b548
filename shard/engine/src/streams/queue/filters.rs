//! The distinct topic filters of a queue's consumers, indexed by topic and by cursor.
//!
//! The filters that have read furthest share one cursor, so a new message moves all of theirs in one step.

use core::ops::{Range, RangeInclusive};
use std::collections::{BTreeMap, BTreeSet};

use shard_topics::{FilterId, Index, SessionIndex, Subscription, SubscriptionId, TopicKey};
use wire_message::{FilterTarget, Seed, TopicFilter, TopicRef};

/// The position of a filter whose cursor is [`Filters::front`].
const FRONT: u64 = u64::MAX;

/// Each filter has one subscription in the index.
const OWNER: SessionIndex = SessionIndex(0);

/// Identifies a filter until it is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FilterKey(u32);

#[derive(Debug, Default)]
pub(super) struct Filters {
    /// Created with the first filter, since most streams are not queues.
    index: Option<Box<(Index, Seed)>>,
    entries: BTreeMap<FilterKey, Entry>,
    /// No cursor is beyond this offset.
    front: u64,
    by_position: BTreeSet<(u64, FilterKey)>,
    /// The part of `by_position` that is waiting.
    waiting: BTreeSet<(u64, FilterKey)>,
    /// The waiting filters behind the front. They take turns to read the store.
    lagging: BTreeSet<FilterKey>,
    /// The one that had the last turn.
    last: FilterKey,
}

#[derive(Debug)]
struct Entry {
    filter: TopicFilter,
    /// Its cursor, or [`FRONT`].
    position: u64,
    /// Whether one of its consumers has room.
    is_waiting: bool,
}

impl Filters {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Adds a filter with its cursor at the start, unless it is known. The first call's `seed` is used for hashing.
    pub(super) fn insert(&mut self, filter: TopicFilter, seed: Seed) -> FilterKey {
        let new = || Box::new((Index::uncached(seed), seed));
        let (index, _) = &mut **self.index.get_or_insert_with(new);
        let target = FilterTarget::Plain(filter.as_ref());
        let subscribed = index.subscribe(target, OWNER, Subscription::default());
        let key = FilterKey(subscribed.id.to_bits());
        if subscribed.replaced.is_none() {
            let entry = Entry {
                filter,
                position: 0,
                is_waiting: false,
            };
            self.entries.insert(key, entry);
            self.set_cursor(key, 0);
        }
        key
    }

    pub(super) fn remove(&mut self, key: FilterKey) {
        self.set_waiting(key, false);
        if let Some(entry) = self.entries.remove(&key)
            && let Some((index, _)) = self.index.as_deref_mut()
        {
            self.by_position.remove(&(entry.position, key));
            index.unsubscribe(SubscriptionId::from_bits(key.0), OWNER);
        }
    }

    pub(super) fn find(&self, filter: &TopicFilter) -> Option<FilterKey> {
        let (index, _) = self.index.as_deref()?;
        let id = index.find(FilterTarget::Plain(filter.as_ref()))?;
        Some(FilterKey(id.to_bits()))
    }

    pub(super) fn filter(&self, key: FilterKey) -> &TopicFilter {
        &self.entries[&key].filter
    }

    /// The filters that match a topic, in no particular order.
    pub(super) fn matching<'a>(
        &self,
        topic: TopicRef<'_>,
        scratch: &'a mut Vec<FilterId>,
    ) -> impl Iterator<Item = FilterKey> + use<'a> {
        scratch.clear();
        if let Some((index, seed)) = self.index.as_deref() {
            index.lookup(TopicKey::new(topic, *seed), scratch);
        }
        let ids = scratch.iter().map(|it| SubscriptionId::from(*it));
        ids.map(|it| FilterKey(it.to_bits()))
    }

    pub(super) fn cursor(&self, key: FilterKey) -> u64 {
        self.entries[&key].position.min(self.front)
    }

    pub(super) fn set_cursor(&mut self, key: FilterKey, cursor: u64) {
        if cursor > self.front {
            for left_behind in self.at(FRONT..=FRONT) {
                self.update(left_behind, self.front, None);
            }
            self.front = cursor;
        }
        let position = if cursor == self.front { FRONT } else { cursor };
        self.update(key, position, None);
    }

    /// Moves all cursors within a range to its end.
    pub(super) fn advance(&mut self, range: &Range<u64>) {
        if range.is_empty() {
            return;
        }
        if range.contains(&self.front) {
            self.front = range.end;
        }
        for key in self.at(range.start..=range.end - 1) {
            self.set_cursor(key, range.end);
        }
    }

    /// Moves all cursors to the start.
    pub(super) fn rewind(&mut self) {
        self.front = 0;
        for key in self.at(0..=FRONT - 1) {
            self.set_cursor(key, 0);
        }
    }

    /// Notes whether a filter has a consumer with room.
    pub(super) fn set_waiting(&mut self, key: FilterKey, is_waiting: bool) {
        if let Some(entry) = self.entries.get(&key)
            && entry.is_waiting != is_waiting
        {
            self.update(key, entry.position, Some(is_waiting));
        }
    }

    pub(super) fn is_waiting(&self, key: FilterKey) -> bool {
        self.entries[&key].is_waiting
    }

    pub(super) fn is_any_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The waiting filters to read for next: the furthest, the furthest below `end`, and the one whose turn it is.
    ///
    /// Memory holds the newest messages, so it can serve another filter only if it can serve one of the first two.
    pub(super) fn next_readers(&self, end: u64) -> BTreeSet<FilterKey> {
        let below = self.waiting.range(..(end, FilterKey(0))).next_back();
        let furthest = self.waiting.last().into_iter().chain(below);
        furthest.map(|it| it.1).chain(self.in_turn()).collect()
    }

    /// Passes the turn on if it is this filter's.
    pub(super) fn end_turn(&mut self, filter: &TopicFilter) {
        if let Some(key) = self.in_turn().filter(|it| self.filter(*it) == filter) {
            self.last = key;
        }
    }

    fn in_turn(&self) -> Option<FilterKey> {
        let mut later = self.lagging.range(self.last..);
        let next = later.find(|it| **it != self.last);
        next.or(self.lagging.first()).copied()
    }

    fn at(&self, positions: RangeInclusive<u64>) -> Vec<FilterKey> {
        let (first, last) = positions.into_inner();
        let entries = (first, FilterKey(0))..=(last, FilterKey(u32::MAX));
        self.by_position.range(entries).map(|it| it.1).collect()
    }

    /// Changes an entry together with the sets that list it.
    fn update(&mut self, key: FilterKey, position: u64, is_waiting: Option<bool>) {
        let entry = self.entries.get_mut(&key).expect("the filter is known");
        self.by_position.remove(&(entry.position, key));
        self.waiting.remove(&(entry.position, key));
        self.lagging.remove(&key);
        entry.position = position;
        entry.is_waiting = is_waiting.unwrap_or(entry.is_waiting);
        self.by_position.insert((position, key));
        if entry.is_waiting {
            self.waiting.insert((position, key));
            self.lagging.extend((position != FRONT).then_some(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(filters: &mut Filters, number: u64) -> FilterKey {
        let filter = TopicFilter::try_from(&*format!("jobs/{number}/#")).unwrap();
        filters.insert(filter, Seed(1))
    }

    fn fleet(size: u64) -> (Filters, Vec<FilterKey>) {
        let mut filters = Filters::default();
        let keys: Vec<_> = (0..size).map(|it| insert(&mut filters, it)).collect();
        for key in &keys {
            filters.set_waiting(*key, true);
        }
        (filters, keys)
    }

    #[test]
    fn a_new_message_changes_no_entry_and_finds_only_its_filter() {
        let (mut filters, keys) = fleet(1000);
        // The others catch up with one that was ahead, and leave one behind.
        filters.set_cursor(keys[1], 10);
        filters.advance(&(0..10));
        filters.set_cursor(keys[0], 5);
        let before = filters.by_position.clone();
        assert_eq!(filters.next_readers(11).len(), 2);
        filters.advance(&(10..11));
        assert_eq!(filters.by_position, before);
        assert_eq!(filters.cursor(keys[0]), 5);
        assert!(keys[1..].iter().all(|it| filters.cursor(*it) == 11));
        let (topic, scratch) = (TopicRef::new("jobs/7/a").unwrap(), &mut Vec::new());
        assert!(filters.matching(topic, scratch).eq([keys[7]]));
    }

    #[test]
    fn each_lagging_filter_has_its_turn() {
        let (mut filters, keys) = fleet(10);
        filters.set_cursor(keys[0], 100);
        let mut served = BTreeSet::new();
        for _ in 1..10 {
            let key = filters.in_turn().unwrap();
            assert!(filters.next_readers(100).contains(&key) && served.insert(key));
            let filter = filters.filter(key).clone();
            filters.end_turn(&filter);
            filters.set_cursor(key, 1);
        }
        assert!(!served.contains(&keys[0]));
    }

    #[test]
    fn cursors_agree_with_a_map() {
        let (mut filters, mut model) = (Filters::default(), BTreeMap::new());
        for step in 0..20_000_u32 {
            let random = |salt, bound: u64| Seed(salt).hash(&step.to_le_bytes()) % bound;
            let key = insert(&mut filters, random(1, 8));
            let own = model.entry(key).or_insert((0, false));
            let range = random(2, 12)..random(3, 14);
            match random(4, 20) {
                0 => {
                    filters.remove(key);
                    model.remove(&key);
                }
                1 => {
                    filters.rewind();
                    for (cursor, _) in model.values_mut() {
                        *cursor = 0;
                    }
                }
                2..8 => {
                    own.1 = !own.1;
                    filters.set_waiting(key, own.1);
                }
                8..12 => {
                    own.0 = range.end;
                    filters.set_cursor(key, range.end);
                }
                _ => {
                    filters.advance(&range);
                    let within = model.values_mut().filter(|it| range.contains(&it.0));
                    within.for_each(|it| it.0 = range.end);
                }
            }
            assert_eq!(filters.len(), model.len());
            assert!(model.iter().all(|(key, it)| filters.cursor(*key) == it.0));
            let (end, waiting) = (random(5, 15), model.values().filter(|it| it.1));
            let readers = filters.next_readers(end);
            assert!(readers.iter().all(|it| model[it].1));
            for bound in [end, u64::MAX] {
                let all = waiting.clone().map(|it| it.0).filter(|it| *it < bound);
                let chosen = readers.iter().map(|it| model[it].0);
                assert_eq!(chosen.filter(|it| *it < bound).max(), all.max());
            }
        }
    }
}
