//! Keeping the filters of stored sessions in force on all nodes: the engine's side of `readiness.rs`.

use std::collections::{BTreeSet, VecDeque};

use cluster_link::Peer;
use cluster_link::link::{Content, Rpc, Status};
use shard_replication::{PartitionId, Stamp};
use store_model::Number;
use wire_message::{Instant, ShardId};

use super::readiness::Stage;
use super::view::View;
use crate::engine::Engine;
use crate::engine::cluster::Cluster;
use crate::engine::cluster::rpc::Outbox;
use crate::interface::{Address, Interested, Outputs, RequestId, RingMessage};
use crate::key::SessionKey;
use crate::routing::Router;

/// Ended subscriptions whose removal is not committed, so that they may live on under another leader. Bounded by the journal.
#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    of_turn: Vec<(PartitionId, Interested)>,
    by_batch: VecDeque<(u64, (PartitionId, Interested))>,
}

impl Withdrawals {
    pub(super) fn is_idle(&self) -> bool {
        self.of_turn.is_empty() && self.by_batch.is_empty()
    }
}

impl Cluster {
    /// Routes everything to the leaders whose filters cannot be relied on. Call it before any filter is removed.
    pub(crate) fn update_fallback(&mut self, router: &mut Router, shard: ShardId) {
        if let Some(state) = &mut self.replicated {
            state
                .readiness
                .check_own_stamp(shard, state.settings.generation.stamp());
            router
                .interest_mut()
                .set_fallback(state.readiness.fallback());
        }
    }
}

impl Engine {
    /// Withdraws the interest of an ended subscription, after the commit if it is replicated.
    pub(crate) fn withdraw_ended(
        &mut self,
        session: SessionKey,
        interested: Interested,
        out: &mut Outputs,
    ) {
        if let Some(state) = &mut self.cluster.replicated
            && let Some(partition) = self.clients.stored(session).and_then(Number::partition)
        {
            state
                .withdrawals
                .of_turn
                .push((PartitionId(partition), interested));
        } else {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    /// Withdraws the interest of lost partitions at once, so that no member of theirs is picked here in the new epoch.
    pub(super) fn withdraw_lost(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        let Withdrawals { of_turn, by_batch } = &mut self.cluster.replication().withdrawals;
        let mut ended: Vec<_> = of_turn
            .extract_if(.., |(id, _)| lost.contains(id))
            .collect();
        for (batch, one) in core::mem::take(by_batch) {
            if lost.contains(&one.0) {
                ended.push(one);
            } else {
                by_batch.push_back((batch, one));
            }
        }
        for (_, interested) in ended {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    pub(super) fn withdraw_committed(&mut self, out: &mut Outputs) {
        let Withdrawals { of_turn, by_batch } = &mut self.cluster.replication().withdrawals;
        let journal = self.clients.store.journal();
        by_batch.extend(of_turn.drain(..).map(|it| (journal.written().0, it)));
        let count = by_batch.partition_point(|(batch, _)| *batch <= journal.durable_through());
        for (_, (_, interested)) in by_batch.drain(..count).collect::<Vec<_>>() {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    /// Notes the stamp of a node whose filters are about to change. A forgotten node has the default.
    pub(crate) fn check_stamp(&mut self, peer: Peer, shard: ShardId, stamp: Stamp) {
        let (node, from) = (
            self.node_shard(peer),
            Address {
                node: Some(peer),
                shard,
            },
        );
        if let Some(state) = &mut self.cluster.replicated {
            state.readiness.check_stamp(from, node, stamp);
            self.cluster
                .update_fallback(&mut self.router, self.info.shard);
        }
    }

    /// Stamps an interest update for another node. Returns whether the entry must be kept even if the link is full.
    pub(crate) fn stamp_entry(&mut self, entry: &mut RingMessage) -> bool {
        if let RingMessage::Rpc(rpc) = entry {
            return matches!(rpc.rpc, Rpc::Picked(_));
        }
        let RingMessage::NodeInterest(update) = entry else {
            return matches!(entry, RingMessage::Publish(publish) if publish.tag().is_some_and(|it| it.sequence > 0));
        };
        let stamp = self.cluster.replication().settings.generation.stamp();
        let content = core::mem::replace(&mut update.content, Content::Status(Status::default()));
        let is_confirmation = matches!(content, Content::Confirm(_));
        update.content = Content::Stamped(stamp.0, Box::new(content));
        is_confirmation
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

    fn send_status(&mut self, to: Address, is_request: bool, out: &mut Outputs) {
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
        let mut outbox = Outbox::new(&self.cluster.members, &mut self.rings);
        match to.node {
            Some(peer) => outbox.send_interest(peer, to.shard, Content::Status(status), out),
            None => outbox.send(to, Rpc::Status(status), out),
        }
    }

    /// Completes a local shard's request once all live nodes have the filters that this shard owns.
    pub(crate) fn begin_stored_barrier(&mut self, from: ShardId, id: RequestId) {
        self.cluster.replication().readiness.enqueue(from, id);
    }

    pub(crate) fn end_stored_barrier(&mut self, id: RequestId, now: Instant, out: &mut Outputs) {
        let request = self.rings.requests_mut().take(id);
        self.complete_request(request, now, out);
    }

    pub(super) fn advance_readiness(&mut self, now: Instant, out: &mut Outputs) {
        let Some(view) = self.view_to_advance() else {
            return;
        };
        let readiness = &mut self.cluster.replication().readiness;
        let before = readiness.stage();
        readiness.advance(&view);
        let begins_routing = before != Stage::Routing && readiness.stage() == Stage::Routing;
        let (passed, recipients) = (readiness.take_passed(&view), readiness.recipients(&view));
        self.cluster
            .update_fallback(&mut self.router, self.info.shard);
        for to in recipients {
            self.send_status(to, true, out);
        }
        if begins_routing {
            // Invalidates the routes of parked messages.
            self.cluster.barriers.count_answered();
            let state = self.cluster.replication();
            state.producer.set_view(view);
            state.claimant.restart_report();
            self.reconcile_streams(out);
            self.resume_unplaced(out);
            self.backlog_handler().pull_all();
        }
        for (shard, id) in passed {
            if shard == self.info.shard {
                self.end_stored_barrier(id, now, out);
            } else {
                self.rings
                    .push(shard, RingMessage::StoredBarrierPassed(id), out);
            }
        }
    }

    /// The current view, if there is work to do and this shard has loaded the partitions that it leads.
    fn view_to_advance(&self) -> Option<View> {
        let state = self
            .cluster
            .replicated
            .as_ref()
            .filter(|it| it.readiness.is_busy())?;
        let (map, own) = (state.store.map()?, state.settings.member);
        let mut here = map
            .partitions()
            .skip(self.info.shard.index())
            .step_by(self.info.shards);
        if here.any(|(id, it)| {
            it.leader.is_some_and(|it| it.member == own) && !state.store.is_loaded(id)
        }) {
            return None;
        }
        View::new(map, own, &self.cluster.members)
    }
}
