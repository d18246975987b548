//! A queue on its leader: the oldest unsettled messages, and their leases to consumers.
//!
//! A settled (acknowledged) message is deleted, so no consumer offset is stored. Leases are only in memory: each
//! consumer reports what it holds, which repairs lost replies and informs a new leader.

use std::collections::{BTreeMap, BTreeSet};

use store_model::limits::STREAM_PAGE_BYTES_MAX;
use store_model::{StreamChunk, StreamRecord};
use wire_message::{Instant, TopicFilter};

use super::limits::{LEASE, PAGE_RECORDS_MAX, RETRY_DELAY, WINDOW_BYTES_MAX, WINDOW_RECORDS_MAX};
use super::{Log, Replies, Requester};
use crate::interface::{Poll, StreamBody, StreamPage};
use crate::persistence::Persistence;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// All messages below `loaded`, each with the consumer at which it has last failed, and when.
    window: BTreeMap<u64, (StreamRecord, Option<(Requester, Instant)>)>,
    window_bytes: u64,
    loaded: u64,
    /// Later messages, leased by an earlier leader, that were settled before they are loaded.
    settled: BTreeSet<u64>,
    consumers: BTreeMap<Requester, Consumer>,
    leases: BTreeMap<u64, Requester>,
    /// Failed deliveries that [`Self::requeue`] has yet to count.
    failed: Vec<(u64, Requester)>,
    /// The consumer that got the last message.
    last: Option<Requester>,
    dispatch_at: Instant,
}

#[derive(Debug)]
struct Consumer {
    sequence: u64,
    filter: TopicFilter,
    /// `None` once the request with this sequence number has been answered.
    credit: Option<usize>,
    /// A superset of its leases.
    held: Vec<u64>,
    seen_at: Instant,
}

impl Queue {
    pub(super) fn new(dispatch_at: Instant) -> Self {
        Self {
            dispatch_at,
            ..Self::default()
        }
    }

    pub(super) fn consumers(&self) -> usize {
        self.consumers.len()
    }

    pub(super) fn unsettled(&self) -> u64 {
        self.leases
            .keys()
            .filter(|it| self.window.contains_key(it))
            .count() as u64
    }

    pub(super) fn clear(&mut self) {
        (self.window, self.window_bytes) = (BTreeMap::new(), 0);
    }

    /// The range from which to load more messages.
    pub(super) fn missing(&self, log: &Log, end: u64) -> Option<(u64, u64)> {
        let first = self.loaded.max(log.head.first);
        let has_room =
            self.window.len() < WINDOW_RECORDS_MAX && self.window_bytes < WINDOW_BYTES_MAX;
        (has_room && first < end && !self.consumers.is_empty()).then_some((first, end))
    }

    pub(super) fn fill(&mut self, chunk: StreamChunk, log: &mut Log) {
        for record in chunk
            .records
            .into_iter()
            .filter(|it| it.offset >= self.loaded)
        {
            self.window_bytes += record.size_bytes();
            self.window.insert(record.offset, (record, None));
        }
        self.loaded = self.loaded.max(chunk.next);
        for offset in core::mem::take(&mut self.settled) {
            self.settle(offset, log);
        }
    }

    fn settle(&mut self, offset: u64, log: &mut Log) {
        if let Some(record) = self.take(offset) {
            log.remove(record.summary());
        } else if (self.loaded..log.head.next).contains(&offset) {
            self.settled.insert(offset);
        }
    }

    /// Takes out a message that is being deleted.
    pub(super) fn take(&mut self, offset: u64) -> Option<StreamRecord> {
        let (record, _) = self.window.remove(&offset)?;
        self.window_bytes -= record.size_bytes();
        Some(record)
    }

    /// Applies a consumer's report: its settled, failed and held messages, and its credit.
    pub(super) fn poll(
        &mut self,
        (from, sequence): (Requester, u64),
        mut poll: Poll,
        now: Instant,
        log: &mut Log,
    ) {
        if poll.id != log.head.id {
            (poll.held, poll.settled, poll.failed) = (Vec::new(), Vec::new(), Vec::new());
        }
        for offset in poll.settled {
            self.settle(offset, log);
        }
        self.fail(from, poll.failed);
        if self
            .consumers
            .get(&from)
            .is_some_and(|it| it.sequence == sequence && it.credit.is_none())
        {
            // The poll was sent before the last reply arrived, so it does not list that reply's messages.
            return;
        }
        self.remove(from);
        for offset in &poll.held {
            self.leases.entry(*offset).or_insert(from);
        }
        let credit = Some(poll.credit.min(PAGE_RECORDS_MAX));
        self.consumers.insert(
            from,
            Consumer {
                sequence,
                filter: poll.filter,
                credit,
                held: poll.held,
                seen_at: now,
            },
        );
    }

