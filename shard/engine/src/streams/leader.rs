//! A stream on the shard that leads it: storing messages, retention and compaction.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use store_model::{Number, StreamChunk, StreamRecord, StreamScan, StreamStart, UnixMillis};
use wire_message::{Expiry, Instant, Message, MessageRef, Qos, Seed, TopicFilter};

use super::full::is_full;
use super::indexer::Indexer;
use super::lifecycle::{Lifecycle, Resume};
use super::limits::{APPENDS_MAX, TRIM_STEP_MIN};
use super::properties::{dead_letter, has_key, key_hash};
use super::queue::Queue;
use super::requests::Requests;
use super::{Log, Replies, Requester};
use crate::catalog::resolve_start;
use crate::interface::{Fetch, StreamBody, StreamCommand, StreamStats};
use crate::metrics::Discard;
use crate::persistence::Persistence;
use crate::rules::tenant_of;
use crate::settings::{StreamDefinition, dead_letter_owner};

#[derive(Debug)]
pub(super) struct Leader {
    pub(super) name: Arc<str>,
    /// The declaration as far as it applies; `None` if the stream is stored but not declared.
    pub(super) definition: Option<Arc<StreamDefinition>>,
    /// The filter that it is subscribed to.
    pub(super) filter: Option<TopicFilter>,
    pub(super) loaded_at: Instant,
    pub(super) log: Log,
    pub(super) lifecycle: Lifecycle,
    indexer: Indexer,
    /// The senders of commands, who wait until the stream is committed. A tick forgets them, since they repeat.
    commands: BTreeSet<Requester>,
    requests: Requests,
    queue: Queue,
    /// The batch of the journal with the last dead letter of an ordered queue.
    dead_letter_batch: u64,
    /// The IDs of the latest requests to append.
    appends: VecDeque<u64>,
    replies: Replies,
    /// Maintenance jobs in round-robin order. One runs at a time, and the most recently started is last.
    jobs: [Job; 4],
    maintenance: Maintenance,
    is_trim_due: bool,
    /// Why the latest scan of retention removes messages.
    trim_reason: Discard,
    /// Whether the oldest message may have been settled or superseded.
    is_first_stale: bool,
}

/// A read for the stream's own maintenance.
#[derive(Clone, Copy, Debug)]
enum Job {
    Compact,
    /// Load more of a queue.
    Fill,
    Index,
    Trim,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Maintenance {
    Idle,
    Reading,
    /// The next tick tries again.
    Failed,
}

impl Leader {
    /// A queue serves no consumer before `dispatch_at`.
    pub(super) fn new(name: Arc<str>, log: Log, now: Instant, dispatch_at: Instant) -> Self {
        Self {
            name,
            definition: None,
            filter: None,
            loaded_at: now,
            log,
            lifecycle: Lifecycle::default(),
            indexer: Indexer::default(),
            commands: BTreeSet::new(),
            requests: Requests::default(),
            queue: Queue::new(dispatch_at),
            dead_letter_batch: 0,
            appends: VecDeque::new(),
            replies: Vec::new(),
            jobs: [Job::Compact, Job::Fill, Job::Index, Job::Trim],
            maintenance: Maintenance::Idle,
            is_trim_due: false,
            trim_reason: Discard::StreamRetention,
            is_first_stale: true,
        }
    }

    /// Continues without messages, under the number of a new session record.
    pub(super) fn restart(&mut self, number: Number, store: &mut Persistence) {
        self.log.discard_all(Discard::Purged);
        self.log.create(number, store);
        self.indexer = Indexer::default();
        self.queue.clear();
        self.requests.cancel_read();
        self.maintenance = Maintenance::Idle;
    }

    pub(super) fn append(
        &mut self,
        message: &MessageRef<'_>,
        now: Instant,
        store: &mut Persistence,
    ) {
        let head = &mut self.log.head;
        // Publishers of QoS 0 are never parked for the store.
        if message.qos == Qos::AtMostOnce
            && (store.journal().is_full()
                || store.journal().has_failed()
                || store.journal().is_exhausted())
        {
            head.dropped += 1;
            return;
        }
        let definition = self.definition.as_deref();
        // Nor are they refused.
        if message.qos == Qos::AtMostOnce
            && definition.is_some_and(|it| {
                is_full(it, (head.messages, head.bytes), store.journal().pressure())
            })
        {
            head.dropped += 1;
            return;
        }
        let record = StreamRecord {
            offset: head.next,
            time: store.clock().at(now).max(head.newest),
            key: self.key_of(message),
            failures: 0,
            message: Arc::new(message.to_message()),
        };
        self.requests.append(&record);
        let has_readers = self.has_readers();
        self.log.append(record, has_readers, store);
        if has_readers {
            store.journal_mut().request_sync();
        }
    }

