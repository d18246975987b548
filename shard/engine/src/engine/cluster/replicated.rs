//! Replicated sessions: the driver's entry points, and the order of the components' work. See `design/replication.md`.
//!
//! | Component | Subject | Called from |
//! | --- | --- | --- |
//! | [`ReplicatedStore`] | replicas and commits | `leadership` |
//! | `readiness` | when all stored filters are known | `interest` |
//! | `kept_filters` | a deposed leader's filters | `interest` |
//! | `placeholders` | the filters of suspended partitions | `leadership`, `routing` |
//! | `last_leaders` | the filters of partitions without a leader | `readiness` |
//! | `unloading` | lost partitions that are still in memory | `leadership` |
//! | `outbox` | the order of QoS 2 messages and wills | `forwarding` |
//! | `producer`, `picks`, `confirmations` | unconfirmed messages | `routing`, `addressed` |
//! | [`DelayedPartitions`] | loading and limits of delayed messages | `addressed`, `leadership` |
//! | `claimant`, [`ClaimTable`] | client IDs of clean sessions | `claims`, `placement` |
//! | [`CopyRequests`], [`CopyAnswers`] | second copies of retained messages | `retained` |
//! | `buffers::Terms`, `buffers::Levels` | action buffers | `buffers` |
//! | [`WillCopies`] | wills of clean sessions | `wills` |
//! | [`Absence`] | pauses, cuts and failures of nodes | `leadership`, `wills` |
//! | `disks` | disk budgets of all nodes | here |
//! | `proxy` | connections to sessions on other nodes | `placement` |

mod absence;
mod addressed;
mod buffers;
mod catch_up;
mod claimant;
mod claims;
mod confirmations;
mod delayed;
mod disks;
mod forwarding;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod groups;
mod import;
mod interest;
mod kept_filters;
mod last_leaders;
mod leadership;
mod limits;
mod outbox;
mod picks;
mod placeholders;
mod placement;
mod producer;
mod proxy;
mod readiness;
mod retained;
mod routing;
mod scan;
mod streams;
mod unloading;
mod view;
mod wills;

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use shard_replication::{
    Channels, ClaimMessage, ClaimTable, Command, Endpoint, Incarnation, MalformedFrame,
    PartitionId, PartitionMap, ReplicatedStore, ReplicationSettings, Service, Stalls,
};
use store_model::DiskPressure;
use wire_message::Instant;

use self::absence::Absence;
use self::buffers::ActionBuffers;
use self::claimant::Claimant;
use self::confirmations::Confirmations;
use self::delayed::DelayedPartitions;
use self::interest::Withdrawals;
use self::kept_filters::KeptFilters;
use self::outbox::Outbox;
use self::placeholders::Placeholders;
use self::producer::Producer;
use self::readiness::Readiness;
use self::retained::{CopyAnswers, CopyRequests};
use self::scan::SessionScan;
use self::unloading::Unloading;
use self::wills::{LateCopies, ReplicatedWills, WillCopies, WillId};
use super::Cluster;
use crate::clients::TimerId;
use crate::engine::Engine;
use crate::interface::{Outputs, StreamRpc};
use crate::key::ConnectionKey;
use crate::persistence::{CONFIRMED, Watermarks};

/// How often unanswered requests are repeated. An idle shard ticks only this often.
const RETRY_INTERVAL_MS: u32 = 200;

/// The heartbeats of a channel per failover timeout.
const PINGS_PER_TIMEOUT: u32 = 5;

/// The longest interval between heartbeats. The other node may have the shortest failover timeout, one second.
const PING_INTERVAL: Duration = Duration::from_millis(600);

/// A shard's part in session replication.
#[derive(Debug)]
pub(crate) struct Replicated {
    settings: ReplicationSettings,
    channels: Channels,
    store: ReplicatedStore,
    readiness: Readiness,
    withdrawals: Withdrawals,
    kept_filters: KeptFilters,
    placeholders: Placeholders,
    unloading: Option<Unloading>,
    outbox: Outbox,
    imports: import::PendingImports,
    delayed: DelayedPartitions,
    producer: Producer,
    confirmations: Confirmations,
    copy_requests: CopyRequests,
    copy_answers: CopyAnswers,
    buffer_terms: buffers::Terms,
    buffer_levels: buffers::Levels,
    disks: disks::Disks,
    claims: ClaimTable,
    claimant: Claimant,
    will_copies: WillCopies,
    will_scan: SessionScan,
    /// The wills that are left to the leaders with their copies. At most one for each connection that was open during an absence.
    delegated_wills: VecDeque<(PartitionId, WillId)>,
    late_copies: LateCopies,
    /// The partitions whose last leader was still reachable when it was replaced, and so has raised the disconnect events.
    handed_over: BTreeSet<PartitionId>,
    pub(super) proxy: proxy::Proxy,
    /// Connections whose CONNECT waits for a leader.
    unplaced: Vec<ConnectionKey>,
    /// Whether the controller has said that this node is failed, whatever its map says.
    is_excluded: bool,
    stalls: Stalls,
    absence: Absence,
    isolation_scan: SessionScan,
    retry_at: Instant,
    ping_at: Instant,
}

