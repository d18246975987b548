//! The cluster as one broker: requests to other nodes, and the configuration's history and Raft
//! group.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use axum::body::Body;
use broker_config::Scope;
use broker_consensus::State;
use cluster_link::NodeId;
use futures_util::future::join_all;
use hyper::{Request, Response};
use shard_engine::{AdminQuery, AdminReply};
use shard_replication::PartitionId;

use super::BrokerHandle;
use crate::admin::configuration::{NodeHistory, read_changes};
use crate::cluster::{Table, TableLock};

impl BrokerHandle {
    /// Sends a request to another node's API, where it is marked with [`crate::FromNode`].
    ///
    /// # Errors
    ///
    /// If the node can't be reached.
    pub async fn send_to_node(
        &self,
        node: NodeId,
        request: Request<Body>,
    ) -> io::Result<Response<Body>> {
        let cluster = self.0.cluster.get().ok_or(io::ErrorKind::HostUnreachable)?;
        cluster.send(node, request).await
    }

    /// Waits until no node changes a table of the built-in database, and this node has the last change. Hold the lock from
    /// reading a row until it is written, and not while a password is hashed. It never fails for lack of other nodes.
    pub async fn lock_table(&self, table: Table) -> TableLock {
        match self.0.cluster.get() {
            // Boxed, to keep the futures of the API's handlers small.
            Some(cluster) => Box::pin(cluster.lock_table(table, &self.0.access.dynamic)).await,
            None => TableLock::default(),
        }
    }

    /// A random ID of the cluster, and the nodes that its partition map counts as live. There are none while this node
    /// is not among them, or does not reach a majority of them. `None` without a map.
    #[must_use]
    pub fn live_nodes(&self) -> Option<(String, Vec<NodeId>)> {
        self.0.cluster.get()?.live_nodes()
    }

    /// The partition of a client's session, or all partitions for `None`. A standalone broker has none, and a node without a
    /// partition map returns `None`.
    #[must_use]
    pub fn partitions_of(&self, client: Option<&str>) -> Option<BTreeSet<u16>> {
        let Some(cluster) = self.cluster().filter(|it| !it.has_left) else {
            return Some(BTreeSet::new());
        };
        let count = u16::try_from(cluster.partitions?.count).ok()?;
        Some(match client {
            Some(client) => BTreeSet::from([PartitionId::of(client, count).0]),
            None => (0..count).collect(),
        })
    }

    /// The partitions that this node leads and has loaded, without those of a shard that does not answer in time.
    pub async fn served_partitions(&self) -> BTreeSet<u16> {
        let query = |shard| self.query_shard(shard, AdminQuery::ServedPartitions);
        let mut served = BTreeSet::new();
        for reply in join_all(self.shards().map(query)).await {
            if let Some(AdminReply::ServedPartitions(partitions)) = reply {
                served.extend(partitions);
            }
        }
        served
    }

    /// The history of the cluster's configuration, or of this node's own values if it is standalone or `is_node_only` is set.
    pub async fn config_history(&self, is_node_only: bool) -> Arc<State> {
        if let Some(cluster) = self
            .0
            .cluster
            .get()
            .filter(|it| !is_node_only && !it.has_left())
        {
            return cluster
                .consensus
                .applied()
                .map_or_default(|applied| applied.state);
        }
        let data_dir = self.0.configuration.data_dir.clone();
        let mut own = read_changes(data_dir.clone()).await;
        if self.0.cluster.get().is_some_and(|it| !it.has_left()) {
            own.0.retain(|_, it| !matches!(it.scope, Scope::Cluster(_)));
        }
        let read = move || data_dir.map(|data_dir| NodeHistory::read(&data_dir, &own).state);
        let state = tokio::task::spawn_blocking(read).await;
        Arc::new(state.ok().flatten().unwrap_or_default())
    }

    /// Restores a quorum for the configuration, and returns the version from which it continues.
    ///
    /// # Errors
    ///
    /// The reason why recovery failed.
    pub async fn recover_config(&self) -> Result<u64, String> {
        let cluster = self.0.cluster.get().filter(|cluster| !cluster.has_left());
        cluster
            .ok_or("this broker is not in a cluster")?
            .consensus
            .recover()
            .await
    }
}
