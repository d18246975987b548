//! Following the partition map: loading and unloading sessions with their interest, and passing the journal through the replicas.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::link::{DelayedFull, Rpc};
use shard_replication::{PartitionId, PartitionMap, StoreEvent, StoreRequest};
use store_model::{Event, StoredSession};
use wire_message::{FilterTarget, Instant, ShardSet};
use wire_mqtt::ReasonCode;

use super::disks::leader_share;
use super::limits::ISOLATED_SESSIONS_PER_TICK_MAX;
use super::readiness::Stage;
use super::view::View;
use super::{RETRY_INTERVAL_MS, Replicated};
use crate::engine::Engine;
use crate::engine::cluster::liveness::Liveness;
use crate::interface::{Cause, Interested, Output, Outputs, RequestId, RingMessage};
use crate::key::SessionKey;
use crate::routing::Request;
use crate::streams::StreamHandler;

impl Engine {
    /// Applies a committed partition map. Versions may be skipped, and an older one is ignored.
    pub fn set_partition_map(&mut self, map: Arc<PartitionMap>, now: Instant, out: &mut Outputs) {
        if self.stopping.is_over() {
            // The other nodes keep the filters of its sessions, which tell them what must wait for the next leaders.
            return;
        }
        if let Some(unloading) = &mut self.cluster.replication().unloading {
            return unloading.defer_map(map);
        }
        self.clients.now = now;
        self.poll_replicas(now, out);
        let state = self.cluster.replication();
        let own = state.settings.member;
        // This shard's partitions whose leader epoch has ended, and those of them that it has led.
        let (mut moved, mut lost) = (BTreeSet::new(), BTreeSet::new());
        if let Some(before) = state.store.map() {
            if before.version() >= map.version() {
                return;
            }
            for (id, old) in before.partitions() {
                let leader = map.partition(id).and_then(|it| it.leader);
                if old.leader != leader && id.shard(self.info.shards) == self.info.shard {
                    moved.insert(id);
                    if old.leader.is_some_and(|it| {
                        it.member == own || state.channels.route(it.member, id).is_some()
                    }) {
                        state.handed_over.insert(id);
                    } else if old.leader.is_some() {
                        state.handed_over.remove(&id);
                    }
                    if old.leader.is_some_and(|it| it.member == own) {
                        lost.insert(id);
                    }
                }
            }
        }
        let before = state.store.map();
        if before.is_some_and(|it| has_node_from_other_map(it, &map)) {
            self.clients.cluster.filter_mut().forget_unreplicated();
        }
        state.settings.generation.update(&map, own);
        state.absence.handle_map(&map);
        state
            .kept_filters
            .handle_map(state.settings.generation.stamp());
        state.readiness.check_map(self.info.shard, &map, own);
        state.readiness.set_epoch(map.epoch());
        let view = state.producer.view();
        let (deposed, is_live) = (view.deposed(&map), view.stays_live_in(&map, own));
        state.producer.set_deposed(deposed, is_live);
        let share = leader_share(&map, own.node);
        self.clients.store.quota_mut().set_leader_share(share);
        self.clients.cluster.filter_mut().set_leader_epochs(&map);
        let is_first = !state.has_map();
        state.store.set_map(map, now, &mut state.channels);
        self.cluster
            .update_fallback(&mut self.router, self.info.shard);
        // Before the next poll, which reports the abandoned entries as durable.
        if !lost.is_empty() {
            self.begin_unloading(lost, now, out);
        }
        if !moved.is_empty() {
            self.proxy_leaders_deposed(&moved, now, out);
        }
        self.adopt_partition_count(now, out);
        self.update_liveness(now, out);
        if is_first {
            self.replicated_wills().copy_skipped();
        }
        self.resume_unplaced(out);
        self.poll_replicas(now, out);
        self.settle(now, out);
    }

    /// Follows a new map or member set, and stops waiting for the nodes that have failed.
    pub(in crate::engine::cluster) fn update_liveness(&mut self, now: Instant, out: &mut Outputs) {
        if let Some(state) = &self.cluster.replicated
            && let Some(map) = state.store.map()
        {
            self.cluster.liveness =
                Liveness::new(map, state.settings.member, &self.cluster.members);
        }
        self.skip_absent_nodes(now, out);
    }

    /// Whether this shard has finished the status exchange for its latest map.
    #[must_use]
    pub fn has_adopted_map(&self) -> bool {
        self.cluster.is_routing_groups()
    }

    /// Deletes the partitions of a node that leaves its map, in which it must not be live. Returns true once that is durable.
    pub fn discard_partitions(&mut self) -> bool {
        self.cluster.replication().store.discard_partitions()
    }

