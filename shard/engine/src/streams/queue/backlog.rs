//! Finding the messages of a queue that can be delivered, in bounded memory.
//!
//! A message is *available* unless the queue has reserved it or an earlier one has its key. Each topic filter of the
//! consumers has a cursor, and every available message below it that matches is `ready` or `wanted`. So any message
//! can be evicted from the cache, and one that no consumer takes hides no other.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{StreamRecord, StreamSummary};
use wire_message::TopicFilter;

use super::filters::{FilterKey, Filters};
use super::key_order::KeyOrder;
use crate::streams::limits::{CACHE_BYTES_MAX, CACHE_RECORDS_MAX, PAGE_RECORDS_MAX};

#[derive(Debug, Default)]
pub(super) struct Backlog {
    cache: BTreeMap<u64, StreamRecord>,
    cache_bytes: u64,
    /// Available messages in the cache.
    ready: BTreeSet<u64>,
    /// Messages that became available while they were not in the cache.
    wanted: BTreeSet<u64>,
    reserved: BTreeSet<u64>,
    pub(super) filters: Filters,
    order: Option<KeyOrder>,
}

/// A read of the queue's log.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) range: Range<u64>,
    pub(super) filter: Option<TopicFilter>,
    pub(super) count: usize,
}

impl Backlog {
    /// Starts again from the oldest message if the setting has changed.
    pub(super) fn set_ordered(&mut self, is_ordered: bool) {
        if self.order.is_some() != is_ordered {
            self.order = is_ordered.then(KeyOrder::default);
            self.ready.clear();
            self.filters.rewind();
        }
    }

    /// Forgets all messages, and keeps the filters.
    pub(super) fn clear(&mut self) {
        self.filters = core::mem::take(self).filters;
        self.filters.rewind();
    }

    pub(super) fn cached(&self, offset: u64) -> Option<&StreamRecord> {
        self.cache.get(&offset)
    }

    /// The oldest available message in the cache from an offset on.
    pub(super) fn next_ready(&self, first: u64) -> Option<&StreamRecord> {
        self.ready.range(first..).find_map(|it| self.cache.get(it))
    }

    pub(super) fn count_failure(&mut self, offset: u64) -> Option<StreamRecord> {
        let record = self.cache.get_mut(&offset)?;
        record.failures = record.failures.saturating_add(1);
        Some(record.clone())
    }

    /// Makes a message unavailable. Returns false if it is reserved already.
    pub(super) fn reserve(&mut self, offset: u64) -> bool {
        self.ready.remove(&offset);
        self.wanted.remove(&offset);
        self.reserved.insert(offset)
    }

    pub(super) fn release(&mut self, offset: u64) {
        self.reserved.remove(&offset);
        self.offer(offset);
    }

    fn offer(&mut self, offset: u64) {
        if self.reserved.contains(&offset) {
            return;
        }
        let Some(record) = self.cache.get(&offset) else {
            self.wanted.insert(offset);
            return;
        };
        let (topic, scratch) = (record.message.topic(), &mut Vec::new());
        if self.order.as_ref().is_none_or(|it| it.is_first(record))
            && self.filters.matching(topic, scratch).next().is_some()
        {
            self.ready.insert(offset);
        }
    }

    /// Forgets a deleted message.
    pub(super) fn remove(&mut self, StreamSummary { offset, key, .. }: StreamSummary) {
        for set in [&mut self.ready, &mut self.wanted, &mut self.reserved] {
            set.remove(&offset);
        }
        self.cache_bytes -= self.cache.remove(&offset).map_or(0, |it| it.size_bytes());
        if let Some(next) = self.order.as_mut().and_then(|it| it.remove(key, offset)) {
            self.offer(next);
        }
    }

    /// The reserved and wanted messages of a range that are not among its `records`: deleted before, or damaged.
    pub(super) fn absent(
        &self,
        range: &Range<u64>,
        records: &[StreamRecord],
    ) -> Vec<StreamSummary> {
        let known = self
            .reserved
            .range(range.clone())
            .chain(self.wanted.range(range.clone()));
        known
            .filter(|offset| {
                records
                    .binary_search_by_key(*offset, |it| it.offset)
                    .is_err()
            })
            .map(|&offset| StreamSummary {
                offset,
                key: self
                    .order
                    .as_ref()
                    .and_then(|it| it.key_at(offset))
                    .unwrap_or(0),
                bytes: 0,
            })
            .collect()
    }

