//! This node's identity and credentials.

use cluster_link::link::limits::VERSION_MAX;
use core::net::SocketAddr;
use shard_runtime::ReplicatedMode;

use cluster_link::NodeId;
use cluster_link::link::Introduction;
use cluster_link::membership::Keyring;

use super::level::LevelGate;
use super::tls::Tls;

/// This node.
#[derive(Debug)]
pub(super) struct LocalNode {
    pub(super) cluster: Box<str>,
    pub(super) name: Box<str>,
    pub(super) node: NodeId,
    /// The incarnation number.
    pub(super) run: u64,
    pub(super) address: SocketAddr,
    pub(super) level: LevelGate,
    pub(super) keys: Keyring,
    pub(super) tls: Tls,
    pub(super) replication: ReplicatedMode,
}

impl LocalNode {
    /// The identity sent to a node that may belong to another cluster.
    pub(super) fn introduction(&self, has_left: bool) -> Introduction {
        Introduction {
            node: self.node,
            has_left,
            cluster: self.cluster.clone(),
            name: self.name.clone(),
            version: VERSION_MAX,
            levels: self.level.levels(),
        }
    }
}
