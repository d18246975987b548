//! The cluster as one broker: requests to other nodes, and the configuration's history and Raft
//! group.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use broker_config::Scope;
use broker_consensus::State;
use cluster_link::NodeId;
use hyper::{Request, Response};

use super::BrokerHandle;
use crate::admin::configuration::{NodeHistory, read_changes};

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

    /// A random ID of the cluster, and the nodes that its partition map counts as live. There are none while this node
    /// is not among them, or does not reach a majority of them. `None` without a map.
    #[must_use]
    pub fn live_nodes(&self) -> Option<(String, Vec<NodeId>)> {
        self.0.cluster.get()?.live_nodes()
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
