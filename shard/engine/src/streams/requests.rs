//! The requests that wait at a stream's leader: for the store, or for new messages.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{StreamChunk, StreamScan, StreamStart};
use wire_message::Instant;

use super::limits::{LEASE, PAGE_RECORDS_MAX};
use super::{Log, Replies, Requester};
use crate::interface::{Fetch, StreamBody, StreamPage};
use crate::persistence::Persistence;

/// At most one request per connected reader and admin query.
#[derive(Debug, Default)]
pub(super) struct Requests {
    all: BTreeMap<Requester, Request>,
    due: BTreeSet<Requester>,
    /// Those that wait for `end` to grow.
    parked: BTreeSet<Requester>,
    /// Those that need the store. They take turns, so a stream has one such read at a time.
    uncached: BTreeSet<Requester>,
    /// The latest read, with its sequence number.
    read: Option<(Requester, u64)>,
    is_reading: bool,
    /// The offset after the last readable message.
    end: u64,
    /// Requests for statistics, with the offset that they wait for.
    reports: BTreeMap<Requester, (u64, Instant)>,
}

#[derive(Debug)]
struct Request {
    sequence: u64,
    fetch: Fetch,
    /// The offset up to which nothing has matched.
    scanned: u64,
    /// It waits until the messages below this offset are readable.
    after: u64,
    is_open: bool,
    is_repeated: bool,
    seen_at: Instant,
}

impl Requests {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The offsets that the connected readers have delivered.
    pub(super) fn positions(&self) -> impl Iterator<Item = u64> {
        self.all.values().filter_map(|it| it.fetch.delivered)
    }

    pub(super) fn fetch(
        &mut self,
        (from, sequence): (Requester, u64),
        fetch: Fetch,
        after: u64,
        now: Instant,
    ) {
        self.due.insert(from);
        if let Some(known) = self
            .all
            .get_mut(&from)
            .filter(|it| it.is_open && it.sequence == sequence)
        {
            (known.is_repeated, known.seen_at, known.fetch.delivered) =
                (true, now, fetch.delivered);
            return;
        }

        let is_open = fetch.count > 0;
        self.all.insert(
            from,
            Request {
                sequence,
                fetch,
                scanned: 0,
                after,
                is_open,
                is_repeated: false,
                seen_at: now,
            },
        );
    }

    /// Queues a request for statistics until the messages below `after` are readable.
    pub(super) fn report(&mut self, from: Requester, after: u64, now: Instant) {
        self.reports.entry(from).or_insert((after, now));
    }

    pub(super) fn take_reports(&mut self, end: u64) -> Vec<Requester> {
        self.reports
            .extract_if(.., |_, (after, _)| *after <= end)
            .map(|(from, _)| from)
            .collect()
    }

