//! Messages that wait for a client, or for room in its window.

mod eviction;
mod limits;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

pub use limits::{Overflow, Priorities, QueueLimits};
use wire_message::{Instant, Qos};

use crate::Delivery;
use crate::limits::{OVERSHOOT_BYTES_MAX, UNSTORED_BYTES_MAX};

/// The outcome of [`Queue::push`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// The delivery was dropped and passed to the callback.
    Dropped,
    /// The delivery was queued.
    Queued,
    /// The queue is full under [`Overflow::Refuse`] or [`Overflow::Backpressure`]. The delivery was dropped and passed
    /// to the callback; disconnect a connected client with 0x97.
    Refused,
}

/// Why a delivery left a queue, or did not enter it, without being sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// The message expired.
    Expired,
    /// The queue is full.
    Full,
    /// QoS 0 messages are not queued for a disconnected client.
    Qos0,
}

/// A session's message queue, eight bytes while empty.
///
/// First in, first out within a priority; higher priorities first. Bounded in messages and bytes
/// by [`QueueLimits`], which the caller passes, so that a change of settings applies to all
/// sessions at once. Every delivery that is dropped is given to the caller with its reason.
#[derive(Debug, Default)]
pub struct Queue(Option<Box<Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    /// Deliveries with the default priority.
    ordinary: VecDeque<Delivery>,
    /// The non-empty queues of other priorities, highest first.
    non_default: Vec<PriorityLevel>,
    len: u32,
    bytes: u64,
    /// The part of `len` and of `bytes` that has QoS 0.
    qos0_len: u32,
    qos0_bytes: u64,
}

#[derive(Debug)]
struct PriorityLevel {
    priority: u8,
    deliveries: VecDeque<Delivery>,
}

impl Queue {
    /// An empty queue.
    #[must_use]
    pub const fn new() -> Self {
        Self(None)
    }

    /// Number of deliveries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |waiting| waiting.len as usize)
    }

    /// Whether the queue is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Bytes of the messages that wait, as [`wire_message::Message::cost_bytes`] counts them; a
    /// message that waits in several queues counts in each.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |waiting| waiting.bytes)
    }

    /// Number and bytes of the deliveries of QoS 1 and 2.
    #[must_use]
    pub fn qos12_totals(&self) -> (u64, u64) {
        self.0.as_ref().map_or((0, 0), |waiting| {
            let len = waiting.len - waiting.qos0_len;
            (len.into(), waiting.bytes - waiting.qos0_bytes)
        })
    }

    /// Adds a delivery. If the client is `online`, QoS 0 is queued regardless of [`QueueLimits::store_qos0`].
    ///
    /// `dropped` receives every delivery that is dropped as a result, possibly the new one.
    pub fn push(
        &mut self,
        delivery: Delivery,
        online: bool,
        limits: &QueueLimits,
        mut dropped: impl FnMut(Delivery, DropReason),
    ) -> Pushed {
        if delivery.qos() == Qos::AtMostOnce && !online && !limits.store_qos0 {
            dropped(delivery, DropReason::Qos0);
            return Pushed::Dropped;
        }
        let priority = limits.priorities.of(delivery.message().topic());
        let (qos, bytes) = (delivery.qos(), cost(&delivery));
        let (is_stored, needs_ack) = (delivery.record().is_some(), qos != Qos::AtMostOnce);
        let mut messages_max = limits.messages_max;
        let mut bytes_max = limits.bytes_max_of(is_stored);
        let mut is_refused = false;
        match limits.overflow {
            Overflow::Backpressure if needs_ack && !is_stored => {
                bytes_max = limits.bytes_max.min(UNSTORED_BYTES_MAX);
                is_refused = self.qos12_totals().1.saturating_add(bytes) > bytes_max;
            }
            Overflow::RefusePublisher if needs_ack => {
                messages_max = u32::MAX;
                bytes_max = bytes_max.saturating_add(OVERSHOOT_BYTES_MAX);
            }
            Overflow::Backpressure
            | Overflow::DropNewest
            | Overflow::DropOldest
            | Overflow::Refuse
            | Overflow::RefusePublisher => {}
        }
        let evicts = limits.overflow.evicts() && bytes <= bytes_max && messages_max > 0;
        while self.len() >= messages_max as usize || self.bytes().saturating_add(bytes) > bytes_max
        {
            let mut evicted = |victim| dropped(victim, DropReason::Full);
            if is_refused || !evicts || !self.evict((priority, qos), limits, &mut evicted) {
                dropped(delivery, DropReason::Full);
                let is_refused = is_refused || limits.overflow == Overflow::Refuse;
                return if is_refused {
                    Pushed::Refused
                } else {
                    Pushed::Dropped
                };
            }
        }
        self.put_back(delivery, priority, limits);
        Pushed::Queued
    }

    /// The first delivery, even if it has expired.
    #[must_use]
    pub fn peek(&self, limits: &QueueLimits) -> Option<&Delivery> {
        let waiting = self.0.as_ref()?;
        waiting.levels(limits).find_map(VecDeque::front)
    }

    /// Removes the next delivery, passing expired ones to `dropped`.
    ///
    /// # Specification
    ///
    /// \[v5 3.3.2-5\].
    pub fn pop(
        &mut self,
        limits: &QueueLimits,
        now: Instant,
        mut dropped: impl FnMut(Delivery, DropReason),
    ) -> Option<Delivery> {
        self.expire(limits, now, &mut dropped);
        let delivery = self.0.as_mut()?.pop(limits)?;
        self.subtract(&delivery);
        Some(delivery)
    }

    /// Drops expired deliveries at the front, so that [`Queue::peek`] agrees with [`Queue::pop`].
    pub fn expire(
        &mut self,
        limits: &QueueLimits,
        now: Instant,
        mut dropped: impl FnMut(Delivery, DropReason),
    ) {
        let is_expired = |delivery: &Delivery| delivery.message().expiry().is_past(now);
        while self.peek(limits).is_some_and(is_expired) {
            let Some(delivery) = self.0.as_mut().and_then(|waiting| waiting.pop(limits)) else {
                return;
            };
            self.subtract(&delivery);
            dropped(delivery, DropReason::Expired);
        }
    }

    /// Removes all matching deliveries in order, for example to redispatch those of a shared subscription.
    pub fn take_all(
        &mut self,
        limits: &QueueLimits,
        mut matches: impl FnMut(&Delivery) -> bool,
    ) -> Vec<Delivery> {
        let mut taken = Vec::new();
        let Some(waiting) = self.0.as_mut() else {
            return taken;
        };
        for level in waiting.levels_mut(limits) {
            for delivery in core::mem::take(level) {
                if matches(&delivery) {
                    taken.push(delivery);
                } else {
                    level.push_back(delivery);
                }
            }
        }
        waiting
            .non_default
            .retain(|level| !level.deliveries.is_empty());
        for delivery in &taken {
            self.subtract(delivery);
        }
        taken
    }

    /// Calls [`Delivery::leave_group`] for the deliveries of a group.
    pub fn leave_group(&mut self, group: u32, hash: u64, limits: &QueueLimits) {
        let levels = self
            .0
            .iter_mut()
            .flat_map(|waiting| waiting.levels_mut(limits));
        for delivery in levels
            .flatten()
            .filter(|delivery| delivery.group() == Some(group))
        {
            delivery.leave_group(hash);
        }
    }

    /// Appends a previously admitted delivery at its priority, without checking the limits.
    pub fn put_back(&mut self, delivery: Delivery, priority: u8, limits: &QueueLimits) {
        let waiting = self.0.get_or_insert_default();
        waiting.len += 1;
        waiting.bytes += cost(&delivery);
        if delivery.qos() == Qos::AtMostOnce {
            waiting.qos0_len += 1;
            waiting.qos0_bytes += cost(&delivery);
        }
        waiting.level(priority, limits).push_back(delivery);
    }

    /// All deliveries in the order in which they would be sent.
    pub fn iter(&self, limits: &QueueLimits) -> impl Iterator<Item = &Delivery> {
        let waiting = self.0.iter();
        waiting.flat_map(|waiting| waiting.levels(limits).flatten())
    }

    /// Subtracts a removed delivery from the totals.
    fn subtract(&mut self, delivery: &Delivery) {
        let waiting = self.0.as_mut().expect("the queue held this delivery");
        waiting.len -= 1;
        waiting.bytes -= cost(delivery);
        if delivery.qos() == Qos::AtMostOnce {
            waiting.qos0_len -= 1;
            waiting.qos0_bytes -= cost(delivery);
        }
        if waiting.len == 0 {
            self.0 = None;
        }
    }
}

