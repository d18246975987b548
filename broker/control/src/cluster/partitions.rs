//! Connects the shards with the partition map: heartbeats and proposals go to the controller, and new versions come back.

mod copies;
mod follower;

use core::time::Duration;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use axum::Router;
use broker_consensus::{Consensus, Report, TICK, next_tick};
use shard_replication::{Command, Heartbeat};
use shard_runtime::StoreHandle;
use tokio::time::timeout_at;
use tracing::error;

use self::follower::MapFollower;
use super::first_copy::{awaits_member, is_connected};
use super::imports::Imports;
use super::nodes::Nodes;
use super::rpc::Rpc;
use super::{ClusterError, ClusterStart, readiness};
use crate::access::JoinGate;
use crate::shards::DispatcherHandle;

/// This node's part in session replication.
pub(super) struct Partitions {
    follower: Arc<MapFollower>,
    imports: Imports,
    proposals: Receiver<Command>,
    store: StoreHandle,
    failover_timeout: Duration,
}

impl Partitions {
    /// Finds out what the store holds; `None` unless sessions are replicated, and while the store is damaged.
    pub(super) async fn open(
        start: &ClusterStart,
        proposals: Option<Receiver<Command>>,
        store: Option<StoreHandle>,
    ) -> Result<Option<Self>, ClusterError> {
        let mode = start.replication;
        let (Some(proposals), Some(store)) = (proposals, store.filter(|_| !start.is_damaged))
        else {
            return Ok(None);
        };
        let imports = Imports::open(start, store.clone())
            .await
            .map_err(ClusterError::Imports)?;
        let follower =
            MapFollower::open(start, mode.partitions, store.clone(), imports.clone()).await;
        Ok(Some(Self {
            follower: Arc::new(follower.map_err(ClusterError::MapId)?),
            imports,
            proposals,
            store,
            failover_timeout: mode.failover_timeout,
        }))
    }

    /// Starts the imports, and adds the routes that take imports and verify the store.
    pub(super) fn add_routes(
        &self,
        rpc: &Arc<Rpc>,
        dispatcher: DispatcherHandle,
        routes: Router,
    ) -> Router {
        let routes = self.imports.start(rpc, dispatcher, routes);
        copies::add_route(Arc::clone(&self.follower), self.store.clone(), routes)
    }

    /// Spawns the tasks, which end with the runtime.
    pub(super) fn start(self, nodes: &Arc<Nodes>, consensus: &Consensus, gate: JoinGate) {
        tokio::spawn(Arc::clone(&self.follower).run(Arc::clone(nodes), consensus.clone()));
        tokio::spawn(readiness::run(
            Arc::clone(nodes),
            consensus.clone(),
            self.failover_timeout,
        ));
        tokio::spawn(self.report(Arc::clone(nodes), consensus.clone(), gate));
    }

    /// Sends this node's heartbeat and proposals to the controller at every tick.
    async fn report(self, nodes: Arc<Nodes>, consensus: Consensus, gate: JoinGate) {
        let (own, mut is_first_map) = (nodes.own.node, true);
        loop {
            let (follows, registration) = self.follower.state();
            let current = consensus
                .applied()
                .and_then(|it| it.state.partitions.clone());
            if let Some(current) = &current
                && core::mem::take(&mut is_first_map)
            {
                // The import reports a copy that can't be opened.
                _ = self.follower.identify_imports(current).await;
            }
            let removals = nodes.removals_for_map();
            let mut proposals: Vec<_> = self.proposals.try_iter().chain(removals).collect();
            note_resignation(&proposals, &nodes);
            let mut importing = self.imports.former_members();
            if self.imports.is_pending() || follows.is_some() && current.is_none() {
                importing.insert(own);
            }
            if current.as_ref().is_some_and(|it| {
                it.map.importing().any(|id| id == own) && self.imports.has_imported(it)
            }) {
                proposals.push(Command::Imported(own));
            }
            let report = Report {
                follows,
                may_create: is_connected(&nodes),
                importing: importing.iter().map(ToString::to_string).collect(),
                heartbeat: nodes.complete(Heartbeat {
                    registration,
                    store_failed: self.store.refuses_writes(),
                    stopping: false,
                    release_rate: 0,
                    health: nodes.health(follows.is_some()),
                    unreachable: nodes.unreachable_for(self.failover_timeout),
                }),
                proposals,
            };
            let is_member = !nodes.has_left() || consensus.overview().voters == [own.to_string()];
            if is_member
                && !gate.is_closed()
                && !awaits_member(&nodes, &consensus, &gate)
                && current.is_none_or(|it| self.follower.accepts(&it.map, &nodes))
            {
                consensus.report(report);
            }
            _ = timeout_at(next_tick(TICK), nodes.report_now.notified()).await;
        }
    }
}

/// Reports that a leader on this node lacks committed entries.
fn note_resignation(proposals: &[Command], nodes: &Nodes) {
    if !proposals.iter().any(|it| matches!(it, Command::Resign(..))) {
        return;
    }
    if nodes
        .rolled_back_at
        .send_replace(Some(std::time::Instant::now()))
        .is_none()
    {
        error!(
            code = "store_rolled_back",
            "The store lacks committed data; this node catches up from the others"
        );
    }
}