    /// Appends a message of the stream `id`. It keeps its offset if that is this stream, and the offset is free.
    pub(super) fn import(&mut self, id: u64, mut record: StreamRecord, store: &mut Persistence) {
        let head = &self.log.head;
        if id != head.id {
            record.offset = head.next;
            record.key = self.key_of(&Message::as_ref(&record.message));
        }
        (record.offset, record.time) = (record.offset.max(head.next), record.time.max(head.newest));
        if id == head.id {
            self.lifecycle.import(record.offset, head);
        }
        self.requests.append(&record);
        self.log.append(record, false, store);
    }

    /// Appends dead letters, or replayed ones, and answers after the commit. The sender repeats an ignored request.
    fn append_moved(
        &mut self,
        from: Requester,
        records: Vec<StreamRecord>,
        now: Instant,
        store: &mut Persistence,
    ) {
        if !self.appends.contains(&from.id) {
            if store.journal().is_congested() {
                return;
            }
            self.appends.truncate(APPENDS_MAX - 1);
            self.appends.push_front(from.id);
            for mut record in records {
                let message = MessageRef {
                    expiry: Expiry::NEVER,
                    ..Message::as_ref(&record.message)
                };
                record.message = Arc::new(message.to_message());
                record.time = store.clock().at(now);
                self.import(0, record, store);
            }
            store.journal_mut().request_sync();
        }
        self.requests.report(from, self.log.head.next, now);
    }

    /// The key hash of the next message. One without a key gets its offset.
    fn key_of(&self, message: &MessageRef<'_>) -> u64 {
        let head = &self.log.head;
        let declared = self
            .definition
            .as_ref()
            .map(|it| (&it.key, it.is_last_value));
        let stored = self
            .lifecycle
            .identity()
            .map(|it| (&it.key, it.is_last_value));
        let Some((key, _)) = stored
            .or(declared)
            .filter(|&(key, is_last_value)| !is_last_value || has_key(key, message))
        else {
            return head.next;
        };
        let tenant = tenant_of(message.topic.as_str()).filter(|_| self.lifecycle.has_tenant_keys());
        key_hash(key, message, Seed(head.id))
            ^ tenant.map_or(0, |it| Seed(!head.id).hash(it.as_bytes()))
    }

    fn has_readers(&self) -> bool {
        !self.requests.is_empty() || self.queue.consumers() > 0
    }

    /// Takes a request. The caller has performed a purge or a command already.
    pub(super) fn handle(
        &mut self,
        (from, sequence): (Requester, u64),
        body: StreamBody,
        now: Instant,
        store: &mut Persistence,
    ) {
        let mut after = 0;
        if self.log.committed(store) < Some(self.log.head.next) {
            store.journal_mut().request_sync();
        }
        if !store.journal().is_congested() {
            after = self.log.head.next;
        }
        match body {
            StreamBody::Fetch(fetch) => self.fetch((from, sequence), fetch, after, now),
            StreamBody::Purge | StreamBody::Stats => self.requests.report(from, after, now),
            StreamBody::Poll(poll) => self.queue.poll((from, sequence), poll, now, &mut self.log),
            StreamBody::Append(records) => self.append_moved(from, records, now, store),
            StreamBody::Settle(id, offsets) => {
                if id == self.log.head.id {
                    for offset in offsets {
                        self.queue.settle(offset, &mut self.log);
                    }
                }
                self.requests.report(from, after, now);
            }
            StreamBody::Leave => {
                self.requests.leave(from);
                self.queue.leave(from, &mut self.log);
            }
            StreamBody::Command(command) => {
                // The sender repeats a deletion until it has been performed.
                let is_deleted =
                    self.definition.is_none() && self.lifecycle.is_unused(&self.log.head);
                if command != StreamCommand::Delete || is_deleted {
                    self.commands.insert(from);
                }
            }
            StreamBody::Description(_) | StreamBody::Page(_) | StreamBody::Report(_) => {}
        }
    }

    /// Takes a request for a page, and moves it back if its offsets have been used again.
    fn fetch(&mut self, from: (Requester, u64), mut fetch: Fetch, mut after: u64, now: Instant) {
        let (head, mut reset) = (&self.log.head, None);
        resolve_start(&mut fetch.position, head.next);
        if let (id @ 1.., StreamStart::Offset(offset)) = (fetch.position.id, fetch.position.start) {
            (reset, after) = match self.lifecycle.resume(id, offset, head) {
                Resume::Intact => (None, 0),
                Resume::Reset(first) => (Some(first), 0),
                // The next commit shows that this is no deposed leader.
                Resume::Ahead(first) => (Some(first), head.next + 1),
            };
        }
        if let Some(first) = reset {
            fetch.position.start = StreamStart::Offset(first);
            fetch.delivered = fetch.delivered.and(reset);
        }
        self.requests
            .fetch(from, fetch, (after, reset.is_some()), head, now);
    }

