//! Forgetting nodes that are down: after a timeout, or immediately when an operator removes them.
//!
//! A removal is requested on one node and replicated to the others.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_link::link::Removed;
use cluster_link::{NodeId, Peer};
use shard_replication::PartitionMap;
use shard_runtime::ClusterCommand;
use store_model::UnixMillis;
use tokio::sync::watch;
use tracing::{info, warn};

use super::heartbeat::{absent, incarnation};
use super::{MemberState, Node, Nodes};

/// How long a node may be down before its interest is dropped and its replicas are rebuilt elsewhere.
const ABSENCE_MAX: Duration = Duration::from_mins(10);

/// Maximum number of remembered removals. Full: the oldest is dropped, and nodes that missed it wait for [`ABSENCE_MAX`].
const REMOVALS_MAX: usize = 128;

/// Why leaving the cluster or removing a node failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DepartureError {
    /// The broker is standalone.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Standalone,
    /// This node has already left the cluster.
    #[error("this node has left the cluster; it rejoins when it is restarted")]
    Left,
    /// The name is this node's own.
    #[error("a node can't remove itself; use `skein cluster leave`")]
    Own,
    /// The other nodes would lose a partition.
    #[error("this node has the only in-sync copy of a partition; evacuate it first")]
    LastCopy,
    /// The voters that this node can reach are too few to commit a removal.
    #[error(
        "no majority of the core nodes can be reached; bring them back, or run `skein cluster recover` first if they are lost"
    )]
    NoMajority,
    /// The node is unknown or already removed.
    #[error("no cluster member has that name or ID")]
    Unknown,
    /// The node is up, and would rejoin immediately.
    #[error("the node is up; stop it first")]
    Up,
}

/// A node that operators have removed.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Removal {
    removed: Removed,
    /// Whether the node has rejoined since.
    is_cancelled: bool,
}

impl Nodes {
    /// Forgets the down nodes that have timed out or were removed.
    pub(in crate::cluster) fn forget_absent(&self) {
        let mut table = self.table();
        // A node that may lead partitions must stay: without its interest, messages for them would seem to have no
        // subscribers.
        let map = table.map.clone();
        let may_lead = |id| map.as_ref().is_none_or(|map| map.live_node(id).is_some());
        // The same holds for the last leader of a partition that has no successor.
        let is_leaderless = map
            .as_ref()
            .is_some_and(|map| map.partitions().any(|(_, it)| it.leader.is_none()));
        for (peer, node) in (0..=u8::MAX).map(Peer).zip(&mut table.nodes) {
            if node.state != MemberState::Down || may_lead(node.id) {
                continue;
            }
            if self.is_removed(node) {
                info!(code = "node_given_up", node = %node.id, name = %node.name, "A node was removed");
            } else if node.since.elapsed() >= ABSENCE_MAX && !is_leaderless {
                warn!(code = "node_forgotten", node = %node.id, name = %node.name, "A node has been down for too long, and is forgotten");
            } else {
                continue;
            }
            (node.state, node.since) = (MemberState::Gone, Instant::now());
            node.address.send_replace(None);
            self.broadcast(|| ClusterCommand::Forget(peer));
        }
        self.publish_known_peers(&table);
    }

    /// Gives the shards a later partition map, and only then forgets the down nodes that were kept
    /// because they might lead partitions.
    pub(in crate::cluster) fn set_map(&self, map: Arc<PartitionMap>) {
        self.broadcast(|| ClusterCommand::PartitionMap(Arc::clone(&map)));
        self.table().map = Some(map);
        self.forget_absent();
    }

    /// The partition map that the shards were given last.
    pub(in crate::cluster) fn map(&self) -> Option<Arc<PartitionMap>> {
        self.table().map.clone()
    }

