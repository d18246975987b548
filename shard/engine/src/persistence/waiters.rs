//! Durability watermarks of this and other shards, and what waits for them.

use std::collections::VecDeque;

use wire_message::ShardId;

use super::deferred::DeferredKey;
use crate::key::{ConnectionKey, InboundLinkKey, InternalKey};

/// What must be durable before something leaves: for this shard the sequence of a batch, for
/// others the number of an entry in the ring to them. Each shard once; empty: nothing.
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

    /// Waits for one mark; 0 is none.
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
            *known = mark.max(*known);
        } else if self.first.is_none() {
            self.first = Some((shard, mark));
        } else {
            self.others.push((shard, mark));
        }
    }

    /// Waits for all that `other` waits for too.
    pub(crate) fn join(&mut self, other: &Self) {
        for (shard, mark) in other.marks() {
            self.add(shard, mark);
        }
    }

    /// The same, but for `shard`.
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

    fn marks(&self) -> impl Iterator<Item = (ShardId, u64)> {
        self.first.iter().chain(&self.others).copied()
    }
}

/// What is resumed when a watermark is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DurableWaiter {
    /// A session that has come from another node, or what waited there; by the hash of its client id.
    Arrival(u64),
    /// The packets that wait in the ack queue of a connection.
    Connection(ConnectionKey),
    /// Operations that follow from others.
    Deferred(DeferredKey),
    /// The messages of another node.
    InboundLink(InboundLinkKey),
    /// A publish of the engine itself.
    Item(InternalKey),
    /// Shards that have asked who has a message.
    DedupLookups,
}

/// How far each shard's writes are durable, and who waits for more.
#[derive(Debug)]
pub(crate) struct DurableWaiters {
    shards: Vec<Progress>,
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
        }
    }

    /// There is another node, under this number.
    pub(crate) fn add_node(&mut self, node: ShardId) {
        let shards = self.shards.len().max(node.index() + 1);
        self.shards.resize_with(shards, Progress::default);
    }

    /// The first that is not durable yet.
    pub(super) fn unmet(&self, waits: &Watermarks) -> Option<(ShardId, u64)> {
        let unmet = |(shard, mark): &(ShardId, u64)| self.shards[shard.index()].reached < *mark;
        waits.marks().find(unmet)
    }

    /// Has `waiter` told when `shard` has reached `mark`.
    pub(super) fn register(&mut self, (shard, mark): (ShardId, u64), waiter: DurableWaiter) {
        let queue = &mut self.shards[shard.index()].queue;
        let place = queue.partition_point(|(other, _)| *other <= mark);
        queue.insert(place, (mark, waiter));
    }

    /// Everything of `shard` up to `through` is durable.
    pub(crate) fn reach(&mut self, shard: ShardId, through: u64) {
        let progress = &mut self.shards[shard.index()];
        progress.reached = progress.reached.max(through);
    }

    /// The next one who waited for what `shard` has reached by now.
    pub(crate) fn next_ready(&mut self, shard: ShardId) -> Option<DurableWaiter> {
        let progress = &mut self.shards[shard.index()];
        let ready = progress.queue.front();
        let ready = ready.is_some_and(|(mark, _)| *mark <= progress.reached);
        ready.then(|| progress.queue.pop_front().map(|(_, waiter)| waiter))?
    }

    /// Takes out the publishes that wait for `shard`, in their order.
    pub(crate) fn take_items(&mut self, shard: ShardId) -> Vec<InternalKey> {
        let mut items = Vec::new();
        self.shards[shard.index()].queue.retain(|(_, waiter)| {
            if let DurableWaiter::Item(key) = waiter {
                items.push(*key);
            }
            !matches!(waiter, DurableWaiter::Item(_))
        });
        items
    }

    /// Whether nobody waits.
    pub(super) fn is_empty(&self) -> bool {
        self.shards.iter().all(|shard| shard.queue.is_empty())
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
        let mut awaiting = DurableWaiters::new(2);
        let mut waits = Watermarks::on(HERE, 3);
        waits.add(THERE, 7);
        waits.add(THERE, 5);
        assert_eq!(awaiting.unmet(&waits), Some((HERE, 3)));
        awaiting.reach(HERE, 3);
        assert_eq!(awaiting.unmet(&waits), Some((THERE, 7)));
        awaiting.reach(THERE, 6);
        assert_eq!(awaiting.unmet(&waits), Some((THERE, 7)));
        awaiting.reach(THERE, 9);
        assert_eq!(awaiting.unmet(&waits), None);
        assert_eq!(awaiting.unmet(&Watermarks::NONE), None);
    }

    #[test]
    fn waiters_are_told_in_the_order_of_their_marks_and_once() {
        let mut awaiting = DurableWaiters::new(2);
        for (mark, number) in [(5, 0), (9, 1), (5, 2), (7, 3)] {
            awaiting.register((THERE, mark), waiter(number));
        }
        assert_eq!(awaiting.next_ready(THERE), None);
        awaiting.reach(THERE, 7);
        awaiting.reach(THERE, 6);
        let mut told = Vec::new();
        while let Some(waiter) = awaiting.next_ready(THERE) {
            told.push(waiter);
        }
        assert_eq!(told, [waiter(0), waiter(2), waiter(3)]);
        assert!(!awaiting.is_empty());
        awaiting.reach(THERE, 9);
        assert_eq!(awaiting.next_ready(THERE), Some(waiter(1)));
        assert!(awaiting.is_empty());
    }
}