    pub(super) fn tick(&mut self, now: Instant, store: &mut Persistence) {
        self.commands.clear();
        self.indexer.tick();
        self.requests.expire(now);
        let queue = self.definition.as_ref().and_then(|it| it.queue.as_ref());
        let ack_timeout = queue.map_or(Duration::MAX, |it| it.ack_timeout);
        self.queue.expire(ack_timeout, now, &mut self.log);
        self.log.checkpoint(store);
        self.is_trim_due = true;
        if self.maintenance == Maintenance::Failed {
            self.maintenance = Maintenance::Idle;
        }
        if !self.has_readers() {
            self.log.clear_tail();
        }
    }

    /// The exhausted messages to send to the dead-letter queue now, with the request's ID.
    pub(super) fn poll_transfer(
        &mut self,
        new_id: impl FnOnce() -> u64,
        now: Instant,
    ) -> Option<(u64, Vec<StreamRecord>)> {
        self.queue.poll_transfer(new_id, now)
    }

    pub(super) fn confirm_transfer(&mut self, id: u64) {
        self.queue.confirm_transfer(id, &mut self.log);
    }

    /// Counts the failed deliveries. Returns the messages for the dead-letter topic, to be stored before
    /// [`Self::advance`] deletes them.
    pub(super) fn take_dead_letters(
        &mut self,
        now: Instant,
        store: &mut Persistence,
    ) -> Vec<Arc<Message>> {
        let Some(queue) = self.definition.as_ref().and_then(|it| it.queue.as_ref()) else {
            return Vec::new();
        };
        let dead = self.queue.requeue(queue, now, &mut self.log, store);
        let topic = queue.dead_letter_topic.as_ref();
        dead.iter()
            .filter_map(|it| Some(dead_letter(it, &self.name, topic?.as_ref(), now)))
            .collect()
    }

    /// Pauses an ordered queue until the dead letter that was just written is committed. If that write were lost, the message
    /// would be processed after later ones with its key.
    pub(super) fn await_dead_letter(&mut self, store: &mut Persistence) {
        let queue = self.definition.as_ref().and_then(|it| it.queue.as_ref());
        if queue.is_some_and(|it| it.is_ordered) && store.journal().can_write() {
            store.journal_mut().request_sync();
            self.dead_letter_batch = store.journal().written().0;
            self.log.await_commit(store);
        }
    }

    /// Starts maintenance and answers pending requests; consumers only if `has_room`. Call it once the stream's filter is routed.
    pub(super) fn advance(
        &mut self,
        has_room: bool,
        now: Instant,
        store: &mut Persistence,
    ) -> Replies {
        let Some(committed) = self.log.committed(store) else {
            return Vec::new();
        };
        while let Some(to) = self.commands.pop_first() {
            let stored = self.lifecycle.describe(&self.log.head).map(Box::new);
            self.replies.push((to, 0, StreamBody::Description(stored)));
        }
        let Some(definition) = self.definition.clone() else {
            return core::mem::take(&mut self.replies);
        };
        let head = &self.log.head;
        let end = if definition.is_last_value {
            head.compacted.max(head.first).min(committed)
        } else {
            committed
        };
        let can_serve = has_room && self.dead_letter_batch <= store.journal().durable_through();
        if let Some(queue) = definition.queue.as_ref().filter(|_| can_serve) {
            self.queue
                .serve(queue, end, now, &mut self.log, &mut self.replies);
        }
        if self.maintenance == Maintenance::Idle {
            self.is_first_stale |= self.log.flush(Vec::new(), store);
            self.start_job(&definition, (end, committed), store.clock().at(now), store);
        }
        self.requests.serve(
            &self.log,
            (end, self.lifecycle.epoch()),
            store,
            &mut self.replies,
        );
        // The answer to `Settle` must follow the deletion.
        if (self.queue.is_settling() || self.log.has_removed())
            && dead_letter_owner(&self.name).is_some()
        {
            return core::mem::take(&mut self.replies);
        }
        for to in self.requests.take_reports((end, committed), now) {
            let stats = self.stats(definition.queue.is_some());
            self.replies.push((to, 0, StreamBody::Report(stats)));
        }
        core::mem::take(&mut self.replies)
    }