    /// Removes the down nodes with this name or ID. Several match if successive machines used the same name.
    pub(in crate::cluster) fn remove(
        &self,
        name: &str,
        now: UnixMillis,
    ) -> Result<(), DepartureError> {
        if self.has_left() {
            return Err(DepartureError::Left);
        }
        let (mut down, mut is_up) = (Vec::new(), false);
        for node in &self.table().nodes {
            if *node.name != *name && node.id.to_string() != name || self.is_purged(node) {
                continue;
            }
            if node.state == MemberState::Up {
                is_up = true;
            } else {
                let (node, run, at) = (node.id.0, node.run, now.0);
                down.push(Removed { node, run, at });
            }
        }
        // The partition map can list an absent node that is not in the member table.
        if let (Some(id), Some(map)) = (NodeId::parse(name), self.map())
            && id != self.own.node
            && !is_up
            && absent(&map).any(|it| it == id)
        {
            let (node, run, at) = (id.0, incarnation(&map, id), now.0);
            down.push(Removed { node, run, at });
        }
        if down.is_empty() {
            let is_own = *self.own.name == *name || self.own.node.to_string() == name;
            return Err(match (is_up, is_own) {
                (true, _) => DepartureError::Up,
                (false, true) => DepartureError::Own,
                (false, false) => DepartureError::Unknown,
            });
        }
        for removed in down {
            self.record_removal(removed);
        }
        Ok(())
    }

    /// Records and replicates a local or remote removal. The node is forgotten as soon as this node sees it as down.
    pub(in crate::cluster) fn record_removal(&self, removed: Removed) {
        if removed.node == self.own.node.0 {
            return;
        }
        let is_changed = self.removals.send_if_modified(|removals| {
            let mut known = removals.iter();
            let known = known.position(|it| it.removed.node == removed.node);
            if let Some(known) = known {
                if removals[known].removed.at >= removed.at {
                    return false;
                }
                removals.remove(known);
            }
            if removals.len() == REMOVALS_MAX {
                removals.remove(0);
            }
            removals.push(Removal {
                removed,
                is_cancelled: false,
            });
            true
        });
        if is_changed {
            self.forget_absent();
        }
    }

    /// Cancels the removal of a node that is up again, so that it is no longer replicated.
    pub(super) fn cancel_removal(&self, node: NodeId) {
        self.removals.send_if_modified(|removals| {
            let removals = removals.iter_mut();
            for removal in removals.filter(|it| it.removed.node == node.0) {
                removal.is_cancelled = true;
            }
            false
        });
    }

    fn is_removed(&self, node: &Node) -> bool {
        self.has_removal(node.id, node.run)
    }

    /// Whether an operator has removed the incarnation `run` of a node, or a later one.
    pub(super) fn has_removal(&self, id: NodeId, run: u64) -> bool {
        let removals = self.removals.borrow();
        let mut removals = removals.iter().filter(|it| !it.is_cancelled);
        removals.any(|it| it.removed.node == id.0 && it.removed.run >= run)
    }

    /// Whether a node is removed and forgotten.
    pub(super) fn is_purged(&self, node: &Node) -> bool {
        node.state == MemberState::Gone && self.is_removed(node)
    }

    /// Subscribes to new removals.
    pub(in crate::cluster) fn removals(&self) -> watch::Receiver<Vec<Removal>> {
        self.removals.subscribe()
    }

    /// Switches to standalone operation: marks all other nodes as down and stops dialling them.
    pub(in crate::cluster) fn detach(&self) {
        let mut up = Vec::new();
        let mut table = self.table();
        self.detached.send_replace(true);
        for node in &mut table.nodes {
            node.channels.close();
            node.address.send_replace(None);
            up.extend((node.state == MemberState::Up).then_some(node.id));
        }
        drop(table);
        for node in up {
            self.down(node);
        }
    }

    /// Whether this node has left the cluster.
    pub(in crate::cluster) fn has_left(&self) -> bool {
        *self.detached.borrow()
    }

    /// Waits until this node has left the cluster.
    pub(in crate::cluster) async fn until_left(&self) {
        // Cannot fail: `self` owns the sender.
        _ = self
            .detached
            .subscribe()
            .wait_for(|detached| *detached)
            .await;
    }
}

impl Removal {
    /// The message that replicates this removal; `None` if the node has rejoined.
    pub(in crate::cluster) fn message(self) -> Option<Removed> {
        (!self.is_cancelled).then_some(self.removed)
    }
}
