//! Establishes that routes include every stored subscription: after a change of leaders, and before a SUBACK.
//!
//! A filter goes from its session's shard to its owner, and from there to its owner on every other node. A shard's status takes the
//! same FIFO paths after it, so each [`Stage`] follows from the previous one of other shards.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::{Epoch, Status};
use shard_replication::{Member, PartitionMap, Stamp};
use shard_topics::Leaderless;
use wire_message::{ShardId, ShardSet};

use super::last_leaders::LastLeaders;
use super::view::{LiveShard, View};
use crate::interface::{Address, RequestId};

/// A shard's progress in one epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    #[default]
    Loading,
    /// It has sent the filters of its sessions to their owners.
    Loaded,
    /// All local shards are loaded, and it has announced the filters that it owns.
    Announced,
    /// All shards of live nodes have announced, and it has stopped sending to the leaders of the previous epoch.
    Paused,
    /// All local shards have paused, so it has dropped the fallback routes. Its part of any route is complete.
    Complete,
    /// All local shards are complete, so it may route messages for stored sessions.
    Routing,
}

impl Stage {
    /// The number in a status. Other nodes know no [`Self::Paused`].
    const fn code(self, is_local: bool) -> u8 {
        if is_local || (self as u8) < Self::Paused as u8 {
            self as u8
        } else {
            self as u8 - 1
        }
    }
}

/// Numbers a shard's status requests, from one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct BarrierNumber(u64);

impl BarrierNumber {
    const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

#[derive(Debug, Default)]
pub(super) struct Readiness {
    epoch: Epoch,
    stage: Stage,
    /// Whether this shard has been routing, and has not paused since.
    is_sending: bool,
    /// The last epoch in which this shard was complete. Its leaders' filters stay in force during a failover.
    complete: Arc<View>,
    /// Leaders that get all messages, because they may have withdrawn the filters of sessions that still exist.
    fallback: ShardSet,
    last_leaders: LastLeaders,
    peers: BTreeMap<Address, Report>,
    /// The number of the last barrier that has begun.
    barrier: BarrierNumber,
    /// The position of the announcements to each remote shard, and the first barrier that covers it.
    positions: BTreeMap<Address, (Option<u64>, BarrierNumber)>,
    /// Subscriptions that wait for the barrier with a number. At most one per connection.
    waiters: VecDeque<(BarrierNumber, ShardId, RequestId)>,
    is_retry_due: bool,
    is_broadcast_due: bool,
}

/// The latest status of another shard.
#[derive(Clone, Copy, Debug)]
struct Report {
    status: Status,
    /// `None` from a local shard.
    stamp: Option<Stamp>,
    /// The last epoch in which that shard was complete.
    completed: Option<Epoch>,
}

impl Readiness {
    /// Without a map, every topic may have stored subscribers.
    pub(super) fn new(own: ShardId) -> Self {
        Self {
            fallback: ShardSet::one(own),
            barrier: BarrierNumber(1),
            ..Self::default()
        }
    }

    pub(super) const fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether messages may go to the leaders of the last epoch in which this shard was routing, even if a later one has begun.
    pub(super) const fn is_sending(&self) -> bool {
        self.is_sending
    }

    /// The view of the current epoch, once its exchange has ended.
    pub(super) fn settled_view(&self) -> Option<Arc<View>> {
        (self.stage == Stage::Routing).then(|| Arc::clone(&self.complete))
    }

    pub(super) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub(super) const fn fallback(&self) -> ShardSet {
        self.fallback
    }

    /// The partitions that had no leader in the last epoch in which this shard was complete.
    pub(super) fn leaderless(&self) -> impl Iterator<Item = Leaderless> + Clone {
        self.last_leaders.iter()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.stage != Stage::Routing || !self.waiters.is_empty()
    }

    pub(super) fn set_epoch(&mut self, epoch: Epoch) {
        if epoch > self.epoch {
            (self.epoch, self.stage) = (epoch, Stage::Loading);
        }
    }

    /// Repeats unanswered requests with the next [`Self::recipients`].
    pub(super) const fn retry(&mut self) {
        self.is_retry_due = true;
    }

    /// This node's fencing token in the last epoch in which this shard was complete.
    pub(super) fn own_stamp(&self) -> Option<Stamp> {
        self.complete.own_stamp()
    }

    /// Checks a new map. A node that has been failed may have missed other nodes' subscriptions.
    pub(super) fn check_map(&mut self, own: ShardId, map: &PartitionMap, member: Member) {
        if !self.complete.stays_live_in(map, member) {
            self.fallback.insert(own);
        }
    }

    /// Checks the token since which this shard has kept the local filters.
    pub(super) fn check_own_stamp(&mut self, own: ShardId, stamp: Stamp) {
        if self.own_stamp().is_none_or(|it| !stamp.covers(it)) {
            self.fallback.insert(own);
        }
    }

    /// Checks the same token of a shard of `node`, before its filters are updated.
    pub(super) fn check_stamp(&mut self, from: Address, node: ShardId, stamp: Stamp) {
        if let Some(report) = self.peers.get_mut(&from)
            && report.stamp.is_some_and(|it| !stamp.covers(it))
        {
            // Its status is void, but not that it was complete in an earlier epoch.
            report.stamp = Some(Stamp::default());
        }
        self.check_leader(node, stamp);
    }

