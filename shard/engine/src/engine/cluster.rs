//! Other nodes of the cluster. To those who publish, each of them is one more shard.
//!
//! Routes name a node by a number behind those of the shards ([`node_shard`]), so a publish finds its way to
//! another machine as it finds it to another core: one entry for each node however many sessions want the
//! message there, held back when there is no room, acknowledged when all that must have it have it. The driver gives
//! such entries to the link ([`Engine::push_to_node`] in `outlet.rs`), which makes frames of them and says how much room
//! there is. What clients rely on waits on the disk while a node is away (`kept.rs`).
//!
//! What comes from a node goes to sessions of this one only: the node has sent it to all others itself. A message of QoS 2 that
//! comes again because either node has begun anew is known by its ticket: `tickets.rs`. If its client repeats it, all are asked who
//! has it: `searches.rs`.
//!
//! A client has one session in the whole cluster. `registry.rs` says who decides which node has it, `moves.rs` how it
//! gets to where its client connects, and `giving.rs` how it leaves. What comes for it afterwards is passed on: `debts.rs`. A node that is to be
//! taken out of the cluster gives all of them away: `evacuation.rs`. Retained messages are on all nodes: `replicas.rs`.
//!

mod barrier;
mod evacuation;
mod interest;
mod link;
mod members;
mod migration;
mod ownership;
mod qos2;
mod retained;
mod rpc;
mod shared;
mod tick;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::interest::Announcer;
use cluster_link::{Peer, PeerSet};
use shard_topics::{Place as FilterPlace, node_shard};
use store_model::Number;
use wire_message::{ShardId, ShardSet};

use self::interest::InterestScans;
use self::link::{InboundLink, Spool};
use self::migration::RecoveredObligation;
use self::qos2::{DedupLookups, DedupWindow};
use self::retained::Replicas;
use self::shared::SharedFailover;
use self::tick::Registry;
use super::Engine;
use crate::interface::PeerIncarnation;
use crate::key::{ConnectionKey, InboundLinkKey};
use crate::settings::ShardInfo;

pub(crate) use self::barrier::AfterBarrier;
pub use self::link::{Origin, OutboundLink, Placed};
pub use self::members::{Member, MemberSet};
pub(crate) use self::qos2::ahead_in;
pub(crate) use self::shared::Undelivered;

/// What a shard knows of the other nodes, besides their interest.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: BTreeMap<Peer, Node>,
    /// Nodes that are gone for good, unless they connect again. What other shards still pass on of them does not count.
    forgotten: PeerSet,
    /// Nodes that were there before this process began, and have not been heard of since.
    recalled: PeerSet,
    /// Shards of other nodes that were asked what they want, and have not answered.
    asked: BTreeSet<(Peer, ShardId)>,
    /// What shards of other nodes have asked, and are still to be told.
    scans: InterestScans,
    inbound_links: BTreeMap<InboundLinkKey, InboundLink>,
    /// Fences that this shard has begun or answered.
    pub(super) fences_passed: u64,
    /// Tickets given to frames whose messages have none of their own.
    tickets_given: u64,
    /// Tickets of messages that only some sessions have, and whose publishers have left this shard.
    tickets_left: Option<DedupWindow>,
    /// Who is asked for earlier attempts to publish a message, and who asks.
    dedup_lookups: DedupLookups,
    /// Who connects before this node knows anything of others; `None`: nobody has to wait for that.
    early: Option<Vec<ConnectionKey>>,
    /// What concerns the sessions of all nodes; `None`: this process is no node, or has not begun.
    registry: Option<Box<Registry>>,
    /// What waits on the disk for nodes that are away.
    kept: Spool,
    /// What an earlier run owed to nodes that are not known yet.
    recovered_relays: Vec<RecoveredObligation>,
    /// What nodes that are away were to give to members of groups.
    failover: SharedFailover,
    /// Where messages wait on the disk that look for a member of a group; `None`: none has in this run.
    queue_for_groups: Option<Number>,
    /// What is retained, here and on all nodes; `None`: as above.
    replicas: Option<Box<Replicas>>,
}

impl Cluster {
    pub(crate) fn new(place: &ShardInfo) -> Self {
        Self {
            nodes: BTreeMap::new(),
            forgotten: PeerSet::EMPTY,
            recalled: PeerSet::EMPTY,
            asked: BTreeSet::new(),
            scans: InterestScans::default(),
            inbound_links: BTreeMap::new(),
            fences_passed: 0,
            tickets_given: 0,
            tickets_left: None,
            dedup_lookups: DedupLookups::default(),
            early: None,
            registry: None,
            kept: Spool::default(),
            recovered_relays: Vec::new(),
            failover: SharedFailover::default(),
            queue_for_groups: None,
            replicas: Replicas::new(place),
        }
    }

    /// Whether other nodes may have sessions of clients that connect here.
    pub(super) const fn is_joined(&self) -> bool {
        self.registry.is_some() || self.early.is_some()
    }
}

#[derive(Debug)]
struct Node {
    partner: PeerIncarnation,
    /// One for each of its shards.
    announcers: Vec<Announcer>,
    /// From where on the announcers do not know the filters that there were before the node; `None`: they know all.
    uncounted: Option<FilterPlace>,
    /// Whether the node is to be told the sums when they do.
    is_owed_sums: bool,
}

impl Engine {
    /// The number under which entries for a node are pushed.
    #[must_use]
    pub fn node_shard(&self, peer: Peer) -> ShardId {
        node_shard(peer, self.info.shards)
    }

    /// A node may join, and is to have room from here on.
    pub fn expect_node(&mut self, peer: Peer) {
        let node = self.node_shard(peer);
        self.rings.add_node(node);
        self.clients.store.waiters_mut().add_node(node);
    }

    /// Whether a number is that of another node.
    pub(super) const fn is_node(&self, shard: ShardId) -> bool {
        shard.index() >= self.info.shards
    }

    /// Nodes that there are, or that may come back.
    fn known_nodes(&self) -> PeerSet {
        let met: PeerSet = self.cluster.nodes.keys().copied().collect();
        met.union(self.cluster.recalled)
    }

    /// Those of them that are down, or that this shard does not reach.
    fn absent_nodes(&self) -> PeerSet {
        self.known_nodes().without(self.reached_nodes())
    }

    /// Nodes that are up, and not away for this shard.
    fn reached_nodes(&self) -> PeerSet {
        let registry = self.cluster.registry.as_deref();
        let up = registry.map_or(PeerSet::EMPTY, |registry| registry.members.up);
        up.without(self.cluster.failover.away)
    }

    /// Leaves out nodes that have no room, for a message that may be lost. Those who publish it don't wait for
    /// them.
    pub(super) fn leave_out_slow_nodes(&mut self, targets: &mut ShardSet) {
        if self.cluster.nodes.is_empty() && self.cluster.recalled.is_empty() {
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
