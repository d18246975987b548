//! Whether a new node still lacks the cluster's users, bans and ACL rules.
//!
//! Until it has them it sends no heartbeats, so it is not ready and gets no partitions: a leader authenticates the
//! persistent clients of all nodes.

use broker_consensus::Consensus;

use super::Cluster;
use super::nodes::Nodes;
use crate::access::JoinGate;

impl Cluster {
    /// See [`awaits_database`].
    pub(crate) fn awaits_database(&self, gate: &JoinGate) -> bool {
        awaits_database(&self.nodes, &self.consensus, gate)
    }

    /// See [`awaits_member`].
    pub(crate) fn awaits_member(&self, gate: &JoinGate) -> bool {
        awaits_member(&self.nodes, &self.consensus, gate)
    }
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