impl Replicated {
    pub(crate) fn partition_of(&self, client: &str) -> PartitionId {
        PartitionId::of(client, self.settings.partitions)
    }

    pub(crate) const fn partitions(&self) -> u16 {
        self.settings.partitions
    }

    /// Whether a partition exists. One that was named under another map may not.
    pub(crate) const fn has_partition(&self, partition: PartitionId) -> bool {
        partition.0 < self.settings.partitions
    }

    /// What the acknowledgement of a repeated QoS 2 PUBLISH waits for: its original may be unconfirmed.
    /// One that has only gone to an outbox does not wait for the messages of suspended partitions.
    pub(crate) fn unconfirmed(&self, is_in_outbox: bool) -> Watermarks {
        if is_in_outbox && !self.producer.view().suspended.is_empty() {
            return Watermarks::NONE;
        }
        self.producer.watermark()
    }

    /// The nodes that the map marks as failed.
    pub(super) fn failed_nodes(&self) -> impl Iterator<Item = cluster_link::NodeId> {
        let map = self.store.map().into_iter();
        map.flat_map(PartitionMap::failed_nodes)
    }

    fn has_map(&self) -> bool {
        self.store.map().is_some()
    }

    /// Takes this node's disk pressure, and returns that of the cluster.
    pub(crate) fn report_pressure(&mut self, own: DiskPressure) -> DiskPressure {
        self.disks.set_own(own);
        self.exchange_pressure()
    }

    fn exchange_pressure(&mut self) -> DiskPressure {
        self.disks.announce(&mut self.channels);
        let (map, own) = (self.store.map(), self.settings.member.node);
        map.map_or(DiskPressure::Normal, |map| self.disks.pressure(map, own))
    }

    /// Whether a component has work that must not wait for the next retry.
    pub(super) fn has_tick_work(&self) -> bool {
        !self.is_idle()
            || self.store.has_active_partitions()
            || !self.kept_filters.is_idle()
            || !self.claimant.is_idle()
            || !self.isolation_scan.is_idle()
            || self.has_map() && !self.will_scan.is_idle()
    }

    /// Whether no component has work for the end of the turn, as with traffic between clean sessions.
    fn is_idle(&self) -> bool {
        !self.readiness.is_busy()
            && self.store.is_idle()
            && self.producer.is_idle()
            && self.outbox.is_idle()
            && self.confirmations.is_idle()
            && self.withdrawals.is_idle()
            && self.imports.is_idle()
            && self.delayed.is_idle()
            && self.buffer_terms.is_idle()
            && self.copy_requests.is_idle()
            && self.copy_answers.is_idle()
    }
}

impl Cluster {
    pub(super) fn replication(&mut self) -> &mut Replicated {
        self.replicated.as_mut().expect("replication is enabled")
    }
}

/// The driver may call these methods only after [`Engine::enable_replication`].
impl Engine {
    /// Makes this engine a shard of a cluster node. Call it before anything else.
    ///
    /// # Panics
    ///
    /// Without a store or a cluster, or with more shards than partitions or 128.
    pub fn enable_replication(&mut self, settings: ReplicationSettings) {
        let (info, node) = (&self.info, settings.member.node);
        assert!(
            info.store.is_some() && info.versions.is_in_cluster(),
            "replication needs a store and a cluster"
        );
        assert!(
            info.shards <= settings.partitions.min(128).into(),
            "each shard has a partition"
        );
        self.cluster.replicated = Some(Box::new(Replicated {
            store: ReplicatedStore::new(&settings, info.shard, info.shards, info.clock),
            readiness: Readiness::new(info.shard),
            absence: Absence::new(settings.failover_timeout),
            settings,
            channels: Channels::default(),
            withdrawals: Withdrawals::default(),
            kept_filters: KeptFilters::default(),
            placeholders: Placeholders::default(),
            unloading: None,
            outbox: Outbox::default(),
            imports: import::PendingImports::default(),
            delayed: DelayedPartitions::default(),
            producer: Producer::new(node, info.shard),
            confirmations: Confirmations::default(),
            copy_requests: CopyRequests::default(),
            copy_answers: CopyAnswers::default(),
            buffer_terms: buffers::Terms::default(),
            buffer_levels: buffers::Levels::default(),
            disks: disks::Disks::default(),
            claims: ClaimTable::default(),
            claimant: Claimant::default(),
            will_copies: WillCopies::default(),
            will_scan: SessionScan::default(),
            delegated_wills: VecDeque::new(),
            late_copies: LateCopies::default(),
            handed_over: BTreeSet::new(),
            proxy: proxy::Proxy::default(),
            unplaced: Vec::new(),
            is_excluded: false,
            stalls: Stalls::default(),
            isolation_scan: SessionScan::default(),
            retry_at: Instant::ZERO,
            ping_at: Instant::ZERO,
        }));
        let defers = !self.clients.settings.commit.interval.is_zero();
        self.cluster.replication().store.defer_applying(defers);
        self.clients.store.waiters_mut().add_node(CONFIRMED);
        self.router.interest_mut().announce_marks();
        self.action_buffers().update_rule_runner();
        self.cluster
            .update_fallback(&mut self.router, self.info.shard);
    }

