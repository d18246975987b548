//! A queue on its leader: the oldest unsettled messages, and their leases to consumers.
//!
//! A settled message is deleted, so the stored messages are the whole shared position. Leases are only in memory: each
//! consumer reports what it holds, which repairs lost replies and informs a new leader.

use std::collections::{BTreeMap, BTreeSet};

use store_model::limits::STREAM_PAGE_BYTES_MAX;
use store_model::{StreamChunk, StreamRecord};
use wire_message::{Instant, TopicFilter};

use super::limits::{LEASE, PAGE_RECORDS_MAX, WINDOW_BYTES_MAX, WINDOW_RECORDS_MAX};
use super::{Log, Replies, Requester};
use crate::interface::{Poll, StreamBody, StreamPage};
use crate::persistence::Persistence;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// All messages below `loaded`, each with the consumer at which it has last failed.
    window: BTreeMap<u64, (StreamRecord, Option<Requester>)>,
    window_bytes: u64,
    loaded: u64,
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

    pub(super) fn fill(&mut self, chunk: StreamChunk) {
        for record in chunk
            .records
            .into_iter()
            .filter(|it| it.offset >= self.loaded)
        {
            self.window_bytes += record.size_bytes();
            self.window.insert(record.offset, (record, None));
        }
        self.loaded = self.loaded.max(chunk.next);
    }

    /// Takes out a message that is being deleted.
    pub(super) fn take(&mut self, offset: u64) -> Option<StreamRecord> {
        let (record, _) = self.window.remove(&offset)?;
        self.window_bytes -= record.size_bytes();
        Some(record)
    }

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
            if let Some(record) = self.take(offset) {
                log.remove(record.summary());
            }
        }
        self.fail(from, poll.failed);
        if self
            .consumers
            .get(&from)
            .is_some_and(|it| it.sequence == sequence && it.credit.is_none())
        {
            // It has crossed the reply, whose messages it does not list.
            return;
        }
        self.leave(from);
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

    /// Removes a consumer. What it still holds was never sent to its client.
    pub(super) fn leave(&mut self, from: Requester) {
        for offset in self
            .consumers
            .remove(&from)
            .into_iter()
            .flat_map(|it| it.held)
        {
            self.release(from, offset);
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        let silent = self
            .consumers
            .extract_if(.., |_, it| now.since(it.seen_at) >= LEASE);
        for (from, consumer) in silent.collect::<Vec<_>>() {
            self.fail(from, consumer.held);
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
        log: &mut Log,
        store: &mut Persistence,
    ) -> Vec<StreamRecord> {
        let mut dead = Vec::new();
        for (offset, from) in core::mem::take(&mut self.failed) {
            let Some((record, failed_at)) = self.window.get_mut(&offset) else {
                continue;
            };
            (record.failures, *failed_at) = (record.failures.saturating_add(1), Some(from));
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
        for (to, (records, _)) in self.assign(is_ordered) {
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
    fn assign(&mut self, is_ordered: bool) -> BTreeMap<Requester, (Vec<StreamRecord>, u64)> {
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
            let avoided = failed_at.filter(|at| {
                self.consumers
                    .iter()
                    .any(|(other, it)| other != at && matches(it))
            });
            let turn = ready.partition_point(|(to, _)| Some(**to) <= self.last);
            let mut places = (turn..ready.len()).chain(0..turn);
            let Some(place) =
                places.find(|it| Some(*ready[*it].0) != avoided && matches(ready[*it].1))
            else {
                continue;
            };
            let (&to, consumer) = ready[place];
            let (records, bytes) = pages.entry(to).or_default();
            records.push(record.clone());
            *bytes += record.size_bytes();
            self.last = Some(to);
            if Some(records.len()) == consumer.credit || *bytes >= STREAM_PAGE_BYTES_MAX {
                ready.remove(place);
            }
        }
        pages
    }
}
