//! A queue on its leader: leasing messages to consumers, and the outcomes of those deliveries.
//!
//! A settled (acknowledged) message is deleted, so no consumer offset is stored. Leases are only in memory: each
//! consumer reports what it holds, which repairs lost replies and informs a new leader.

mod backlog;
mod consumer;
mod consumers;
mod filters;
mod key_order;
mod retries;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use store_model::limits::STREAM_PAGE_BYTES_MAX;
use store_model::{StreamChunk, StreamRecord, StreamScan, StreamSummary};
use wire_message::{Instant, Seed, TopicFilter};

use self::backlog::{Backlog, Load};
use self::consumer::Consumer;
use self::consumers::Consumers;
use self::retries::Retries;
use super::limits::{HEARTBEAT, LOADS_PER_TURN_MAX, PAGE_RECORDS_MAX, RETRIES_MAX};
use super::{Log, Replies, Requester};
use crate::interface::{Poll, StreamBody, StreamPage};
use crate::persistence::Persistence;
use crate::settings::QueueDefinition;

/// A message is in at most one of `leases`, `settled`, `failed`, `retries` and `exhausted`.
#[derive(Debug, Default)]
pub(super) struct Queue {
    backlog: Backlog,
    consumers: Consumers,
    leases: BTreeMap<u64, Requester>,
    /// Settled messages that must be read before they can be deleted.
    settled: BTreeSet<u64>,
    /// Failed deliveries that [`Self::requeue`] has yet to count.
    failed: BTreeMap<u64, Requester>,
    retries: Retries,
    /// Messages at the delivery limit, until the dead-letter queue has committed them.
    exhausted: BTreeSet<u64>,
    transfer: Option<Transfer>,
    /// The reads that [`Self::serve`] has left to the store. They take turns.
    uncached: Vec<Load>,
    reads: usize,
    reading: Option<Load>,
    /// The consumer that got the last message.
    last: Option<Requester>,
    dispatch_at: Instant,
}

