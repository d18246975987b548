//! Clustering. To a publisher, each other node is one more shard.
//!
//! Routes name a node by a number behind those of the shards ([`node_shard`]), so a publish reaches
//! another machine as it reaches another core: one ring message for each node however many sessions
//! match there, with the same backpressure and acknowledgement. What comes from a node is delivered to
//! local sessions only: the node has sent it to all others itself.
//!
//! | Module | Subject |
//! | --- | --- |
//! | `members`, `rpc`, `tick` | membership, RPCs between shards, periodic work |
//! | `link` | frames to and from a node |
//! | `interest` | which filters each node subscribes to |
//! | `barrier`, `after_barrier` | cluster-wide flush barriers |
//! | `retained`, `replication` | replication of retained messages |
//! | `shared` | shared subscriptions across nodes |
//! | `evacuation` | moving connections off a node |
//! | `replicated` | replicated sessions |

mod after_barrier;
mod barrier;
mod evacuation;
mod interest;
mod link;
mod members;
mod replicated;
mod replication;
mod retained;
mod rpc;
mod shared;
mod tick;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::{Peer, PeerSet};
use shard_topics::node_shard;
use wire_message::{ShardId, ShardSet};

use self::barrier::Barriers;
use self::evacuation::Evacuator;
use self::interest::InterestScans;
use self::link::InboundLink;
use self::members::Members;
use self::replicated::Replicated;
use self::retained::Replicas;
use super::Engine;

use crate::key::InboundLinkKey;
use crate::settings::ShardInfo;

pub(crate) use self::barrier::AfterBarrier;
pub use self::link::{Origin, OutboundLink, Placed};
pub use self::members::{MemberInfo, MemberSet};
pub(crate) use self::replicated::OutboxRecord;
pub(crate) use self::replicated::PROXY_OPEN_GRACE;

/// The cluster state of a shard.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Members,
    /// Remote shards that were asked for their interest, and have not answered.
    asked: BTreeSet<(Peer, ShardId)>,
    scans: InterestScans,
    barriers: Barriers,
    inbound_links: BTreeMap<InboundLinkKey, InboundLink>,
    /// Present while this node is being evacuated.
    evacuation: Option<Box<Evacuator>>,
    /// Nodes that this shard cannot reach. They exert no backpressure.
    away: PeerSet,
    /// `None` on a standalone broker.
    replicas: Option<Box<Replicas>>,
    /// `None` on a standalone broker.
    pub(crate) replicated: Option<Box<Replicated>>,
}

impl Cluster {
    pub(crate) fn new(info: &ShardInfo) -> Self {
        Self {
            members: Members::new(info),
            asked: BTreeSet::new(),
            scans: InterestScans::default(),
            barriers: Barriers::default(),
            inbound_links: BTreeMap::new(),
            evacuation: None,
            away: PeerSet::EMPTY,
            replicas: Replicas::new(info),
            replicated: None,
        }
    }

    /// Whether this shard has joined a cluster, or is joining one.
    pub(super) const fn is_joined(&self) -> bool {
        self.members.is_joined() || self.members.is_joining()
    }

    /// Barriers that this shard has begun or answered.
    pub(super) const fn barriers_passed(&self) -> u64 {
        self.barriers.passed()
    }

    /// Nodes that are up and reachable from this shard.
    pub(super) fn reached_nodes(&self) -> PeerSet {
        let away = self.away;
        self.members.up().without(away)
    }
}

impl Engine {
    /// The virtual shard ID that addresses a node.
    #[must_use]
    pub fn node_shard(&self, peer: Peer) -> ShardId {
        node_shard(peer, self.info.shards)
    }

    /// Sets up the ring and durability tracking for a node that may join.
    pub fn expect_node(&mut self, peer: Peer) {
        let node = self.node_shard(peer);
        self.rings.add_node(node);
        self.clients.store.waiters_mut().add_node(node);
    }

    /// Whether a shard ID addresses another node.
    pub(super) const fn is_node(&self, shard: ShardId) -> bool {
        shard.index() >= self.info.shards
    }

    /// Removes nodes with a full ring from the targets of a QoS 0 message, so that they do not
    /// block the publisher.
    pub(super) fn leave_out_slow_nodes(&mut self, targets: &mut ShardSet) {
        if self.cluster.members.is_alone() {
            return;
        }
        for shard in targets.iter() {
            if self.is_node(shard) && !self.rings.has_room(shard) {
                targets.remove(shard);
                self.clients.counters.messages_nodes_dropped += 1;
            }
        }
    }
}
