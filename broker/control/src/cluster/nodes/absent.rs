//! Nodes that are away: they are forgotten after a while, or at once if operators say that they won't come back. Those tell one
//! node, and it tells all others.

use std::time::{Duration, Instant};

use cluster_link::link::Removed;
use cluster_link::{NodeId, Peer};
use shard_runtime::ClusterOrder;
use store_model::UnixMillis;
use tokio::sync::watch;
use tracing::{info, warn};

use super::{MemberState, Node, Nodes};

/// How long a node may be away before it is forgotten: then its interest, and what is kept for it, are given up.
const ABSENCE_MAX: Duration = Duration::from_mins(10);

/// Removed nodes that are remembered. Full: whoever has not heard of the first one yet forgets it after [`ABSENCE_MAX`].
const REMOVALS_MAX: usize = 128;

/// Why a node stays in the cluster, or out of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DepartureError {
    /// This broker is no node.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Alone,
    /// This node is none any more.
    #[error("this node has left the cluster; it rejoins when it is restarted")]
    Left,
    /// A node can't be gone that answers.
    #[error("a node can't remove itself; use `skein cluster leave`")]
    Own,
    /// This node has not heard of it, or it is removed already.
    #[error("no cluster member has that name or ID")]
    Unknown,
    /// It would be back at once.
    #[error("the node is up; stop it first")]
    Up,
}

/// A node that operators have removed.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct Removal {
    removed: Removed,
    /// It has come back since.
    is_over: bool,
}

impl Nodes {
    /// Forgets nodes that have been away for too long, or won't come back.
    pub(in crate::cluster) fn forget_absent(&self) {
        let mut table = self.table();
        for (peer, node) in (0..=u8::MAX).map(Peer).zip(&mut table.nodes) {
            if node.state != MemberState::Down {
                continue;
            }
            if self.is_removed(node) {
                info!(code = "node_given_up", node = %node.id, name = %node.name, "A node was removed; its spooled messages are dropped");
            } else if node.since.elapsed() >= ABSENCE_MAX {
                warn!(code = "node_forgotten", node = %node.id, name = %node.name, "A node has been down for too long; its spooled messages are dropped");
            } else {
                continue;
            }
            (node.state, node.since) = (MemberState::Gone, Instant::now());
            node.address.send_replace(None);
            self.order_all(|| ClusterOrder::Forget(peer));
        }
        self.publish_known_peers(&table);
    }

    /// Removes the nodes of this name or id that are away. There may be several: machines that one after the other had the same
    /// name.
    pub(in crate::cluster) fn remove(
        &self,
        name: &str,
        now: UnixMillis,
    ) -> Result<(), DepartureError> {
        if self.is_parted() {
            return Err(DepartureError::Left);
        }
        let (mut away, mut is_up) = (Vec::new(), false);
        for node in &self.table().nodes {
            if *node.name != *name && node.id.to_string() != name || self.is_over(node) {
                continue;
            }
            if node.state == MemberState::Up {
                is_up = true;
            } else {
                let (node, run, at) = (node.id.0, node.run, now.0);
                away.push(Removed { node, run, at });
            }
        }
        if away.is_empty() {
            let is_own = *self.own.name == *name || self.own.node.to_string() == name;
            return Err(match (is_up, is_own) {
                (true, _) => DepartureError::Up,
                (false, true) => DepartureError::Own,
                (false, false) => DepartureError::Unknown,
            });
        }
        for removed in away {
            self.give_up(removed);
        }
        Ok(())
    }

    /// A node was removed, here or on another node: it is forgotten as soon as it is down here, and others are told.
    pub(in crate::cluster) fn give_up(&self, removed: Removed) {
        if removed.node == self.own.node.0 {
            return;
        }
        let is_news = self.removals.send_if_modified(|removals| {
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
                is_over: false,
            });
            true
        });
        if is_news {
            self.forget_absent();
        }
    }

    /// A node is up: that it was removed counts no more, and nobody need hear of it.
    pub(super) fn is_back(&self, node: NodeId) {
        self.removals.send_if_modified(|removals| {
            let removals = removals.iter_mut();
            for removal in removals.filter(|it| it.removed.node == node.0) {
                removal.is_over = true;
            }
            false
        });
    }

    fn is_removed(&self, node: &Node) -> bool {
        let removals = self.removals.borrow();
        let mut removals = removals.iter().filter(|it| !it.is_over);
        removals.any(|it| it.removed.node == node.id.0 && it.removed.run >= node.run)
    }

    /// Whether a node is removed and forgotten.
    pub(super) fn is_over(&self, node: &Node) -> bool {
        node.state == MemberState::Gone && self.is_removed(node)
    }

    /// Tells of those that are removed, whenever there are more.
    pub(in crate::cluster) fn removals(&self) -> watch::Receiver<Vec<Removal>> {
        self.removals.subscribe()
    }

    /// The others go on without this node. To it they are all down, and it looks for them no more.
    pub(in crate::cluster) fn part(&self) {
        let mut up = Vec::new();
        let table = self.table();
        self.parted.send_replace(true);
        for node in &table.nodes {
            node.address.send_replace(None);
            up.extend((node.state == MemberState::Up).then_some(node.id));
        }
        drop(table);
        for node in up {
            self.down(node);
        }
    }

    /// Whether the others go on without this node.
    pub(in crate::cluster) fn is_parted(&self) -> bool {
        *self.parted.borrow()
    }

    /// Waits until they do.
    pub(in crate::cluster) async fn until_parted(&self) {
        // It is as old as this.
        _ = self.parted.subscribe().wait_for(|parted| *parted).await;
    }
}

impl Removal {
    /// What others are told; none if the node is back.
    pub(in crate::cluster) fn word(self) -> Option<Removed> {
        (!self.is_over).then_some(self.removed)
    }
}
