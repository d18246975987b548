//! The cluster's feature level as this node knows it, and the nodes that are too old for it.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicBool, Ordering};
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use broker_consensus::Consensus;
use cluster_link::membership::Member;
use cluster_link::{FeatureLevel, LevelMismatch, Levels, NodeId, Release};
use serde::Serialize;
use tokio::sync::watch;
use tracing::{error, info};

use crate::sync::locked;

/// Decides with which nodes this one can work.
#[derive(Debug)]
pub(super) struct LevelGate {
    /// What this node announces.
    pub(super) release: Release,
    active: watch::Sender<FeatureLevel>,
    /// At most the members that gossip reports as up.
    refused: Mutex<BTreeMap<NodeId, RefusedNode>>,
    /// Whether it has been logged that this node is too old.
    is_outdated: AtomicBool,
}

/// A running node that does not support the cluster's feature level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RefusedNode {
    /// Its name.
    pub name: Box<str>,
    /// Its cluster address.
    pub address: SocketAddr,
    /// Its version of Skein.
    pub version: Box<str>,
    /// The highest level that it supports.
    pub max_feature_level: u16,
}

impl LevelGate {
    pub(super) fn new(release: Release) -> Self {
        Self {
            release,
            active: watch::Sender::default(),
            refused: Mutex::default(),
            is_outdated: AtomicBool::new(false),
        }
    }

    pub(super) fn levels(&self) -> Levels {
        Levels {
            supported: self.release.level,
            active: *self.active.borrow(),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<FeatureLevel> {
        self.active.subscribe()
    }

    /// Takes the level that was stored at the last stop. Fails if this node does not support it.
    pub(super) fn resume(&self, stored: FeatureLevel) -> Result<(), LevelMismatch> {
        self.active.send_replace(stored);
        self.levels().check(self.levels())
    }

    /// Follows the committed level until the runtime ends. It falls only when this node moves to another cluster's map.
    pub(super) async fn follow(&self, consensus: &Consensus) {
        loop {
            let known = self.levels().active;
            let applied = consensus.wait_for(|it| it.state.level() != known).await;
            let level = applied.state.level();
            info!(
                code = "feature_level_changed",
                feature_level = level.0,
                "The cluster's feature level has changed"
            );
            self.active.send_replace(level);
        }
    }

    /// Whether a node that gossip reports may be a member. If not, it is logged and listed.
    pub(super) fn admit(&self, member: &Member) -> bool {
        let (Release { version, level }, needed) =
            (Release::of(&member.profile), self.levels().active);
        if level >= needed {
            self.forget(member.node);
            return true;
        }
        let (name, address) = (member.profile.name.clone(), member.profile.address);
        let mut refused = locked(&self.refused);
        if !refused.contains_key(&member.node) {
            error!(code = "node_too_old", %name, %address, %version, supported = level.0, needed = needed.0, "A node is refused because it does not support the cluster's feature level; upgrade it");
        }
        let max_feature_level = level.0;
        refused.insert(
            member.node,
            RefusedNode {
                name,
                address,
                version,
                max_feature_level,
            },
        );
        false
    }

    /// Takes a node off the list of refused ones, and returns whether it was on it.
    pub(super) fn forget(&self, node: NodeId) -> bool {
        locked(&self.refused).remove(&node).is_some()
    }

    pub(super) fn refused(&self) -> Vec<RefusedNode> {
        locked(&self.refused).values().cloned().collect()
    }

    /// Checks the levels that a node has stated in a handshake.
    pub(super) fn check(&self, other: Option<Levels>) -> io::Result<()> {
        let checked = self.levels().check(other.unwrap_or_default());
        if let Err(error @ LevelMismatch::Own { .. }) = checked
            && !self.is_outdated.swap(true, Ordering::Relaxed)
        {
            error!(code = "feature_level_unsupported", %error, "The cluster refuses this node");
        }
        checked.map_err(io::Error::other)
    }

    /// Waits until the level has passed that of a connected node.
    pub(super) async fn until_outdated(&self, other: Option<Levels>) {
        let supported = other.unwrap_or_default().supported;
        // Cannot fail: `self` owns the sender.
        _ = self
            .subscribe()
            .wait_for(|active| *active > supported)
            .await;
    }
}
