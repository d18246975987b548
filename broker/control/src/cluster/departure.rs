//! Handing over the partitions before this node stops, or leaves the cluster.

use core::time::Duration;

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

/// How long a leaving node waits to be removed from the map.
const LEAVE_TIME: Duration = Duration::from_secs(5);

/// The pause between two checks.
const PAUSE: Duration = Duration::from_millis(10);

impl Cluster {
    /// Announces this node's shutdown, so that the others take over its partitions without the failover timeout.
    pub async fn leave(&self) {
        let resigned = async {
            self.consensus.announce_stop().await;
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
