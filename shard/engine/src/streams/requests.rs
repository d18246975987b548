//! The requests that wait at a stream's leader: for the store, or for new messages.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use store_model::{StreamChunk, StreamHead, StreamRecord, StreamScan, StreamStart};
use wire_message::{Instant, Seed};

use super::lifecycle::EPOCH_UNKNOWN;
use super::limits::{HEARTBEAT, LEASE, PAGE_RECORDS_MAX};
use super::matches::{MatchKey, Matches};
use super::{Log, Replies, Requester};
use crate::interface::{Fetch, StreamBody, StreamPage};
use crate::persistence::Persistence;

/// At most one request per connected reader and admin query.
#[derive(Debug, Default)]
pub(super) struct Requests {
    all: BTreeMap<Requester, Request>,
    due: BTreeSet<Requester>,
    /// Those that wait for `end` to grow. A reader without unread messages is in no set until one matches its filter.
    parked: BTreeSet<Requester>,
    /// Those that need the store. They take turns, so a stream has one such read at a time.
    uncached: BTreeSet<Requester>,
    /// Those whose SUBACK waits for the store to find a time. They go first.
    seeking: BTreeSet<Requester>,
    /// Present while readers are connected.
    matches: Option<Box<Matches>>,
    /// The offsets of the slowest offline readers, and when they were reported.
    offline: BTreeMap<Requester, (u64, Instant)>,
    /// The number of the stream's current epoch.
    epoch: u64,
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
    /// A subscription's place among the filters.
    key: Option<MatchKey>,
    is_reset: bool,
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

    /// The lowest offset that a reader has yet to deliver, connected or not.
    pub(super) fn slowest(&self) -> Option<u64> {
        self.positions()
            .chain(self.offline.values().map(|it| it.0))
            .min()
    }

    /// Notes a new message for the readers of its topic.
    pub(super) fn append(&mut self, record: &StreamRecord) {
        if let Some(matches) = &mut self.matches {
            matches.append(record.offset, record.message.topic(), |it| {
                self.parked.insert(it);
            });
        }
    }