    /// Takes the commands to propose to the consensus group. Lost ones are repeated.
    pub fn take_proposals(&mut self) -> Vec<Command> {
        self.cluster.replication().store.take_proposals()
    }

    /// How long this shard's pending work has made no progress.
    #[must_use]
    pub fn stalls(&self) -> Stalls {
        self.cluster
            .replicated
            .as_ref()
            .map_or_default(|it| it.stalls)
    }

    /// Sets whether the controller has excluded this node, which may be unable to get the map that says so.
    pub fn set_excluded(&mut self, is_excluded: bool) {
        self.cluster.replication().is_excluded = is_excluded;
    }

    /// Starts a channel to a node with `shards` shards, in place of an open one.
    pub fn channel_opened(
        &mut self,
        to: Endpoint,
        incarnation: Incarnation,
        shards: u16,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.channel_closed(to, now, out);
        let state = self.cluster.replication();
        state.channels.open(to, incarnation, shards);
        state.claimant.restart_report();
    }

    /// Ends a channel, and the connections that are proxied through it.
    pub fn channel_closed(&mut self, to: Endpoint, now: Instant, out: &mut Outputs) {
        self.clients.now = now;
        let state = self.cluster.replication();
        if state.channels.close(to) {
            state.claims.forget(to);
            state.buffer_levels.forget(to);
            state.copy_answers.forget(to);
            state.disks.forget(to);
            self.proxy_channel_closed(to, now, out);
            self.settle(now, out);
        }
    }

    /// Handles bytes of a channel.
    ///
    /// # Errors
    ///
    /// If the other node violates the protocol. Close the channel.
    pub fn channel_received(
        &mut self,
        from: Endpoint,
        bytes: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        self.clients.now = now;
        self.cluster.replication().channels.receive(from, bytes);
        let result = self.handle_frames(from, now, out);
        self.poll_replicas(now, out);
        self.settle(now, out);
        result
    }

    fn handle_frames(
        &mut self,
        from: Endpoint,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), MalformedFrame> {
        loop {
            let state = self.cluster.replication();
            match state.channels.next_frame(from)? {
                None => return Ok(()),
                Some((Service::Ping, frame)) => state.disks.receive(from, &frame),
                Some((Service::Buffers, frame)) => state.buffer_levels.receive(from, &frame)?,
                Some((Service::Log, frame)) => {
                    state
                        .store
                        .handle_frame(from, frame, now, &mut state.channels)?;
                }
                Some((Service::Claim, frame)) => {
                    let (claim, message) = ClaimMessage::decode(&frame)?;
                    self.handle_claim_message(from, claim, &message, out);
                }
                Some((Service::Stream, frame)) => {
                    let rpc = StreamRpc::decode(&frame, self.info.clock).ok_or(MalformedFrame)?;
                    self.with_streams(out, |it| it.route(Some(from), rpc));
                }
                Some((Service::Proxy, frame)) => self.proxy_frame(from, frame, now, out)?,
                Some((Service::Retained, frame)) => {
                    for replica in self.cluster.retained_frame(from, &frame)? {
                        self.replicate(now, |it| it.apply(&replica));
                    }
                }
            }
        }
    }

    /// Appends at most `limit` bytes to send on a channel.
    pub fn channel_output(&mut self, to: Endpoint, limit: usize, bytes: &mut Vec<u8>) {
        self.cluster
            .replication()
            .channels
            .take_output(to, limit, bytes);
    }

