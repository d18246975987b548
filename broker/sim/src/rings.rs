//! The rings between shards: bounded, in order, with a delay.

use core::time::Duration;
use std::collections::VecDeque;

use shard_engine::{RingMessage, RingReply};
use store_memory::Rng;
use wire_message::{Instant, ShardId};

use crate::links::LinkId;

/// Driver state that accompanies [`RingMessage::Handover`].
#[derive(Debug)]
pub(crate) struct HandoverState {
    pub(crate) link: LinkId,
    /// Bytes from the client that were read and not consumed.
    pub(crate) rest: Vec<u8>,
}

/// An item on the reply ring.
#[derive(Debug)]
pub(crate) enum Feedback {
    Answer(RingReply),
    /// The writes of all entries up to this position are durable.
    Durable(u64),
}

/// An entry and its handover state, if any.
pub(crate) type Slot = (RingMessage, Option<Box<HandoverState>>);

/// Items with their arrival times.
type InTransit<T> = VecDeque<(Instant, T)>;

/// All rings between `shards` shards.
#[derive(Debug)]
pub(crate) struct Rings {
    shards: usize,
    capacity: usize,
    longest_delay: Duration,
    entries: Vec<InTransit<Slot>>,
    answers: Vec<InTransit<Feedback>>,
    /// Unsent durability watermarks.
    durable: Vec<Option<u64>>,
}

impl Rings {
    /// Empty rings of `capacity` entries each.
    pub(crate) fn new(shards: usize, capacity: usize, longest_delay: Duration) -> Self {
        let pairs = shards * shards;
        Self {
            shards,
            capacity,
            longest_delay,
            entries: (0..pairs).map(|_| VecDeque::new()).collect(),
            answers: (0..pairs).map(|_| VecDeque::new()).collect(),
            durable: vec![None; pairs],
        }
    }

    const fn pair(&self, from: ShardId, to: ShardId) -> usize {
        from.index() * self.shards + to.index()
    }

    /// Free slots in the ring of entries.
    pub(crate) fn room(&self, from: ShardId, to: ShardId) -> usize {
        self.capacity
            .saturating_sub(self.entries[self.pair(from, to)].len())
    }

    /// Pushes an entry and returns the ring's length.
    pub(crate) fn push(
        &mut self,
        from: ShardId,
        to: ShardId,
        slot: Slot,
        now: Instant,
        rng: &mut Rng,
    ) -> usize {
        let (pair, delay) = (self.pair(from, to), self.longest_delay);
        put(&mut self.entries[pair], slot, now + rng.delay(delay))
    }

    /// Pushes a reply and returns the number of replies in the ring.
    pub(crate) fn answer(
        &mut self,
        from: ShardId,
        to: ShardId,
        answer: RingReply,
        now: Instant,
        rng: &mut Rng,
    ) -> usize {
        let (pair, delay) = (self.pair(from, to), self.longest_delay);
        put(
            &mut self.answers[pair],
            Feedback::Answer(answer),
            now + rng.delay(delay),
        );
        let is_answer =
            |(_, feedback): &&(Instant, Feedback)| matches!(feedback, Feedback::Answer(_));
        self.answers[pair].iter().filter(is_answer).count()
    }

    /// Replaces the unsent watermark.
    pub(crate) fn set_watermark(&mut self, from: ShardId, to: ShardId, through: u64) {
        let pair = self.pair(from, to);
        self.durable[pair] = Some(through);
    }

    /// Sends the pending watermark, if any.
    pub(crate) fn send_watermark(
        &mut self,
        from: ShardId,
        to: ShardId,
        now: Instant,
        rng: &mut Rng,
    ) {
        let (pair, delay) = (self.pair(from, to), self.longest_delay);
        if let Some(through) = self.durable[pair].take() {
            let feedback = Feedback::Durable(through);
            put(&mut self.answers[pair], feedback, now + rng.delay(delay));
        }
    }

    /// The next entry that has arrived.
    pub(crate) fn next_entry(&mut self, from: ShardId, to: ShardId, now: Instant) -> Option<Slot> {
        let pair = self.pair(from, to);
        take(&mut self.entries[pair], now)
    }

    /// The next answer that has arrived.
    pub(crate) fn next_answer(
        &mut self,
        from: ShardId,
        to: ShardId,
        now: Instant,
    ) -> Option<Feedback> {
        let pair = self.pair(from, to);
        take(&mut self.answers[pair], now)
    }

    /// Exchanges the last two entries of a ring, if both satisfy `predicate`.
    pub(crate) fn swap_last(
        &mut self,
        from: ShardId,
        to: ShardId,
        predicate: impl Fn(&RingMessage) -> bool,
    ) -> bool {
        let pair = self.pair(from, to);
        let ring = &mut self.entries[pair];
        let Some(before) = ring.len().checked_sub(2) else {
            return false;
        };
        if !predicate(&ring[before].1.0) || !predicate(&ring[before + 1].1.0) {
            return false;
        }
        ring.swap(before, before + 1);
        true
    }

    /// Whether nothing is in transit.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.iter().all(VecDeque::is_empty)
            && self.answers.iter().all(VecDeque::is_empty)
            && self.durable.iter().all(Option::is_none)
    }
}

fn put<T>(ring: &mut InTransit<T>, item: T, arrival: Instant) -> usize {
    let arrival = ring.back().map_or(arrival, |(last, _)| arrival.max(*last));
    ring.push_back((arrival, item));
    ring.len()
}

fn take<T>(ring: &mut InTransit<T>, now: Instant) -> Option<T> {
    if ring.front()?.0 > now {
        return None;
    }
    ring.pop_front().map(|(_, item)| item)
}
