//! Keeping the filters of stored sessions in force on all nodes: the status exchange for `readiness.rs`.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use cluster_link::Peer;
use cluster_link::link::{Content, Rpc, Status};
use shard_replication::{PartitionId, Stamp};
use shard_topics::Mark;
use store_model::Sequence;
use wire_message::{Instant, ShardId};

use super::view::View;
use crate::engine::cluster::Cluster;
use crate::engine::cluster::interest::InterestSync;
use crate::engine::cluster::rpc::RpcSender;
use crate::interface::{Address, Interested, Outputs, RequestId, RingMessage};
use crate::persistence::Journal;
use crate::routing::Router;

/// Ended subscriptions whose removal is not committed, so that they may live on under another leader. Bounded by the journal.
#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    of_turn: Vec<(PartitionId, Interested)>,
    by_batch: VecDeque<(Sequence, (PartitionId, Interested))>,
}

impl Withdrawals {
    pub(super) fn is_idle(&self) -> bool {
        self.of_turn.is_empty() && self.by_batch.is_empty()
    }

    pub(super) fn push(&mut self, partition: PartitionId, interested: Interested) {
        self.of_turn.push((partition, interested));
    }

    /// Takes the withdrawals of lost partitions.
    pub(super) fn take_lost(&mut self, lost: &BTreeSet<PartitionId>) -> Vec<Interested> {
        let of_turn = self.of_turn.extract_if(.., |(id, _)| lost.contains(id));
        let mut ended: Vec<_> = of_turn.map(|(_, it)| it).collect();
        for (batch, one) in core::mem::take(&mut self.by_batch) {
            if lost.contains(&one.0) {
                ended.push(one.1);
            } else {
                self.by_batch.push_back((batch, one));
            }
        }
        ended
    }

    /// Assigns this turn's withdrawals to the last batch, and takes those that are committed.
    pub(super) fn take_committed(&mut self, journal: &Journal) -> Vec<Interested> {
        let Self { of_turn, by_batch } = self;
        by_batch.extend(of_turn.drain(..).map(|it| (journal.written(), it)));
        let committed = Sequence(journal.durable_through());
        let count = by_batch.partition_point(|(batch, _)| *batch <= committed);
        by_batch.drain(..count).map(|(_, (_, it))| it).collect()
    }
}

impl Cluster {
    /// Routes everything to the leaders whose filters cannot be relied on. Call it before any filter is removed.
    pub(in crate::engine::cluster) fn update_fallback(
        &mut self,
        router: &mut Router,
        shard: ShardId,
    ) {
        if let Some(state) = &mut self.replicated {
            let since = state.kept_filters.since(state.settings.generation.stamp());
            state.readiness.check_own_stamp(shard, since);
            let interest = router.interest_mut();
            interest.set_fallback(state.readiness.fallback());
            interest.set_leaderless(state.readiness.leaderless());
        }
    }

    /// Whether the filter of a withdrawal by `from` must remain, as that of a stored subscription.
    pub(in crate::engine::cluster) fn keeps_filter(
        &mut self,
        ended: &Interested,
        from: ShardId,
    ) -> bool {
        self.replicated.as_mut().is_some_and(|state| {
            let (stamp, settled) = (
                state.settings.generation.stamp(),
                state.readiness.own_stamp(),
            );
            state.kept_filters.keep(ended, from, stamp, settled)
        })
    }

    /// Adds this node's fencing token to an interest update. Returns whether the entry must be kept even if the link is full.
    pub(in crate::engine::cluster) fn stamp_entry(&mut self, entry: &mut RingMessage) -> bool {
        if let RingMessage::Rpc(rpc) = entry {
            return matches!(rpc.rpc, Rpc::Picked(_));
        }
        let RingMessage::NodeInterest(update) = entry else {
            return matches!(entry, RingMessage::Publish(publish) if publish.tag().is_some_and(|it| it.transmission.is_some()));
        };
        let state = self.replication();
        let mut stamp = state.settings.generation.stamp();
        if changes_filters(&update.content) {
            stamp = state.kept_filters.since(stamp);
        }
        let content = core::mem::replace(&mut update.content, Content::Status(Status::default()));
        let is_confirmation = matches!(content, Content::Confirm(_));
        update.content = Content::Stamped(stamp.to_bits(), Box::new(content));
        is_confirmation
    }

    /// Completes a local shard's request once all live nodes have the filters that this shard owns.
    pub(in crate::engine::cluster) fn begin_stored_barrier(
        &mut self,
        from: ShardId,
        id: RequestId,
    ) {
        self.replication().readiness.enqueue(from, id);
    }

    /// The current view, if there is work to do, and whether this shard has loaded its partitions.
    pub(super) fn view_to_advance(&self) -> Option<(Arc<View>, bool)> {
        let state = self
            .replicated
            .as_ref()
            .filter(|it| it.readiness.is_busy())?;
        if let Some(view) = state.readiness.settled_view() {
            return Some((view, true));
        }
        let (map, own) = (state.store.map()?, state.settings.member);
        let mut here = map
            .partitions()
            .skip(self.members.own_shard().index())
            .step_by(self.members.own_shards());
        let is_loaded = state.unloading.is_none()
            && here.all(|(id, it)| {
                it.leader.is_none_or(|it| it.member != own)
                    || state.store.is_loaded(id)
                    || state.store.has_listed_filters(id)
            });
        if !is_loaded && !state.readiness.has_waiters() {
            return None;
        }
        Some((Arc::new(View::new(map, own, &self.members)?), is_loaded))
    }
}