    /// The channels for which [`Self::channel_output`] has bytes. Taking those of one moves none of the channels before it.
    #[must_use]
    pub fn unflushed_channels(&self) -> &[Endpoint] {
        let state = self.cluster.replicated.as_ref();
        state.map_or(&[], |it| it.channels.unflushed())
    }

    pub(super) fn end_replicated_turn(&mut self, now: Instant, out: &mut Outputs) {
        self.settle(now, out);
        if self.stopping.has_begun() {
            // After a restart, the applied index is all that a replica knows of the commit index.
            self.cluster.replication().store.defer_applying(false);
        }
        let is_busy = !self.cluster.replication().is_idle()
            || self.cluster.has_proxy_work()
            || self.clients.cluster.has_ended_wills()
            || self.clients.cluster.is_releasing();
        if is_busy {
            self.advance_replication(now, out);
        }
        let first = out.actions.len();
        self.commit_turn(out);
        if is_busy || out.actions.len() > first {
            self.replicate_turn(first, now, out);
        }
        if !self.cluster.ticker.is_armed() {
            self.arm_tick(now);
        }
    }

    fn advance_replication(&mut self, now: Instant, out: &mut Outputs) {
        if self.cluster.replication().unloading.is_some() {
            self.continue_unloading(now, out);
        }
        self.poll_replicas(now, out);
        self.schedule_loaded_delayed(now);
        self.run_proxy(now, out);
        self.advance_readiness(now, out);
        if self.clients.cluster.has_ended_wills() {
            self.replicated_wills().delete_ended();
        }
        if self.clients.cluster.is_releasing() {
            self.continue_catch_up(now, out);
        }
        self.retransmit(now, out);
        let state = self.cluster.replication();
        state.advance_outbox(&mut self.clients, &mut self.internal);
        self.confirm_commits(now, out);
        self.settle(now, out);
        if self.cluster.replication().outbox.take_reopened() {
            self.resume_store_waiters(out);
        }
        self.withdraw_committed(out);
        self.answer_imports(out);
        self.action_buffers().report_entries(out);
        self.cluster.request_copies(now);
    }

    pub(super) fn has_replication_work(&self) -> bool {
        self.cluster.replicated.as_ref().is_some_and(|it| {
            it.store.has_events()
                || it.unloading.is_some()
                || self.cluster.has_proxy_work()
                || self.clients.cluster.is_releasing()
        })
    }

    pub(super) fn tick_replication(&mut self, now: Instant, out: &mut Outputs) {
        let Some(state) = self.cluster.replicated.as_deref_mut() else {
            return;
        };
        state.store.handle_timeout(now, &mut state.channels);
        state.channels.send_deferred();
        if now >= state.retry_at {
            state.retry_at = now + Duration::from_millis(RETRY_INTERVAL_MS.into());
            // The answers that wait for the unloading would look like a hung disk.
            if state.unloading.is_none() {
                state.stalls = state.store.sample_stalls(RETRY_INTERVAL_MS);
            }
            self.clients
                .timers
                .schedule(state.retry_at, TimerId::Cluster);
            if now >= state.ping_at {
                let interval = state.settings.failover_timeout / PINGS_PER_TIMEOUT;
                state.ping_at = now + interval.min(PING_INTERVAL);
                state.channels.ping();
            }
            state.readiness.retry();
            state.copy_requests.retry(&mut state.store);
            self.check_isolation(now);
            self.tick_hold(now, out);
            self.end_deposed(now, out);
            if let Some(catch_up) = self.clients.cluster.catch_up_mut() {
                catch_up.tick(self.cluster.replication().has_rejoined(), now);
            }
            self.resume_unplaced(out);
            self.retry_claims(now, out);
            self.replicated_wills().publish_due();
            self.replicated_wills().send_delegated();
            self.evict_late_copies(now, out);
            self.announce_delayed_limit(now, out);
            self.action_buffers().exchange_levels();
            let pressure = self.cluster.replication().exchange_pressure();
            self.set_disk_pressure(pressure, out);
        }
        self.disconnect_isolated(now, out);
        self.interest_sync().release_filters(now);
        self.resume_deferred_claims(now, out);
        self.report_claims(out);
        self.replicated_wills().copy_skipped();
    }

    pub(super) const fn replicated_wills(&mut self) -> ReplicatedWills<'_> {
        ReplicatedWills {
            cluster: &mut self.cluster,
            clients: &mut self.clients,
            internal: &mut self.internal,
            info: &self.info,
        }
    }

    pub(super) const fn action_buffers(&mut self) -> ActionBuffers<'_> {
        ActionBuffers {
            cluster: &mut self.cluster,
            store: &mut self.clients.store,
            counters: &mut self.clients.counters,
            rules: &mut self.clients.rules,
            here: self.clients.here,
        }
    }
}
