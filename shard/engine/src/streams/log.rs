//! The stored messages of one stream: appending, committing and deleting them, and a cache of the newest.

use std::collections::{BTreeMap, VecDeque};

use shard_topics::SessionIndex;
use store_model::limits::STREAM_PAGE_BYTES_MAX;
use store_model::{
    Number, Operation, Read, StreamChunk, StreamHead, StreamRead, StreamRecord, StreamScan,
    StreamSummary, StreamUpdate, StreamWrite,
};
use wire_message::{ShardId, TopicFilter};

use super::limits::TAIL_BYTES_MAX;
use crate::metrics::Discard;
use crate::persistence::{DurableWaiter, Persistence, Reader};

#[derive(Debug)]
pub(super) struct Log {
    shard: ShardId,
    index: SessionIndex,
    /// The number of its session record, which a purge replaces.
    pub(super) number: Number,
    /// The stream's metadata: its offsets and counters.
    pub(super) head: StreamHead,
    /// The head as it was last written.
    written: StreamHead,
    /// The offset after the last committed message; `None` until the stream itself is committed.
    committed: Option<u64>,
    /// Batches of the journal, each with the offset after its messages.
    uncommitted: VecDeque<(u64, u64)>,
    /// All messages from `tail_first` on.
    tail: VecDeque<StreamRecord>,
    tail_first: u64,
    tail_bytes: usize,
    /// What the next [`Self::flush`] deletes, by offset.
    removed: BTreeMap<u64, StreamSummary>,
    /// Discards that the shard has not counted yet.
    pub(super) discarded: BTreeMap<Discard, u64>,
}

impl Log {
    /// A log whose head is committed, unless [`Self::create`] follows.
    pub(super) fn new(
        shard: ShardId,
        index: SessionIndex,
        number: Number,
        head: StreamHead,
    ) -> Self {
        Self {
            shard,
            index,
            number,
            head,
            written: head,
            committed: Some(head.next),
            uncommitted: VecDeque::new(),
            tail: VecDeque::new(),
            tail_first: head.next,
            tail_bytes: 0,
            removed: BTreeMap::new(),
            discarded: BTreeMap::new(),
        }
    }

    /// Reports messages that are removed without having been consumed.
    pub(super) fn discard(&mut self, reason: Discard, count: u64) {
        *self.discarded.entry(reason).or_default() += count;
    }

    /// Reports all messages as discarded.
    pub(super) fn discard_all(&mut self, reason: Discard) {
        self.discard(
            reason,
            self.head.messages.saturating_sub(self.removed.len() as u64),
        );
    }

    /// Continues without messages, under a new number.
    pub(super) fn create(&mut self, number: Number, store: &mut Persistence) {
        let next = self.head.next;
        let head = StreamHead {
            first: next,
            trimmed: next,
            messages: 0,
            bytes: 0,
            ..self.head
        };
        let discarded = core::mem::take(&mut self.discarded);
        *self = Self::new(self.shard, self.index, number, head);
        self.discarded = discarded;
        self.committed = None;
        self.commit_head(store);
    }

    /// Writes a head whose next offset has changed without a message.
    pub(super) fn commit_head(&mut self, store: &mut Persistence) {
        self.write_head(Vec::new(), Vec::new(), store);
        self.await_commit(store);
        store.journal_mut().request_sync();
    }

    pub(super) fn append(
        &mut self,
        record: StreamRecord,
        is_cached: bool,
        store: &mut Persistence,
    ) {
        self.head.append(record.summary(), record.time);
        if is_cached {
            self.tail_bytes += record.message.cost_bytes();
            self.tail.push_back(record.clone());
            while self.tail_bytes > TAIL_BYTES_MAX
                && let Some(oldest) = self.tail.pop_front()
            {
                self.tail_bytes -= oldest.message.cost_bytes();
                self.tail_first = oldest.offset + 1;
            }
        } else {
            self.clear_tail();
        }
        self.put(record, store);
        self.await_commit(store);
    }

    pub(super) fn clear_tail(&mut self) {
        (self.tail, self.tail_first, self.tail_bytes) = (VecDeque::new(), self.head.next, 0);
    }

    pub(super) fn put(&self, record: StreamRecord, store: &mut Persistence) {
        store.push(Operation::Stream(self.number, StreamWrite::Put(record)));
    }

    /// Stores a message again with another count of failures.
    pub(super) fn replace(&mut self, record: StreamRecord, store: &mut Persistence) {
        if let Ok(position) = self
            .tail
            .binary_search_by_key(&record.offset, |it| it.offset)
        {
            self.tail[position].failures = record.failures;
        }
        self.put(record, store);
    }

    pub(super) fn await_commit(&mut self, store: &mut Persistence) {
        let batch = store.journal().written().0;
        if self
            .uncommitted
            .pop_back_if(|(last, _)| *last == batch)
            .is_none()
        {
            store.register((self.shard, batch), DurableWaiter::Stream(self.index));
        }
        self.uncommitted.push_back((batch, self.head.next));
    }

