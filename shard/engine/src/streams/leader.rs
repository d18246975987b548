//! A stream on the shard that leads it: storing messages, retention and compaction.

use std::sync::Arc;

use store_model::{
    Number, StreamChunk, StreamHead, StreamPosition, StreamRecord, StreamScan, StreamStart,
    UnixMillis,
};
use wire_message::{Instant, Message, MessageRef, Qos, Seed, TopicFilter};

use super::limits::{PAGE_RECORDS_MAX, TRIM_STEP_MIN};
use super::properties::{dead_letter, key_hash};
use super::queue::Queue;
use super::requests::Requests;
use super::{Log, Replies, Requester};
use crate::interface::{StreamBody, StreamStats};
use crate::persistence::Persistence;
use crate::settings::StreamDefinition;

#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) name: Arc<str>,
    /// `None` if it is stored but not declared.
    pub(crate) definition: Option<Arc<StreamDefinition>>,
    /// The filter that it is subscribed to.
    pub(crate) filter: Option<TopicFilter>,
    pub(crate) loaded_at: Instant,
    pub(crate) log: Log,
    requests: Requests,
    queue: Queue,
    replies: Replies,
    /// Maintenance jobs in round-robin order. One runs at a time, and the most recently started is last.
    jobs: [Job; 3],
    maintenance: Maintenance,
    is_trim_due: bool,
    /// Whether the oldest message may have been settled or superseded.
    is_first_stale: bool,
}

/// A read for the stream's own maintenance.
#[derive(Clone, Copy, Debug)]
enum Job {
    Compact,
    /// Load more of a queue.
    Fill,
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
    pub(crate) fn new(name: Arc<str>, log: Log, now: Instant, dispatch_at: Instant) -> Self {
        Self {
            name,
            definition: None,
            filter: None,
            loaded_at: now,
            log,
            requests: Requests::default(),
            queue: Queue::new(dispatch_at),
            replies: Vec::new(),
            jobs: [Job::Compact, Job::Fill, Job::Trim],
            maintenance: Maintenance::Idle,
            is_trim_due: false,
            is_first_stale: true,
        }
    }

    /// Continues without messages, under the number of a new session record.
    pub(crate) fn restart(&mut self, number: Number, store: &mut Persistence) {
        self.log.create(number, store);
        self.queue.clear();
        self.requests.cancel_read();
        self.maintenance = Maintenance::Idle;
    }

    pub(crate) fn append(
        &mut self,
        message: &MessageRef<'_>,
        now: Instant,
        store: &mut Persistence,
    ) {
        let head = &mut self.log.head;
        // Publishers of QoS 0 are never parked for the store.
        if message.qos == Qos::AtMostOnce
            && (store.journal().is_full() || store.journal().has_failed())
        {
            head.dropped += 1;
            return;
        }
        let record = StreamRecord {
            offset: head.next,
            time: store.clock().at(now).max(head.newest),
            key: self
                .definition
                .as_ref()
                .map_or(head.next, |it| key_hash(&it.key, message, Seed(head.id))),
            failures: 0,
            message: Arc::new(message.to_message()),
        };
        let has_readers = self.has_readers();
        self.log.append(record, has_readers, store);
        if has_readers {
            store.journal_mut().request_sync();
        }
    }

    /// Appends a message of the stream `id`. It keeps its offset if that is this stream, and the offset is free.
    pub(crate) fn import(&mut self, id: u64, mut record: StreamRecord, store: &mut Persistence) {
        let head = &self.log.head;
        if id != head.id {
            record.offset = head.next;
            if let Some(definition) = &self.definition {
                record.key = key_hash(
                    &definition.key,
                    &Message::as_ref(&record.message),
                    Seed(head.id),
                );
            }
        }
        (record.offset, record.time) = (record.offset.max(head.next), record.time.max(head.newest));
        self.log.append(record, false, store);
    }

    fn has_readers(&self) -> bool {
        !self.requests.is_empty() || self.queue.consumers() > 0
    }

