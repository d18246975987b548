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
//! | `link` | frames to and from a node, and the spool on disk while it is unreachable |
//! | `interest` | which filters each node subscribes to |
//! | `barrier`, `after_barrier` | cluster-wide flush barriers |
//! | `retained`, `replication` | replication of retained messages |
//! | `qos2` | deduplication of QoS 2 messages that a node or a client repeats |
//! | `shared` | shared subscriptions across nodes |
//! | `ownership` | which node has the one session of a client |
//! | `migration` | moving that session to the node where its client connects |
//! | `evacuation` | moving clients and sessions off a node |
//! | `replicated` | replicated sessions, in place of the spool and the last three |

mod after_barrier;
mod barrier;
mod evacuation;
mod interest;
mod link;
mod members;
mod migration;
mod ownership;
mod qos2;
mod replicated;
mod replication;
mod retained;
mod rpc;
mod shared;
mod tick;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::{Peer, PeerSet};
use shard_topics::node_shard;
use store_model::Number;
use wire_message::{Placement, ShardId, ShardSet};

use self::barrier::Barriers;
use self::evacuation::Evacuator;
use self::interest::InterestScans;
use self::link::{InboundLink, Spool};
use self::members::Members;
use self::migration::{Migrations, RecoveredObligation};
use self::ownership::Ownership;
use self::qos2::{DedupLookups, DedupWindow};
use self::replicated::Replicated;
use self::retained::Replicas;
use self::shared::{SharedFailover, SuspendedGroups};
use super::Engine;

use crate::key::InboundLinkKey;
use crate::settings::ShardInfo;

pub(crate) use self::barrier::AfterBarrier;
pub use self::link::{Origin, OutboundLink, Placed};
pub use self::members::{MemberInfo, MemberSet};
pub(crate) use self::qos2::ahead_in;
pub(crate) use self::replicated::PROXY_OPEN_GRACE;
pub(crate) use self::shared::Undelivered;

/// The cluster state of a shard. Clients are named by the hashes of their ids.
///
/// Ownership, barriers, migrations and evacuation stay empty until the shard has joined.
#[derive(Debug)]
pub(crate) struct Cluster {
    members: Members,
    /// Whether the timer of the tick is set.
    is_ticking: bool,
    /// Remote shards that were asked for their interest, and have not answered.
    asked: BTreeSet<(Peer, ShardId)>,
    scans: InterestScans,
    barriers: Barriers,
    inbound_links: BTreeMap<InboundLinkKey, InboundLink>,
    spool: Spool,
    /// Dedup keys given to frames whose messages have none of their own.
    dedup_keys_given: u64,
    /// Dedup keys of messages that only some sessions have, and whose publishers have left this shard.
    departed_window: Option<DedupWindow>,
    dedup_lookups: DedupLookups,
    ownership: Ownership,
    migrations: Migrations,
    /// Recovered relay obligations to nodes that are not known yet.
    recovered_relays: Vec<RecoveredObligation>,
    evacuation: Evacuator,
    /// Shared subscriptions of sessions that are about to leave.
    suspended: BTreeMap<u64, SuspendedGroups>,
    failover: SharedFailover,
    /// The disk queue of messages awaiting a shared subscription member. Allocated on first use.
    queue_for_groups: Option<Number>,
    /// `None` on a standalone broker.
    replicas: Option<Box<Replicas>>,
    /// `None` unless sessions are replicated.
    pub(crate) replicated: Option<Box<Replicated>>,
}

impl Cluster {
    pub(crate) fn new(place: &ShardInfo, placement: Placement) -> Self {
        Self {
            members: Members::new(place, placement),
            is_ticking: false,
            asked: BTreeSet::new(),
            scans: InterestScans::default(),
            barriers: Barriers::default(),
            inbound_links: BTreeMap::new(),
            spool: Spool::default(),
            dedup_keys_given: 0,
            departed_window: None,
            dedup_lookups: DedupLookups::default(),
            ownership: Ownership::default(),
            migrations: Migrations::new(),
            recovered_relays: Vec::new(),
            evacuation: Evacuator::default(),
            suspended: BTreeMap::new(),
            failover: SharedFailover::default(),
            queue_for_groups: None,
            replicas: Replicas::new(place),
            replicated: None,
        }
    }

    /// Whether other nodes may have sessions of clients that connect here.
    pub(super) const fn is_joined(&self) -> bool {
        self.members.is_joined() || self.members.is_joining()
    }

    /// Barriers that this shard has begun or answered.
    pub(super) const fn barriers_passed(&self) -> u64 {
        self.barriers.passed()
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

    /// Known nodes that are down, or that this shard does not reach.
    fn absent_nodes(&self) -> PeerSet {
        self.cluster.members.known().without(self.reached_nodes())
    }

    /// Nodes that are up and reachable from this shard.
    fn reached_nodes(&self) -> PeerSet {
        let away = self.cluster.failover.away;
        self.cluster.members.up().without(away)
    }

    /// Nodes that are absent, or have not answered a barrier since they returned.
    fn unaware_nodes(&self) -> PeerSet {
        self.absent_nodes().union(self.cluster.barriers.missed())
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
