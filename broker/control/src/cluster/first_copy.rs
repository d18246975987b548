//! Whether a new or damaged node still lacks the cluster's users, bans and ACL rules.
//!
//! Until its gate opens it sends no heartbeats, so it is not ready and gets no partitions: a leader authenticates the
//! persistent clients of all nodes.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use broker_consensus::Consensus;
use cluster_link::NodeId;
use futures_util::future::join_all;
use store_rocks::KvTable;
use tokio::net::lookup_host;
use tracing::warn;

use super::nodes::{Nodes, known_peers};
use super::{Cluster, JoinError};
use crate::access::JoinGate;
use crate::files::write_private;

/// Sets aside the damaged tables of users, bans and ACL rules, if the node has peers to copy them from. Returns whether there
/// were any. Before that it creates `marker`, which must keep the gate [closed](JoinGate::closed_until_copied).
///
/// # Errors
///
/// If the data directory can't be written.
pub fn set_aside_damaged_tables(data_dir: &Path, marker: &Path) -> io::Result<bool> {
    let mut has_found = false;
    if known_peers::read(&data_dir.join("nodes")).is_empty() {
        return Ok(false);
    }
    for table in ["users", "bans", "rules", "tenants"].map(|name| data_dir.join(name)) {
        if let Some(error) = KvTable::find_damage(&table) {
            warn!(
                code = "database_damaged",
                error,
                "A table of the built-in database is damaged, and is copied from another node"
            );
            write_private(marker, b"")?;
            KvTable::set_aside(&table, &format!("{error}; it is copied from another node"))?;
            has_found = true;
        }
    }
    Ok(has_found)
}

impl Cluster {
    /// Whether this node waits for a complete copy, from a cluster that it has found or has yet to find.
    pub(crate) fn awaits_database(&self, gate: &JoinGate) -> bool {
        gate.is_closed() && gate.sources().is_empty() || self.awaits_member(gate)
    }

    /// See [`awaits_member`].
    pub(crate) fn awaits_member(&self, gate: &JoinGate) -> bool {
        awaits_member(&self.nodes, &self.consensus, gate)
    }

    /// Whether this node knows the partition map of a cluster.
    pub(crate) fn has_map(&self) -> bool {
        self.committed_map().is_some()
    }

    /// See [`is_connected`].
    pub(crate) fn is_connected(&self) -> bool {
        is_connected(&self.nodes)
    }

    /// The other nodes among the seeds. Each is asked who it is, because a seed's address need not be the one that it advertises.
    ///
    /// # Errors
    ///
    /// Why one of the seeds has not answered.
    pub(crate) async fn seed_nodes(&self) -> Result<BTreeSet<NodeId>, String> {
        let discovery = self.sources.borrow().discovery.clone();
        let mut nodes = BTreeSet::new();
        for name in discovery.names().await? {
            let addresses = lookup_host(&name).await;
            let addresses = addresses.map_err(|error| format!("{name}: {error}"))?;
            let (v4, v6): (Vec<_>, Vec<_>) = addresses.partition(SocketAddr::is_ipv4);
            // A node listens on one family, although its name may have addresses of both.
            let mut found = Err(format!("{name} has no address"));
            for family in [v6, v4].into_iter().filter(|it| !it.is_empty()) {
                if found.is_err() {
                    found = self.nodes_at(family).await.map_err(|it| it.to_string());
                }
            }
            nodes.extend(found?);
        }
        Ok(nodes)
    }

    async fn nodes_at(&self, addresses: Vec<SocketAddr>) -> Result<Vec<NodeId>, JoinError> {
        let mut pending = Vec::new();
        for address in addresses {
            pending.push(self.identify(address));
        }
        let answers = join_all(pending).await.into_iter();
        let others = answers.filter(|it| !matches!(it, Err(JoinError::Own(_))));
        others.map(|it| Ok(it?.node)).collect()
    }
}

/// Whether this node reaches one of the peers that it knows, if it knows any. A node must not begin a second cluster just
/// because it cannot reach its own.
pub(super) fn is_connected(nodes: &Nodes) -> bool {
    let peers = nodes.known_peers().borrow().clone();
    nodes.has_left() || peers.is_empty() || peers.iter().any(|it| it.is_up)
}

/// Whether the partition map has only other nodes, and none of them has sent a complete copy.
pub(super) fn awaits_member(nodes: &Nodes, consensus: &Consensus, gate: &JoinGate) -> bool {
    let current = consensus
        .applied()
        .and_then(|it| it.state.partitions.clone());
    let Some(current) = current.filter(|_| !nodes.has_left()) else {
        return false;
    };
    let sources = gate.sources();
    let mut members = current
        .map
        .registrations()
        .map(|it| it.member.node)
        .peekable();
    members.peek().is_some() && members.all(|id| id != nodes.own.node && !sources.contains(&id))
}
