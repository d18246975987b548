//! Between a shard and whoever makes its connections with other nodes.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use cluster_link::Peer;
use rtrb::{Consumer, Producer, RingBuffer};
use shard_engine::{Evacuation, MemberSet, PeerIncarnation};
use shard_uring::{ProbeError, Waker};
use wire_message::ShardId;

use super::{Cluster, ClusterFigures, ClusterSettings, NodeStream};
use crate::limits::CLUSTER_ORDERS;
use crate::mailbox::Bell;
use crate::sleep_flag::SleepFlag;
use crate::start_error::StartError;

/// A connection with another node, both ends of which know who the other is.
#[derive(Debug)]
pub struct NodeConnection {
    /// The other node.
    pub partner: PeerIncarnation,
    /// Its shard.
    pub shard: ShardId,
    /// The socket, in blocking mode.
    pub socket: OwnedFd,
    /// What seals its bytes.
    pub stream: NodeStream,
}

/// What a shard is to do.
#[derive(Debug)]
pub enum ClusterOrder {
    /// Receive from this shard of another node, in place of the connection before. The shard of this node for
    /// it is the other one's number modulo the number of shards here.
    Accepted(Box<NodeConnection>),
    /// Compare what is known of other nodes' interest with what they want.
    Compare,
    /// Send to this node, in place of the connection before.
    Connected(Box<NodeConnection>),
    /// Wait for this node no longer: it is taken for dead.
    Down(Peer),
    /// Give the clients of this node away.
    Evacuate(Arc<Evacuation>),
    /// There is a node of this number, and a connection to it will be made.
    Expect(Peer),
    /// The node is gone for good.
    Forget(Peer),
    /// The node of this number was there before the start, and is away: what it wants is not known.
    Recall(Peer),
    /// These are the nodes by now.
    Roster(Arc<MemberSet>),
    /// Give no more clients away.
    Stay,
}

/// The end of whoever gives orders, for one shard.
#[derive(Debug)]
pub struct ClusterPort {
    orders: Producer<ClusterOrder>,
    lost: Consumer<Peer>,
    sleeping: Arc<SleepFlag>,
    waker: Waker,
    figures: Arc<ClusterFigures>,
}

/// The ports of all shards in their order.
#[derive(Debug)]
pub struct ClusterPorts {
    /// One for each shard.
    pub ports: Vec<ClusterPort>,
    /// Rings when a shard has lost a connection.
    pub bell: Bell,
}

/// The shard's end.
#[derive(Debug)]
pub(crate) struct ClusterInlet {
    orders: Consumer<ClusterOrder>,
    lost: Producer<Peer>,
    bell: Bell,
    pub(crate) figures: Arc<ClusterFigures>,
}

/// Makes the ends for all shards.
pub(crate) struct ClusterMesh {
    settings: ClusterSettings,
    ports: ClusterPorts,
}

impl ClusterMesh {
    pub(crate) fn new(settings: ClusterSettings) -> Result<Self, StartError> {
        let bell = Bell::new().map_err(|errno| ProbeError::Refused(errno.into()))?;
        let ports = ClusterPorts {
            ports: Vec::new(),
            bell,
        };
        Ok(Self { settings, ports })
    }

    /// What the next one of `shards` shards has of the cluster.
    pub(crate) fn shard(
        &mut self,
        shard: ShardId,
        shards: usize,
        sleeping: &Arc<SleepFlag>,
        waker: &Waker,
    ) -> Box<Cluster> {
        let (port, inlet) = pair(&self.ports.bell, Arc::clone(sleeping), waker.clone());
        self.ports.ports.push(port);
        let shards = u16::try_from(shards).unwrap_or(u16::MAX);
        Box::new(Cluster::new(self.settings, shard, shards, inlet))
    }

    pub(crate) fn into_ports(self) -> ClusterPorts {
        self.ports
    }
}

/// The two ends for a shard with this flag and waker.
fn pair(bell: &Bell, sleeping: Arc<SleepFlag>, waker: Waker) -> (ClusterPort, ClusterInlet) {
    let (to_shard, orders) = RingBuffer::new(CLUSTER_ORDERS);
    let (lost, from_shard) = RingBuffer::new(CLUSTER_ORDERS);
    let figures = Arc::<ClusterFigures>::default();
    let port = ClusterPort {
        orders: to_shard,
        lost: from_shard,
        sleeping,
        waker,
        figures: Arc::clone(&figures),
    };
    let inlet = ClusterInlet {
        orders,
        lost,
        bell: bell.clone(),
        figures,
    };
    (port, inlet)
}

impl ClusterPort {
    /// Gives an order.
    ///
    /// # Errors
    ///
    /// Gives it back while too many wait, or once the shard has ended.
    pub fn send(&mut self, order: ClusterOrder) -> Result<(), ClusterOrder> {
        if self.orders.is_abandoned() {
            return Err(order);
        }
        let sent = self.orders.push(order);
        sent.map_err(|rtrb::PushError::Full(order)| order)?;
        if self.sleeping.take() {
            self.waker.wake();
        }
        Ok(())
    }

    /// The next node to which the shard has lost its connection.
    pub fn lost(&mut self) -> Option<Peer> {
        self.lost.pop().ok()
    }

    /// What the shard counts about its links.
    #[must_use]
    pub fn figures(&self) -> Arc<ClusterFigures> {
        Arc::clone(&self.figures)
    }

    /// Whether the shard has ended.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.orders.is_abandoned()
    }
}

impl ClusterInlet {
    pub(crate) fn is_empty(&self) -> bool {
        self.orders.is_empty()
    }

    pub(crate) fn receive(&mut self) -> Option<ClusterOrder> {
        self.orders.pop().ok()
    }

    /// Says that there is no connection to a node any more. Each was made on an order, and there is room for as
    /// many words as for orders.
    pub(crate) fn say_lost(&mut self, peer: Peer) {
        _ = self.lost.push(peer);
        self.bell.ring();
    }
}