    /// The number of sessions that run here because this shard leads their partitions.
    #[must_use]
    pub fn hosted_session_count(&self) -> usize {
        self.clients
            .sessions
            .len()
            .saturating_sub(self.clients.cluster.claim_count())
    }

    /// The size of this shard's replication logs.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.cluster
            .replicated
            .as_ref()
            .map_or(0, |it| it.store.log_bytes())
    }

    /// Passes an event of the local store to the replicas.
    pub(in crate::engine::cluster) fn handle_replica_store(
        &mut self,
        event: Event,
        now: Instant,
        out: &mut Outputs,
    ) {
        let state = self.cluster.replication();
        if let (Some(unloading), Event::Answer(..)) = (&mut state.unloading, &event) {
            return unloading.defer_answer(event);
        }
        state.store.handle_event(event, now, &mut state.channels);
        self.poll_replicas(now, out);
    }

    pub(super) fn poll_replicas(&mut self, now: Instant, out: &mut Outputs) {
        if self.cluster.replication().unloading.is_some() {
            return;
        }
        while let Some(event) = self.cluster.replication().store.poll() {
            match event {
                StoreEvent::Journal(Event::Space(space)) => {
                    let pressure = self.cluster.replication().report_pressure(space.pressure);
                    self.set_disk_pressure(pressure, out);
                }
                StoreEvent::Journal(event) => self.handle_journal_event(event, now, out),
                StoreEvent::Leading(partition) => {
                    let journal = self.clients.store.journal_mut();
                    // The writes of this term must not join a batch of an earlier one.
                    journal.close_batch();
                    let first = self
                        .cluster
                        .replication()
                        .store
                        .load(partition, journal.written());
                    journal.numbers_mut().raise(first);
                }
                StoreEvent::Sequences(partition, numbers) => {
                    let number = self.clients.store.journal_mut().take_number();
                    self.cluster
                        .replication()
                        .buffer_terms
                        .begin(partition, number, out);
                    self.clients.cluster.filter_mut().load(partition.0, numbers);
                }
                StoreEvent::Filters(partition, filters) => {
                    self.announce_placeholders(partition, filters, out);
                }
                StoreEvent::Outbox(records) => self.outbox_writer().load_outbox(&records),
                StoreEvent::Sessions(sessions) => {
                    for stored in &sessions {
                        self.load_session(stored, now, out);
                    }
                }
            }
        }
    }

    /// Replaces the journal's requests among the outputs from `first` on with those of the replicas.
    pub(super) fn replicate_turn(&mut self, first: usize, now: Instant, out: &mut Outputs) {
        let Replicated {
            store,
            channels,
            copy_answers,
            ..
        } = self.cluster.replication();
        let next = self.clients.store.journal_mut().numbers_mut().peek();
        let is_request = |it: &mut Output| matches!(it, Output::Store(_) | Output::Ask(..));
        for request in out.actions.extract_if(first.., is_request) {
            if let Output::Store(batch) = request {
                store.write(batch, next, self.info.clock, now, channels);
            } else if let Output::Ask(id, read) = request {
                store.read(id, read);
            }
        }
        copy_answers.send(self.clients.store.journal_mut(), store, channels);
        out.actions
            .extend(store.flush(channels).map(|request| match request {
                StoreRequest::Read(id, read) => Output::Ask(id, read),
                StoreRequest::Write(batch) => Output::Store(batch),
            }));
    }

    pub(super) fn load_session(&mut self, stored: &StoredSession, now: Instant, out: &mut Outputs) {
        let Some(record) = stored.kind.as_client() else {
            let updates = self.restore_record(stored, now, out);
            return self.notify_owners(updates, out);
        };
        // A clean connection that was admitted without its claim is disconnected.
        self.take_over(stored.client.as_str(), true, now, out);
        let updates = self.restore_record(stored, now, out);
        self.clients.counters.session_moved_in += 1;
        self.notify_owners(updates, out);
        if record.detached_at.is_none()
            && let Some(key) = self.clients.find(stored.client.as_str())
        {
            self.replicated_wills().begin_grace(key);
            self.clients.note(key, Cause::ClusterChange, None);
            let state = self.cluster.replication();
            if !state
                .handed_over
                .contains(&state.partition_of(stored.client.as_str()))
            {
                self.event_handler().notify_failed_over(key, stored, record);
            }
        }
        // A waiting CONNECT would discard a due will before its timer fires.
        if let Some(key) = self.clients.find(stored.client.as_str())
            && self.session_due(key, now).is_some_and(|due| due <= now)
        {
            self.publish_will(key, now);
        }
    }

    fn announce_placeholders(
        &mut self,
        partition: PartitionId,
        filters: Vec<Box<str>>,
        out: &mut Outputs,
    ) {
        for filter in filters {
            // The reader of a stream or queue does not get its messages from their publishers.
            let catalog = &self.clients.catalog;
            if FilterTarget::parse(&filter).is_ok_and(|it| catalog.source(it).is_some()) {
                continue;
            }
            if let Some(interested) = self
                .cluster
                .replication()
                .placeholders
                .insert(partition, filter)
            {
                self.interest_handler()
                    .announce(&interested, Request::Ignored, out);
            }
        }
    }

    pub(super) fn disconnect_hosted(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        if let Some(connection) = self.clients.sessions.connection_of(key) {
            let evacuation = self
                .clients
                .cluster
                .evacuation()
                .filter(|_| !self.cluster.is_tunneled(connection));
            let reason =
                evacuation.map_or(ReasonCode::UseAnotherServer, |evacuation| evacuation.reason);
            self.disconnect(connection, reason, now, out);
        }
    }

    /// Begins to disconnect the hosted clients of a shard that may not learn that it is deposed: it is in a minority, or its disk hangs.
    pub(super) fn check_isolation(&mut self, now: Instant) {
        let knows_new_node = self.cluster.knows_unregistered_node();
        let members = &self.cluster.members;
        let state = self
            .cluster
            .replicated
            .as_mut()
            .expect("replication is enabled");
        let (mut live, mut reached, mut heard) = (0, 0, 0);
        state.channels.tick();
        let nodes = state
            .store
            .map()
            .into_iter()
            .flat_map(PartitionMap::live_nodes);
        for member in nodes.filter(|it| it.weight > 0).map(|it| it.member) {
            live += 1;
            let is_own = member == state.settings.member;
            let silence = state.channels.silent_ticks(member).or(is_own.then_some(0));
            let silence = silence.map(|it| Duration::from_millis(RETRY_INTERVAL_MS.into()) * it);
            // A node whose links carry frames is not cut off, however slow its channel is.
            let link = members
                .peer(member.node)
                .map(|it| state.absence.link_silence(it, now));
            let silence = silence.map(|it| link.unwrap_or(it).min(it));
            reached += usize::from(silence.is_some());
            heard += usize::from(silence.is_some_and(|it| !state.absence.allows_failover(it)));
        }
        let has_majority = 2 * reached > live;
        let failed = state.store.map().map_or(0, |it| it.failed_nodes().count());
        let has_missed_node = state.absence.has_missed_node(has_majority, knows_new_node);
        // One peer cannot go on alone, unless a third node has joined in a later map.
        let can_go_on = live + failed > 2 || has_missed_node;
        let is_cut_off = !has_majority && can_go_on;
        if has_majority && 2 * heard <= live && can_go_on {
            state.absence.note_silence(now);
        }
        let is_routing = state.readiness.stage() == Stage::Routing;
        state.absence.set_cut_off(is_cut_off, is_routing, now);
        // `begin_routing` finds a failure only if the shard has routed before it.
        let own = state.settings.member;
        let is_failed = state.store.map().is_some_and(|map| {
            !map.is_live(own)
                && map
                    .registration(own.node)
                    .is_some_and(|it| it.member == own)
        });
        if is_cut_off || is_failed {
            state.note_absence(now);
        } else if has_majority && state.store.map().is_some_and(|it| it.is_live(own)) {
            state.absence.note_live(now);
        }
        self.clients
            .diagnostics
            .recent_mut()
            .set_in_minority(!has_majority);
        if state
            .absence
            .set_isolated(!has_majority || state.is_excluded, now)
        {
            state.isolation_scan.request();
        }
    }

    /// Continues that while the shard is isolated. The sessions that are not hosted have a claim.
    pub(super) fn disconnect_isolated(&mut self, now: Instant, out: &mut Outputs) {
        for _ in 0..ISOLATED_SESSIONS_PER_TICK_MAX {
            let state = self.cluster.replication();
            let Some(key) = state.isolation_scan.advance(&self.clients.sessions) else {
                return;
            };
            if state.absence.is_isolated() && self.clients.cluster.claim_number(key).is_none() {
                self.disconnect_hosted(key, now, out);
            }
        }
    }

    /// Withdraws the interest of lost partitions at once, so that no member of theirs is picked here in the new epoch.
    pub(super) fn withdraw_lost(&mut self, lost: &BTreeSet<PartitionId>, out: &mut Outputs) {
        for interested in self.cluster.replication().withdrawals.take_lost(lost) {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    pub(super) fn withdraw_committed(&mut self, out: &mut Outputs) {
        let withdrawals = &mut self.cluster.replication().withdrawals;
        for interested in withdrawals.take_committed(self.clients.store.journal()) {
            self.interest_handler().withdraw(&interested, out);
        }
    }

    pub(in crate::engine::cluster) fn end_stored_barrier(
        &mut self,
        id: RequestId,
        now: Instant,
        out: &mut Outputs,
    ) {
        let request = self.rings.requests_mut().take(id);
        self.complete_request(request, now, out);
    }

    /// Advances the stages of `readiness.rs`, resumes routing after the last one, and completes barriers.
    pub(super) fn advance_readiness(&mut self, now: Instant, out: &mut Outputs) {
        let Some((view, is_loaded)) = self.cluster.view_to_advance() else {
            return;
        };
        let readiness = &mut self.cluster.replication().readiness;
        let before = readiness.stage();
        if is_loaded {
            readiness.advance(&view);
        }
        let begins_routing = before != Stage::Routing && readiness.stage() == Stage::Routing;
        let passed = self.interest_sync().advance_barriers(&view, out);
        let recipients = self.cluster.replication().readiness.recipients(&view);
        self.cluster
            .update_fallback(&mut self.router, self.info.shard);
        for to in recipients {
            self.interest_sync().send_status(to, true, out);
        }
        if begins_routing {
            self.begin_routing(Arc::unwrap_or_clone(view), now, out);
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

    /// Begins to send to the leaders of a new view.
    fn begin_routing(&mut self, view: View, now: Instant, out: &mut Outputs) {
        // Invalidates the routes of parked messages.
        self.cluster.barriers.count_answered();
        let state = self.cluster.replication();
        if !state.producer.view().suspended.is_subset(&view.suspended) {
            state.will_scan.request();
        }
        let has_routed = state.producer.view().own_stamp().is_some();
        let was_absent = has_routed && !state.producer.is_live(state.settings.generation.stamp());
        if was_absent {
            state.note_absence(now);
            if let Some(catch_up) = self.clients.cluster.catch_up_mut() {
                catch_up.handle_rejoin(now);
            }
        }
        let publishers = was_absent.then(|| self.void_unacknowledged());
        // Their successors confirm what was sent to former leaders, which is then acknowledged and must not be void.
        let before = self.cluster.replication().producer.view();
        let leads = |view: &View, id| {
            view.destination(id)
                .is_some_and(|it| it.last_leader_epoch.is_some())
        };
        let nodes = view.destinations.iter().map(|it| it.id);
        let former: ShardSet = nodes
            .filter(|id| leads(before, *id) && !leads(&view, *id))
            .collect();
        self.cluster.receipts.keep(&former);
        let state = self.cluster.replication();
        state.producer.set_view(view);
        state.claimant.restart_report();
        state.will_copies.await_claims(now);
        self.close_publishers(publishers.into_iter().flatten(), now, out);
        self.with_streams(out, |it: &mut StreamHandler<'_>| it.reconcile_all());
        self.resume_unplaced(out);
        self.backlog_handler().pull_all();
    }

    pub(super) fn schedule_loaded_delayed(&mut self, now: Instant) {
        let state = self.cluster.replication();
        for record in state.delayed.take_loaded(&state.store) {
            self.restore_delayed(record, now);
        }
    }

    pub(super) fn unload_delayed(&mut self, lost: &BTreeSet<PartitionId>) {
        self.cluster.replication().delayed.unload(lost);
        self.delayed.unload(|key| {
            key.number
                .partition()
                .is_some_and(|id| lost.contains(&PartitionId(id)))
        });
    }

    /// Tells all other shards if this one is at its limit.
    pub(super) fn announce_delayed_limit(&mut self, now: Instant, out: &mut Outputs) {
        if !self.delayed_handler().is_full() {
            return;
        }
        let state = self.cluster.replication();
        let led =
            (0..state.settings.partitions).filter(|id| state.store.is_loaded(PartitionId(*id)));
        let notice = DelayedFull {
            partitions: led.collect(),
        };
        for to in self.cluster.members.others() {
            self.send_rpc(to, Rpc::DelayedFull(notice.clone()), now, out);
        }
    }
}

/// Whether a node has come from another map, whose outboxes have the same producer IDs.
fn has_node_from_other_map(before: &PartitionMap, after: &PartitionMap) -> bool {
    let mut switched = after.live_nodes().filter(|it| it.min_version.0 > 0);
    switched.any(|it| {
        before
            .registration(it.member.node)
            .is_none_or(|old| old.start() != it.start())
    })
}

impl Replicated {
    /// Withdraws the filter of a replicated session's subscription once its end is committed.
    pub(crate) fn withdraw_after_commit(&mut self, partition: u16, interested: Interested) {
        self.withdrawals.push(PartitionId(partition), interested);
    }
}