const fn changes_filters(content: &Content) -> bool {
    matches!(content, Content::Delta(_) | Content::Repair(_))
}

impl InterestSync<'_> {
    /// Takes the requests whose barrier has completed, and begins the next one. That completes at once if no filter is new.
    pub(super) fn advance_barriers(
        &mut self,
        view: &View,
        out: &mut Outputs,
    ) -> Vec<(ShardId, RequestId)> {
        self.announce_interest(out);
        let Cluster {
            replicated: Some(state),
            scans,
            ..
        } = &mut *self.cluster
        else {
            return Vec::new();
        };
        let mut passed = state.readiness.take_passed(view);
        if state.readiness.is_barrier_due() {
            state
                .readiness
                .begin_barrier(view, |peer, shard| scans.position(peer, shard));
            passed.extend(state.readiness.take_passed(view));
        }
        passed
    }

    /// Removes kept filters that are no longer needed.
    pub(super) fn release_filters(&mut self, now: Instant) {
        let (own, state) = (self.cluster.members.own_shard(), self.cluster.replication());
        let (stamp, settled) = (
            state.settings.generation.stamp(),
            state.readiness.own_stamp(),
        );
        let released = state.kept_filters.release(stamp, settled, now);
        if !released.is_empty() {
            self.cluster.update_fallback(self.router, own);
        }
        for (kept, shard) in released {
            kept.remove_plain(self.router.interest_mut(), shard, Mark::Persistent);
        }
    }

    /// Stops relying on the filters of a node that has restarted or is removed.
    pub(crate) fn distrust_filters(&mut self, peer: Peer) {
        let (own, node) = (
            self.cluster.members.own_shard(),
            self.cluster.members.node_shard(peer),
        );
        if let Some(state) = &mut self.cluster.replicated {
            state.readiness.forget(peer, node);
            self.cluster.update_fallback(self.router, own);
        }
    }

    /// Checks the token on an update, before that is applied.
    pub(crate) fn check_stamp(
        &mut self,
        peer: Peer,
        shard: ShardId,
        stamp: Stamp,
        content: &Content,
    ) {
        if !changes_filters(content) {
            return;
        }
        let (node, from) = (
            self.cluster.members.node_shard(peer),
            Address {
                node: Some(peer),
                shard,
            },
        );
        if let Some(state) = &mut self.cluster.replicated {
            state.readiness.check_stamp(from, node, stamp);
            let own = self.cluster.members.own_shard();
            self.cluster.update_fallback(self.router, own);
        }
    }

    /// Handles the status of another shard. Returns true if filters that it has announced are missing here.
    pub(crate) fn handle_status(
        &mut self,
        from: Address,
        stamp: Stamp,
        status: Status,
        out: &mut Outputs,
    ) -> bool {
        let Some(state) = &mut self.cluster.replicated else {
            return false;
        };
        let interest = self.router.interest();
        if from
            .node
            .is_some_and(|peer| !interest.covers(peer, from.shard, status.position))
        {
            return true;
        }
        state
            .readiness
            .record(from, from.node.and(Some(stamp)), status);
        if status.request > 0 {
            self.send_status(from, false, out);
        }
        false
    }

    pub(super) fn send_status(&mut self, to: Address, is_request: bool, out: &mut Outputs) {
        self.announce_interest(out);
        let position = to
            .node
            .map_or(Some(0), |peer| self.cluster.scans.position(peer, to.shard));
        let Some(position) = position else { return };
        // Rings lose nothing, so local shards are not asked.
        let is_request = is_request && to.node.is_some();
        let status = self
            .cluster
            .replication()
            .readiness
            .status_for(to, position, is_request);
        let mut sender = RpcSender::new(&self.cluster.members, self.rings);
        match to.node {
            Some(peer) => sender.send_interest(peer, to.shard, Content::Status(status), out),
            None => sender.send(to, Rpc::Status(status), out),
        }
    }
}

#[cfg(test)]
mod tests {
    use store_model::{Number, Operation, WallClock};
    use wire_message::FilterRef;

    use super::*;
    use crate::interface::InterestOptions;
    use crate::persistence::Pacer;
    use crate::settings::CommitSettings;

    #[test]
    fn stored_interest_is_withdrawn_only_after_the_commit() {
        let pacer = Pacer::new(CommitSettings::default());
        let mut journal = Journal::new(ShardId(0), Some(Number(1)), WallClock::default(), pacer);
        let mut withdrawals = Withdrawals::default();
        let interested = Interested {
            filter: FilterRef::new("t").unwrap().to_owned(),
            options: InterestOptions::Plain(Mark::Persistent),
            partition: Some(0),
        };
        withdrawals.push(PartitionId(0), interested.clone());
        let session = Number(1).in_partition(0);
        let removal = journal.push(Operation::DropSession { session });
        assert_eq!(withdrawals.take_committed(&journal), []);
        journal.end_turn(Instant::ZERO, &mut Outputs::default());
        assert_eq!(withdrawals.take_committed(&journal), []);
        journal.durable(removal);
        assert_eq!(withdrawals.take_committed(&journal), [interested]);
    }
}
