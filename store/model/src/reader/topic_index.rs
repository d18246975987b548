//! Searching and building the topic index of a stream.

use core::ops::{Bound, ControlFlow};

use wire_message::FilterRef;

use super::{Reader, continue_if};
use crate::limits::{
    INDEX_LOOKUPS_MAX, INDEX_MESSAGES_MIN, INDEX_REMOVALS_MAX, STREAM_PAGE_BYTES_MAX,
    STREAM_SCAN_BYTES_MAX,
};
use crate::record::stream::{ENTRY, index_key, key_of, segment_of};
use crate::topic_index::{BUCKETS, Term};
use crate::{
    Family, IndexBucket, IndexUpdate, Number, SEGMENT_OFFSETS, Source, StreamChunk, StreamItem,
    StreamRead,
};

/// The length of the prefix that the keys of one bucket share.
const BUCKET_PREFIX_BYTES: usize = 10;

/// What the index knows about the messages below `end`.
struct Candidates {
    /// `None` if they must be scanned.
    offsets: Option<Vec<u64>>,
    end: u64,
}

impl<S: Source> Reader<'_, S> {
    /// Adds the matching messages from `chunk.next` on, as far as the index serves. Returns the offset up to which a
    /// scan must continue from there.
    pub(super) fn search_index(
        &mut self,
        read: &StreamRead,
        (filter, count): (FilterRef<'_>, usize),
        chunk: &mut StreamChunk,
    ) -> Result<u64, S::Error> {
        let terms = Term::of_filter(read.stream, filter);
        if terms.is_empty() {
            return Ok(read.end);
        }
        let (mut lookups, mut bytes) = (0, 0);
        while chunk.next < read.end && lookups < INDEX_LOOKUPS_MAX {
            let found = self.candidates(read.stream, &terms, chunk.next)?;
            let range = chunk.next..found.end.min(read.end);
            let Some(offsets) = found.offsets else {
                return Ok(range.end);
            };
            lookups += terms.len();
            for offset in offsets.into_iter().filter(|it| range.contains(it)) {
                if chunk.records.len() >= count || bytes >= STREAM_PAGE_BYTES_MAX {
                    chunk.next = offset;
                    return Ok(offset);
                }
                lookups += 1;
                let key = key_of(read.stream, ENTRY, offset);
                let Some(value) = self.source.value(Family::Streams, &key)? else {
                    continue;
                };
                let Ok((_, StreamItem::Entry(entry))) = StreamItem::read(&key, &value) else {
                    self.quarantine(Family::Streams, &key);
                    continue;
                };
                bytes += entry.summary().bytes;
                if filter.matches(entry.body.topic) {
                    chunk.records.push(entry.record(self.clock));
                }
            }
            chunk.next = range.end;
        }
        Ok(chunk.next)
    }

    /// Intersects the postings of `terms` in the segment of the offset `from`.
    fn candidates(
        &mut self,
        stream: Number,
        terms: &[Term],
        from: u64,
    ) -> Result<Candidates, S::Error> {
        let segment = from / SEGMENT_OFFSETS;
        let mut found = Candidates {
            offsets: None,
            end: u64::MAX,
        };
        for term in terms {
            let key = index_key(stream, term.bucket(), segment);
            let listed = self.with_bucket(&key, |it| (it.offsets(*term), it.end))?;
            let Some((offsets, end)) = listed.filter(|(_, end)| *end > from) else {
                let next = self.segments(stream, (segment + 1, u64::MAX), 1)?.pop();
                let end = next.map_or(u64::MAX, |it| it.saturating_mul(SEGMENT_OFFSETS));
                return Ok(Candidates { offsets: None, end });
            };
            found.end = found.end.min(end);
            if let Some(mut offsets) = offsets {
                if let Some(known) = &found.offsets {
                    offsets.retain(|it| known.binary_search(it).is_ok());
                }
                // Reading one message costs no more than looking up another term.
                if found.offsets.insert(offsets).len() <= 1 {
                    break;
                }
            }
        }
        Ok(found)
    }

    /// Indexes the next messages of the range, within one segment, and lists the segments below the offset `oldest`.
    pub(super) fn extend_index(
        &mut self,
        read: &StreamRead,
        oldest: u64,
    ) -> Result<StreamChunk, S::Error> {
        let (stream, key) = (read.stream, index_key(read.stream, 0, 0));
        let last = self
            .source
            .last_key(Family::Streams, key.split_at(BUCKET_PREFIX_BYTES).0)?;
        let segment = last.and_then(|key| segment_of(&key)).unwrap_or(0);
        let mut update = self.load_segment(stream, segment.max(read.first / SEGMENT_OFFSETS))?;
        update.end = update.end.max(oldest);
        let (next, _) = self.index_messages(read, &mut update)?;
        update.removed =
            self.segments(stream, (0, oldest / SEGMENT_OFFSETS), INDEX_REMOVALS_MAX)?;
        Ok(chunk_of(update, next))
    }

    /// Rebuilds the first indexed segment that lies within the range, which drops the postings of deleted messages.
    pub(super) fn rebuild_index(&mut self, read: &StreamRead) -> Result<StreamChunk, S::Error> {
        let range = (read.first / SEGMENT_OFFSETS, read.end / SEGMENT_OFFSETS);
        let Some(segment) = self.segments(read.stream, range, 1)?.pop() else {
            return Ok(chunk_of(IndexUpdate::default(), 0));
        };
        let mut update = empty_segment(segment);
        let (_, is_complete) = self.index_messages(read, &mut update)?;
        if !is_complete {
            // Its messages are far larger than its stale postings.
            update.postings.clear();
        } else if update.postings.is_empty() {
            update.removed.push(segment);
        }
        Ok(chunk_of(update, (segment + 1) * SEGMENT_OFFSETS))
    }

    /// Adds the messages from `update.end` on. Returns the offset at which to continue, and whether the segment is
    /// complete.
    fn index_messages(
        &mut self,
        read: &StreamRead,
        update: &mut IndexUpdate,
    ) -> Result<(u64, bool), S::Error> {
        let segment_end = (update.segment + 1) * SEGMENT_OFFSETS;
        let (first, is_new) = (update.end, update.postings.is_empty());
        let (mut next, mut messages, mut bytes) = (read.end, 0, 0);
        self.walk_stream(read.stream, first, |entry| {
            if entry.offset >= segment_end.min(read.end) || bytes >= STREAM_SCAN_BYTES_MAX {
                next = next.min(entry.offset);
                return false;
            }
            update.add(read.stream, entry.offset, entry.body.topic);
            messages += 1;
            bytes += entry.summary().bytes;
            true
        })?;
        update.end = next.min(segment_end);
        let is_sparse = is_new && messages < INDEX_MESSAGES_MIN && bytes < STREAM_PAGE_BYTES_MAX;
        if is_sparse || update.end <= first {
            update.postings.clear();
        }
        update.finish();
        Ok((next, next >= segment_end))
    }

    /// A stored segment, or an empty one if its records are incomplete.
    fn load_segment(&mut self, stream: Number, segment: u64) -> Result<IndexUpdate, S::Error> {
        let mut update = IndexUpdate {
            end: u64::MAX,
            ..empty_segment(segment)
        };
        for bucket in 0..BUCKETS {
            let found = self.with_bucket(&index_key(stream, bucket, segment), |it| {
                update.end = update.end.min(it.end);
                update.postings.extend(it.postings());
            })?;
            if found.is_none() {
                return Ok(empty_segment(segment));
            }
        }
        Ok(update)
    }

    fn with_bucket<T>(
        &mut self,
        key: &[u8],
        visit: impl FnOnce(IndexBucket<'_>) -> T,
    ) -> Result<Option<T>, S::Error> {
        let Some(value) = self.source.value(Family::Streams, key)? else {
            return Ok(None);
        };
        if let Ok((_, StreamItem::Index(bucket))) = StreamItem::read(key, &value) {
            return Ok(Some(visit(bucket)));
        }
        self.quarantine(Family::Streams, key);
        Ok(None)
    }

    /// Up to `count` indexed segments of a range.
    fn segments(
        &self,
        stream: Number,
        (first, end): (u64, u64),
        count: usize,
    ) -> Result<Vec<u64>, S::Error> {
        let (start, mut found) = (index_key(stream, 0, first), Vec::new());
        let (prefix, from) = (
            start.split_at(BUCKET_PREFIX_BYTES).0,
            Bound::Included(start.as_slice()),
        );
        self.source
            .walk(Family::Streams, prefix, from, &mut |key, _| {
                let Some(segment) = segment_of(key).filter(|it| *it < end) else {
                    return ControlFlow::Break(());
                };
                found.push(segment);
                continue_if(found.len() < count)
            })?;
        Ok(found)
    }
}

fn empty_segment(segment: u64) -> IndexUpdate {
    IndexUpdate {
        segment,
        end: segment * SEGMENT_OFFSETS,
        ..IndexUpdate::default()
    }
}

fn chunk_of(index: IndexUpdate, next: u64) -> StreamChunk {
    StreamChunk {
        index: Some(Box::new(index)),
        next,
        ..StreamChunk::default()
    }
}
