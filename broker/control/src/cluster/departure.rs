//! Handing over the partitions before this node stops, or leaves the cluster.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_link::NodeId;
use shard_replication::{Command, MapError, PartitionMap};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Cluster;
use super::gossip::GossipCommand;
use super::nodes::{Departure, DepartureError};

/// How long a stopping node waits for its failover. The others can complete that without it.
const STOP_TIME: Duration = Duration::from_secs(1);

/// How long one of two nodes may take to hand over. After that, the other recovers because of the stop notice.
const HANDOVER_TIME: Duration = Duration::from_secs(5);

/// How long a leaving node waits to be removed from the map.
const LEAVE_TIME: Duration = Duration::from_secs(5);

/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(10);

impl Cluster {
    /// Announces this node's shutdown, so that the others take over its partitions without the failover timeout.
    /// One of two nodes hands over, because the other is no majority.
    pub async fn leave(&self) {
        _ = timeout(STOP_TIME, self.consensus.announce_stop()).await;
        if let Some(successor) = self.successor() {
            _ = timeout(HANDOVER_TIME, self.hand_over_to(successor)).await;
        }
        let resigned = async {
            if self.can_fail_over() {
                self.nodes.set_departure(Some(Departure::Stop));
            }
            while self.can_fail_over() {
                sleep(PAUSE).await;
            }
        };
        _ = timeout(STOP_TIME, resigned).await;
        self.send_command(GossipCommand::Leave).await;
    }

    /// Hands over the partitions, leaves the cluster and runs standalone until the next restart.
    ///
    /// # Errors
    ///
    /// [`DepartureError::Left`] and [`DepartureError::LastCopy`].
    pub async fn detach(&self) -> Result<(), DepartureError> {
        if self.nodes.has_left() {
            return Err(DepartureError::Left);
        }
        let is_handed_over = self.leave_map().await?;
        info!(
            code = "node_left",
            "This node has left the cluster and runs standalone"
        );
        // Without a majority, the others remove this node when they can.
        _ = self.consensus.retire().await;
        self.send_command(GossipCommand::Detach).await;
        self.nodes.set_departure(None);
        self.evacuations.end();
        if let Err(error) = Box::pin(self.consensus.secede(is_handed_over)).await {
            warn!(code = "config_log_failed", %error, "The configuration log can't be written");
        }
        Ok(())
    }

    /// Requests the removal of this node from the partition map. Returns whether the other nodes
    /// have taken the partitions.
    async fn leave_map(&self) -> Result<bool, DepartureError> {
        let own = self.nodes.own.node;
        let Some(map) = self
            .nodes
            .map()
            .filter(|_| self.nodes.reachable().len() > 1)
        else {
            return Ok(false);
        };
        if let Err(MapError::LastCopy(_)) = PartitionMap::clone(&map).apply(Command::Remove(own)) {
            return Err(DepartureError::LastCopy);
        }
        self.consensus.hand_over().await;
        self.nodes.set_departure(Some(Departure::Leave));
        let removed = async {
            while self
                .nodes
                .map()
                .is_some_and(|map| map.registrations().any(|it| it.member.node == own))
            {
                sleep(PAUSE).await;
            }
        };
        Ok(timeout(LEAVE_TIME, removed).await.is_ok())
    }

    /// The other of two voters, if it can take over all partitions and no third node has a replica.
    fn successor(&self) -> Option<NodeId> {
        let (own, map) = (self.nodes.own.node, self.committed_map()?);
        let voters = self.consensus.overview().voters;
        let mut voters: BTreeSet<_> = voters.iter().filter_map(|it| NodeId::parse(it)).collect();
        let is_pair = voters.len() == 2
            && map
                .partitions()
                .all(|(_, it)| it.replicas.is_subset(&voters))
            && voters.remove(&own);
        let other = voters.pop_first().filter(|_| is_pair)?;
        let has_all = map.partitions().all(|(_, it)| it.isr.contains(&other));
        (has_all && map.importing().next().is_none() && self.is_serving(other)).then_some(other)
    }

    /// Leaves the partition map and then gives up the vote, so that the other node needs this one for neither commits nor a majority.
    ///
    /// The map removes a node only while another is live and in sync. So if both stop at once, at most one hands over. The
    /// store keeps its replicas, and the node registers again at its next start.
    async fn hand_over_to(&self, successor: NodeId) {
        let own = self.nodes.own.node;
        let is_registered = || {
            self.committed_map()
                .is_some_and(|it| it.registration(own).is_some())
        };
        let has_vote = || self.consensus.overview().voters.contains(&own.to_string());
        self.nodes.set_departure(Some(Departure::Leave));
        while is_registered() {
            if !self.is_serving(successor) {
                return;
            }
            sleep(PAUSE).await;
        }
        self.evacuations.announce_weight(0);
        while has_vote() {
            if !self.is_serving(successor) {
                return;
            }
            sleep(PAUSE).await;
        }
        self.consensus.until_converged().await;
        info!(
            code = "node_handed_over",
            "This node has handed its partitions and its vote to the other node"
        );
    }

    /// Whether another node is up, is not draining, and is live in the map with its present process.
    fn is_serving(&self, id: NodeId) -> bool {
        self.committed_map().is_some_and(|map| {
            map.live_node(id)
                .is_some_and(|it| it.weight > 0 && self.nodes.is_up(it.member))
        })
    }

    pub(super) fn committed_map(&self) -> Option<Arc<PartitionMap>> {
        let state = self.consensus.applied()?.state;
        state.partitions.as_ref().map(|it| Arc::clone(&it.map))
    }

    /// Whether this node is live in the map, and the other live voters are a majority.
    fn can_fail_over(&self) -> bool {
        let Some(map) = self
            .nodes
            .map()
            .filter(|it| it.live_node(self.nodes.own.node).is_some())
        else {
            return false;
        };
        let (voters, peers) = (self.consensus.overview().voters, self.nodes.known_peers());
        let others = voters
            .iter()
            .filter_map(|it| NodeId::parse(it))
            .filter(|id| {
                map.live_node(*id).is_some()
                    && peers.borrow().iter().any(|it| it.id == *id && it.is_up)
            });
        2 * others.count() > voters.len()
    }

    async fn send_command(&self, command: impl FnOnce(oneshot::Sender<()>) -> GossipCommand) {
        let (reply, done) = oneshot::channel();
        if self.commands.send(command(reply)).await.is_ok() {
            // Fails only if the gossip task has already ended.
            _ = done.await;
        }
    }
}
