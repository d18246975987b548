//! Finding the messages of a queue that can be delivered, in bounded memory.
//!
//! A message is *available* unless the queue has reserved it or an earlier one has its key. Each topic filter of the
//! consumers has a cursor, and every available message below it that matches is `ready` or `wanted`. So any message
//! can be evicted from the cache, and one that no consumer takes hides no other.

use core::ops::Range;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{StreamRecord, StreamSummary};
use wire_message::TopicFilter;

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
    cursors: BTreeMap<TopicFilter, u64>,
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
            for cursor in self.cursors.values_mut() {
                *cursor = 0;
            }
        }
    }

    pub(super) fn add_filter(&mut self, filter: &TopicFilter) {
        if !self.cursors.contains_key(filter) {
            self.cursors.insert(filter.clone(), 0);
        }
    }

    pub(super) fn retain_filters(&mut self, used: &BTreeSet<&TopicFilter>) {
        self.cursors.retain(|filter, _| used.contains(filter));
    }

    pub(super) fn cursor(&self, filter: &TopicFilter) -> u64 {
        self.cursors.get(filter).copied().unwrap_or(0)
    }

    pub(super) fn cached(&self, offset: u64) -> Option<&StreamRecord> {
        self.cache.get(&offset)
    }

    /// The available messages in the cache, oldest first.
    pub(super) fn ready(&self) -> impl Iterator<Item = &StreamRecord> {
        self.ready.iter().filter_map(|it| self.cache.get(it))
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
        if self.order.as_ref().is_none_or(|it| it.is_first(record))
            && self.cursors.keys().any(|it| selects(it, record))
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

    /// The read that finds more messages for a filter.
    pub(super) fn scan(&self, filter: &TopicFilter, end: u64) -> Option<Load> {
        let (cursor, order) = (self.cursor(filter), self.order.as_ref());
        let known = order.map_or(end, KeyOrder::scanned);
        if cursor < known {
            return Some(Load {
                range: cursor..known,
                filter: Some(filter.clone()),
                count: cache_share(self.cursors.len()),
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
        for (own, cursor) in &mut self.cursors {
            if range.contains(cursor) && filter.is_none_or(|it| it == own) {
                *cursor = range.end;
            }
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
        for (filter, cursor) in &mut self.cursors {
            let first = evicted.range(..*cursor).find(|(_, it)| selects(filter, it));
            *cursor = first.map_or(*cursor, |(offset, _)| *offset);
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

pub(super) fn selects(filter: &TopicFilter, record: &StreamRecord) -> bool {
    filter.as_ref().matches(record.message.topic())
}

/// How many messages to read ahead at one of several places, so that they do not evict each other.
fn cache_share(places: usize) -> usize {
    (CACHE_RECORDS_MAX / 4 / places.max(1)).max(8)
}