    /// Removes a consumer, and returns the offsets that it has leased.
    fn remove(&mut self, from: Requester) -> Vec<u64> {
        let mut held = self
            .consumers
            .remove(&from)
            .map_or(Vec::new(), |it| it.held);
        held.retain(|offset| self.release(from, *offset));
        held
    }

    /// Takes back the messages of a consumer that is gone. Only the first counts as failed, so that a message which
    /// crashes its consumers does not make dead letters of those behind it.
    pub(super) fn leave(&mut self, from: Requester, log: &mut Log) {
        let mut held = self
            .remove(from)
            .into_iter()
            .filter(|it| self.window.contains_key(it));
        self.failed.extend(held.next().map(|offset| (offset, from)));
        log.head.redeliveries += held.count() as u64;
    }

    pub(super) fn expire(&mut self, now: Instant, log: &mut Log) {
        let silent = self
            .consumers
            .iter()
            .filter(|(_, it)| now.since(it.seen_at) >= LEASE);
        for from in silent.map(|(from, _)| *from).collect::<Vec<_>>() {
            self.leave(from, log);
        }
    }

    fn fail(&mut self, from: Requester, offsets: Vec<u64>) {
        for offset in offsets {
            if self.release(from, offset) {
                self.failed.push((offset, from));
            }
        }
    }

    fn release(&mut self, from: Requester, offset: u64) -> bool {
        self.leases.get(&offset) == Some(&from) && self.leases.remove(&offset).is_some()
    }

    /// Stores the counts of failed deliveries, and removes and returns the messages that have reached the limit.
    pub(super) fn requeue(
        &mut self,
        deliveries_max: u32,
        now: Instant,
        log: &mut Log,
        store: &mut Persistence,
    ) -> Vec<StreamRecord> {
        let mut dead = Vec::new();
        for (offset, from) in core::mem::take(&mut self.failed) {
            let Some((record, failed_at)) = self.window.get_mut(&offset) else {
                continue;
            };
            (record.failures, *failed_at) = (record.failures.saturating_add(1), Some((from, now)));
            if record.failures < deliveries_max {
                log.head.redeliveries += 1;
                log.put(record.clone(), store);
            } else {
                log.head.dead_letters += 1;
                log.remove(record.summary());
                dead.extend(self.take(offset));
            }
        }
        dead
    }

    /// Leases messages in turn to the consumers with credit.
    pub(super) fn dispatch(
        &mut self,
        is_ordered: bool,
        id: u64,
        now: Instant,
        replies: &mut Replies,
    ) {
        if now < self.dispatch_at || self.window.is_empty() {
            return;
        }
        for (to, (records, _)) in self.assign(is_ordered, now) {
            let Some(consumer) = self.consumers.get_mut(&to) else {
                continue;
            };
            consumer.credit = None;
            for record in &records {
                consumer.held.push(record.offset);
                self.leases.insert(record.offset, to);
            }
            let page = StreamPage {
                id,
                records,
                ..StreamPage::default()
            };
            replies.push((to, consumer.sequence, StreamBody::Page(page)));
        }
    }

    /// The next messages of each consumer, with their size.
    fn assign(
        &mut self,
        is_ordered: bool,
        now: Instant,
    ) -> BTreeMap<Requester, (Vec<StreamRecord>, u64)> {
        let mut ready: Vec<_> = self
            .consumers
            .iter()
            .filter(|(_, it)| it.credit > Some(0))
            .collect();
        let (mut pages, mut keys) = (BTreeMap::<_, (Vec<_>, u64)>::new(), BTreeSet::new());
        for (offset, (record, failed_at)) in &self.window {
            if ready.is_empty() {
                break;
            }
            if is_ordered && !keys.insert(record.key) || self.leases.contains_key(offset) {
                continue;
            }
            let topic = record.message.topic();
            let matches = |it: &Consumer| it.filter.as_ref().matches(topic);
            let avoided = failed_at
                .filter(|(_, at)| now.since(*at) < RETRY_DELAY)
                .map(|(from, _)| from);
            let turn = ready.partition_point(|(to, _)| Some(**to) <= self.last);
            let mut positions = (turn..ready.len()).chain(0..turn);
            let Some(position) =
                positions.find(|it| Some(*ready[*it].0) != avoided && matches(ready[*it].1))
            else {
                continue;
            };
            let (&to, consumer) = ready[position];
            let (records, bytes) = pages.entry(to).or_default();
            records.push(record.clone());
            *bytes += record.size_bytes();
            self.last = Some(to);
            if Some(records.len()) == consumer.credit || *bytes >= STREAM_PAGE_BYTES_MAX {
                ready.remove(position);
            }
        }
        pages
    }
}
