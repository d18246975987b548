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

mod arrival;
mod arrivals;
mod claims;
mod debts;
mod evacuation;
mod fences;
mod frames;
mod giving;
mod groups;
mod heirs;
mod inlet;
mod kept;
mod letters;
mod merges;
mod moves;
mod notes;
mod offers;
mod outlet;
mod queues;
mod registry;
mod replicas;
mod reports;
mod roster;
mod searches;
mod surveys;
mod tickets;
mod wishes;

use std::collections::{BTreeMap, BTreeSet};

use cluster_link::interest::Announcer;
use cluster_link::link::Content;
use cluster_link::{Peer, PeerSet};
use shard_topics::{Place as FilterPlace, node_shard};
use store_model::Number;
use wire_message::{ShardId, ShardSet};

use self::debts::EarlierDebt;
use self::heirs::Heirs;
use self::inlet::Inlet;
use self::kept::Kept;
use self::registry::Registry;
use self::replicas::Replicas;
use self::searches::Searches;
use self::surveys::Surveys;
use self::tickets::Tickets;
use crate::engine::{Engine, Place};
use crate::key::ConnectionKey;

pub(crate) use self::claims::Claimed;
pub use self::evacuation::Evacuation;
pub(crate) use self::fences::Behind;
pub(crate) use self::giving::GivingKey;
pub(crate) use self::heirs::Stranded;
pub use self::inlet::InletKey;
pub use self::kept::DiskCopy;
pub use self::letters::{Address, Post};
pub use self::outlet::{Origin, Outlet, Placed};
pub use self::roster::{Roster, Voter};

/// Another node, in one of its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partner {
    /// Its number, the same on all shards of this process.
    pub peer: Peer,
    /// Its run.
    pub run: u64,
    /// Its shards.
    pub shards: u16,
}

/// What a shard of this node and one of another tell each other about filters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tidings {
    /// The other node.
    pub partner: Partner,
    /// The other node's shard.
    pub shard: ShardId,
    /// What one tells the other.
    pub content: Content,
}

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
    surveys: Surveys,
    inlets: BTreeMap<InletKey, Inlet>,
    /// Fences that this shard has begun or answered.
    pub(crate) fences_passed: u64,
    /// Tickets given to frames whose messages have none of their own.
    tickets_given: u64,
    /// Tickets of messages that only some sessions have, and whose publishers have left this shard.
    tickets_left: Option<Tickets>,
    /// Who is asked for earlier attempts to publish a message, and who asks.
    searches: Searches,
    /// Who connects before this node knows anything of others; `None`: nobody has to wait for that.
    early: Option<Vec<ConnectionKey>>,
    /// What concerns the sessions of all nodes; `None`: this process is no node, or has not begun.
    registry: Option<Box<Registry>>,
    /// What waits on the disk for nodes that are away.
    kept: Kept,
    /// What an earlier run owed to nodes that are not known yet.
    earlier_debts: Vec<EarlierDebt>,
    /// What nodes that are away were to give to members of groups.
    heirs: Heirs,
    /// Where messages wait on the disk that look for a member of a group; `None`: none has in this run.
    queue_for_groups: Option<Number>,
    /// What is retained, here and on all nodes; `None`: as above.
    replicas: Option<Box<Replicas>>,
}

impl Cluster {
    pub(crate) fn new(place: &Place) -> Self {
        Self {
            nodes: BTreeMap::new(),
            forgotten: PeerSet::EMPTY,
            recalled: PeerSet::EMPTY,
            asked: BTreeSet::new(),
            surveys: Surveys::default(),
            inlets: BTreeMap::new(),
            fences_passed: 0,
            tickets_given: 0,
            tickets_left: None,
            searches: Searches::default(),
            early: None,
            registry: None,
            kept: Kept::default(),
            earlier_debts: Vec::new(),
            heirs: Heirs::default(),
            queue_for_groups: None,
            replicas: Replicas::new(place),
        }
    }

    /// Whether other nodes may have sessions of clients that connect here.
    pub(crate) const fn is_joined(&self) -> bool {
        self.registry.is_some() || self.early.is_some()
    }
}

#[derive(Debug)]
struct Node {
    partner: Partner,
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
        node_shard(peer, self.place.shards)
    }

    /// A node may join, and is to have room from here on.
    pub fn expect_node(&mut self, peer: Peer) {
        let node = self.node_shard(peer);
        self.links.add_node(node);
        self.clients.awaiting.add_node(node);
    }

    /// Whether a number is that of another node.
    pub(crate) const fn is_node(&self, shard: ShardId) -> bool {
        shard.index() >= self.place.shards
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
        let up = registry.map_or(PeerSet::EMPTY, |registry| registry.roster.up);
        up.without(self.cluster.heirs.away)
    }

    /// Leaves out nodes that have no room, for a message that may be lost. Those who publish it don't wait for
    /// them.
    pub(crate) fn leave_out_slow_nodes(&mut self, targets: &mut ShardSet) {
        if self.cluster.nodes.is_empty() && self.cluster.recalled.is_empty() {
            return;
        }
        for shard in targets.iter() {
            if self.is_node(shard) && !self.links.has_room(shard) {
                targets.remove(shard);
                self.clients.counters.messages_nodes_dropped += 1;
            }
        }
    }
}
