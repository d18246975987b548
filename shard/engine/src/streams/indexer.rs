//! Schedules the reads that keep a stream's topic index up to date.

use store_model::limits::INDEX_REMOVALS_MAX;
use store_model::{Operation, SEGMENT_OFFSETS, StreamChunk, StreamHead, StreamScan, StreamWrite};

use super::Log;
use super::limits::UNINDEXED_MAX;
use crate::persistence::Persistence;

/// Its cursors begin at 0 after a load, and the first read finds how far the stored index reaches.
#[derive(Debug, Default)]
pub(super) struct Indexer {
    /// The messages below this offset are indexed.
    indexed: u64,
    /// The segments below this one are deleted.
    trimmed: u64,
    /// Where rebuilding continues, and the number of segments that are due for it.
    rebuilt: u64,
    rebuilds_due: u64,
    is_rebuilding: bool,
    /// An incomplete segment is written at most once per tick.
    has_ticked: bool,
}

impl Indexer {
    pub(super) const fn tick(&mut self) {
        self.has_ticked = true;
    }

    /// The next read, if one is due.
    pub(super) fn next_read(
        &mut self,
        head: &StreamHead,
        end: u64,
    ) -> Option<((u64, u64), StreamScan)> {
        let oldest = head.first.min(end);
        let first = self.indexed.clamp(oldest, end);
        // Only a stream with holes has stale postings.
        self.is_rebuilding =
            self.rebuilds_due > 0 && head.messages < head.next.saturating_sub(head.first) / 2;
        if self.is_rebuilding {
            self.rebuilds_due -= 1;
            return Some(((self.rebuilt.max(oldest), first), StreamScan::Reindex));
        }
        let is_due = first / SEGMENT_OFFSETS < end / SEGMENT_OFFSETS
            || self.has_ticked && end - first >= UNINDEXED_MAX;
        let range = if is_due && head.messages >= UNINDEXED_MAX {
            (first, end)
        } else if self.trimmed < oldest / SEGMENT_OFFSETS {
            (oldest, oldest)
        } else {
            return None;
        };
        (self.trimmed, self.has_ticked) = (oldest / SEGMENT_OFFSETS, false);
        Some((range, StreamScan::Index { oldest }))
    }

    /// Writes the result of the read.
    pub(super) fn handle_chunk(
        &mut self,
        chunk: StreamChunk,
        log: &mut Log,
        store: &mut Persistence,
    ) {
        if self.is_rebuilding {
            self.rebuilt = chunk.next;
        } else {
            if chunk.next / SEGMENT_OFFSETS > self.indexed / SEGMENT_OFFSETS {
                // Rebuilding must outpace the growth of the index.
                self.rebuilds_due = 2;
            }
            self.indexed = self.indexed.max(chunk.next);
        }
        if let Some(update) = chunk
            .index
            .filter(|it| !it.postings.is_empty() || !it.removed.is_empty())
        {
            if update.removed.len() >= INDEX_REMOVALS_MAX {
                self.trimmed = 0;
            }
            // With the head, so that no indexed offset is used again if its message is lost to damage.
            log.checkpoint(store);
            store.push(Operation::Stream(log.number, StreamWrite::Index(update)));
        }
    }
}
