//! Durability watermarks of this and other shards, and what waits for them.

use std::collections::{BTreeSet, VecDeque};

use cluster_link::link::QueuePosition;
use shard_topics::SessionIndex;
use wire_message::ShardId;

use super::deferred::DeferredKey;
use super::message_range::{CONFIRMED, CONFIRMED_RANGE, MessageRange};
use crate::key::{ConnectionKey, InboundLinkKey, InternalKey};

/// The positions that must be durable before a packet is sent: a batch sequence for this shard, and
/// a ring entry number for others. At most one per shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermarks {
    /// Nearly always the only one.
    first: Option<(ShardId, u64)>,
    others: Vec<(ShardId, u64)>,
}

impl Watermarks {
    pub(crate) const NONE: Self = Self {
        first: None,
        others: Vec::new(),
    };

    /// A single watermark, or none if `mark` is 0.
    pub(crate) fn on(shard: ShardId, mark: u64) -> Self {
        let first = (mark > 0).then_some((shard, mark));
        Self {
            first,
            others: Vec::new(),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// Waits for `mark` of `shard` too.
    pub(crate) fn add(&mut self, shard: ShardId, mark: u64) {
        let mut all = self.first.iter_mut().chain(&mut self.others);
        if let Some((_, known)) = all.find(|(other, _)| *other == shard) {
            *known = if shard == CONFIRMED_RANGE {
                MessageRange(mark).join(MessageRange(*known)).0
            } else {
                mark.max(*known)
            };
        } else if self.first.is_none() {
            self.first = Some((shard, mark));
        } else {
            self.others.push((shard, mark));
        }
    }

    /// Merges in the watermarks of `other`.
    pub(crate) fn join(&mut self, other: &Self) {
        let Some((shard, mark)) = other.first else {
            return;
        };
        self.add(shard, mark);
        for &(shard, mark) in &other.others {
            self.add(shard, mark);
        }
    }

    /// Removes the watermark of `shard`.
    pub(crate) fn without(self, shard: ShardId) -> Self {
        let mut rest = Self::NONE;
        for (other, mark) in self.marks().filter(|(other, _)| *other != shard) {
            rest.add(other, mark);
        }
        rest
    }

    /// The shards that write something.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.marks().map(|(shard, _)| shard)
    }

    pub(crate) fn marks(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.first.iter().chain(&self.others).copied()
    }
}

/// What is resumed when a watermark is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DurableWaiter {
    /// The packets that wait in the ack queue of a connection.
    Connection(ConnectionKey),
    /// A deferred operation.
    Deferred(DeferredKey),
    /// The messages of another node.
    InboundLink(InboundLinkKey),
    /// An internal publish.
    Internal(InternalKey),
    /// The publishes that are parked for the store.
    Parked,
    /// A stream, whose readers get only committed messages.
    Stream(SessionIndex),
}

/// Each shard's durable position and its waiters.
#[derive(Debug)]
pub(crate) struct DurableWaiters {
    shards: Vec<Progress>,
    /// The unconfirmed messages that [`CONFIRMED_RANGE`] has passed. Bounded by what their producer keeps.
    held: BTreeSet<QueuePosition>,
}

#[derive(Debug, Default)]
struct Progress {
    reached: u64,
    /// By ascending mark.
    queue: VecDeque<(u64, DurableWaiter)>,
}

impl DurableWaiters {
    pub(super) fn new(shards: usize) -> Self {
        Self {
            shards: (0..shards).map(|_| Progress::default()).collect(),
            held: BTreeSet::new(),
        }
    }

    /// Adds a slot for another node.
    pub(crate) fn add_node(&mut self, node: ShardId) {
        let shards = self.shards.len().max(node.index() + 1);
        self.shards.resize_with(shards, Progress::default);
    }

    /// The first watermark that is not yet durable.
    pub(super) fn unmet(&self, waits: &Watermarks) -> Option<(ShardId, u64)> {
        let unmet = |(shard, mark): &(ShardId, u64)| self.shards[shard.index()].reached < *mark;
        let first = waits.marks().find(unmet);
        if first.is_some() || self.held.is_empty() {
            return first;
        }
        self.unmet_held(waits)
    }

    fn unmet_held(&self, waits: &Watermarks) -> Option<(ShardId, u64)> {
        let (_, mark) = waits.marks().find(|(shard, _)| *shard == CONFIRMED_RANGE)?;
        let last = self
            .held
            .range(MessageRange(mark).positions())
            .next_back()?;
        Some((CONFIRMED, last.advanced_by(1).0))
    }

    /// Adds the messages that are newly `held`, and forgets those before `confirmed`. Call it before either pseudo shard advances.
    pub(crate) fn update_held(&mut self, held: Vec<QueuePosition>, confirmed: QueuePosition) {
        self.held.extend(held);
        if self.held.first().is_some_and(|it| *it < confirmed) {
            self.held = self.held.split_off(&confirmed);
        }
    }

