//! Scans of streams.

use core::ops::{Bound, ControlFlow};
use std::collections::BTreeMap;

use super::{Reader, continue_if};
use crate::limits::{STREAM_PAGE_BYTES_MAX, STREAM_SCAN_BYTES_MAX, STREAM_SCAN_RECORDS_MAX};
use crate::record::stream::{ENTRY, HEAD, LATEST, key_of};
use crate::{
    Family, Number, Source, StreamChunk, StreamEntry, StreamHead, StreamItem, StreamRead,
    StreamRecord, StreamScan, StreamSummary, UnixMillis,
};

impl<S: Source> Reader<'_, S> {
    /// A stream's head (its state record), updated for the messages appended since it was written. A damaged
    /// head is rebuilt by scanning all messages.
    pub(super) fn stream_head(&mut self, stream: Number) -> Result<StreamHead, S::Error> {
        let key = key_of(stream, HEAD, 0);
        let mut head = StreamHead {
            id: stream.0,
            ..StreamHead::default()
        };
        if let Some(value) = self.source.value(Family::Streams, &key)? {
            match StreamItem::read(&key, &value) {
                Ok((_, StreamItem::Head(stored))) => head = stored,
                _ => self.quarantine(Family::Streams, &key),
            }
        }
        self.walk_stream(stream, head.next, |entry| {
            head.append(entry.summary(), entry.time);
            true
        })?;
        Ok(head)
    }

    pub(super) fn stream(&mut self, read: &StreamRead) -> Result<StreamChunk, S::Error> {
        let mut chunk = StreamChunk {
            next: read.first,
            ..StreamChunk::default()
        };
        let mut end = read.end;
        match &read.scan {
            StreamScan::Index { oldest } => return self.extend_index(read, *oldest),
            StreamScan::Reindex => return self.rebuild_index(read),
            StreamScan::Records {
                since,
                filter,
                count,
            } => {
                if let Some(since) = since {
                    chunk.next = self.offset_at(read, *since)?;
                }
                if let Some(filter) = filter.as_ref().filter(|_| *count > 0) {
                    end = self.search_index(read, (filter.as_ref(), *count), &mut chunk)?;
                }
            }
            StreamScan::Expired { .. } | StreamScan::Superseded => {}
        }
        self.scan_stream(read, end, chunk)
    }

    /// Examines every message from `chunk.next` up to `end`.
    fn scan_stream(
        &mut self,
        read: &StreamRead,
        end: u64,
        mut chunk: StreamChunk,
    ) -> Result<StreamChunk, S::Error> {
        let first = chunk.next;
        chunk.next = end.max(first);
        let mut page_bytes: u64 = chunk.records.iter().map(StreamRecord::size_bytes).sum();
        let (clock, mut scanned, mut scanned_bytes) = (self.clock, 0, 0);
        self.walk_stream(read.stream, first, |entry| {
            let is_wanted = match read.scan {
                StreamScan::Expired {
                    before,
                    bytes,
                    messages,
                } => entry.time < before || scanned_bytes < bytes || scanned < messages,
                StreamScan::Records { count, .. } => {
                    chunk.records.len() < count && page_bytes < STREAM_PAGE_BYTES_MAX
                }
                StreamScan::Superseded => true,
                StreamScan::Index { .. } | StreamScan::Reindex => false,
            };
            let is_at_limit =
                scanned >= STREAM_SCAN_RECORDS_MAX || scanned_bytes >= STREAM_SCAN_BYTES_MAX;
            if !is_wanted || is_at_limit || entry.offset >= end {
                (chunk.next, chunk.next_time) = (chunk.next.min(entry.offset), Some(entry.time));
                return false;
            }
            let summary = entry.summary();
            scanned += 1;
            scanned_bytes += summary.bytes;
            match &read.scan {
                StreamScan::Expired { .. } => chunk.removed.push(summary),
                StreamScan::Records { filter, .. } => {
                    if filter
                        .as_ref()
                        .is_none_or(|it| it.as_ref().matches(entry.body.topic))
                    {
                        page_bytes += summary.bytes;
                        chunk.records.push(entry.record(clock));
                    }
                }
                StreamScan::Superseded => chunk.latest.push(summary),
                StreamScan::Index { .. } | StreamScan::Reindex => {}
            }
            true
        })?;
        self.find_superseded(read, &mut chunk)?;
        Ok(chunk)
    }

    /// Keeps the last message of each key in `latest`, and adds its predecessors to `removed`.
    fn find_superseded(&self, read: &StreamRead, chunk: &mut StreamChunk) -> Result<(), S::Error> {
        let mut by_key = BTreeMap::<u64, StreamSummary>::new();
        for one in chunk.latest.drain(..) {
            chunk.removed.extend(by_key.insert(one.key, one));
        }
        for one in by_key.into_values() {
            let key = key_of(read.stream, LATEST, one.key);
            if let Some(value) = self.source.value(Family::Streams, &key)?
                && let Ok((_, StreamItem::Latest(previous))) = StreamItem::read(&key, &value)
                && previous.offset < read.first
            {
                chunk.removed.push(previous);
            }
            chunk.latest.push(one);
        }
        Ok(())
    }

    /// An offset in the range that separates the messages before `time` from the others.
    fn offset_at(&mut self, read: &StreamRead, time: UnixMillis) -> Result<u64, S::Error> {
        let (mut low, mut high) = (read.first, read.end);
        while low < high {
            let (middle, mut earlier) = (low.midpoint(high), None);
            self.walk_stream(read.stream, middle, |entry| {
                earlier = (entry.time < time).then_some(entry.offset);
                false
            })?;
            match earlier {
                Some(offset) => low = high.min(offset + 1),
                None => high = middle,
            }
        }
        Ok(low)
    }

    /// Visits the intact messages from an offset on, while `visit` returns true.
    pub(super) fn walk_stream(
        &mut self,
        stream: Number,
        first: u64,
        mut visit: impl FnMut(&StreamEntry<'_>) -> bool,
    ) -> Result<(), S::Error> {
        let (source, start) = (self.source, key_of(stream, ENTRY, first));
        let (prefix, from) = (start.split_at(9).0, Bound::Included(start.as_slice()));
        source.walk(Family::Streams, prefix, from, &mut |key, value| {
            if let Ok((_, StreamItem::Entry(entry))) = StreamItem::read(key, value) {
                return continue_if(visit(&entry));
            }
            self.quarantine(Family::Streams, key);
            ControlFlow::Continue(())
        })
    }
}