impl Waiting {
    fn level(&mut self, priority: u8, limits: &QueueLimits) -> &mut VecDeque<Delivery> {
        if priority == limits.priorities.ordinary() {
            return &mut self.ordinary;
        }
        let position = self
            .non_default
            .partition_point(|level| level.priority > priority);
        if self
            .non_default
            .get(position)
            .is_none_or(|level| level.priority != priority)
        {
            self.non_default.insert(
                position,
                PriorityLevel {
                    priority,
                    deliveries: VecDeque::new(),
                },
            );
        }
        &mut self.non_default[position].deliveries
    }

    /// Number of leading queues in `non_default` that outrank the default priority.
    fn above(&self, limits: &QueueLimits) -> usize {
        let ordinary = limits.priorities.ordinary();
        self.non_default
            .partition_point(|level| level.priority > ordinary)
    }

    fn levels(&self, limits: &QueueLimits) -> impl Iterator<Item = &VecDeque<Delivery>> {
        let (above, below) = self.non_default.split_at(self.above(limits));
        let above = above.iter().map(|level| &level.deliveries);
        let below = below.iter().map(|level| &level.deliveries);
        above.chain([&self.ordinary]).chain(below)
    }

    fn levels_mut(
        &mut self,
        limits: &QueueLimits,
    ) -> impl DoubleEndedIterator<Item = &mut VecDeque<Delivery>> {
        let above = self.above(limits);
        let (above, below) = self.non_default.split_at_mut(above);
        let above = above.iter_mut().map(|level| &mut level.deliveries);
        let below = below.iter_mut().map(|level| &mut level.deliveries);
        above.chain([&mut self.ordinary]).chain(below)
    }

    fn pop(&mut self, limits: &QueueLimits) -> Option<Delivery> {
        if self.above(limits) > 0 {
            return self.pop_non_default(0);
        }
        match self.ordinary.pop_front() {
            Some(delivery) => Some(delivery),
            None if self.non_default.is_empty() => None,
            None => self.pop_non_default(0),
        }
    }

    fn pop_non_default(&mut self, position: usize) -> Option<Delivery> {
        let level = &mut self.non_default[position].deliveries;
        let delivery = level.pop_front();
        if level.is_empty() {
            self.non_default.remove(position);
        }
        delivery
    }
}

fn cost(delivery: &Delivery) -> u64 {
    delivery.message().cost_bytes() as u64
}