    /// Takes a request. The caller has performed a purge already.
    pub(crate) fn handle(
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
            StreamBody::Fetch(mut fetch) => {
                let StreamHead { id, next, .. } = self.log.head;
                if fetch.position.id == id
                    && matches!(fetch.position.start, StreamStart::Offset(it) if it > next)
                {
                    // The stream was truncated, as by a restore. The next commit shows that this is no deposed leader.
                    (fetch.position, after) = (StreamPosition::at(id, next), next + 1);
                } else if fetch.position.id != 0 {
                    after = 0;
                }
                self.requests.fetch((from, sequence), fetch, after, now);
            }
            StreamBody::Purge | StreamBody::Stats => self.requests.report(from, after, now),
            StreamBody::Poll(poll) => self.queue.poll((from, sequence), poll, now, &mut self.log),
            StreamBody::Leave => {
                self.requests.leave(from);
                self.queue.leave(from, &mut self.log);
            }
            StreamBody::Page(_) | StreamBody::Report(_) => {}
        }
    }

    pub(crate) fn tick(&mut self, now: Instant, store: &mut Persistence) {
        self.requests.expire(now);
        self.queue.expire(now, &mut self.log);
        self.log.checkpoint(store);
        self.is_trim_due = true;
        if self.maintenance == Maintenance::Failed {
            self.maintenance = Maintenance::Idle;
        }
        if !self.has_readers() {
            self.log.clear_tail();
        }
    }

    /// Counts the failed deliveries. Returns the dead letters, to be stored before [`Self::advance`] deletes them.
    pub(crate) fn take_dead_letters(
        &mut self,
        now: Instant,
        store: &mut Persistence,
    ) -> Vec<Arc<Message>> {
        let queue = self.definition.as_ref().and_then(|it| it.queue.as_ref());
        let dead = self.queue.requeue(
            queue.map_or(u32::MAX, |it| it.deliveries_max),
            now,
            &mut self.log,
            store,
        );
        let topic = queue.and_then(|it| it.dead_letter_topic.as_ref());
        dead.iter()
            .filter_map(|it| Some(dead_letter(it, &self.name, topic?.as_ref(), now)))
            .collect()
    }

    /// Starts maintenance and answers pending requests; consumers only if `has_room`. Call it once the stream's filter is routed.
    pub(crate) fn advance(
        &mut self,
        has_room: bool,
        now: Instant,
        store: &mut Persistence,
    ) -> Replies {
        let (Some(committed), Some(definition)) =
            (self.log.committed(store), self.definition.clone())
        else {
            return Vec::new();
        };
        let head = &self.log.head;
        let end = if definition.is_last_value {
            head.compacted.max(head.first).min(committed)
        } else {
            committed
        };
        if let Some(queue) = definition.queue.as_ref().filter(|_| has_room) {
            while let Some(range) = self.queue.missing(&self.log, end)
                && let Some(chunk) = self.log.cached(range, None, PAGE_RECORDS_MAX)
            {
                self.queue.fill(chunk, &mut self.log);
            }
            self.queue
                .dispatch(queue.is_ordered, self.log.head.id, now, &mut self.replies);
        }
        if self.maintenance == Maintenance::Idle {
            self.is_first_stale |= self.log.flush(Vec::new(), store);
            self.start_job(&definition, (end, committed), store.clock().at(now), store);
        }
        self.requests
            .serve(&self.log, end, store, &mut self.replies);
        for to in self.requests.take_reports(end) {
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
                Job::Fill => self.queue.missing(&self.log, end).map(|range| {
                    (
                        range,
                        StreamScan::Records {
                            since: None,
                            filter: None,
                            count: 4 * PAGE_RECORDS_MAX,
                        },
                    )
                }),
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
    pub(crate) fn handle_chunk(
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
            self.queue.take(removed.offset);
            count += u64::from(self.log.remove(*removed));
            bytes += removed.bytes;
        }
        let head = &mut self.log.head;
        match self.jobs[2] {
            Job::Fill => return self.queue.fill(chunk, &mut self.log),
            Job::Compact => head.compacted = chunk.next,
            Job::Trim => {
                head.first = chunk.next;
                head.oldest = chunk.next_time.unwrap_or(head.newest);
                head.trimmed = chunk
                    .removed
                    .last()
                    .map_or(head.trimmed, |it| it.offset + 1);
                head.dropped += count;
                self.is_trim_due |= count.max(bytes >> 10) >= TRIM_STEP_MIN;
            }
        }
        self.is_first_stale |= self.log.flush(chunk.latest, store);
    }

    fn stats(&self, is_queue: bool) -> StreamStats {
        let (head, unsettled) = (&self.log.head, self.queue.unsettled());
        let slowest = self
            .requests
            .positions()
            .min()
            .unwrap_or(head.next)
            .max(head.first);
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
}