    fn start_job(
        &mut self,
        definition: &StreamDefinition,
        (end, committed): (u64, u64),
        wall: UnixMillis,
        store: &mut Persistence,
    ) {
        for job in self.jobs {
            self.jobs.rotate_left(1);
            let read = match job {
                Job::Compact => {
                    (end < committed).then_some(((end, committed), StreamScan::Superseded))
                }
                Job::Fill => self.queue.start_read(&definition.filter, &self.log),
                Job::Index if store.journal().is_congested() => None,
                Job::Index => self.indexer.next_read(&self.log.head, end),
                Job::Trim => self
                    .excess(definition, end, wall)
                    .map(|scan| ((self.log.head.first, end), scan)),
            };
            if let Some((range, scan)) = read {
                self.maintenance = Maintenance::Reading;
                return self.log.read(range, scan, false, store);
            }
        }
    }

    /// The scan for what exceeds the limits, if one is due. It also finds the oldest remaining message.
    fn excess(
        &mut self,
        definition: &StreamDefinition,
        end: u64,
        wall: UnixMillis,
    ) -> Option<StreamScan> {
        let head = &self.log.head;
        if head.first >= end || !core::mem::take(&mut self.is_trim_due) {
            return None;
        }
        // The messages from `end` on do not count, since they may replace others.
        let later = head.next - end;
        let later_bytes = head.bytes / head.messages.max(1) * later;
        let bytes = head
            .bytes
            .saturating_sub(later_bytes)
            .saturating_sub(definition.bytes_max);
        let messages = head
            .messages
            .saturating_sub(later)
            .saturating_sub(definition.messages_max);
        let (bytes, messages) = if definition.refuses_publishers() {
            (0, 0)
        } else {
            (bytes, messages)
        };
        self.trim_reason = match &definition.queue {
            None => Discard::StreamRetention,
            Some(_) if dead_letter_owner(&self.name).is_some() => Discard::DeadLetterLimit,
            Some(_) if bytes > 0 || messages > 0 => Discard::QueueLimit,
            Some(_) => Discard::QueueRetention,
        };
        let age_ms = u64::try_from(definition.age_max.as_millis()).unwrap_or(u64::MAX);
        let before = UnixMillis(wall.0.saturating_sub(age_ms));
        (core::mem::take(&mut self.is_first_stale)
            || bytes > 0
            || messages > 0
            || head.oldest < before)
            .then_some(StreamScan::Expired {
                before,
                bytes,
                messages,
            })
    }

    /// Takes the result of [`Log::read`]; `None` if it has failed.
    pub(super) fn handle_chunk(
        &mut self,
        chunk: Option<StreamChunk>,
        is_request: bool,
        store: &mut Persistence,
    ) {
        if is_request {
            return self
                .requests
                .handle_chunk(chunk, &self.log, &mut self.replies);
        }
        let Some(chunk) = chunk else {
            self.maintenance = Maintenance::Failed;
            return;
        };
        self.maintenance = Maintenance::Idle;
        let (mut count, mut bytes) = (0, 0);
        for removed in &chunk.removed {
            self.queue.forget(*removed);
            count += u64::from(self.log.remove(*removed));
            bytes += removed.bytes;
        }
        let head = &mut self.log.head;
        match self.jobs[3] {
            Job::Index => return self.indexer.handle_chunk(chunk, &mut self.log, store),
            Job::Fill => return self.queue.finish_read(chunk, &mut self.log),
            Job::Compact => {
                head.compacted = chunk.next;
                self.log.discard(Discard::Superseded, count);
            }
            Job::Trim => {
                head.first = chunk.next;
                head.oldest = chunk.next_time.unwrap_or(head.newest);
                head.trimmed = chunk
                    .removed
                    .last()
                    .map_or(head.trimmed, |it| it.offset + 1);
                head.dropped += count;
                self.log.discard(self.trim_reason, count);
                self.is_trim_due |= count.max(bytes >> 10) >= TRIM_STEP_MIN;
            }
        }
        self.is_first_stale |= self.log.flush(chunk.latest, store);
    }

    fn stats(&self, is_queue: bool) -> StreamStats {
        let (head, unsettled) = (
            &self.log.head,
            self.queue.unsettled().min(self.log.head.messages),
        );
        let slowest = self.requests.slowest().unwrap_or(head.next).max(head.first);
        StreamStats {
            first: head.first,
            next: head.next,
            messages: head.messages,
            bytes: head.bytes,
            oldest: head.oldest,
            readers: (self.requests.positions().count() + self.queue.consumers()) as u64,
            lag: if is_queue {
                head.messages.saturating_sub(unsettled)
            } else {
                head.next.saturating_sub(slowest)
            },
            unsettled,
            redeliveries: head.redeliveries,
            dead_letters: head.dead_letters,
            dropped: head.dropped,
        }
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        self.log.check_invariants();
        self.queue.check_invariants();
    }
}
