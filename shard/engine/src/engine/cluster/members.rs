//! Membership as one shard sees it: which nodes are up, which it has links with, and their addresses.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_link::{NodeId, Peer, PeerSet};
use shard_topics::node_shard;
use wire_message::{Instant, Seed, ShardId};

use crate::interface::{Address, PeerIncarnation};
use crate::settings::ShardInfo;

/// How long internal publishes wait after a start for the first links with other nodes.
const GRACE: Duration = Duration::from_secs(1);

/// The peer number reserved for this node.
pub(super) const OWN: Peer = Peer(127);

/// A cluster member, as reported by gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberInfo {
    /// Its id.
    pub node: NodeId,
    /// Its incarnation.
    pub run: u64,
    /// Its share of the clients, relative to the others'.
    pub weight: u16,
}

/// The nodes of the cluster, including those that are down. Identical on all shards, and on all nodes once gossip has converged.
#[derive(Clone, Debug)]
pub struct MemberSet {
    pub(super) own: NodeId,
    pub(super) up: PeerSet,
    /// The nodes that are up and their incarnations, as one hash.
    pub(super) digest: u64,
    /// Nodes with a non-zero weight, which accept clients.
    accepting: PeerSet,
    /// The weight of this node, and of all that are up.
    weights: (u64, u64),
    /// Indexed by peer number.
    others: Vec<NodeId>,
}

impl MemberSet {
    /// Creates a member set from this node and the `others`, indexed by peer number, each with
    /// whether it is up.
    #[must_use]
    pub fn new(own: MemberInfo, others: &[(MemberInfo, bool)]) -> Self {
        let (mut up, mut accepting, mut live) = (PeerSet::EMPTY, PeerSet::EMPTY, vec![own]);
        for (peer, (other, is_up)) in (0..OWN.0).map(Peer).zip(others) {
            if *is_up {
                up.insert(peer);
                live.push(*other);
                if other.weight > 0 {
                    accepting.insert(peer);
                }
            }
        }
        let all = live.iter().map(|member| u64::from(member.weight));
        let weights = (own.weight.into(), all.sum());
        live.sort_unstable_by_key(|member| member.node);
        let mut bytes = Vec::new();
        for member in &live {
            bytes.extend(member.node.0);
            bytes.extend(member.run.to_be_bytes());
            bytes.extend(member.weight.to_be_bytes());
        }
        Self {
            own: own.node,
            up,
            digest: Seed(0).hash(&bytes),
            accepting,
            weights,
            others: others.iter().map(|(other, _)| other.node).collect(),
        }
    }

    /// Whether clients may go to another node.
    pub(super) const fn accepts_clients(&self, peer: Peer) -> bool {
        self.accepting.contains(peer)
    }

    /// The weight of this node, and of all that are up.
    pub(super) const fn weights(&self) -> (u64, u64) {
        self.weights
    }

    /// The number of another node.
    pub(super) fn peer(&self, node: NodeId) -> Option<Peer> {
        let index = self.others.iter().position(|other| *other == node)?;
        u8::try_from(index).ok().map(Peer)
    }

    /// The node of a number; [`OWN`] is this one.
    pub(super) fn node(&self, peer: Peer) -> Option<NodeId> {
        if peer == OWN {
            return Some(self.own);
        }
        self.others.get(usize::from(peer.0)).copied()
    }
}

/// The nodes that a shard knows of.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// This shard, and the number of shards of this node.
    own: (u8, usize),
    /// The membership according to gossip. `None` if standalone or not yet joined.
    set: Option<Arc<MemberSet>>,
    /// Whether the first member set is awaited.
    is_joining: bool,
    /// Nodes with which there has been a link, in their last incarnation.
    linked: BTreeMap<Peer, PeerIncarnation>,
    /// Nodes known from before this process started, which have had no link since.
    recalled: PeerSet,
    /// Nodes that are removed unless they reconnect. Their updates still in transit between shards
    /// are ignored.
    forgotten: PeerSet,
    joined_at: Instant,
    /// When interest began to converge. `None` once it has.
    unsettled_since: Option<Instant>,
    /// Whether the broker's own publishes were resumed since the last change.
    has_resumed: bool,
}

impl Members {
    pub(super) fn new(info: &ShardInfo) -> Self {
        Self {
            own: (info.shard.0, info.shards),
            ..Self::default()
        }
    }

    /// Makes connections wait for the first member set.
    pub(super) fn begin_joining(&mut self) {
        self.is_joining = true;
    }

    /// Replaces the member set.
    pub(super) fn update(&mut self, set: Arc<MemberSet>, now: Instant) {
        match &self.set {
            Some(before) if before.digest != set.digest => self.unsettled_since = Some(now),
            Some(_) => {}
            None => self.joined_at = now,
        }
        (self.set, self.is_joining, self.has_resumed) = (Some(set), false, false);
    }

