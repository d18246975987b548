//! Waiting for the membership to converge, and transferring the leadership before a node stops.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::collections::BTreeMap;

use cluster_link::NodeId;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Consensus, Unavailable};
use crate::Peer;
use crate::discovery::POLL_TIME;
use crate::group::Status;
use crate::network::{MemberRequest, Request, call};

/// How long a node that is about to stop waits for the membership to converge.
const CONVERGE_TIME: Duration = Duration::from_secs(5);

/// How long a leader waits for its successor. After that, the others hold an election.
const TRANSFER_TIME: Duration = Duration::from_secs(1);

/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(50);

impl Consensus {
    /// Whether this node is in the group of one of `nodes`, and the membership has converged.
    pub async fn has_joined(&self, nodes: &[String]) -> bool {
        let statuses = self.poll_all().await;
        nodes.iter().any(|node| statuses.contains_key(node)) && self.has_converged(&statuses)
    }

    /// Waits up to 5 seconds until the membership has converged. A draining node has given up its
    /// vote by then, unless the group needs it for a majority.
    pub async fn until_converged(&self) {
        self.poll_until_converged().await;
    }

    /// Prepares the group for a stop of this node: waits until the membership has converged, and transfers the leadership.
    pub async fn hand_over(&self) {
        let statuses = self.poll_until_converged().await;
        let Some(running) = self.running().filter(|running| running.is_leader()) else {
            return;
        };
        let transfer = async {
            let _changing = running.changing.lock().await;
            if running.roster().has_majority(&statuses)
                && running.transfer_leadership(&statuses).await
            {
                while running.leader().is_none_or(|(id, _)| id == running.id) {
                    sleep(PAUSE / 5).await;
                }
            }
        };
        _ = timeout(TRANSFER_TIME, transfer).await;
    }

    /// Removes this node from the group before it leaves the cluster, so that the others keep their majority.
    ///
    /// # Errors
    ///
    /// [`Unavailable`].
    pub async fn retire(&self) -> Result<(), Unavailable> {
        self.0.is_retired.store(true, Ordering::Relaxed);
        let id = self.status().id;
        match self.running().map(|running| running.roster().voters) {
            Some(voters) if voters.len() > 1 && voters.contains(&id) => {
                self.ask_leader(|| MemberRequest::Retire(id)).await
            }
            _ => Ok(()),
        }
    }

    /// A hash of this node's rack, once the partition map has it.
    pub(super) fn rack(&self) -> Option<u32> {
        let (state, own) = (
            self.running()?.state(),
            NodeId::parse(&self.0.settings.node)?,
        );
        let rack = state.partitions.as_ref()?.map.live_node(own)?.rack.bytes();
        Some(rack.fold(0, |hash: u32, byte| {
            hash.wrapping_mul(257) ^ u32::from(byte)
        }))
    }

    /// The last statuses that were polled while waiting for the membership to converge.
    async fn poll_until_converged(&self) -> BTreeMap<String, Status> {
        let mut statuses = BTreeMap::new();
        let converged = async {
            loop {
                statuses = self.poll_all().await;
                if self.has_converged(&statuses) {
                    return;
                }
                self.0.wake_discovery.notify_one();
                sleep(PAUSE).await;
            }
        };
        _ = timeout(CONVERGE_TIME, converged).await;
        statuses
    }

    /// The statuses of this node and of all that answer.
    async fn poll_all(&self) -> BTreeMap<String, Status> {
        let host = &*self.0.host;
        let peers = host.peers().unwrap_or_default();
        let up = peers.into_iter().filter(|peer| peer.is_up);
        let polls = up.map(|peer| async move {
            let status = call::<Status>(host, &peer.node, &Request::Status, POLL_TIME).await;
            Some((peer.node, status.ok()?))
        });
        let polls = join_all(polls).await.into_iter().flatten();
        let own = (self.0.settings.node.clone(), self.status());
        polls.chain([own]).collect()
    }

    /// Whether the nodes of `statuses` are one group, whose leader has nothing left to change, or can't for lack of a majority.
    fn has_converged(&self, statuses: &BTreeMap<String, Status>) -> bool {
        let own = self.status();
        if statuses.values().any(|status| status.group != own.group) {
            return false;
        }
        let (Some(running), Some(mut peers)) = (self.running(), self.0.host.peers()) else {
            return true;
        };
        let roster = running.roster();
        // The leader may wait for a member that this node has never heard of.
        for member in roster.members.values() {
            if peers.iter().all(|peer| peer.node != member.node) {
                let (node, is_up) = (member.node.clone(), statuses.contains_key(&member.node));
                peers.push(Peer {
                    node,
                    is_up,
                    is_draining: false,
                });
            }
        }
        roster.members.contains_key(&own.id)
            && (!roster.has_majority(statuses)
                || running.is_membership_committed()
                    && roster.wanted(&own, &peers, statuses) == roster)
    }
}