    /// The offset after the last committed message.
    pub(super) fn committed(&mut self, store: &Persistence) -> Option<u64> {
        let durable = store.journal().durable_through();
        while let Some((_, next)) = self
            .uncommitted
            .pop_front_if(|(batch, _)| *batch <= durable)
        {
            self.committed = Some(next);
        }
        self.committed
    }

    /// Reads from memory, if the range is there.
    pub(super) fn cached(
        &self,
        (first, end): (u64, u64),
        filter: Option<&TopicFilter>,
        count: usize,
    ) -> Option<StreamChunk> {
        if first < self.tail_first && first < end {
            return None;
        }
        let (mut chunk, mut bytes) = (
            StreamChunk {
                next: end.max(first),
                ..StreamChunk::default()
            },
            0,
        );
        let records = self
            .tail
            .range(self.tail.partition_point(|it| it.offset < first)..);
        for record in records.take_while(|it| it.offset < end) {
            if chunk.records.len() >= count || bytes >= STREAM_PAGE_BYTES_MAX {
                chunk.next = record.offset;
                break;
            }
            if filter.is_none_or(|it| it.as_ref().matches(record.message.topic())) {
                bytes += record.size_bytes();
                chunk.records.push(record.clone());
            }
        }
        Some(chunk)
    }

    /// Reads from the store, for a request or else for the stream's own maintenance.
    pub(super) fn read(
        &self,
        (first, end): (u64, u64),
        scan: StreamScan,
        is_request: bool,
        store: &mut Persistence,
    ) {
        let read = StreamRead {
            stream: self.number,
            first,
            end,
            scan,
        };
        store.reads_mut().push(
            Reader::Stream(self.index, self.number, is_request),
            Read::Stream(Box::new(read)),
        );
    }

    /// Marks a message for deletion. Returns false if it is marked already.
    pub(super) fn remove(&mut self, message: StreamSummary) -> bool {
        if let Ok(position) = self
            .tail
            .binary_search_by_key(&message.offset, |it| it.offset)
        {
            self.tail_bytes -= self
                .tail
                .remove(position)
                .map_or(0, |it| it.message.cost_bytes());
        }
        self.removed.insert(message.offset, message).is_none()
    }

    /// Whether a message is marked for deletion, so that a read may still return it.
    pub(super) fn is_removed(&self, offset: u64) -> bool {
        self.removed.contains_key(&offset)
    }

    pub(super) fn has_removed(&self) -> bool {
        !self.removed.is_empty()
    }

    /// Deletes the marked messages and updates the key index. Returns whether there were any to delete.
    ///
    /// No maintenance read may be outstanding, since it could report them again.
    pub(super) fn flush(&mut self, latest: Vec<StreamSummary>, store: &mut Persistence) -> bool {
        let removed: Vec<_> = core::mem::take(&mut self.removed).into_values().collect();
        let (head, has_removed) = (&mut self.head, !removed.is_empty());
        head.messages = head.messages.saturating_sub(removed.len() as u64);
        head.bytes = head
            .bytes
            .saturating_sub(removed.iter().map(|it| it.bytes).sum());
        if head.messages == 0 || head.first == head.next {
            // This also corrects the counts after damaged records.
            (head.first, head.messages, head.bytes) = (head.next, 0, 0);
        }
        if has_removed || !latest.is_empty() {
            self.write_head(removed, latest, store);
        }
        has_removed
    }

    /// Writes the head if it has changed, which bounds the scan at the next load.
    pub(super) fn checkpoint(&mut self, store: &mut Persistence) {
        if self.head != self.written && !store.journal().is_congested() {
            self.write_head(Vec::new(), Vec::new(), store);
        }
    }

    fn write_head(
        &mut self,
        removed: Vec<StreamSummary>,
        latest: Vec<StreamSummary>,
        store: &mut Persistence,
    ) {
        self.written = self.head;
        let update = StreamUpdate {
            head: self.head,
            removed,
            latest,
        };
        store.push(Operation::Stream(
            self.number,
            StreamWrite::Update(Box::new(update)),
        ));
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        let head = &self.head;
        let commits = self
            .committed
            .into_iter()
            .chain(self.uncommitted.iter().map(|(_, next)| *next));
        assert!(head.first <= head.next, "a log begins before its end");
        assert!(
            commits.chain([head.next]).is_sorted(),
            "messages are committed in order, after they are appended"
        );
        let offsets = self.tail.iter().map(|it| it.offset);
        assert!(
            offsets
                .chain([head.next])
                .is_sorted_by(|one, next| self.tail_first <= *one && one < next),
            "the cache holds the newest messages, in order"
        );
        let bytes = self.tail.iter().map(|it| it.message.cost_bytes());
        assert_eq!(
            self.tail_bytes,
            bytes.sum::<usize>(),
            "the cache's size is that of its messages"
        );
        assert!(self.tail_bytes <= TAIL_BYTES_MAX, "the cache is bounded");
    }
}
