//! Forms the batches of one partition. It reads no clock and does no I/O.
//!
//! Kafka refuses a batch as a whole, and librdkafka then goes on with the next. So a partition has one batch in flight,
//! and a refused one is halved before any later record is sent.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;

use super::record::Record;
use crate::Entry;
use crate::contract::Failure;

/// How long a request waits for a partition, and thereby holds up the clients of other partitions.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Records in a batch: librdkafka's `batch.num.messages`.
///
/// Full: the rest goes in the next batch.
const BATCH_RECORDS_MAX: usize = 10_000;

/// Upper bounds for the framing of a request with one batch, of a record and of a header.
const BATCH_OVERHEAD: usize = 512;
const RECORD_OVERHEAD: usize = 40;
const HEADER_OVERHEAD: usize = 10;

/// The flags of [`Item::risks`]. A compacted topic needs a key, and Kafka 4 refuses a time over an hour ahead by default.
const NO_KEY: u8 = 1;
const FAR_AHEAD: u8 = 2;
const FAR_AHEAD_MS: u64 = 3_600_000;

/// The position and the sequence number of an entry, which are the same in each attempt.
pub(super) type ItemId = (u64, u64);

/// The record of an entry.
#[derive(Debug)]
pub(crate) struct Item {
    pub(super) id: ItemId,
    pub(super) record: Record,
    /// Why a topic may refuse it.
    risks: u8,
}

impl Item {
    pub(super) fn new(record: Record, entry: &Entry) -> Self {
        let ahead_ms = record
            .timestamp
            .unsigned_abs()
            .saturating_sub(entry.created_ms);
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        Self {
            id: (entry.position, entry.sequence),
            risks: flag(NO_KEY, record.key.is_none()) | flag(FAR_AHEAD, ahead_ms > FAR_AHEAD_MS),
            record,
        }
    }

    fn bytes(&self) -> usize {
        let record = &self.record;
        let mut bytes = RECORD_OVERHEAD;
        for part in [&record.key, &record.value] {
            bytes += part.as_ref().map_or(0, Vec::len);
        }
        for (name, value) in &record.headers {
            bytes += HEADER_OVERHEAD + name.len() + value.len();
        }
        bytes
    }
}

/// Where the result of a queued record appears.
#[derive(Debug)]
pub(super) struct Ticket {
    /// No request waits for the result beyond this time.
    pub(super) deadline: Instant,
    pub(super) result: OnceLock<Result<(), Failure>>,
}

/// The unconfirmed records of a partition.
#[derive(Debug)]
pub(super) struct Queue {
    /// The batch in flight comes first. The concurrent requests bound it, because a stalled queue takes no more.
    waiting: VecDeque<(Arc<Item>, Arc<Ticket>)>,
    /// The records of the next batch. A refusal halves it, and a success doubles it.
    size: usize,
    /// The risks of the records that the partition has accepted.
    accepted_risks: u8,
    /// Whether the last batch has timed out. No request waits for the next one.
    is_failing: bool,
}

impl Default for Queue {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            size: BATCH_RECORDS_MAX,
            accepted_risks: 0,
            is_failing: false,
        }
    }
}

