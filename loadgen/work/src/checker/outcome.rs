//! End-of-run queries on the checker.
//!
//! A *stream* is the messages of one publisher, and a *lane* is an independently ordered part of
//! it, such as one QUIC stream. An *entry* of the [`Audience`] is a filter with its subscribers.

use core::ops::Range;

use loadgen_plan::{Audience, EntryId};

use super::{Checker, Tracker};
use crate::{EntryCount, Uncertain};

/// Final delivery counts for one stream at one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) stream: u32,
    /// Unique deliveries.
    pub(crate) messages: u64,
    /// Skipped messages that certainly reached the broker.
    pub(crate) missed: u64,
    /// Sequence number of the first skipped message.
    pub(crate) first_missed: Option<u32>,
    /// Missing messages that may not have reached the broker.
    pub(crate) exempted: u64,
}

impl Checker {
    /// Counts per stream for an ordered subscription; empty for an unordered one.
    pub(crate) fn received<'a>(
        &'a self,
        tracker: Tracker,
        audience: &'a Audience,
        uncertain: &'a Uncertain,
    ) -> impl Iterator<Item = Received> + 'a {
        let streams = audience.entry(tracker.entry).streams.iter();
        let streams = streams.filter(move |_| !tracker.is_unordered);
        let lanes = tracker.lanes;
        (0..).zip(streams).map(move |(rank, stream)| {
            let first = tracker.base + rank * lanes;
            let all = first..first + lanes;
            let missing = (0..).zip(all.clone()).filter_map(|(lane, at)| {
                let numbers = self.missing.gaps(at).flat_map(|(start, end)| start..end);
                let mut sequences = numbers.map(|number| number * lanes + lane);
                sequences.find(|sequence| !uncertain.has(stream, *sequence))
            });
            let (between, tail) = self.count_missing(first, lanes, uncertain.of(stream));
            Received {
                stream,
                first_missed: missing.min(),
                missed: all.clone().map(|at| self.missed(at)).sum::<u64>() - between,
                messages: all.map(|at| self.messages(at)).sum(),
                exempted: between + tail,
            }
        })
    }

    /// Counts the missing messages in `ranges`: those in gaps, and those after the last delivery.
    /// `first` is the stream's first record.
    fn count_missing(
        &self,
        first: u32,
        lanes: u32,
        ranges: impl Iterator<Item = Range<u32>>,
    ) -> (u64, u64) {
        let (mut between, mut tail) = (0, 0);
        for range in ranges {
            for lane in 0..lanes {
                let at = first + lane;
                let number = |sequence: u32| sequence.saturating_sub(lane).div_ceil(lanes);
                let own = number(range.start)..number(range.end);
                between += self.missing.count_within(at, &own);
                let next = self.records[at as usize].next;
                tail += u64::from(own.end.saturating_sub(own.start.max(next)));
            }
        }
        (between, tail)
    }

    /// Counts the requests in `ranges` that have no response in record `at`.
    pub(crate) fn unanswered(&self, at: u32, ranges: impl Iterator<Item = Range<u32>>) -> u64 {
        let (between, tail) = self.count_missing(at, 1, ranges);
        between + tail
    }

    /// Unique deliveries in record `at`.
    pub(crate) fn messages(&self, at: u32) -> u64 {
        let record = &self.records[at as usize];
        u64::from(record.next) - u64::from(record.exempted) - self.missed(at)
    }

    /// Skipped messages in record `at`.
    fn missed(&self, at: u32) -> u64 {
        self.missing.count(at) + u64::from(self.records[at as usize].untracked)
    }

    /// Totals of the entry whose bitmaps start at `base`, omitting empty streams.
    pub(crate) fn counted<'a>(
        &'a self,
        id: EntryId,
        base: u32,
        audience: &'a Audience,
        uncertain: &'a Uncertain,
    ) -> impl Iterator<Item = EntryCount> + 'a {
        let entry = audience.entry(id);
        let bitmaps = (base..)
            .zip(entry.streams.iter())
            .map(|(at, stream)| (stream, &self.bitmaps[at as usize]));
        bitmaps.filter_map(move |(stream, bits)| {
            let received = bits.len();
            // Members of a shared group in other pools may have received them.
            let ranges = uncertain.of(stream).filter(|_| !entry.shared);
            let missing = ranges.flatten().filter(|sequence| !bits.has(*sequence));
            let exempted = missing.count() as u64;
            (received + exempted > 0).then(|| EntryCount {
                entry: id.0,
                stream,
                received,
                exempted,
                duplicates: 0,
                // Needed to detect duplicates across pools.
                words: if entry.shared {
                    bits.words()
                } else {
                    Vec::new()
                },
            })
        })
    }
}
