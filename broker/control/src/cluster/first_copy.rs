//! Whether a new or damaged node still lacks the cluster's users, bans and ACL rules.
//!
//! Until it has them it sends no heartbeats, so it is not ready and gets no partitions: a leader authenticates the
//! persistent clients of all nodes.

use core::sync::atomic::Ordering;
use std::io;
use std::path::Path;

use broker_consensus::Consensus;
use store_rocks::KvTable;
use tracing::warn;

use super::Cluster;
use super::nodes::{Nodes, known_peers};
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
    /// See [`awaits_database`].
    pub(crate) fn awaits_database(&self, gate: &JoinGate) -> bool {
        awaits_database(&self.nodes, &self.consensus, gate)
    }

    /// Whether this node has not found a cluster, and [may not found one](may_found).
    pub(crate) fn awaits_seed(&self, waits_for_seeds: bool) -> bool {
        let applied = self.consensus.applied();
        applied.is_none_or(|it| it.state.partitions.is_none())
            && !may_found(&self.nodes, waits_for_seeds)
    }

    /// See [`awaits_member`].
    pub(crate) fn awaits_member(&self, gate: &JoinGate) -> bool {
        awaits_member(&self.nodes, &self.consensus, gate)
    }
}

/// Whether this node may found a cluster. A node with an empty disk must neither admit clients nor serve empty sessions
/// just because it cannot reach its cluster.
pub(super) fn may_found(nodes: &Nodes, waits_for_seeds: bool) -> bool {
    let peers = nodes.known_peers().borrow().clone();
    let is_alone = !waits_for_seeds || nodes.is_only_seed.load(Ordering::Relaxed);
    nodes.has_left() || peers.iter().any(|it| it.is_up) || peers.is_empty() && is_alone
}

/// Whether this node waits for a complete copy, from a cluster that it has found or has yet to find.
pub(super) fn awaits_database(nodes: &Nodes, consensus: &Consensus, gate: &JoinGate) -> bool {
    gate.is_closed() && gate.sources().is_empty() || awaits_member(nodes, consensus, gate)
}

/// Whether the partition map has only other nodes, and none of them has sent a complete copy.
fn awaits_member(nodes: &Nodes, consensus: &Consensus, gate: &JoinGate) -> bool {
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