    /// Clears a node's forgotten and recalled marks. Returns its last incarnation.
    pub(super) fn readmit(&mut self, peer: Peer) -> Option<PeerIncarnation> {
        self.forgotten.remove(peer);
        self.recalled.remove(peer);
        self.incarnation(peer)
    }

    pub(super) fn link(&mut self, node: PeerIncarnation) {
        self.linked.insert(node.peer, node);
    }

    /// Records a node known from before the restart. Returns false if it has a link already.
    pub(super) fn recall(&mut self, peer: Peer) -> bool {
        let is_new = !self.linked.contains_key(&peer);
        if is_new {
            self.recalled.insert(peer);
        }
        is_new
    }

    /// Removes a node permanently. Returns whether it was known.
    pub(super) fn forget(&mut self, peer: Peer) -> bool {
        let was_known = self.linked.remove(&peer).is_some() || self.recalled.contains(peer);
        self.recalled.remove(peer);
        self.forgotten.insert(peer);
        was_known
    }

    /// Ends the convergence after a change, if there was one, and returns when it began.
    pub(super) const fn settle(&mut self) -> Option<Instant> {
        self.unsettled_since.take()
    }

    /// Marks internal publishes as resumed. Returns false if they were already.
    pub(super) const fn resume(&mut self) -> bool {
        !core::mem::replace(&mut self.has_resumed, true)
    }

    pub(super) const fn is_joined(&self) -> bool {
        self.set.is_some()
    }

    pub(super) const fn is_joining(&self) -> bool {
        self.is_joining
    }

    pub(super) const fn is_settled(&self) -> bool {
        self.unsettled_since.is_none()
    }

    /// Whether this node has just joined, and is not linked with all that are up or lacks their interest.
    pub(super) fn is_warming_up(&self, has_interest: bool, now: Instant) -> bool {
        self.is_joining()
            || self.is_joined()
                && now.since(self.joined_at) < GRACE
                && (self.up().is_empty() || !(has_interest && self.is_fully_linked()))
    }

    pub(super) fn is_forgotten(&self, peer: Peer) -> bool {
        self.forgotten.contains(peer)
    }

    /// Whether there is a link with each node that is up.
    pub(super) fn is_fully_linked(&self) -> bool {
        self.up().iter().all(|peer| self.linked.contains_key(&peer))
    }

    pub(super) fn set(&self) -> Option<&Arc<MemberSet>> {
        self.set.as_ref()
    }

    /// Other nodes that are up.
    pub(super) fn up(&self) -> PeerSet {
        self.set().map_or(PeerSet::EMPTY, |set| set.up)
    }

    /// Other nodes that have been members since this process started, and are not up.
    pub(super) fn absent(&self) -> impl Iterator<Item = NodeId> {
        let (up, peers) = (self.up(), (0..OWN.0).map(Peer));
        let absent = peers.filter(move |peer| !up.contains(*peer));
        absent.filter_map(|peer| self.node(peer))
    }

    pub(super) fn linked(&self) -> PeerSet {
        self.linked.keys().copied().collect()
    }

    pub(super) fn incarnation(&self, peer: Peer) -> Option<PeerIncarnation> {
        self.linked.get(&peer).copied()
    }

    pub(super) fn node(&self, peer: Peer) -> Option<NodeId> {
        self.set()?.node(peer)
    }

    pub(super) fn peer(&self, node: NodeId) -> Option<Peer> {
        self.set()?.peer(node)
    }

    pub(super) const fn own_address(&self) -> Address {
        let shard = ShardId(self.own.0);
        Address { node: None, shard }
    }

    pub(super) const fn own_shards(&self) -> usize {
        self.own.1
    }

    /// The shards of another node; none without a link.
    pub(super) fn shards_of(&self, peer: Peer) -> impl ExactSizeIterator<Item = Address> + use<> {
        let shards = self.linked.get(&peer).map_or(0, |node| node.shards.into());
        addresses(Some(peer), shards)
    }

    /// All other shards of this node, and those of nodes that are up.
    pub(super) fn others(&self) -> Vec<Address> {
        let local = addresses(None, self.own_shards());
        let local = local.filter(|it| self.is_joined() && *it != self.own_address());
        let remote = self.up().iter().flat_map(|peer| self.shards_of(peer));
        local.chain(remote).collect()
    }

    pub(super) const fn own_shard(&self) -> ShardId {
        ShardId(self.own.0)
    }

    /// The virtual shard ID that addresses a node.
    pub(super) fn node_shard(&self, peer: Peer) -> ShardId {
        node_shard(peer, self.own_shards())
    }

    /// Whether a shard ID addresses another node.
    pub(super) const fn is_node(&self, shard: ShardId) -> bool {
        shard.index() >= self.own_shards()
    }
}

fn addresses(node: Option<Peer>, shards: usize) -> impl ExactSizeIterator<Item = Address> {
    let shards = (0..=u8::MAX).map(ShardId).take(shards);
    shards.map(move |shard| Address { node, shard })
}
