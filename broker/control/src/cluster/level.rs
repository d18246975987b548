//! The cluster's feature level as this node knows it, and the nodes that are too old for it.

use core::net::SocketAddr;
use core::sync::atomic::{AtomicBool, Ordering};
use std::collections::BTreeMap;
use std::io;

use broker_consensus::{Applied, Consensus};
use cluster_link::link::LinkIdentity;
use cluster_link::membership::Member;
use cluster_link::{FeatureLevel, LevelMismatch, Levels, NodeId, Release};
use serde::Serialize;
use tokio::sync::watch;
use tracing::{error, info};

/// Decides with which nodes this one can work.
#[derive(Debug)]
pub(super) struct LevelGate {
    /// What this node announces.
    pub(super) release: Release,
    /// Never below [`FeatureLevel::OLDEST`], whatever is stored.
    active: watch::Sender<FeatureLevel>,
    /// At most the members that gossip reports as up.
    refused: watch::Sender<BTreeMap<NodeId, RefusedNode>>,
    /// Whether it has been logged that this node is too old.
    is_outdated: AtomicBool,
}

/// A running node that is too old for the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RefusedNode {
    /// Its name.
    pub name: Box<str>,
    /// Its cluster address.
    pub address: SocketAddr,
    /// Its version of Skein, if it announces one.
    pub version: Option<Box<str>>,
    /// The highest level that it supports, if it announces one.
    pub max_feature_level: Option<u16>,
    /// Why it is refused, and how to upgrade.
    pub reason: String,
}

impl LevelGate {
    pub(super) fn new(release: Release) -> Self {
        Self {
            release,
            active: watch::Sender::new(FeatureLevel::OLDEST),
            refused: watch::Sender::default(),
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
        self.active.send_replace(stored.max(FeatureLevel::OLDEST));
        self.levels().check(self.levels())
    }

    /// Follows the committed level until the runtime ends. It falls only when this node moves to another cluster's map.
    pub(super) async fn follow(&self, consensus: &Consensus) {
        loop {
            let known = self.levels().active;
            let level_of = |it: &Applied| it.state.level().max(FeatureLevel::OLDEST);
            let level = level_of(&consensus.wait_for(|it| level_of(it) != known).await);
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
        let release = Release::of(&member.profile);
        let Err(reason) = self.release.admit(release.as_ref(), self.levels().active) else {
            self.forget(member.node);
            return true;
        };
        let (name, address) = (member.profile.name.clone(), member.profile.address);
        if !self.refuses(member.node) {
            error!(code = "node_too_old", %name, %address, %reason, "A node is refused because it is too old");
        }
        let node = RefusedNode {
            name,
            address,
            max_feature_level: release.as_ref().map(|it| it.level.0),
            version: release.map(|it| it.version),
            reason: reason.to_string(),
        };
        self.refused
            .send_modify(|it| _ = it.insert(member.node, node));
        false
    }

    /// Takes a node off the list of refused ones, and returns whether it was on it.
    pub(super) fn forget(&self, node: NodeId) -> bool {
        self.refused
            .send_if_modified(|it| it.remove(&node).is_some())
    }

    pub(super) fn refuses(&self, node: NodeId) -> bool {
        self.refused.borrow().contains_key(&node)
    }

    pub(super) fn refused(&self) -> Vec<RefusedNode> {
        self.refused.borrow().values().cloned().collect()
    }

    /// Checks the other end of a handshake. That states its levels, but only gossip has its version.
    pub(super) fn check(&self, other: &LinkIdentity) -> io::Result<()> {
        if let Some(refused) = self.refused.borrow().get(&other.node) {
            return Err(io::Error::other(refused.reason.clone()));
        }
        let checked = self.levels().check(other.levels);
        if let Err(error @ LevelMismatch::Own { .. }) = checked
            && !self.is_outdated.swap(true, Ordering::Relaxed)
        {
            error!(code = "feature_level_unsupported", %error, "The cluster refuses this node");
        }
        checked.map_err(io::Error::other)
    }

    /// Waits until a node is refused, and returns why.
    pub(super) async fn until_refused(&self, node: NodeId) -> String {
        let mut refused = self.refused.subscribe();
        let listed = refused.wait_for(|it| it.contains_key(&node)).await;
        listed.expect("`self` owns the sender")[&node]
            .reason
            .clone()
    }
}