    /// Takes a request whose position has been checked. It waits until the messages below `after` are readable.
    pub(super) fn fetch(
        &mut self,
        (from, sequence): (Requester, u64),
        fetch: Fetch,
        (after, is_reset): (u64, bool),
        head: &StreamHead,
        now: Instant,
    ) {
        if let (0, None, Some(offset)) = (fetch.count, &fetch.filter, fetch.delivered) {
            self.offline.insert(from, (offset, now));
            return;
        }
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
        let key = self.all.get(&from).and_then(|it| it.key).or_else(|| {
            let filter = fetch.delivered.and(fetch.filter.as_ref())?;
            let matches = self
                .matches
                .get_or_insert_with(|| Box::new(Matches::new(Seed(head.id))));
            Some(matches.insert(from, filter.as_ref(), head.next))
        });
        let is_open = fetch.count > 0;
        self.all.insert(
            from,
            Request {
                sequence,
                fetch,
                scanned: 0,
                after,
                key,
                is_reset,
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

    /// The requests for statistics to answer. They wait for the commit, but only briefly for a compaction that lags.
    pub(super) fn take_reports(
        &mut self,
        (end, committed): (u64, u64),
        now: Instant,
    ) -> Vec<Requester> {
        self.reports
            .extract_if(.., |_, (after, since)| {
                *after <= end || *after <= committed && now.since(*since) >= HEARTBEAT
            })
            .map(|(from, _)| from)
            .collect()
    }

    pub(super) fn leave(&mut self, from: Requester) {
        self.offline.remove(&from);
        if let Some(key) = self.all.remove(&from).and_then(|it| it.key)
            && let Some(matches) = &mut self.matches
        {
            matches.remove(key);
        }
        for set in [
            &mut self.due,
            &mut self.parked,
            &mut self.uncached,
            &mut self.seeking,
        ] {
            set.remove(&from);
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if self.all.is_empty() {
            self.matches = None;
        }
        self.offline
            .retain(|_, (_, since)| now.since(*since) < LEASE);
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
        (end, epoch): (u64, u64),
        store: &mut Persistence,
        replies: &mut Replies,
    ) {
        self.epoch = epoch;
        if core::mem::replace(&mut self.end, end) != end {
            self.due.append(&mut self.parked);
        }
        while let Some(from) = self.due.pop_first() {
            let Some(request) = self.all.get_mut(&from).filter(|it| it.is_open) else {
                continue;
            };
            if request.after > end {
                self.parked.insert(from);
                continue;
            }
            let range = request.range(log, end, self.matches.as_deref_mut());
            let Fetch {
                position,
                filter,
                count,
                ..
            } = &request.fetch;
            let is_time = matches!(position.start, StreamStart::Time(_));
            if !is_time
                && let Some(chunk) =
                    log.cached(range, filter.as_ref(), PAGE_RECORDS_MAX.min(*count))
            {
                self.answer(from, chunk, log, replies);
            } else if !request.is_subscribing() {
                self.uncached.insert(from);
            } else if is_time {
                self.seeking.insert(from);
            } else {
                // SUBACK needs only the position, so it does not wait for the reads of others.
                let chunk = StreamChunk {
                    next: range.0,
                    ..StreamChunk::default()
                };
                self.answer(from, chunk, log, replies);
            }
        }
        self.start_read(log, store);
    }

    fn start_read(&mut self, log: &Log, store: &mut Persistence) {
        while !self.is_reading
            && let Some(from) = self.seeking.pop_first().or_else(|| self.next_uncached())
        {
            let Some(request) = self
                .all
                .get_mut(&from)
                .filter(|it| it.is_open && it.after <= self.end)
            else {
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
            let count = if request.is_subscribing() {
                0
            } else {
                count.min(PAGE_RECORDS_MAX)
            };
            let range = request.range(log, self.end, self.matches.as_deref_mut());
            log.read(
                range,
                StreamScan::Records {
                    since,
                    filter,
                    count,
                },
                true,
                store,
            );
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
            .offset()
            .map_or(0, |offset| intact.saturating_sub(offset));
        let position = request.fetch.position;
        let is_progress_due = request.is_repeated && position.start != StreamStart::Offset(next);
        let has_news = !records.is_empty() || skipped > 0 || request.is_reset;
        if !has_news && position.id != 0 && !is_progress_due {
            request.scanned = next;
            let matches = self.matches.as_deref_mut().zip(request.key);
            if next < self.end {
                self.due.insert(from);
            } else if matches.is_none_or(|(matches, key)| matches.unread(key, next).is_some()) {
                self.parked.insert(from);
            }
            return;
        }
        request.is_open = false;
        let is_beyond = next > log.head.next;
        let epoch = if is_beyond { EPOCH_UNKNOWN } else { self.epoch };
        let epoch = request.fetch.delivered.map_or(0, |_| epoch);
        let page = StreamPage {
            id: log.head.id.wrapping_add(epoch),
            records,
            next,
            end: self.end,
            skipped,
            is_reset: request.is_reset,
        };
        replies.push((from, request.sequence, StreamBody::Page(page)));
        if request.fetch.delivered.is_none() {
            self.leave(from);
        }
    }
}

impl Request {
    /// Whether it is the first request of a subscription.
    const fn is_subscribing(&self) -> bool {
        self.fetch.position.id == 0 && self.fetch.delivered.is_some()
    }

    /// The next offset, if it has named one.
    fn offset(&self) -> Option<u64> {
        let StreamStart::Offset(offset) = self.fetch.position.start else {
            return None;
        };
        Some(offset.max(self.scanned))
    }

    /// The offsets to read. It skips those that are known not to match.
    fn range(&mut self, log: &Log, mut end: u64, matches: Option<&mut Matches>) -> (u64, u64) {
        if self.fetch.position.start == StreamStart::Latest {
            return (end, end);
        }
        let oldest = log.head.first.min(end);
        if let Some(((matches, key), offset)) = matches.zip(self.key).zip(self.offset()) {
            let unread = matches.unread(key, offset).unwrap_or(end..end);
            self.scanned = offset.max(unread.start.min(end));
            end = end.min(unread.end.max(oldest));
        }
        (self.offset().unwrap_or(0).max(oldest), end)
    }
}

#[cfg(test)]
mod tests {
    use wire_message::ShardId;

    use super::*;

    #[test]
    fn statistics_wait_for_the_commit_but_not_for_a_long_compaction() {
        let from = Requester {
            channel: None,
            shard: ShardId(0),
            id: 1,
        };
        let (mut requests, later) = (Requests::default(), Instant::ZERO + HEARTBEAT);
        requests.report(from, 100, Instant::ZERO);
        assert!(requests.take_reports((10, 100), Instant::ZERO).is_empty());
        assert!(requests.take_reports((10, 99), later).is_empty());
        assert_eq!(requests.take_reports((10, 100), later), [from]);
    }
}
