//! A consumer as the queue's leader sees it: its prefetch and its acknowledgement timeout.

use core::mem;
use std::time::Duration;

use wire_message::Instant;

use super::filters::FilterKey;

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) filter: FilterKey,
    pub(super) sequence: u64,
    /// `None` once the request with this sequence number has been answered.
    pub(super) credit: Option<usize>,
    /// A superset of its leases, in the order of delivery.
    pub(super) held: Vec<u64>,
    pub(super) seen_at: Instant,
    /// Deliveries that have timed out, and that it still reports.
    expired: Vec<u64>,
    /// The first of `held`, and since when it is the first.
    oldest: Option<(u64, Instant)>,
    answered_at: Instant,
    is_stalled: bool,
}

impl Consumer {
    pub(super) const fn new(filter: FilterKey, now: Instant) -> Self {
        Self {
            filter,
            sequence: 0,
            credit: Some(0),
            held: Vec::new(),
            seen_at: now,
            expired: Vec::new(),
            oldest: None,
            answered_at: now,
            is_stalled: false,
        }
    }

    /// Whether its client has answered no delivery for a whole timeout, nor since.
    pub(super) const fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// How many messages it takes now.
    pub(super) fn room(&self, prefetch: usize) -> usize {
        let limit = if self.is_stalled { 1 } else { prefetch };
        limit
            .saturating_sub(self.held.len())
            .min(self.credit.unwrap_or(0))
    }

    /// Its client has acknowledged or refused a delivery.
    pub(super) fn mark_answered(&mut self, offset: u64, now: Instant) {
        (self.answered_at, self.is_stalled) = (now, false);
        self.oldest.take_if(|(oldest, _)| *oldest == offset);
    }

    /// Replaces `held` by the reported deliveries that have not timed out, and returns the former list.
    pub(super) fn report(&mut self, mut held: Vec<u64>) -> Vec<u64> {
        self.expired.retain(|offset| {
            let position = held.iter().position(|it| it == offset);
            position.map(|it| held.remove(it)).is_some()
        });
        mem::replace(&mut self.held, held)
    }

    /// Takes the deliveries that time out: the oldest, or all if the consumer has stalled.
    ///
    /// Only the oldest is timed, so that a client which works through its prefetch has the whole timeout for each.
    pub(super) fn take_expired(&mut self, timeout: Duration, now: Instant) -> Vec<u64> {
        let first = self.held.first().copied();
        if self.oldest.map(|(offset, _)| offset) != first {
            self.oldest = first.map(|offset| (offset, now));
        }
        let Some((_, since)) = self
            .oldest
            .take_if(|(_, since)| now.since(*since) >= timeout)
        else {
            return Vec::new();
        };
        self.is_stalled = self.answered_at <= since;
        let count = if self.is_stalled { self.held.len() } else { 1 };
        self.expired.extend_from_slice(&self.held[..count]);
        self.held.drain(..count).collect()
    }
}