    /// The read for the first of these ascending offsets, and for those near it.
    pub(super) fn load_of(&self, offsets: impl Iterator<Item = u64>, end: u64) -> Option<Load> {
        let mut offsets = offsets.filter(|it| *it < end);
        let first = offsets.next()?;
        let near = offsets.take_while(|it| it - first < PAGE_RECORDS_MAX as u64);
        let ahead = cache_share(self.reserved.len() + self.wanted.len()) as u64;
        Some(Load::all(
            first..end.min(near.last().unwrap_or(first) + ahead),
        ))
    }

    /// The reads for messages that have become available behind the cursors.
    pub(super) fn reloads(&self, end: u64) -> [Option<Load>; 2] {
        let next_of_key = self.order.as_ref().and_then(KeyOrder::missing);
        [
            self.load_of(self.wanted.iter().copied(), end),
            next_of_key.map(|first| Load::all(first..end)),
        ]
    }

    /// The next reads that find more messages for the waiting filters.
    pub(super) fn scans(&self, end: u64) -> impl Iterator<Item = Load> {
        let known = self.order.as_ref().map_or(end, KeyOrder::scanned);
        let keys = self.filters.next_readers(known).into_iter();
        keys.filter_map(move |it| self.scan(it, known, end))
    }

    /// The order of the messages is known below `known`.
    fn scan(&self, key: FilterKey, known: u64, end: u64) -> Option<Load> {
        let (cursor, order) = (self.filters.cursor(key), self.order.as_ref());
        if cursor < known {
            return Some(Load {
                range: cursor..known,
                filter: Some(self.filters.filter(key).clone()),
                count: cache_share(self.filters.len()),
            });
        }
        (known < end && order?.has_room()).then(|| Load::all(known..end))
    }

    /// Takes all messages of a range, or all that match `filter`.
    pub(super) fn fill(
        &mut self,
        range: &Range<u64>,
        filter: Option<&TopicFilter>,
        records: Vec<StreamRecord>,
    ) {
        if let (Some(order), None) = (&mut self.order, filter) {
            order.observe(range, &records);
        }
        for record in records {
            let offset = record.offset;
            self.cache.entry(offset).or_insert_with(|| {
                self.cache_bytes += record.size_bytes();
                record
            });
            self.wanted.remove(&offset);
            self.offer(offset);
        }
        let Some(filter) = filter else {
            return self.filters.advance(range);
        };
        if let Some(key) = self.filters.find(filter)
            && range.contains(&self.filters.cursor(key))
        {
            self.filters.set_cursor(key, range.end);
        }
    }

    /// Frees at least half of a full cache. It keeps leased messages first, and then the oldest ready ones.
    ///
    /// The caller releases a message for which `is_retried` holds once more, so no cursor has to return to it.
    pub(super) fn make_room(
        &mut self,
        leased: impl Iterator<Item = u64>,
        is_retried: impl Fn(u64) -> bool,
    ) {
        if self.cache.len() < CACHE_RECORDS_MAX && self.cache_bytes < CACHE_BYTES_MAX {
            return;
        }
        let mut evicted = core::mem::take(&mut self.cache);
        self.cache_bytes = 0;
        for offset in leased.chain(self.ready.iter().copied()) {
            if self.cache.len() >= CACHE_RECORDS_MAX / 2 || self.cache_bytes >= CACHE_BYTES_MAX / 2
            {
                break;
            }
            if let Some(record) = evicted.remove(&offset) {
                self.cache_bytes += record.size_bytes();
                self.cache.insert(offset, record);
            }
        }
        evicted.retain(|offset, _| self.ready.remove(offset) && !is_retried(*offset));
        let scratch = &mut Vec::new();
        for (offset, record) in evicted {
            for key in self.filters.matching(record.message.topic(), scratch) {
                if offset < self.filters.cursor(key) {
                    self.filters.set_cursor(key, offset);
                }
            }
        }
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        let bytes = self.cache.values().map(StreamRecord::size_bytes);
        assert_eq!(
            self.cache_bytes,
            bytes.sum::<u64>(),
            "the cache's size is that of its messages"
        );
        assert!(
            self.ready.iter().all(|it| self.cache.contains_key(it)),
            "a ready message is cached"
        );
        assert!(
            self.reserved.is_disjoint(&self.ready) && self.reserved.is_disjoint(&self.wanted),
            "a reserved message is not available"
        );
    }

    pub(super) const fn reserved(&self) -> &BTreeSet<u64> {
        &self.reserved
    }
}

impl Load {
    fn all(range: Range<u64>) -> Self {
        Self {
            range,
            filter: None,
            count: cache_share(1),
        }
    }
}

/// How many messages to read ahead at one of several places, so that they do not evict each other.
fn cache_share(places: usize) -> usize {
    (CACHE_RECORDS_MAX / 4 / places.max(1)).max(8)
}
