//! Evacuation and rebalancing. The node first reports that it is not ready, then moves its clients to other nodes.

use core::sync::atomic::{AtomicU16, Ordering};
use core::time::Duration;
use std::sync::{Arc, Mutex, Weak};
use std::time::Instant;

use broker_consensus::Consensus;
use shard_engine::Evacuation;
use shard_replication::PartitionMap;
use shard_runtime::ClusterCommand;
use tokio::sync::mpsc;
use tracing::info;
use wire_mqtt::ReasonCode;

use super::gossip::GossipCommand;
use super::nodes::Nodes;
use crate::sync::locked;

/// How often progress is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum length of a server reference.
const REFERENCE_BYTES_MAX: usize = 1024;

/// The parameters of an evacuation or rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvacuationOrder {
    /// Whether to move all clients and sessions, or only those above this node's share.
    pub is_whole: bool,
    /// Sessions moved per second, connected or not; at least 1.
    pub rate: u32,
    /// The delay before the first client is redirected, in which load balancers can notice that this node is not ready.
    pub wait: Duration,
    /// The Server Reference sent to clients; `None` uses the configured one.
    pub server_reference: Option<Box<str>>,
    /// Whether clients get "Server moved" instead of "Use another server".
    pub is_permanent: bool,
}

/// Why an evacuation did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvacuationError {
    /// The broker is standalone.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Standalone,
    /// No other node can take the clients.
    #[error("no other node is up and accepting clients")]
    NoTarget,
    /// The server reference is invalid.
    #[error(
        "the server reference is longer than {REFERENCE_BYTES_MAX} bytes, or has control characters"
    )]
    Reference,
    /// An evacuation or rebalance is already active.
    #[error("an evacuation or rebalance is already in progress; stop it first")]
    InProgress,
}

/// The phase of an evacuation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvacuationState {
    /// The node has no clients, and the cluster needs neither its replicas nor its vote.
    Done,
    /// Clients are being redirected.
    Leaving,
    /// The node reports that it is not ready, but redirects no clients yet.
    Waiting,
}

impl EvacuationState {
    /// The name shown to operators.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Leaving => "leaving",
            Self::Waiting => "waiting",
        }
    }
}

/// The status of an evacuation or rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvacuationView {
    /// True for an evacuation, false for a rebalance.
    pub is_whole: bool,
    /// The current phase.
    pub state: EvacuationState,
    /// Connections and partitions still to be moved, if known.
    pub left: Option<u64>,
    /// The time since it started.
    pub since: Duration,
}

/// Runs this node's evacuations, one at a time.
#[derive(Debug)]
pub(super) struct Evacuations {
    nodes: Arc<Nodes>,
    commands: mpsc::Sender<GossipCommand>,
    /// The default for evacuations without a server reference.
    server_reference: Option<Box<str>>,
    /// This node's weight when it is not being evacuated.
    weight: AtomicU16,
    /// The sequence number of the last evacuation, and the one in progress.
    current: Mutex<(u64, Option<Current>)>,
    /// A map, and whether this node exceeds its share in it.
    excess: Mutex<(Weak<PartitionMap>, bool)>,
}

#[derive(Debug)]
struct Current {
    number: u64,
    order: EvacuationOrder,
    since: Instant,
    state: EvacuationState,
}

impl Evacuations {
    pub(super) fn new(
        nodes: Arc<Nodes>,
        commands: mpsc::Sender<GossipCommand>,
        server_reference: Option<Box<str>>,
        weight: u16,
    ) -> Self {
        Self {
            nodes,
            commands,
            server_reference,
            weight: AtomicU16::new(weight),
            current: Mutex::new((0, None)),
            excess: Mutex::default(),
        }
    }

    /// Starts an evacuation. `voter` is the member that must give up its vote before the evacuation is done.
    pub(super) fn begin(
        self: &Arc<Self>,
        order: EvacuationOrder,
        voter: Option<Consensus>,
    ) -> Result<(), EvacuationError> {
        let reference = order.server_reference.as_deref().unwrap_or_default();
        if reference.len() > REFERENCE_BYTES_MAX || reference.contains(char::is_control) {
            return Err(EvacuationError::Reference);
        }
        let mut guard = locked(&self.current);
        let (last, current) = &mut *guard;
        if current.is_some() {
            return Err(EvacuationError::InProgress);
        }
        if !self.nodes.has_evacuation_target() {
            return Err(EvacuationError::NoTarget);
        }
        *last += 1;
        let is_whole = order.is_whole;
        let rate = order.rate;
        info!(
            code = "evacuation_begun",
            is_whole, rate, "Evacuation or rebalance started: moving sessions to other nodes"
        );
        tokio::spawn(Arc::clone(self).run(*last, order.wait, voter));
        *current = Some(Current {
            number: *last,
            order,
            since: Instant::now(),
            state: EvacuationState::Waiting,
        });
        Ok(())
    }

    /// Stops the evacuation and accepts clients again. Returns whether there was one.
    pub(super) fn end(&self) -> bool {
        let mut current = locked(&self.current);
        let ended = current.1.take();
        if let Some(ended) = &ended {
            self.stop_moving(&ended.order);
            info!(
                code = "evacuation_ended",
                "Evacuation or rebalance stopped: this node keeps its remaining clients"
            );
        }
        ended.is_some()
    }