    /// Handles a node that has restarted or is removed, before its filters are.
    pub(super) fn forget(&mut self, peer: Peer, node: ShardId) {
        self.peers.retain(|from, _| from.node != Some(peer));
        self.positions.retain(|to, _| to.node != Some(peer));
        self.check_leader(node, Stamp::default());
    }

    fn check_leader(&mut self, node: ShardId, stamp: Stamp) {
        self.last_leaders.check(node, stamp);
        let expected = self.complete.destination(node);
        if expected.is_some_and(|it| it.last_leader_epoch.is_some() && !stamp.covers(it.stamp)) {
            self.fallback.insert(node);
        }
    }

    fn reported_stamp(&self, from: Address) -> Option<Stamp> {
        self.peers.get(&from)?.stamp
    }

    /// Records a status. The filters that were sent before it must be in force.
    pub(super) fn record(&mut self, from: Address, stamp: Option<Stamp>, mut status: Status) {
        if let Some(before) = self.peers.get(&from)
            && before.status.epoch == status.epoch
        {
            status.request = status.request.max(before.status.request);
        }
        let completed =
            (status.stage >= Stage::Complete.code(from.node.is_none())).then_some(status.epoch);
        let completed = completed.or_else(|| self.peers.get(&from)?.completed);
        self.peers.insert(
            from,
            Report {
                status,
                stamp,
                completed,
            },
        );
    }

    /// This shard's status for another. A request asks for the other's in return.
    pub(super) fn status_for(&self, to: Address, position: u64, is_request: bool) -> Status {
        let known = self
            .peers
            .get(&to)
            .filter(|it| it.status.epoch == self.epoch);
        Status {
            epoch: self.epoch,
            stage: self.stage.code(to.node.is_none()),
            position,
            request: if is_request { self.barrier.0 } else { 0 },
            reply: known.map_or(0, |it| it.status.request),
        }
    }

    /// Enters the stages that have become possible, once this shard has loaded its partitions.
    pub(super) fn advance(&mut self, view: &Arc<View>) {
        debug_assert_eq!(view.epoch, self.epoch, "the view is of the latest map");
        loop {
            let (next, is_local) = match self.stage {
                Stage::Loading => (Stage::Loaded, true),
                Stage::Loaded => (Stage::Announced, true),
                Stage::Announced => (Stage::Paused, false),
                Stage::Paused => (Stage::Complete, true),
                Stage::Complete => (Stage::Routing, true),
                Stage::Routing => return,
            };
            let mut awaited = view
                .shards
                .iter()
                .filter(|it| it.address.node.is_none() == is_local);
            if next != Stage::Loaded && !awaited.all(|it| self.has_reached(*it, self.stage, None)) {
                return;
            }
            (self.stage, self.is_broadcast_due) = (next, true);
            if next >= Stage::Paused {
                self.is_sending = next == Stage::Routing;
            }
            if next == Stage::Complete {
                self.complete(view);
            }
        }
    }

    fn complete(&mut self, view: &Arc<View>) {
        self.last_leaders
            .advance(&self.complete, view, |node| !self.fallback.contains(node));
        (self.complete, self.fallback) = (Arc::clone(view), ShardSet::EMPTY);
        // A leader may have withdrawn filters while this shard was paused.
        for shard in view.shards.iter().filter(|it| it.address.node.is_some()) {
            if self.reported_stamp(shard.address) != Some(shard.stamp) {
                self.check_leader(shard.destination, Stamp::default());
            }
        }
    }

    /// Makes a request of a local shard wait until all live nodes have what this shard has announced.
    pub(super) fn enqueue(&mut self, from: ShardId, id: RequestId) {
        self.waiters.push_back((self.barrier.next(), from, id));
    }

    /// Takes the requests whose barrier has completed.
    pub(super) fn take_passed(&mut self, view: &View) -> Vec<(ShardId, RequestId)> {
        let has_passed = if self.stage == Stage::Routing {
            self.missing(view).next().is_none()
        } else {
            self.has_passed_early(view)
        };
        if !has_passed {
            return Vec::new();
        }
        let count = self
            .waiters
            .partition_point(|(number, ..)| *number <= self.barrier);
        self.waiters
            .drain(..count)
            .map(|(_, from, id)| (from, id))
            .collect()
    }

    /// Whether the barrier has completed while other leaders still load.
    ///
    /// Until this shard is complete, its node serves only partitions that it has led in the previous epoch. Another shard sends to
    /// those if it was complete then. One that may have been failed since confirms nothing before it is complete again.
    fn has_passed_early(&self, view: &View) -> bool {
        let knows_leaders = |shard: &LiveShard| {
            self.peers.get(&shard.address).and_then(|it| it.completed) >= Some(self.complete.epoch)
                || !self.complete.stays_live(shard.destination, view)
        };
        let mut remote = view.shards.iter().filter(|it| it.address.node.is_some());
        self.is_sending
            && self.complete.stays_live(ShardId(0), view)
            && remote.all(|it| {
                self.has_reached(*it, Stage::Loading, Some(self.barrier_for(*it)))
                    && knows_leaders(it)
            })
    }

