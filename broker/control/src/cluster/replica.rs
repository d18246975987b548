//! This node's member of the Raft group that replicates the configuration, and the routes that
//! other nodes call.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::DefaultBodyLimit;
use axum::routing::post;
use broker_consensus::limits::MESSAGE_BYTES_MAX;
use broker_consensus::{Consensus, Host, MapSettings, Peer, Settings, State};
use cluster_link::{FeatureLevel, NodeId};
use hyper::Request;

use super::rpc::{CONSENSUS, CONSENSUS_COMPRESSED, Rpc};
use super::{Cluster, ClusterError, ClusterView, ConfigGroup, MemberState};
use crate::clock::wall_time;
use crate::rng::random_bytes;

/// Starts the member, and follows its feature level. A new one begins with `initial`.
pub(super) async fn start(
    rpc: &Arc<Rpc>,
    (folder, is_core, recover_after): (PathBuf, bool, Option<Duration>),
    initial: State,
) -> Result<Consensus, ClusterError> {
    let node = rpc.nodes.own.node.to_string();
    let mode = rpc.nodes.own.replication;
    let map = Some(MapSettings {
        partitions: mode.partitions,
        replicas: mode.replicas,
        failover_timeout: mode.failover_timeout,
        recover_after,
    });
    let starting = Consensus::start(
        Settings {
            folder,
            node,
            is_core,
            map,
        },
        Arc::new(NodeHost(Arc::clone(rpc))),
        initial,
    );
    let consensus = starting.await.map_err(ClusterError::Consensus)?;
    let (nodes, followed) = (Arc::clone(&rpc.nodes), consensus.clone());
    let stored = consensus.applied().map(|it| it.state.level());
    nodes.own.level.resume(stored.unwrap_or_default())?;
    tokio::spawn(async move { nodes.own.level.follow(&followed).await });
    Ok(consensus)
}

/// The group, with the names of its nodes.
pub(super) fn describe(consensus: &Consensus, view: &ClusterView) -> ConfigGroup {
    let nodes = view
        .members
        .iter()
        .map(|member| (member.id, &member.name))
        .chain([(view.id, &view.name)]);
    let names: BTreeMap<_, _> = nodes.map(|(id, name)| (id.to_string(), name)).collect();
    let name = |id: String| names.get(&id).map_or(id, ToString::to_string);
    let sorted = |ids: Vec<String>| {
        let mut names: Vec<_> = ids.into_iter().map(name).collect();
        names.sort();
        names
    };
    let overview = consensus.overview();
    ConfigGroup {
        version: consensus
            .applied()
            .map_or(0, |applied| applied.state.version),
        leader: overview.leader.map(name),
        voters: sorted(overview.voters),
        learners: sorted(overview.learners),
    }
}

struct NodeHost(Arc<Rpc>);

#[async_trait]
impl Host for NodeHost {
    fn peers(&self) -> Option<Vec<Peer>> {
        let view = self.0.nodes.view();
        let members = view.members.iter().filter(|member| member.is_expected());
        let peers = members.map(|member| Peer {
            node: member.id.to_string(),
            is_up: member.state == MemberState::Up,
            is_draining: !member.takes_clients,
        });
        (!view.has_left).then(|| peers.collect())
    }

    fn supported_level(&self, node: &str) -> FeatureLevel {
        let level = NodeId::parse(node).and_then(|id| self.0.nodes.supported_level(id));
        level.unwrap_or(FeatureLevel::OLDEST)
    }

    fn is_refused(&self, node: &str) -> bool {
        NodeId::parse(node).is_some_and(|id| self.0.nodes.own.level.refuses(id))
    }

    fn is_draining(&self) -> bool {
        self.0.nodes.is_draining()
    }

    async fn call(&self, node: &str, request: Vec<u8>, may_compress: bool) -> io::Result<Vec<u8>> {
        let node = NodeId::parse(node).ok_or(io::ErrorKind::InvalidInput)?;
        let path = if may_compress {
            CONSENSUS_COMPRESSED
        } else {
            CONSENSUS
        };
        Ok(call(&self.0, node, path, request).await?.into())
    }

    fn now_ms(&self) -> u64 {
        wall_time().0
    }

    fn random(&self) -> u64 {
        u64::from_le_bytes(
            random_bytes().expect("the system had randomness when the broker started"),
        )
    }
}

/// Posts `body` to another node, and returns the body of its response.
pub(super) async fn call(
    rpc: &Arc<Rpc>,
    node: NodeId,
    path: &str,
    body: Vec<u8>,
) -> io::Result<Bytes> {
    let request = Request::post(path)
        .body(Body::from(body))
        .map_err(io::Error::other)?;
    let response = rpc.send(node, request).await?.into_body();
    to_bytes(response, MESSAGE_BYTES_MAX)
        .await
        .map_err(io::Error::other)
}

impl Cluster {
    /// Posts `request` to `path` on `node`, and returns the body of its response.
    pub(crate) async fn post(
        &self,
        node: NodeId,
        path: &str,
        request: Vec<u8>,
    ) -> io::Result<Bytes> {
        call(&self.rpc, node, path, request).await
    }
}

/// Adds the route of the configuration log.
pub(super) fn routes(consensus: Consensus, routes: Router) -> Router {
    let handle = move |body: Bytes| async move { consensus.handle(&body).await };
    let handle = post(handle).layer(DefaultBodyLimit::max(MESSAGE_BYTES_MAX));
    routes.route(CONSENSUS, handle)
}