    pub(super) fn view(&self) -> Option<EvacuationView> {
        let current = locked(&self.current);
        let current = current.1.as_ref()?;
        Some(EvacuationView {
            is_whole: current.order.is_whole,
            state: current.state,
            left: self.left(&current.order),
            since: current.since.elapsed(),
        })
    }

    async fn run(self: Arc<Self>, number: u64, wait: Duration, voter: Option<Consensus>) {
        tokio::time::sleep(wait).await;
        self.start_moving(number);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Some(voter) = &voter
                && self
                    .view()
                    .is_some_and(|it| it.state == EvacuationState::Leaving)
            {
                voter.until_converged().await;
            }
            let own = self.nodes.own.node.to_string();
            let has_vote = voter
                .as_ref()
                .is_some_and(|it| it.overview().voters.contains(&own));
            if self.poll_progress(number, has_vote) {
                return;
            }
        }
    }

    /// Tells the shards to start moving sessions, unless evacuation `number` has been stopped.
    fn start_moving(&self, number: u64) {
        let mut current = locked(&self.current);
        let current = current.1.as_mut();
        let Some(current) = current.filter(|current| current.number == number) else {
            return;
        };
        current.state = EvacuationState::Leaving;
        let order = &current.order;
        self.nodes.set_session_rate(order.rate);
        if order.is_whole {
            // With weight 0, the balancer moves the partitions away, and the node resigns as a voter.
            self.announce_weight(0);
        }
        let reference = order.server_reference.as_ref();
        let evacuation = Arc::new(Evacuation {
            rate: order.rate,
            reason: if order.is_permanent {
                ReasonCode::ServerMoved
            } else {
                ReasonCode::UseAnotherServer
            },
            server_reference: reference.or(self.server_reference.as_ref()).cloned(),
            is_whole: order.is_whole,
        });
        let evacuate = || ClusterCommand::Evacuate(Arc::clone(&evacuation));
        self.nodes.broadcast(evacuate);
    }

    /// Updates the state from the shards' progress. Returns true when polling can stop.
    fn poll_progress(&self, number: u64, has_vote: bool) -> bool {
        let mut guard = locked(&self.current);
        let current = guard.1.as_mut();
        let Some(current) = current.filter(|current| current.number == number) else {
            return true;
        };
        let is_empty = self.left(&current.order) == Some(0);
        if current.order.is_whole {
            // Frames for a node that is down would wait until it is forgotten.
            let is_done = is_empty && !has_vote && self.nodes.deliverable_bytes() == 0;
            if is_done && current.state != EvacuationState::Done {
                info!(
                    code = "evacuation_done",
                    "Evacuation complete: this node has no clients or sessions, and can be taken out of the cluster"
                );
            }
            current.state = if is_done {
                EvacuationState::Done
            } else {
                EvacuationState::Leaving
            };
            return false;
        }
        if is_empty {
            self.stop_moving(&current.order);
            guard.1 = None;
            info!(
                code = "rebalance_done",
                "Rebalance complete: this node accepts clients again"
            );
        }
        is_empty
    }

    /// The connections and partitions that have yet to move.
    fn left(&self, order: &EvacuationOrder) -> Option<u64> {
        let (connections, map, own) = (
            self.nodes.departing()?,
            self.nodes.map()?,
            self.nodes.own.node,
        );
        let partitions = if order.is_whole {
            map.dependent_partitions(own)
        } else {
            let moving = map.partitions().filter(|(_, it)| {
                it.replicas.len() > map.replication_factor() && it.replicas.contains(&own)
            });
            match moving.count() {
                0 => self.exceeds_share(&map).into(),
                count => count,
            }
        };
        Some(connections + partitions as u64)
    }

    /// Runs the placement search once for each version of the map.
    fn exceeds_share(&self, map: &Arc<PartitionMap>) -> bool {
        let (mut excess, current) = (locked(&self.excess), Arc::downgrade(map));
        if !excess.0.ptr_eq(&current) {
            *excess = (current, map.exceeds_share(self.nodes.own.node));
        }
        excess.1
    }

    fn stop_moving(&self, order: &EvacuationOrder) {
        self.nodes.set_session_rate(0);
        self.nodes.broadcast(|| ClusterCommand::CancelEvacuation);
        if order.is_whole {
            self.announce_weight(self.weight.load(Ordering::Relaxed));
        }
    }

    /// Sets this node's weight. During a full evacuation, it takes effect when that is stopped.
    pub(super) fn set_weight(&self, weight: u16) {
        // The lock keeps an evacuation from starting or stopping concurrently.
        let current = locked(&self.current);
        let is_changed = self.weight.swap(weight, Ordering::Relaxed) != weight;
        let order = current.1.as_ref().map(|current| &current.order);
        if is_changed && !order.is_some_and(|order| order.is_whole) {
            self.announce_weight(weight);
        }
    }

    /// Announces a weight to the shards and to other nodes.
    pub(super) fn announce_weight(&self, weight: u16) {
        self.nodes.set_weight(weight);
        // If the gossip task has ended, the node is shutting down.
        _ = self.commands.try_send(GossipCommand::Weight(weight));
    }
}

#[cfg(test)]
mod tests;
