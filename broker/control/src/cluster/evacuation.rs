//! This node gives its clients away because an operator wants that: others hear of it first, then clients go.

use core::sync::atomic::{AtomicU16, Ordering};
use core::time::Duration;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use broker_consensus::Consensus;
use shard_engine::Evacuation;
use shard_runtime::ClusterOrder;
use tokio::sync::mpsc;
use tracing::info;
use wire_mqtt::ReasonCode;

use super::gossip::GossipCommand;
use super::nodes::Nodes;
use crate::sync::locked;

/// How often it is looked whether everybody has left.
const LOOK: Duration = Duration::from_secs(1);

/// Bytes of the longest server reference.
const REFERENCE_BYTES_MAX: usize = 1024;

/// How a node is to give its clients away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvacuationOrder {
    /// Whether all clients and sessions are to go, or only as many as this node has above its share.
    pub is_whole: bool,
    /// Sessions that leave in a second, with and without a client; at least 1.
    pub rate: u32,
    /// How long whoever distributes clients has to see that this node is not ready, before the first one is told to go.
    pub wait: Duration,
    /// Where clients are to go; `None`: where this node's configuration says.
    pub server_reference: Option<Box<str>>,
    /// Whether clients are to forget this node.
    pub is_for_good: bool,
}

/// Why nobody goes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvacuationError {
    /// This broker is no node.
    #[error("this broker is not in a cluster: `cluster.key_file` is not set")]
    Alone,
    /// There is nobody to go to.
    #[error("no other node is up and accepting clients")]
    NoTaker,
    /// Clients could not be told.
    #[error(
        "the server reference is longer than {REFERENCE_BYTES_MAX} bytes, or has control characters"
    )]
    Reference,
    /// This node does that already.
    #[error("an evacuation or rebalance is already in progress; stop it first")]
    UnderWay,
}

/// How far an evacuation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvacuationState {
    /// Everybody has left, and nothing is kept for other nodes.
    Done,
    /// Clients are told to go.
    Leaving,
    /// The node is not ready any more, and nobody is told to go yet.
    Waiting,
}

impl EvacuationState {
    /// The state in a word.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Leaving => "leaving",
            Self::Waiting => "waiting",
        }
    }
}

/// An evacuation, for people and for scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EvacuationView {
    /// Whether everybody is to go.
    pub is_whole: bool,
    /// How far it is.
    pub state: EvacuationState,
    /// Sessions and delayed messages that are still to leave, as far as that is known.
    pub left: Option<u64>,
    /// Since when.
    pub since: Duration,
}

/// The evacuation of this node, if there is one.
#[derive(Debug)]
pub(super) struct Evacuations {
    nodes: Arc<Nodes>,
    commands: mpsc::Sender<GossipCommand>,
    /// Where clients go if an order does not say.
    server_reference: Option<Box<str>>,
    /// Of this node while it takes clients.
    weight: AtomicU16,
    current: Mutex<(u64, Option<Current>)>,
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
        }
    }

    /// `voter` is the member that must give up its vote before the evacuation is done.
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
            return Err(EvacuationError::UnderWay);
        }
        if !self.nodes.has_taker() {
            return Err(EvacuationError::NoTaker);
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

    /// Ends it; false if there is none. Clients may come again.
    pub(super) fn end(&self) -> bool {
        let mut current = locked(&self.current);
        let ended = current.1.take();
        if let Some(ended) = &ended {
            self.stay(&ended.order);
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
            left: self.nodes.departing(),
            since: current.since.elapsed(),
        })
    }

    async fn run(self: Arc<Self>, number: u64, wait: Duration, voter: Option<Consensus>) {
        tokio::time::sleep(wait).await;
        self.leave(number);
        loop {
            tokio::time::sleep(LOOK).await;
            let is_leaving = self
                .view()
                .is_some_and(|it| it.state == EvacuationState::Leaving);
            if let Some(voter) = voter.as_ref().filter(|_| is_leaving) {
                voter.until_complete().await;
            }
            if self.look(number) {
                return;
            }
        }
    }

    /// Has the shards begin, unless the order is over.
    fn leave(&self, number: u64) {
        let mut current = locked(&self.current);
        let current = current.1.as_mut();
        let Some(current) = current.filter(|current| current.number == number) else {
            return;
        };
        current.state = EvacuationState::Leaving;
        let order = &current.order;
        if order.is_whole {
            // Other nodes decide about the client ids from here on, and take the sessions.
            self.weigh(0);
        }
        let reference = order.server_reference.as_ref();
        let terms = Arc::new(Evacuation {
            rate: order.rate,
            reason: if order.is_for_good {
                ReasonCode::ServerMoved
            } else {
                ReasonCode::UseAnotherServer
            },
            server_reference: reference.or(self.server_reference.as_ref()).cloned(),
            is_whole: order.is_whole,
        });
        let evacuate = || ClusterOrder::Evacuate(Arc::clone(&terms));
        self.nodes.order_all(evacuate);
    }

    /// Looks whether everybody has left; true if nobody need look again.
    fn look(&self, number: u64) -> bool {
        let mut guard = locked(&self.current);
        let current = guard.1.as_mut();
        let Some(current) = current.filter(|current| current.number == number) else {
            return true;
        };
        let is_empty = self.nodes.departing() == Some(0);
        if current.order.is_whole {
            let is_done = is_empty && self.nodes.kept_bytes() + self.nodes.disk_bytes() == 0;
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
            self.stay(&current.order);
            guard.1 = None;
            info!(
                code = "rebalance_done",
                "Rebalance complete: this node accepts clients again"
            );
        }
        is_empty
    }

    fn stay(&self, order: &EvacuationOrder) {
        self.nodes.order_all(|| ClusterOrder::Stay);
        if order.is_whole {
            self.weigh(self.weight.load(Ordering::Relaxed));
        }
    }

    /// Changes which share of clients this node takes, or will take again if it gives all away now.
    pub(super) fn set_weight(&self, weight: u16) {
        // Nobody begins or ends it meanwhile.
        let current = locked(&self.current);
        let is_news = self.weight.swap(weight, Ordering::Relaxed) != weight;
        let order = current.1.as_ref().map(|current| &current.order);
        if is_news && !order.is_some_and(|order| order.is_whole) {
            self.weigh(weight);
        }
    }

    /// Says here and elsewhere how many clients this node takes.
    fn weigh(&self, weight: u16) {
        self.nodes.set_weight(weight);
        // Without gossip the node is about to end.
        _ = self.commands.try_send(GossipCommand::Weight(weight));
    }
}

#[cfg(test)]
mod tests;