    /// Registers `waiter` for notification when the watermark is durable.
    pub(super) fn register(&mut self, (shard, mark): (ShardId, u64), waiter: DurableWaiter) {
        let queue = &mut self.shards[shard.index()].queue;
        let position = queue.partition_point(|(other, _)| *other <= mark);
        queue.insert(position, (mark, waiter));
    }

    /// Everything of `shard` up to `through` is durable.
    pub(crate) fn reach(&mut self, shard: ShardId, through: u64) {
        let progress = &mut self.shards[shard.index()];
        progress.reached = progress.reached.max(through);
    }

    /// Pops the next waiter whose watermark on `shard` is durable.
    pub(crate) fn next_ready(&mut self, shard: ShardId) -> Option<DurableWaiter> {
        let progress = &mut self.shards[shard.index()];
        let ready = progress.queue.front();
        let ready = ready.is_some_and(|(mark, _)| *mark <= progress.reached);
        ready.then(|| progress.queue.pop_front().map(|(_, waiter)| waiter))?
    }

    /// Takes out the publishes that wait for `shard`, in their order.
    pub(crate) fn take_internal_publishes(&mut self, shard: ShardId) -> Vec<InternalKey> {
        let mut items = Vec::new();
        self.shards[shard.index()].queue.retain(|(_, waiter)| {
            if let DurableWaiter::Internal(key) = waiter {
                items.push(*key);
            }
            !matches!(waiter, DurableWaiter::Internal(_))
        });
        items
    }

    pub(super) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.queue.is_empty())
    }

    /// Asserts what holds between turns.
    pub(super) fn check_invariants(&self) {
        for Progress { reached, queue } in self.shards.iter().filter(|it| !it.queue.is_empty()) {
            assert!(
                queue.iter().is_sorted_by_key(|(mark, _)| mark),
                "waiters are in the order of their watermarks"
            );
            assert!(
                queue[0].0 > *reached,
                "{:?} waits for what is durable already",
                queue[0].1
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: ShardId = ShardId(0);
    const THERE: ShardId = ShardId(1);

    fn waiter(number: u32) -> DurableWaiter {
        let mut keys = shard_table::Slab::<(), crate::key::OfConnection>::new();
        let mut last = keys.insert(());
        for _ in 0..number {
            last = keys.insert(());
        }
        DurableWaiter::Connection(last)
    }

    #[test]
    fn what_waits_for_two_shards_waits_for_both() {
        let mut waiters = DurableWaiters::new(2);
        let mut waits = Watermarks::on(HERE, 3);
        waits.add(THERE, 7);
        waits.add(THERE, 5);
        assert_eq!(waiters.unmet(&waits), Some((HERE, 3)));
        waiters.reach(HERE, 3);
        assert_eq!(waiters.unmet(&waits), Some((THERE, 7)));
        waiters.reach(THERE, 6);
        assert_eq!(waiters.unmet(&waits), Some((THERE, 7)));
        waiters.reach(THERE, 9);
        assert_eq!(waiters.unmet(&waits), None);
        assert_eq!(waiters.unmet(&Watermarks::NONE), None);
    }

    #[test]
    fn a_range_waits_only_for_the_held_messages_in_it() {
        let mut waiters = DurableWaiters::new(1);
        waiters.add_node(CONFIRMED);
        let unmet = |waiters: &DurableWaiters, positions: &[u64]| {
            let mut waits = Watermarks::NONE;
            for position in positions {
                waits.add(
                    CONFIRMED_RANGE,
                    MessageRange::last_before(QueuePosition(position + 1)).0,
                );
            }
            waiters.unmet(&waits)
        };
        waiters.update_held(vec![QueuePosition(5)], QueuePosition(5));
        waiters.reach(
            CONFIRMED_RANGE,
            MessageRange::all_before(QueuePosition(10_000)).0,
        );
        for free in [&[4][..], &[6], &[6, 9], &[9_999]] {
            assert_eq!(unmet(&waiters, free), None);
        }
        for held in [&[5][..], &[5, 6], &[7, 5], &[5, 9_000, 9_001]] {
            assert_eq!(unmet(&waiters, held), Some((CONFIRMED, 6)));
        }
        assert!(unmet(&waiters, &[10_000]).is_some());
        waiters.update_held(Vec::new(), QueuePosition(6));
        assert_eq!(unmet(&waiters, &[5, 6]), None);
    }

    #[test]
    fn waiters_are_notified_once_in_watermark_order() {
        let mut waiters = DurableWaiters::new(2);
        for (mark, number) in [(5, 0), (9, 1), (5, 2), (7, 3)] {
            waiters.register((THERE, mark), waiter(number));
        }
        assert_eq!(waiters.next_ready(THERE), None);
        waiters.reach(THERE, 7);
        waiters.reach(THERE, 6);
        let mut notified = Vec::new();
        while let Some(waiter) = waiters.next_ready(THERE) {
            notified.push(waiter);
        }
        assert_eq!(notified, [waiter(0), waiter(2), waiter(3)]);
        assert!(!waiters.is_empty());
        waiters.reach(THERE, 9);
        assert_eq!(waiters.next_ready(THERE), Some(waiter(1)));
        assert!(waiters.is_empty());
    }
}
