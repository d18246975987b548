//! The order of an ordered queue's messages within each key.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use store_model::StreamRecord;

use crate::streams::limits::{KEY_OFFSETS_MAX, KEY_OFFSETS_MIN, KEYS_MAX, ORDERED_OFFSETS_MAX};

/// Knows the oldest messages of every key below [`Self::scanned`], so that a long backlog of one key hides no other key.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    keys: BTreeMap<u64, Key>,
    /// The total length of [`Key::offsets`].
    offsets: usize,
    /// The keys without offsets, each after the start of its [`Key::rest`].
    drained: BTreeSet<(u64, u64)>,
    scanned: u64,
}

#[derive(Debug, Default)]
struct Key {
    offsets: VecDeque<u64>,
    /// Covers its later messages, which must be read again.
    rest: Range<u64>,
}

impl KeyOrder {
    /// The offset below which every message has been seen.
    pub(super) const fn scanned(&self) -> u64 {
        self.scanned
    }

    pub(super) fn has_room(&self) -> bool {
        self.keys.len() < KEYS_MAX
    }

    /// Where to read for a key whose next message is unknown.
    pub(super) fn missing(&self) -> Option<u64> {
        self.drained.first().map(|(start, _)| *start)
    }

    pub(super) fn is_first(&self, record: &StreamRecord) -> bool {
        let key = self.keys.get(&record.key);
        key.is_some_and(|it| it.offsets.front() == Some(&record.offset))
    }

    /// The key whose first message has this offset. It searches all keys.
    pub(super) fn key_at(&self, offset: u64) -> Option<u64> {
        let mut keys = self.keys.iter();
        keys.find_map(|(hash, key)| (key.offsets.front() == Some(&offset)).then_some(*hash))
    }

    /// Takes all messages of a range.
    pub(super) fn observe(&mut self, range: &Range<u64>, records: &[StreamRecord]) {
        let is_extending = range.contains(&self.scanned) && self.has_room();
        let drained = (range.start, 0)..(range.end, 0);
        let drained: Vec<_> = self.drained.extract_if(drained, |_| true).collect();
        for &StreamRecord { offset, key, .. } in records {
            if is_extending && offset >= self.scanned {
                let rest = &mut self.keys.entry(key).or_default().rest;
                let start = if rest.end > rest.start {
                    rest.start
                } else {
                    offset
                };
                *rest = start..offset + 1;
            }
            let limit = if self.offsets < ORDERED_OFFSETS_MAX {
                KEY_OFFSETS_MAX
            } else {
                KEY_OFFSETS_MIN
            };
            if let Some(key) = self.keys.get_mut(&key)
                && key.rest.start >= range.start
                && key.rest.contains(&offset)
                && key.offsets.len() < limit
            {
                key.offsets.push_back(offset);
                key.rest.start = offset + 1;
                self.offsets += 1;
            }
        }
        for (_, hash) in drained {
            if let Some(key) = self.keys.get_mut(&hash).filter(|it| it.offsets.is_empty()) {
                key.rest.start = range.end;
                self.mark_drained(hash);
            }
        }
        if is_extending {
            self.scanned = range.end;
        }
    }

    /// Removes a deleted message, and returns the one that thereby becomes the first of its key.
    pub(super) fn remove(&mut self, hash: u64, offset: u64) -> Option<u64> {
        let offsets = &mut self.keys.get_mut(&hash)?.offsets;
        let position = offsets.binary_search(&offset).ok()?;
        offsets.remove(position);
        self.offsets -= 1;
        if offsets.capacity() > 4 * offsets.len().max(KEY_OFFSETS_MIN) {
            offsets.shrink_to_fit();
        }
        let first = offsets.front().copied();
        if first.is_none() {
            self.mark_drained(hash);
        }
        first.filter(|_| position == 0)
    }

    fn mark_drained(&mut self, hash: u64) {
        match self.keys.get(&hash).filter(|it| !it.rest.is_empty()) {
            Some(key) => _ = self.drained.insert((key.rest.start, hash)),
            None => _ = self.keys.remove(&hash),
        }
    }
}