/// Messages on their way to the dead-letter queue.
#[derive(Debug)]
struct Transfer {
    id: u64,
    records: Vec<StreamRecord>,
    send_at: Instant,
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
        self.leases.len() as u64
    }

    pub(super) fn is_settling(&self) -> bool {
        !self.settled.is_empty()
    }

    /// Forgets all messages, and keeps the consumers.
    pub(super) fn clear(&mut self) {
        let former = core::mem::replace(self, Self::new(self.dispatch_at));
        (self.consumers, self.backlog) = (former.consumers, former.backlog);
        self.backlog.clear();
    }

    /// Forgets a message that is being deleted.
    pub(super) fn forget(&mut self, message: StreamSummary) {
        self.end_delivery(message.offset);
        self.backlog.remove(message);
    }

    fn end_delivery(&mut self, offset: u64) {
        self.leases.remove(&offset);
        self.settled.remove(&offset);
        self.failed.remove(&offset);
        self.retries.remove(offset);
        self.exhausted.remove(&offset);
    }

    fn delete(&mut self, message: StreamSummary, log: &mut Log) {
        self.forget(message);
        log.remove(message);
    }

    /// Deletes a message, whoever holds it by now. Repeating this is harmless.
    pub(super) fn settle(&mut self, offset: u64, log: &mut Log) {
        if let Some(record) = self.backlog.cached(offset) {
            self.delete(record.summary(), log);
        } else if offset < log.head.next {
            self.end_delivery(offset);
            self.backlog.reserve(offset);
            self.settled.insert(offset);
        }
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
        let filters = &mut self.backlog.filters;
        let known = self.consumers.remove(from, filters);
        let new = || Consumer::new(filters.insert(poll.filter, Seed(log.head.id)), now);
        let mut consumer = known.unwrap_or_else(new);
        for offset in poll.settled {
            consumer.mark_answered(offset, now);
            self.settle(offset, log);
        }
        for offset in poll.failed {
            consumer.mark_answered(offset, now);
            if self.end_lease(from, offset) {
                self.failed.insert(offset, from);
            }
        }
        // A poll that was sent before the last reply arrived does not list that reply's messages.
        if consumer.sequence != sequence || consumer.credit.is_some() {
            let mut former = BTreeSet::from_iter(consumer.report(poll.held));
            for offset in &consumer.held {
                if !former.remove(offset) && (log.head.first..log.head.next).contains(offset) {
                    self.lease(from, *offset);
                }
            }
            for offset in former {
                if self.end_lease(from, offset) {
                    self.backlog.release(offset);
                }
            }
            (consumer.sequence, consumer.seen_at) = (sequence, now);
            consumer.credit = Some(poll.credit.min(PAGE_RECORDS_MAX));
        }
        self.consumers
            .insert(from, consumer, &mut self.backlog.filters);
    }

    fn lease(&mut self, to: Requester, offset: u64) {
        if self.backlog.reserve(offset) {
            self.retries.remove(offset);
            self.leases.insert(offset, to);
        }
    }

    /// Returns whether the consumer had the lease. The message stays reserved.
    fn end_lease(&mut self, from: Requester, offset: u64) -> bool {
        self.leases.get(&offset) == Some(&from) && self.leases.remove(&offset).is_some()
    }

    pub(super) fn leave(&mut self, from: Requester, log: &mut Log) {
        if let Some(consumer) = self.consumers.remove(from, &mut self.backlog.filters) {
            self.take_back(from, consumer.held, log);
        }
    }

    /// Only the first counts as failed, so that a message which crashes or hangs its consumers does not make dead
    /// letters of those behind it.
    fn take_back(&mut self, from: Requester, mut offsets: Vec<u64>, log: &mut Log) {
        offsets.retain(|offset| self.end_lease(from, *offset));
        let mut offsets = offsets.into_iter();
        self.failed
            .extend(offsets.next().map(|offset| (offset, from)));
        for offset in offsets {
            log.head.redeliveries += 1;
            self.backlog.release(offset);
        }
    }

    /// Takes back the deliveries that have timed out, and those of consumers whose shards are silent.
    pub(super) fn expire(&mut self, ack_timeout: Duration, now: Instant, log: &mut Log) {
        let filters = &mut self.backlog.filters;
        for (from, offsets) in self.consumers.expire(ack_timeout, now, filters) {
            self.take_back(from, offsets, log);
        }
    }

    /// Stores the counts of failed deliveries. Removes and returns the messages for the dead-letter topic.
    pub(super) fn requeue(
        &mut self,
        settings: &QueueDefinition,
        now: Instant,
        log: &mut Log,
        store: &mut Persistence,
    ) -> Vec<StreamRecord> {
        let mut counted = Vec::new();
        self.failed.retain(|offset, from| {
            let record = self.backlog.count_failure(*offset);
            let is_pending = record.is_none();
            counted.extend(record.map(|it| (it, *from)));
            is_pending
        });
        let mut dead = Vec::new();
        for (record, from) in counted {
            let is_exhausted = record.failures >= settings.deliveries_max;
            if is_exhausted && settings.dead_letter_topic.is_some() {
                log.head.dead_letters += 1;
                self.delete(record.summary(), log);
                dead.push(record);
                continue;
            }
            if is_exhausted {
                self.exhausted.insert(record.offset);
            } else {
                log.head.redeliveries += 1;
                let scratch = &mut Vec::new();
                let keys = self
                    .backlog
                    .filters
                    .matching(record.message.topic(), scratch);
                let other = self.consumers.first_responsive(keys, from);
                self.retries.insert(&record, (from, other), settings, now);
            }
            log.replace(record, store);
        }
        dead
    }

    /// The exhausted messages to send to the dead-letter queue now, with the request's ID. It is repeated until
    /// [`Self::confirm_transfer`].
    pub(super) fn poll_transfer(
        &mut self,
        new_id: impl FnOnce() -> u64,
        now: Instant,
    ) -> Option<(u64, Vec<StreamRecord>)> {
        if self.transfer.is_none() {
            let (mut records, mut bytes) = (Vec::new(), 0);
            for record in self
                .exhausted
                .iter()
                .map_while(|it| self.backlog.cached(*it))
            {
                records.push(record.clone());
                bytes += record.size_bytes();
                if records.len() >= PAGE_RECORDS_MAX || bytes >= STREAM_PAGE_BYTES_MAX {
                    break;
                }
            }
            self.transfer = (!records.is_empty()).then(|| Transfer {
                id: new_id(),
                records,
                send_at: now,
            });
        }
        let transfer = self.transfer.as_mut().filter(|it| it.send_at <= now)?;
        transfer.send_at = now + HEARTBEAT;
        Some((transfer.id, transfer.records.clone()))
    }

    /// Deletes the messages that the dead-letter queue has committed.
    pub(super) fn confirm_transfer(&mut self, id: u64, log: &mut Log) {
        let Some(transfer) = self.transfer.take_if(|it| it.id == id) else {
            return;
        };
        for record in transfer.records {
            log.head.dead_letters += 1;
            if self.exhausted.contains(&record.offset) {
                self.delete(record.summary(), log);
            }
        }
    }

    /// Leases the messages below `end` that memory holds, and plans the reads for more.
    pub(super) fn serve(
        &mut self,
        settings: &QueueDefinition,
        end: u64,
        now: Instant,
        log: &mut Log,
        replies: &mut Replies,
    ) {
        self.backlog.set_ordered(settings.is_ordered);
        let is_responsive =
            |id: Requester| self.consumers.find(id).is_some_and(|it| !it.is_stalled());
        while let Some(offset) = self.retries.next_due(now, is_responsive) {
            self.backlog.release(offset);
        }
        let prefetch = if now < self.dispatch_at {
            0
        } else {
            settings.prefetch.into()
        };
        self.consumers
            .set_prefetch(prefetch, &mut self.backlog.filters);
        for turn in 0.. {
            self.dispatch(log.head.id, replies);
            self.uncached = self.loads(end);
            let cached = self.uncached.iter().find_map(|load| {
                let chunk = log.cached(stored_range(load, log), None, PAGE_RECORDS_MAX)?;
                Some((load.range.start, chunk))
            });
            match cached.filter(|_| turn < LOADS_PER_TURN_MAX) {
                Some((first, chunk)) => self.fill(first, None, chunk, log),
                None => break,
            }
        }
    }

    /// The reads that outcomes and consumers with room wait for.
    fn loads(&self, end: u64) -> Vec<Load> {
        let backlog = &self.backlog;
        let is_uncached = |offset: &u64| backlog.cached(*offset).is_none();
        let exhausted = self.exhausted.iter().copied().take(PAGE_RECORDS_MAX);
        let outcomes = [
            backlog.load_of(self.settled.iter().copied(), end),
            backlog.load_of(self.failed.keys().copied().filter(is_uncached), end),
            backlog
                .load_of(exhausted, end)
                .filter(|it| is_uncached(&it.range.start)),
        ];
        let mut loads: Vec<_> = outcomes.into_iter().flatten().collect();
        if backlog.filters.is_any_waiting() {
            loads.extend(backlog.reloads(end).into_iter().flatten());
        }
        if self.retries.len() + self.exhausted.len() < RETRIES_MAX {
            loads.extend(backlog.scans(end));
        }
        loads
    }

    /// Chooses the next read of the store. `own` is the queue's filter, which every message matches.
    pub(super) fn start_read(
        &mut self,
        own: &TopicFilter,
        log: &Log,
    ) -> Option<((u64, u64), StreamScan)> {
        let mut loads = core::mem::take(&mut self.uncached);
        let mut load = loads.swap_remove(self.reads.checked_rem(loads.len())?);
        self.reads += 1;
        if let Some(filter) = &load.filter {
            self.backlog.filters.end_turn(filter);
        }
        load.filter.take_if(|it| it == own);
        let scan = StreamScan::Records {
            since: None,
            filter: load.filter.clone(),
            count: load.count,
        };
        Some((stored_range(self.reading.insert(load), log), scan))
    }

    /// Takes the result of [`Self::start_read`].
    pub(super) fn finish_read(&mut self, chunk: StreamChunk, log: &mut Log) {
        if let Some(load) = self.reading.take() {
            self.fill(load.range.start, load.filter.as_ref(), chunk, log);
        }
    }

    fn fill(
        &mut self,
        first: u64,
        filter: Option<&TopicFilter>,
        mut chunk: StreamChunk,
        log: &mut Log,
    ) {
        let range = first..chunk.next.max(first);
        chunk.records.retain(|record| {
            if self.settled.contains(&record.offset) {
                self.delete(record.summary(), log);
            }
            !log.is_removed(record.offset)
        });
        // Forgetting the first message of a key can reveal that the next one is absent too. The next read finds that.
        if filter.is_none() {
            for message in self.backlog.absent(&range, &chunk.records) {
                self.forget(message);
            }
        }
        let leased = self.failed.keys().chain(self.leases.keys()).copied();
        self.backlog
            .make_room(leased, |offset| self.retries.avoided(offset).is_some());
        self.backlog.fill(&range, filter, chunk.records);
    }

    fn dispatch(&mut self, id: u64, replies: &mut Replies) {
        for (to, (records, _)) in self.assign() {
            for record in &records {
                self.lease(to, record.offset);
            }
            let sequence = self.consumers.update(to, &mut self.backlog.filters, |it| {
                it.credit = None;
                it.held.extend(records.iter().map(|record| record.offset));
                it.sequence
            });
            let page = StreamPage {
                id,
                records,
                ..StreamPage::default()
            };
            replies.push((to, sequence, StreamBody::Page(page)));
        }
    }

    /// The next messages of each consumer in round-robin order, with their size.
    fn assign(&mut self) -> BTreeMap<Requester, (Vec<StreamRecord>, u64)> {
        let mut pages = BTreeMap::<_, (Vec<_>, u64)>::new();
        let (mut first, scratch) = (0, &mut Vec::new());
        while self.backlog.filters.is_any_waiting()
            && let Some(record) = self.backlog.next_ready(first)
        {
            first = record.offset + 1;
            let filters = &self.backlog.filters;
            // A message beyond the cursor would overtake some that have not been read.
            let keys = filters.matching(record.message.topic(), scratch);
            let keys = keys.filter(|it| record.offset < filters.cursor(*it));
            let avoided = self.retries.avoided(record.offset);
            let Some(id) = self.consumers.next_candidate(keys, self.last, avoided) else {
                continue;
            };
            let (records, bytes) = pages.entry(id).or_default();
            records.push(record.clone());
            *bytes += record.size_bytes();
            self.last = Some(id);
            if records.len() == self.consumers.room(id) || *bytes >= STREAM_PAGE_BYTES_MAX {
                let filters = &mut self.backlog.filters;
                self.consumers.update(id, filters, |it| it.credit = None);
            }
        }
        pages
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        self.backlog.check_invariants();
        self.consumers.check_invariants(&self.backlog.filters);
        let mut taken = BTreeSet::new();
        let delivered = self.leases.keys().chain(self.failed.keys());
        for offset in delivered.chain(&self.settled).chain(&self.exhausted) {
            assert!(
                taken.insert(*offset) && self.retries.avoided(*offset).is_none(),
                "message {offset} is in two states"
            );
        }
        let reserved = self.backlog.reserved();
        assert!(
            taken.is_subset(reserved),
            "a message has one consumer at a time"
        );
        assert!(
            reserved
                .difference(&taken)
                .all(|it| self.retries.avoided(*it).is_some()),
            "a reserved message will be settled or released"
        );
        for (offset, to) in &self.leases {
            assert!(
                self.consumers
                    .find(*to)
                    .is_some_and(|it| it.held.contains(offset)),
                "a lease ends with its consumer"
            );
        }
    }
}

/// The part of a load's range that can hold messages.
fn stored_range(load: &Load, log: &Log) -> (u64, u64) {
    (load.range.start.max(log.head.first), load.range.end)
}