    pub(super) fn leave(&mut self, from: Requester) {
        self.all.remove(&from);
        for set in [&mut self.due, &mut self.parked, &mut self.uncached] {
            set.remove(&from);
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.reports
            .retain(|_, (_, since)| now.since(*since) < LEASE);
        let silent = self
            .all
            .iter()
            .filter(|(_, it)| now.since(it.seen_at) >= LEASE);
        for from in silent.map(|(from, _)| *from).collect::<Vec<_>>() {
            self.leave(from);
        }
    }

    pub(super) fn cancel_read(&mut self) {
        self.is_reading = false;
        self.due.extend(self.read.map(|(from, _)| from));
    }

    /// Answers what memory can answer, and starts the next read.
    pub(super) fn serve(
        &mut self,
        log: &Log,
        end: u64,
        store: &mut Persistence,
        replies: &mut Replies,
    ) {
        if core::mem::replace(&mut self.end, end) != end {
            self.due.append(&mut self.parked);
        }
        while let Some(from) = self.due.pop_first() {
            let Some(request) = self.all.get(&from).filter(|it| it.is_open) else {
                continue;
            };
            let Fetch {
                position,
                filter,
                count,
                ..
            } = &request.fetch;
            if request.after > end {
                self.parked.insert(from);
            } else if !matches!(position.start, StreamStart::Time(_))
                && let Some(chunk) = log.cached(
                    request.range(log, end),
                    filter.as_ref(),
                    PAGE_RECORDS_MAX.min(*count),
                )
            {
                self.answer(from, chunk, log, replies);
            } else {
                self.uncached.insert(from);
            }
        }
        while !self.is_reading
            && let Some(from) = self.next_uncached()
        {
            let Some(request) = self.all.get(&from).filter(|it| it.is_open) else {
                continue;
            };
            let Fetch {
                position,
                filter,
                count,
                ..
            } = request.fetch.clone();
            let since = if let StreamStart::Time(time) = position.start {
                Some(time)
            } else {
                None
            };
            let scan = StreamScan::Records {
                since,
                filter,
                count: count.min(PAGE_RECORDS_MAX),
            };
            log.read(request.range(log, end), scan, true, store);
            (self.read, self.is_reading) = (Some((from, request.sequence)), true);
        }
    }

    fn next_uncached(&mut self) -> Option<Requester> {
        let after = self
            .read
            .map_or(Bound::Unbounded, |(last, _)| Bound::Excluded(last));
        let next = *self
            .uncached
            .range((after, Bound::Unbounded))
            .next()
            .or(self.uncached.first())?;
        self.uncached.take(&next)
    }

    /// Takes the result of the read. After a failure, the requester's repetition starts another.
    pub(super) fn handle_chunk(
        &mut self,
        chunk: Option<StreamChunk>,
        log: &Log,
        replies: &mut Replies,
    ) {
        self.is_reading = false;
        if let Some(((from, sequence), chunk)) = self.read.zip(chunk)
            && self
                .all
                .get(&from)
                .is_some_and(|it| it.is_open && it.sequence == sequence)
        {
            self.answer(from, chunk, log, replies);
        }
    }

    /// Replies with a page. An empty one is held back, as in long polling, unless the reader needs its position or gap.
    fn answer(&mut self, from: Requester, chunk: StreamChunk, log: &Log, replies: &mut Replies) {
        let Some(request) = self.all.get_mut(&from) else {
            return;
        };
        let StreamChunk { records, next, .. } = chunk;
        // Retention may have advanced during the read.
        let intact = records
            .first()
            .map_or(next, |it| it.offset)
            .min(log.head.trimmed);
        let skipped = request
            .offset(log)
            .map_or(0, |offset| intact.saturating_sub(offset));
        let position = request.fetch.position;
        let is_progress_due = request.is_repeated && position.start != StreamStart::Offset(next);
        if records.is_empty() && skipped == 0 && position.id == log.head.id && !is_progress_due {
            request.scanned = next;
            if next < self.end {
                self.due.insert(from);
            } else {
                self.parked.insert(from);
            }
            return;
        }
        request.is_open = false;
        let page = StreamPage {
            id: log.head.id,
            records,
            next,
            end: self.end,
            skipped,
        };
        replies.push((from, request.sequence, StreamBody::Page(page)));
        if request.fetch.delivered.is_none() {
            self.leave(from);
        }
    }
}

impl Request {
    /// The next offset, if it has named one. The reader of a deleted stream reads its successor from the beginning.
    fn offset(&self, log: &Log) -> Option<u64> {
        let StreamStart::Offset(offset) = self.fetch.position.start else {
            return None;
        };
        Some(if [0, log.head.id].contains(&self.fetch.position.id) {
            offset.max(self.scanned)
        } else {
            0
        })
    }

    fn range(&self, log: &Log, end: u64) -> (u64, u64) {
        if self.fetch.position.start == StreamStart::Latest {
            return (end, end);
        }
        (
            self.offset(log).unwrap_or(0).max(log.head.first.min(end)),
            end,
        )
    }
}