impl Queue {
    /// Whether its oldest record is overdue.
    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.waiting.front().is_some_and(|it| it.1.deadline <= now)
    }

    /// Adds a record, unless the queue is stalled.
    pub(super) fn push(&mut self, item: &Arc<Item>, now: Instant) -> Option<Arc<Ticket>> {
        if self.is_stalled(now) {
            return None;
        }
        let ticket = Arc::new(Ticket {
            deadline: if self.is_failing { now } else { now + WAIT_MAX },
            result: OnceLock::new(),
        });
        self.waiting
            .push_back((Arc::clone(item), Arc::clone(&ticket)));
        Some(ticket)
    }

    /// The records to send next, which fit into one batch of librdkafka. It is empty only if the queue is.
    ///
    /// Records that are likely to be refused do not share a batch with others.
    pub(super) fn batch(&self, bytes_max: usize) -> Vec<Arc<Item>> {
        let risks = |item: &Item| item.risks & !self.accepted_risks;
        let (mut batch, mut bytes) = (Vec::<Arc<Item>>::new(), BATCH_OVERHEAD);
        for (item, _) in self.waiting.iter().take(self.size) {
            bytes += item.bytes();
            if let Some(first) = batch.first()
                && (bytes > bytes_max || risks(first) != risks(item))
            {
                break;
            }
            batch.push(Arc::clone(item));
        }
        batch
    }

    /// Takes the results of the records that were sent: the batch or the start of it.
    ///
    /// A success after a failure does not count. That record is sent again, so that the latest one comes last.
    pub(super) fn settle(&mut self, results: &[Result<(), Failure>]) {
        let accepted = results.iter().take_while(|it| it.is_ok()).count();
        for (item, ticket) in self.waiting.drain(..accepted) {
            self.accepted_risks |= item.risks;
            _ = ticket.result.set(Ok(()));
        }
        let rest = &results[accepted..];
        self.is_failing = matches!(rest, [Err(Failure::Delayed(_)), ..]);
        match rest {
            [] => self.size = (self.size * 2).min(BATCH_RECORDS_MAX),
            [refusal @ Err(Failure::Rejected(_))] => self.fail(1, refusal),
            [Err(Failure::Rejected(_)), ..] => self.size = rest.len() / 2,
            // Later records must not overtake it.
            [failure, ..] => self.fail(self.waiting.len(), failure),
        }
    }

    fn fail(&mut self, count: usize, failure: &Result<(), Failure>) {
        for (_, ticket) in self.waiting.drain(..count) {
            _ = ticket.result.set(failure.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use core::ops::Range;

    use super::*;

    fn item(number: u64, risks: u8) -> Arc<Item> {
        let record = Record {
            topic: "t".to_owned(),
            key: None,
            value: Some(vec![0; 60]),
            timestamp: 1,
            headers: Vec::new(),
        };
        let id = (number, number);
        Arc::new(Item { id, record, risks })
    }

    fn fill(queue: &mut Queue, numbers: Range<u64>, now: Instant) -> Vec<Arc<Ticket>> {
        numbers
            .map(|it| queue.push(&item(it, 0), now).unwrap())
            .collect()
    }

    /// Sends all to a partition that refuses batches with a bad record. Returns its log and the number of requests.
    fn drain(queue: &mut Queue, is_bad: impl Fn(u64) -> bool) -> (Vec<u64>, usize) {
        let (mut log, mut requests) = (Vec::new(), 0);
        while !queue.waiting.is_empty() {
            let batch: Vec<u64> = queue.batch(1 << 20).iter().map(|it| it.id.0).collect();
            requests += 1;
            let result = if batch.iter().any(|&it| is_bad(it)) {
                Err(Failure::Rejected("invalid".to_owned()))
            } else {
                log.extend_from_slice(&batch);
                Ok(())
            };
            queue.settle(&vec![result; batch.len()]);
        }
        (log, requests)
    }

    #[test]
    fn a_refused_record_is_found_by_halving_and_the_others_keep_their_order() {
        for bad in (0..2000).step_by(111).chain([1999]) {
            let mut queue = Queue::default();
            let tickets = fill(&mut queue, 0..2000, Instant::now());
            let (log, requests) = drain(&mut queue, |it| it == bad);
            assert!(log.into_iter().eq((0..2000).filter(|&it| it != bad)));
            assert!(requests <= 4 * 11, "{requests} requests for {bad}");
            for (number, ticket) in (0..).zip(tickets) {
                assert_eq!(ticket.result.get().unwrap().is_err(), number == bad);
            }
        }
    }

    #[test]
    fn a_run_of_refused_records_takes_about_one_request_each() {
        let mut queue = Queue::default();
        fill(&mut queue, 0..1024, Instant::now());
        assert_eq!(drain(&mut queue, |_| true), (Vec::new(), 1024 + 10));
    }

    #[test]
    fn a_risky_record_is_sent_apart_until_the_partition_has_accepted_one() {
        let mut queue = Queue::default();
        for (is_refused, requests) in [(true, 3), (false, 3), (false, 1)] {
            for (number, risks) in [(0, 0), (1, NO_KEY), (2, 0), (3, 0)] {
                queue.push(&item(number, risks), Instant::now()).unwrap();
            }
            assert_eq!(drain(&mut queue, |it| is_refused && it == 1).1, requests);
        }
    }

    #[test]
    fn a_batch_fits_the_size_limit_unless_it_is_one_record() {
        let mut queue = Queue::default();
        fill(&mut queue, 0..10, Instant::now());
        assert_eq!([1024, 1].map(|it| queue.batch(it).len()), [5, 1]);
    }

    #[test]
    fn a_record_that_overtook_a_refused_batch_is_sent_again_after_it() {
        let mut queue = Queue::default();
        fill(&mut queue, 0..4, Instant::now());
        let refused = Err(Failure::Rejected("invalid".to_owned()));
        queue.settle(&[Ok(()), refused.clone(), refused, Ok(())]);
        assert_eq!(drain(&mut queue, |it| it == 1).0, [2, 3]);
    }

    #[test]
    fn a_stalled_partition_takes_one_record_at_a_time_until_it_confirms_one() {
        let (mut queue, start) = (Queue::default(), Instant::now());
        let (tickets, now) = (fill(&mut queue, 0..2, start), start + WAIT_MAX);
        assert!(queue.push(&item(2, 0), now).is_none());
        let timeout = Err(Failure::Delayed("timed out".to_owned()));
        queue.settle(core::slice::from_ref(&timeout));
        assert!(tickets.iter().all(|it| it.result.get() == Some(&timeout)));
        assert_eq!(queue.push(&item(0, 0), now).unwrap().deadline, now);
        assert!(queue.push(&item(1, 0), now).is_none());
        queue.settle(&[Ok(())]);
        assert_eq!(fill(&mut queue, 1..3, now)[1].deadline, now + WAIT_MAX);
    }
}