    /// Whether a request waits for a barrier that has not begun. A broadcast is one too, which saves the next from asking all shards.
    pub(super) fn is_barrier_due(&self) -> bool {
        self.is_broadcast_due
            || self
                .waiters
                .front()
                .is_some_and(|(number, ..)| *number > self.barrier)
    }

    /// Begins a barrier. It concerns only the shards whose `position` has changed, as the others have all filters or were asked already.
    pub(super) fn begin_barrier(
        &mut self,
        view: &View,
        position: impl Fn(Peer, ShardId) -> Option<u64>,
    ) {
        (self.barrier, self.is_retry_due) = (self.barrier.next(), true);
        for to in view.shards.iter().map(|it| it.address) {
            let Some(peer) = to.node else { continue };
            let (current, known) = (
                position(peer, to.shard),
                self.positions.entry(to).or_default(),
            );
            if current.is_none() || current != known.0 {
                *known = (current, self.barrier);
            }
        }
    }

    /// The barrier that a remote shard must have answered.
    fn barrier_for(&self, shard: LiveShard) -> BarrierNumber {
        self.positions
            .get(&shard.address)
            .map_or(self.barrier, |it| it.1)
    }

    /// The shards to send a request to now.
    pub(super) fn recipients(&mut self, view: &View) -> Vec<Address> {
        let is_retry_due = core::mem::take(&mut self.is_retry_due);
        if core::mem::take(&mut self.is_broadcast_due) {
            return view.shards.iter().map(|it| it.address).collect();
        }
        if is_retry_due {
            self.missing(view).collect()
        } else {
            Vec::new()
        }
    }

    /// The remote shards that have not passed the barrier. They must be complete too, or they would not miss this node's filters
    /// if it is deposed.
    fn missing(&self, view: &View) -> impl Iterator<Item = Address> {
        let remote = view.shards.iter().filter(|it| it.address.node.is_some());
        remote
            .filter(|it| !self.has_reached(**it, Stage::Complete, Some(self.barrier_for(**it))))
            .map(|it| it.address)
    }

    fn has_reached(&self, shard: LiveShard, stage: Stage, barrier: Option<BarrierNumber>) -> bool {
        self.peers
            .get(&shard.address)
            .is_some_and(|Report { status, stamp, .. }| {
                status.epoch == self.epoch
                    && status.stage >= stage.code(shard.address.node.is_none())
                    && barrier.is_none_or(|it| BarrierNumber(status.reply) >= it)
                    && stamp.is_none_or(|it| it == shard.stamp)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: ShardId = ShardId(0);
    const NODE: ShardId = ShardId(1);

    #[test]
    fn a_leader_with_an_unexpected_generation_is_routed_everything() {
        let (mut readiness, expected) = (Readiness::new(OWN), Stamp::from_bits(4));
        readiness.set_epoch(Epoch(2));
        readiness.advance(&Arc::new(View::with_remote_leader(Epoch(2), expected)));
        let from = Address {
            node: Some(Peer(0)),
            shard: ShardId(0),
        };
        readiness.check_stamp(from, NODE, expected);
        readiness.check_stamp(from, NODE, Stamp::from_bits(2));
        assert!(readiness.fallback().is_empty());
        readiness.check_stamp(from, NODE, Stamp::from_bits(5));
        assert_eq!(readiness.fallback(), ShardSet::one(NODE));
    }

    #[test]
    fn a_leader_that_withdraws_filters_during_the_pause_is_routed_everything() {
        let (mut readiness, stamp) = (Readiness::new(OWN), Stamp::from_bits(4));
        let mut view = View::with_remote_leader(Epoch(2), stamp);
        let [local, remote] = [(None, OWN), (Some(Peer(0)), NODE)].map(|(node, destination)| {
            let address = Address { node, shard: OWN };
            view.shards.push(LiveShard {
                address,
                destination,
                stamp,
            });
            address
        });
        let view = Arc::new(view);
        let status = |stage: Stage| Status {
            epoch: Epoch(2),
            stage: stage as u8,
            ..Status::default()
        };
        readiness.set_epoch(Epoch(2));
        readiness.record(local, None, status(Stage::Announced));
        readiness.record(remote, Some(stamp), status(Stage::Announced));
        readiness.advance(&view);
        assert_eq!(readiness.stage(), Stage::Paused);
        readiness.check_stamp(remote, NODE, Stamp::from_bits(6));
        readiness.record(local, None, status(Stage::Complete));
        readiness.advance(&view);
        assert_eq!(
            (readiness.stage(), readiness.fallback()),
            (Stage::Routing, ShardSet::one(NODE))
        );
    }

    #[test]
    fn without_a_map_every_topic_counts_as_stored_and_is_not_routed() {
        let readiness = Readiness::new(OWN);
        assert_eq!(readiness.fallback(), ShardSet::one(OWN));
        assert!(readiness.stage() < Stage::Routing);
    }
}
