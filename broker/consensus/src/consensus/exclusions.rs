//! Tells nodes why they are excluded, in the replies to their heartbeats: one with a hung disk gets no new map.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Mutex;

use cluster_link::NodeId;
use shard_replication::Exclusion;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::store::lock;

/// How long a reply holds unless its voter sends another.
const LIFETIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Exclusions {
    /// The committed decisions of this node's controller; empty unless it leads.
    decided: Mutex<BTreeMap<NodeId, Exclusion>>,
    own: Mutex<Option<Reply>>,
    /// Notified by each reply with a reason.
    pub(super) excluded: Notify,
}

struct Reply {
    voter: String,
    reason: Exclusion,
    at: Instant,
}

impl Exclusions {
    pub(super) fn set_decided(&self, decided: BTreeMap<NodeId, Exclusion>) {
        *lock(&self.decided) = decided;
    }

    pub(super) fn decided(&self, node: NodeId) -> Option<Exclusion> {
        lock(&self.decided).get(&node).copied()
    }

    pub(super) fn handle_reply(&self, voter: String, reason: Option<Exclusion>) {
        let (mut own, at) = (lock(&self.own), Instant::now());
        match reason {
            Some(reason) => {
                *own = Some(Reply { voter, reason, at });
                self.excluded.notify_one();
            }
            None => _ = own.take_if(|it| it.voter == voter),
        }
    }

    pub(super) fn own(&self) -> Option<Exclusion> {
        let own = lock(&self.own);
        own.as_ref()
            .filter(|it| it.at.elapsed() < LIFETIME)
            .map(|it| it.reason)
    }
}
